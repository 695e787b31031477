#!/bin/bash
# install-packages.sh [APT-OPTION..] PACKAGE..: installs Debian packages. Their services are neither
# started nor left enabled: the demo and the tests start their own, in their own namespaces.
# Services of packages that were installed before stay as they are.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
root=${DPKG_ROOT:-}
# invoke-rc.d and deb-systemd-invoke ask this program whether a service may start.
policy=$root/usr/sbin/policy-rc.d

installed() {
    dpkg-query -W -f '${db:Status-Status} ${binary:Package}\n' |
        awk '$1 != "not-installed" && $1 != "config-files" { print $2 }' | sort
}

# disable FILE: disables the service if this file of a package is a unit or an init script.
disable() {
    local name=${1##*/}
    case $1 in
        */lib/systemd/system/*.*)
            # The same as `systemctl disable`, which a machine without systemd does not have.
            [ ! -d "$root/etc/systemd/system" ] ||
                find "$root/etc/systemd/system" -type l -lname "*/lib/systemd/system/$name" \
                    -printf 'setup: disabled %P\n' -delete
            ;;
        /etc/init.d/*)
            if compgen -G "$root/etc/rc?.d/S[0-9][0-9]$name" >/dev/null; then
                update-rc.d "$name" disable
            fi
            ;;
    esac
}

finish() {
    [ -z "$own_policy" ] || rm "$policy"
    comm -13 <(echo "$before") <(installed) | xargs -r dpkg-query -L |
        while read -r file; do disable "$file"; done
}

before=$(installed)
own_policy=
# Also after a failure or an interrupt, when some of the packages are installed.
trap finish EXIT
if [ ! -e "$policy" ]; then
    own_policy=yes
    printf '#!/bin/sh\nexit 101\n' >"$policy"
    chmod 755 "$policy"
fi
apt-get -q update
apt-get -q -y install --no-install-recommends "$@"
