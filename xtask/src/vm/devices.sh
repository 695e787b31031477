#!/bin/bash
# devices.sh SCENE FRONT: one scene of `cargo xtask vm-devices`, inside the machine. The volume
# `auto` has `auto-promote`, and `plain` has no leases.
set -euo pipefail
front=$2 auto=/dev/crm/by-name/auto plain=/dev/crm/by-name/plain

fail() {
    echo "FAILED: $*"
    exit 1
}

soon() {
    local end=$((SECONDS + 60))
    until "$@"; do
        [ "$SECONDS" -lt "$end" ] || fail "not in time: $*"
        sleep 0.5
    done
}

ask() { echo "$1" | nc -U -N /run/crm/blockd.sock; }
usage() { ask '{"Usage":{"volume":"auto"}}'; }
is_unused() { [[ $(usage) == *'"wish":null'* ]]; }
is_secondary() { [[ $(ask '{"Status":{"volume":"plain"}}' 2>&1) == *'"primary":false'* ]]; }
has_size() { [ "$(blockdev --getsize64 "$auto")" = $(($1 << 20)) ]; }

# lasts WHAT: the use that writes now does not end.
lasts() {
    dd if=/dev/zero of="$auto" bs=4k seek=8 count=1 oflag=direct status=none
    sleep 3
    [[ $(usage) == *'"write":true'* ]] || fail "the use has ended under $1"
    echo "it lasts under $1"
}

create() {
    truncate -s 80M /root/plain.img
    crm volume create auto 32M --replica alpha:/dev/vdb --option auto-promote=true
    crm volume create plain 32M --replica alpha:/root/plain.img
    soon test -b "$auto"
    [[ $(usage) == *"\"front\":\"$front\""* ]] || fail "no $front: $(usage)"
    soon is_unused
}

openers() {
    local name
    mkfs.ext4 -q -b 4096 -E offset=1048576,nodiscard,lazy_itable_init=0 "$auto" 16M
    mount -o offset=1048576 "$auto" /mnt/c
    lasts "a mount with an offset"
    umount /mnt/c
    soon is_unused
    echo '0 8192 linear '"$auto"' 8192' | dmsetup create above
    lasts "the device mapper"
    dmsetup remove --retry above
    soon is_unused
    name=$(basename "$(readlink "/sys/dev/block/$(stat -c %Hr:%Lr "$auto")")")
    addpart "/dev/$name" 1 8192 8192
    exec 3<"/dev/${name}p1"
    lasts "a partition"
    exec 3<&-
    soon is_unused
}

demotion() {
    local above
    crm volume promote plain
    above=$(losetup --find --show "$plain")
    ! timeout 60 crm volume demote plain || fail "it was demoted under a loop device"
    dd if=/dev/zero of="$above" bs=4k count=1 oflag=direct status=none
    losetup --detach "$above"
    crm volume demote plain
    [ ! -e "$plain" ] || fail "the node is left"
}

# The pauses between two opens are of all lengths, so that some meet the replacement.
growth() {
    local size reader
    python3 -c 'import mmap, os, random, sys, time
page = mmap.mmap(-1, 4096)
while not os.path.exists("/tmp/grown"):
    fd = os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECT)
    time.sleep(random.random() / 5)
    assert os.preadv(fd, [page], 0) == 4096
    os.close(fd)
    time.sleep(random.random() / 2)' "$auto" &
    reader=$!
    for size in 36 40 44 48; do
        crm volume resize auto "${size}M"
        soon has_size "$size"
    done
    touch /tmp/grown
    wait "$reader" || fail "an opener got an error"
    soon is_unused
    [ "$front" != ublk ] || [ "$(echo /dev/ublkc* | wc -w)" = 1 ] || fail "an old device is left"
}

stale() {
    local daemons
    crm volume promote plain
    udevadm settle
    mapfile -t daemons <<<"$(pgrep -f '^crm blockd')"
    kill -STOP "${daemons[@]}"
    kill -KILL "${daemons[@]}"
    sleep 2
    setsid crm blockd >>/var/log/blockd.log 2>&1 &
    soon is_secondary
    [ ! -e "$plain" ] || fail "the secondary has a node"
    soon test -b "$auto"
    dd if="$auto" of=/dev/null bs=4k count=1 iflag=direct status=none
    [ "$front" = nbd ] || return 0
    crm volume promote plain
    udevadm settle
    # NBD_DISCONNECT, as `nbd-client -d` sends it.
    python3 -c 'import fcntl, sys; fcntl.ioctl(open(sys.argv[1]), 0xAB08)' "$plain"
    soon test ! -e "$plain"
    crm volume demote plain
}

case $1 in
    create) create ;;
    openers) openers ;;
    demotion) demotion ;;
    growth) growth ;;
    stale) stale ;;
    *) fail "no scene $1" ;;
esac
