#!/bin/bash
# A cluster of Debian's Pacemaker and Corosync in namespaces, for `cargo xtask bench failover`.
# It has the nodes alpha and delta, a client, and a hub with the bridge between them. Its addresses
# exist only in these namespaces. DIR/run/NAME.pid names the first process of each.
#
#   peer.sh DIR up TOKEN     makes hub and client; TOKEN is Corosync's timeout in ms, or `default`
#   peer.sh DIR start NODE   starts a node. It keeps what it has stored in DIR.
#   peer.sh DIR down         ends all processes and deletes DIR
set -euo pipefail
export PATH=/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C.UTF-8
self=$(realpath "$0")
dir=$(realpath -m "$1")
run=$dir/run
declare -A address=([alpha]=192.168.7.123 [delta]=192.168.7.140 [client]=192.168.7.9)

# await COMMAND..: repeats the command until it succeeds, for a minute at most.
await() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        if ((SECONDS > deadline)); then
            echo "peer.sh: waited in vain for: $*" >&2
            return 1
        fi
        sleep 0.01
    done
}

# is_up NAME: whether its first process runs. The pid of an earlier run may be in other use by now.
is_up() {
    [ -s "$run/$1.pid" ] && grep -qszxF "CRM_PEER_NAME=$dir/$1" "/proc/$(<"$run/$1.pid")/environ"
}

is_down() { ! is_up "$1"; }

net() { nsenter -t "$(<"$run/$1.pid")" -n "${@:2}"; }

# spawn NAME: starts the first process of new namespaces.
spawn() {
    rm -f "$run/$1.pid"
    CRM_PEER_NAME=$dir/$1 setsid --fork unshare --mount --pid --uts --ipc --net --fork \
        "$self" "$dir" init "$1" </dev/null >>"$run/$1.log" 2>&1
    await is_up "$1"
    net "$1" ip link set lo up
}

# plug NAME: connects it to the bridge.
plug() {
    # The kernel may not yet have removed the cable of a node that was killed.
    net hub ip link delete "va-$1" 2>/dev/null || true
    net hub ip link add "va-$1" type veth peer name eth0 netns "$(<"$run/$1.pid")"
    net hub ip link set "va-$1" master br0 up
    net "$1" ip address add "${address[$1]}/24" brd + dev eth0
    net "$1" ip link set eth0 up
}

corosync_conf() {
    local token=
    [ "$1" = default ] || token="token: $1"
    cat <<END
totem {
    version: 2
    cluster_name: debian
    crypto_cipher: none
    crypto_hash: none
    $token
}
nodelist {
    node {
        name: alpha
        nodeid: 1
        ring0_addr: ${address[alpha]}
    }
    node {
        name: delta
        nodeid: 2
        ring0_addr: ${address[delta]}
    }
}
logging {
    to_logfile: yes
    logfile: /var/log/corosync/corosync.log
    to_stderr: no
    to_syslog: no
    timestamp: hires
}
quorum {
    provider: corosync_votequorum
    two_node: 1
}
END
}

up() {
    local node
    mkdir -p "$run"
    printf '%s %s\n' 127.0.0.1 localhost "${address[alpha]}" alpha "${address[delta]}" delta \
        >"$dir/hosts"
    for node in alpha delta; do
        mkdir -p "$dir/$node"/{etc/corosync,var/lib/corosync,var/log/{corosync,crmsh}}
        install -d -o hacluster -g haclient -m 750 \
            "$dir/$node"/var/{log/pacemaker,lib/pacemaker{,/blackbox,/cib,/cores,/pengine}}
        corosync_conf "$1" >"$dir/$node/etc/corosync/corosync.conf"
    done
    spawn hub
    net hub ip link add br0 up type bridge stp_state 0 forward_delay 0 mcast_snooping 0
    spawn client
    plug client
}

has_cable() { ip link show up | grep -q eth0; }

# boot NODE: gives the node its own directories, and starts the daemons.
boot() {
    local path
    mount -t sysfs sysfs /sys
    for path in var/lib/pacemaker var/lib/corosync etc/corosync var/log; do
        mount --bind "$dir/$1/$path" "/$path"
    done
    mount --bind "$dir/hosts" /etc/hosts
    mount -t tmpfs -o mode=1777 tmpfs /dev/shm
    mount -t tmpfs -o mode=755 tmpfs /run
    mount -t tmpfs -o mode=700 tmpfs /root
    mkdir /run/lock /run/resource-agents
    install -d -o hacluster -g haclient /run/crm
    await has_cable
    ulimit -c 0
    corosync -f &
    await corosync-cfgtool -s >/dev/null 2>&1
    HOME=/root PCMK_logfile=/var/log/pacemaker/pacemaker.log PCMK_cluster_type=corosync pacemakerd &
}

# init NAME: the first process. When it is killed, the kernel ends all others in its namespace.
init() {
    local pid
    # /proc is still that of the machine, so this is the pid as seen from outside.
    read -r pid _ </proc/self/stat
    mount -t proc proc /proc
    echo "$1" >/proc/sys/kernel/hostname
    echo "$pid" >"$run/$1.pid"
    case $1 in
        alpha | delta) boot "$1" ;;
    esac
    # A shell that waits also reaps the orphans.
    sleep infinity &
    wait
}

down() {
    local name
    for name in alpha delta client hub; do
        if is_up "$name"; then
            kill -KILL "$(<"$run/$name.pid")"
            await is_down "$name"
        fi
    done
    # Only a directory that `up` has made.
    [ ! -d "$run" ] || rm -r "$dir"
}

case $2 in
    up) up "$3" ;;
    start)
        spawn "$3"
        plug "$3"
        ;;
    init) init "$3" ;;
    down) down ;;
    *)
        echo "usage: peer.sh DIR up TOKEN | start NODE | down" >&2
        exit 2
        ;;
esac
