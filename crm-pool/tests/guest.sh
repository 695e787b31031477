#!/bin/bash
# guest.sh [PROGRAM [ARGUMENT..]]: runs a program as root in a virtual machine with Debian's kernel,
# udev and LVM, and exits with its status. Without one, it runs the ignored tests of crm-pool.
#
# The machine has no network. /dev/vdc to /dev/vdf are blank disks of 1 GiB.
# CRM_GUEST_FILES names a directory whose files appear in /opt, beside the program.
# CRM_GUEST_OUT names a directory that gets the files which the program leaves in /out.
# CRM_GUEST_NODES=1 makes room and time for a whole cluster. The clock then counts the instructions,
# so the time limits of the daemons hold, however slow the emulation is.
# CRM_GUEST_ZFS=1 gives it ZFS, whose module is compiled once, and runs the tests of that.
# CRM_DEBIAN=12 or 13 selects the release. It needs root, and builds its image once.
set -euo pipefail
export LC_ALL=C
here=$(dirname "$(realpath "$0")")
top=$(realpath "$here/../..")
scripts=$top/xtask/scripts
host=$(sed -n 's/^VERSION_ID="\(.*\)"/\1/p' /etc/os-release)
case ${CRM_DEBIAN:-$host} in
    12) suite=bookworm kernel=backport ;;
    13) suite=trixie kernel=own ;;
    *) echo "guest.sh: this needs Debian 12 or 13" >&2 && exit 2 ;;
esac
image=pools tests=lvm
[ -z "${CRM_GUEST_ZFS:-}" ] || image=zfs tests=zfs kernel=own
# The other virtual machines have their kernels and their root in the same place.
dir=$(realpath -m "${CARGO_TARGET_DIR:-$top/target}/lab-vm/$suite")
mkdir -p "$dir"
work=$(mktemp -d "$dir/pools.XXXXXX")
trap 'rm -rf "$work"' EXIT

mirror() {
    # shellcheck disable=SC2016 # apt expands it.
    apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}

# The QEMU of Debian 12 cannot run kernel 6.12, so it comes from the backports.
install_qemu() {
    local options=()
    if [ "$host" = 12 ]; then
        mkdir -p "$work/lists/partial"
        cp -r /etc/apt/sources.list.d "$work/sources"
        echo "deb $(mirror) bookworm-backports main" >"$work/sources/pools.list"
        printf 'Dir::Etc::sourceparts "%s";\nDir::State::lists "%s";\n' \
            "$work/sources" "$work/lists" >"$work/apt.conf"
        options=(-t bookworm-backports)
        local -x APT_CONFIG=$work/apt.conf
    fi
    "$scripts/install-packages.sh" "${options[@]}" ipxe-qemu qemu-system-x86 seabios
}

# Debian has the source of the module in contrib. Its own kernel is the one that is no backport.
add_zfs() {
    local version
    version=$(find "$work/root/lib/modules/" -mindepth 1 -maxdepth 1 ! -name '*cloud*' -printf %f)
    echo "deb $(mirror) $suite contrib" >"$work/root/etc/apt/sources.list.d/contrib.list"
    "$scripts/debian-root.sh" "$work/root" add "linux-headers-$version" zfs-dkms zfsutils-linux
    chroot "$work/root" modprobe --dry-run --set-version "$version" zfs
}

build_image() {
    if [ ! -e "$dir/root.img" ]; then
        "$scripts/install-packages.sh" busybox-static cpio debootstrap e2fsprogs xz-utils
        "$scripts/build-image.sh" "$dir" "$suite" "$(mirror)"
    fi
    cp -a "$dir/root" "$work/root"
    "$scripts/debian-root.sh" "$work/root" add fdisk lvm2 thin-provisioning-tools xfsprogs
    [ $image != zfs ] || add_zfs
    printf '#!/bin/sh\nmount -o ro /dev/vdb /opt && exec /opt/guest-init.sh\n' \
        >"$work/root/sbin/labinit"
    mkfs.ext4 -q -E lazy_itable_init=0 -d "$work/root" "$work/new.img" 3G
    mv "$work/new.img" "$dir/$image.img"
}

[ -e "$dir/$image.img" ] || build_image
[[ $(qemu-system-x86_64 --version 2>&1) =~ version\ [1-9][0-9] ]] || install_qemu

if [ $# = 0 ]; then
    program=$(cd "$top" && cargo test --workspace --test $tests --no-run --message-format=json |
        sed -n 's|.*"executable":"\([^"]*/deps/[^"]*\)".*|\1|p')
    set -- "$program" --ignored --test-threads=1 --nocapture
fi
mkdir "$work/opt"
[ -z "${CRM_GUEST_FILES:-}" ] || cp -a "$CRM_GUEST_FILES/." "$work/opt"
cp "$1" "$here/guest-init.sh" "$work/opt"
printf '%q ' "/opt/$(basename "$1")" "${@:2}" >"$work/opt/command"
mkfs.ext4 -q -d "$work/opt" "$work/opt.img" 2G >/dev/null

drives=(-drive "file=$dir/$image.img,if=virtio,format=raw,snapshot=on,cache=unsafe"
    -drive "file=$work/opt.img,if=virtio,format=raw,readonly=on")
# The last disk carries /out.
for name in c d e f g; do
    truncate -s 1G "$work/$name.img"
    drives+=(-drive "file=$work/$name.img,if=virtio,format=raw,cache=unsafe,discard=unmap")
done
seconds=3600 size=(-m 1024)
[ -z "${CRM_GUEST_NODES:-}" ] || seconds=18000 size=(-m 3072 -icount shift=0)
# Emulated, because KVM inside a virtual machine may be unable to run a kernel.
timeout --foreground $seconds setpriv --pdeathsig KILL qemu-system-x86_64 -accel tcg "${size[@]}" \
    -cpu Nehalem -display none -monitor none -nic none -no-reboot \
    -serial stdio -serial "file:$work/status" \
    -kernel "$dir/vmlinuz-$kernel" -initrd "$dir/initrd-$kernel.gz" \
    -append "console=ttyS0 panic=-1 quiet mitigations=off" "${drives[@]}" </dev/null
[ -z "${CRM_GUEST_OUT:-}" ] || tar -xf "$work/g.img" -C "$CRM_GUEST_OUT"
status=$(tr -dc 0-9 <"$work/status")
exit "${status:?the machine ended before the program}"
