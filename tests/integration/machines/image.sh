#!/bin/bash
# image.sh DIR: makes the root directory that all machines share. It is Debian 12 with systemd, the
# services of the tests, and Pacemaker for comparison. No service starts at boot.
set -euo pipefail
root=$1
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
packages="systemd-sysv dbus iproute2 iputils-ping iputils-arping procps psmisc kmod e2fsprogs curl
    man-db less netbase python3 python3-psycopg2 python3-pymysql python3-redis python3-pika
    resource-agents resource-agents-paf pacemaker pacemaker-cli-utils corosync crmsh
    postgresql mariadb-server galera-4 rsync redis-server rabbitmq-server samba smbclient
    haproxy nginx-light tgt open-iscsi nfs-ganesha nfs-ganesha-vfs rpcbind
    libvirt-daemon-system libvirt-clients virtinst qemu-system-x86 qemu-utils qemu-block-extra
    libxml2-utils openssh-server netcat-openbsd podman crun docker.io busybox-static binutils
    prometheus-hacluster-exporter libmonitoring-plugin-perl sudo"

if ! command -v debootstrap >/dev/null || ! command -v systemd-nspawn >/dev/null; then
    apt-get -q update
    apt-get -q -y install --no-install-recommends debootstrap systemd-container
fi
cmp -s "$0" "$root/made-by" && exit 0
if [ ! -e "$root/usr/sbin/policy-rc.d" ]; then
    rm -rf "$root"
    mkdir -p "$root"
    debootstrap --variant=minbase bookworm "$root"
    # A package must not start its service on the machine that builds the image.
    printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
    chmod +x "$root/usr/sbin/policy-rc.d"
fi
inside() { unshare --mount --pid --fork --root="$root" --mount-proc "$@"; }
# Some scripts of packages need /proc, which needs a root that is a mount point.
export -f inside
export root packages
unshare --mount bash -euc '
    mount --bind "$root" "$root"
    inside apt-get -q update
    inside apt-get -q -y -o Dpkg::Options::=--force-unsafe-io install --no-install-recommends $packages
    inside apt-get clean'
find "$root/etc/systemd/system" -path '*.wants/*' -type l -delete
rm -f "$root"/etc/rc?.d/[SK]* "$root"/etc/init.d/*
: >"$root/etc/machine-id"
cp "$0" "$root/made-by"
