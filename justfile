# Short names for what `cargo xtask` does.

default:
    @just --list

# install what the tests need (Debian, root)
setup:
    cargo xtask setup

# drain, return, kill, heal: the whole path in namespaces
demo *WORDS:
    cargo xtask demo {{WORDS}}

# everything CI runs
test:
    cargo xtask test

# the package of HEAD under the long tests
accept *WORDS:
    cargo xtask accept {{WORDS}}

# quick look while writing: one package
check PACKAGE:
    cargo fmt -p {{PACKAGE}} --check
    cargo clippy -p {{PACKAGE}} --all-targets -- -D warnings
    cargo test -p {{PACKAGE}}

bench:
    cargo xtask bench

vm-drain:
    cargo xtask vm-drain
