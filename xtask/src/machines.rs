//! `cargo xtask machines`: tests of the package on machines that run systemd.

use crate::debian::{self, Debian};
use crate::exec::{self, cargo, command, is_root, root};
use std::num::NonZeroU32;
use std::path::PathBuf;

/// `cargo xtask machines [--rounds N] [FILTER..]`: makes the image and the package, and runs the
/// tests whose names contain one of the filters. It ends with the first round that fails.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let (rounds, filters) = match words {
        [option, count, filters @ ..] if option == "--rounds" => {
            (count.parse().map_err(|e| format!("machines: `{count}` rounds: {e}"))?, filters)
        }
        filters => (NonZeroU32::MIN, filters),
    };
    if !is_root() {
        return Err("machines: this needs root".to_owned());
    }
    let image = image()?;
    let package = match std::env::var_os("CRM_DEB") {
        Some(given) => PathBuf::from(given),
        None => crate::package::run(&[])?,
    };
    let mut tests = cargo(&["test", "--locked", "--workspace", "--test", "machines", "--"]);
    tests.args(["--ignored", "--nocapture", "--test-threads=2"]).args(filters);
    tests.env("CRM_DEB", package).env("CRM_IMAGE", image);
    (1..=rounds.get()).try_for_each(|round| {
        exec::run(&mut tests).map_err(|why| format!("round {round} of {rounds}: {why}"))
    })
}

/// Makes the root directory that the machines share, and returns its path.
pub(crate) fn image() -> Result<String, String> {
    let suite = Debian::wanted()?.suite();
    crate::setup::machines()?;
    let image = format!("/var/tmp/crm-machines/{suite}");
    let script = root().join("tests/integration/machines/image.sh");
    exec::run(command(script).args([&image, suite, &debian::mirror()?]))?;
    Ok(image)
}
