#!/bin/sh
# Everything from one place: `./x demo` (the main job) and `./x test` (what CI runs), on a fresh Debian with rustup's toolchain and
# nothing else. A linker is all that has to be there before xtask itself can be built; xtask installs the rest.
set -eu
cd "$(dirname "$0")"
command -v cargo >/dev/null || PATH="$HOME/.cargo/bin:$PATH"
if ! command -v cc >/dev/null; then
    if [ "$(id -u)" -ne 0 ]; then
        echo "x: no C linker: run \`apt-get install gcc libc6-dev\` as root" >&2
        exit 1
    fi
    echo "setup: installing these Debian packages for the build: gcc libc6-dev"
    xtask/scripts/install-packages.sh gcc libc6-dev
fi
exec cargo xtask "$@"
