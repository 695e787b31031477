#!/bin/bash
# Makes the root directories of test machines, both containers and virtual ones.
#
#   debian-root.sh DIR new SUITE MIRROR   a minimal Debian, in place of what was in DIR
#   debian-root.sh DIR add PACKAGE..      installs packages there
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
root=$(realpath -m "$1") action=$2
shift 2

# Each action has a mount namespace, so that an interrupt leaves nothing mounted.
case $action in
    new)
        rm -rf "$root" "$root.new"
        mkdir -p "$root.new"
        unshare --mount debootstrap --variant=minbase "$1" "$root.new" "$2" >"$root.log"
        # A package must not start its service on the machine that builds the image.
        printf '#!/bin/sh\nexit 101\n' >"$root.new/usr/sbin/policy-rc.d"
        chmod 755 "$root.new/usr/sbin/policy-rc.d"
        # The directory gets its name last: if it exists, it is complete.
        mv "$root.new" "$root"
        ;;
    add) unshare --mount "$0" "$root" install "$@" ;;
    install)
        inside() { unshare --pid --fork --root="$root" --mount-proc "$@"; }
        # Some scripts of packages need /proc, which needs a root that is a mount point.
        mount --bind "$root" "$root"
        inside apt-get -q update
        inside apt-get -q -y -o Dpkg::Options::=--force-unsafe-io install \
            --no-install-recommends "$@"
        inside apt-get clean
        ;;
    *)
        sed -n '2,5s/^# \?//p' "$0" >&2
        exit 2
        ;;
esac
