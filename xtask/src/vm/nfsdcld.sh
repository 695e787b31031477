#!/bin/sh
# Debian's agent nfsserver leaves nfsdcld running, and then cannot unmount its state. This makes
# nfsdcld stop with the server.
set -e
mkdir /etc/systemd/system/nfsdcld.service.d
printf '[Unit]\nPartOf=nfs-server.service\n' >/etc/systemd/system/nfsdcld.service.d/stop.conf
systemctl daemon-reload
