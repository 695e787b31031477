//! `cargo xtask machines`: tests of the package on machines that run systemd.

use crate::exec::{self, cargo, command, is_root, root};
use std::path::PathBuf;

/// Makes the image and the package, and runs the tests whose names contain one of `filters`.
pub(crate) fn run(filters: &[String]) -> Result<(), String> {
    if !is_root() {
        return Err("machines: this needs root".to_owned());
    }
    let image = root().join("tests/integration/machines/image.sh");
    exec::run(command(image).arg("/var/tmp/crm-machines/image"))?;
    let package = match std::env::var_os("CRM_DEB") {
        Some(given) => PathBuf::from(given),
        None => crate::package::run(&[])?,
    };
    let mut tests = cargo(&["test", "--locked", "--workspace", "--test", "machines", "--"]);
    tests.args(["--ignored", "--nocapture", "--test-threads=2"]).args(filters);
    exec::run(tests.env("CRM_DEB", package))
}
