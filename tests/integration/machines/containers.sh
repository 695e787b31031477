#!/bin/bash
# containers.sh podman|docker: sets the engine up for a machine that is a container itself, and
# makes the image localhost/app.
set -euo pipefail
cat >/etc/containers/storage.conf <<END
[storage]
driver = "vfs"
runroot = "/run/containers/storage"
graphroot = "/var/lib/containers/storage"
END
cat >/etc/containers/containers.conf <<END
[containers]
cgroups = "disabled"
default_ulimits = []
default_sysctls = []
END
if [ "$1" = docker ]; then
    mkdir -p /etc/docker
    echo '{"storage-driver": "vfs", "bridge": "none", "iptables": false}' >/etc/docker/daemon.json
    systemctl -q enable --now docker
fi
cd /
tar -ch bin/busybox bin/true bin/sh lib64/ld-* lib/*/lib{c,m,gcc_s,resolv}.so.* | "$1" import - localhost/app
