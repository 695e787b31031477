#!/bin/bash
# Lets root log in from the other machines.
set -eu
[ -e /lab/key ] || ssh-keygen -q -t ed25519 -N '' -f /lab/key
install -D -m 600 /lab/key /root/.ssh/id_ed25519
cp /lab/key.pub /root/.ssh/authorized_keys
echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
systemctl -q enable --now ssh
