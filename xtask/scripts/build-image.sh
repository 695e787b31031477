#!/bin/bash
# build-image.sh DIR SUITE MIRROR: makes the files of the virtual machines from Debian's packages.
#
#   root/, root.img               a minimal Debian that boots into a shell on the serial console
#   vmlinuz-own, initrd-own.gz    the kernel of that release
#   vmlinuz-backport, ..          for Debian 12, whose own kernel has no ublk: 6.12
#
# It needs root, debootstrap, cpio, busybox-static, xz-utils and e2fsprogs.
set -euo pipefail
export LC_ALL=C
here=$(dirname "$(realpath "$0")")
mkdir -p "$1"
cd "$1"
suite=$2 mirror=$3
packages=(drbd-utils nfs-kernel-server nfs-common kmod iproute2 e2fsprogs fio procps udev
    iputils-ping netcat-openbsd util-linux strace python3 psmisc)
# Sources and lists of its own, so that those of this machine do not change.
apt=(-o "Dir::Etc::sourcelist=$PWD/kernels/sources.list" -o Dir::Etc::sourceparts=/dev/null
    -o "Dir::State::lists=$PWD/kernels/lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)

# add_kernel MARK PATTERN: takes the newest kernel whose package matches.
add_kernel() {
    local mark=$1 package version modules
    package=$(apt-cache "${apt[@]}" search --names-only "$2" | cut -d' ' -f1 | sort -V | tail -n 1)
    version=${package#linux-image-}
    (cd kernels && apt-get "${apt[@]}" -q download "${package:?no kernel matches $2}")
    dpkg-deb -x "kernels/${package}"_*.deb "kernels/$mark"
    mv "kernels/$mark/boot/vmlinuz-$version" "vmlinuz-$mark"
    # Debian 12 has them in /lib, and Debian 13 in /usr/lib.
    modules=$(find "kernels/$mark" -type d -path "*/lib/modules/$version")
    # The machines have no such hardware, and these drivers are a third of the modules.
    rm -rf "${modules:?}"/kernel/{sound,drivers/{gpu,media,net/wireless}}
    mkdir -p root/lib/modules
    mv "$modules" root/lib/modules/
    chroot root depmod -a "$version"
    make_initrd "$version" | gzip -1 >"initrd-$mark.gz"
}

# make_initrd VERSION: prints an archive with the modules that mounting the root image needs.
make_initrd() {
    local tree=kernels/initrd-$1 number=10 module
    mkdir -p "$tree"/{bin,dev,lib,newroot,proc,sys}
    cp /bin/busybox "$tree/bin/"
    install -m 755 "$here/boot/initrd-init" "$tree/init"
    # The numbers keep the order in which the modules have to be loaded.
    chroot root modprobe -S "$1" --show-depends -a virtio_pci virtio_blk crc32c_generic ext4 |
        awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
        while read -r module; do
            xz -dcf "root$module" >"$tree/lib/$number-$(basename "$module" .xz)"
            number=$((number + 1))
        done
    (cd "$tree" && find . | cpio --quiet -o -H newc)
}

rm -rf root.img root.new kernels
mkdir -p kernels/lists/partial
printf 'deb %s %s main\n' "$mirror" "$suite" >kernels/sources.list
[ "$suite" != bookworm ] || echo "deb $mirror $suite-backports main" >>kernels/sources.list
apt-get "${apt[@]}" -q update
"$here/debian-root.sh" root new "$suite" "$mirror"
"$here/debian-root.sh" root add "${packages[@]}" >>root.log
install -m 755 "$here/boot/labinit" root/sbin/labinit
if [ "$suite" = bookworm ]; then
    add_kernel own '^linux-image-6[.]1[.]0-[0-9]*-amd64$'
    add_kernel backport '^linux-image-6[.]12[.].*-cloud-amd64$'
else
    add_kernel own '^linux-image-6[.]12[.][0-9]*[+]deb13-amd64$'
fi
rm -r kernels
truncate -s 2G root.new
mkfs.ext4 -q -E lazy_itable_init=0 -d root root.new
# The image gets its name last: if it exists, everything is complete.
mv root.new root.img
