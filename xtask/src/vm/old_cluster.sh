#!/bin/bash
# Sets up a cluster of Pacemaker, Corosync and DRBD with an NFS share. `node` prepares one node.
# `services` follows on alpha. The network carries nothing but the test's machines.
set -eu
node() {
    sh /opt/nfsdcld.sh
    printf '192.168.7.123 alpha\n192.168.7.140 delta\n' >>/etc/hosts
    printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf.d/short.conf
    printf '%s\n' 'totem {' 'version: 2' 'cluster_name: old' 'token: 30000' '}' \
        'quorum {' 'provider: corosync_votequorum' 'two_node: 1' '}' 'nodelist {' \
        'node {' 'name: alpha' 'nodeid: 7' 'ring0_addr: 192.168.7.123' '}' \
        'node {' 'name: delta' 'nodeid: 1' 'ring0_addr: 192.168.7.140' '}' '}' >/etc/corosync/corosync.conf
    echo 'global { usage-count no; }' >/etc/drbd.d/global_common.conf
    cat >/etc/drbd.d/r0.res <<'END'
resource r0 {
    device /dev/drbd0; disk /dev/vdb; meta-disk internal;
    net { verify-alg crc32c; ping-timeout 50; }
    disk { c-plan-ahead 0; resync-rate 50M; c-min-rate 0; }
    on alpha { address 192.168.7.123:7788; }
    on delta { address 192.168.7.140:7788; }
}
END
    modprobe drbd
    drbdadm -- --force create-md r0
    drbdadm up r0
    systemctl -q enable --now ssh corosync pacemaker
}

services() {
    drbdadm wait-connect r0
    drbdadm new-current-uuid --clear-bitmap r0/0
    drbdadm primary r0
    mkfs.ext4 -q -E nodiscard /dev/drbd0
    drbdadm secondary r0
    crmx convert --to xml >/root/cib.xml <<'END'
node 7: alpha
node 1: delta
primitive power stonith:fence_strip params serial=/dev/ttyS1 pcmk_host_list="alpha delta"
primitive disk ocf:linbit:drbd params drbd_resource=r0 \
    op monitor interval=59s role=Master op monitor interval=61s role=Slave
ms disks disk meta notify=true
primitive files Filesystem params device=/dev/drbd/by-res/r0 directory=/srv fstype=ext4
primitive server nfsserver params nfs_shared_infodir=/srv/state nfs_server_scope=share
primitive export exportfs params directory=/srv clientspec=* options=rw,no_root_squash fsid=1
primitive ip IPaddr2 params ip=192.168.7.200 cidr_netmask=24
group share files server export ip
colocation together inf: share disks:Master
order first Mandatory: disks:promote share:start
primitive bystander systemd:bystander op monitor interval=60s
location connected bystander rule -inf: not_defined uplink
rsc_defaults resource-stickiness=100
op_defaults timeout=200s
END
    cibadmin --replace --scope configuration --xml-file /root/cib.xml
    attrd_updater --name uplink --update 1
}

printf '[Service]\nExecStart=sleep infinity\n' >/etc/systemd/system/bystander.service
"$1"
