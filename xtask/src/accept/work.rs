//! `cargo xtask accept-step NAME`: does the work of one step. It is a process of its own, so that
//! its code is that of the commit under test, and all its output goes to the step's log.

use super::released;
use super::steps::{self, Needs, Work};
use crate::exec::{self, command};
use crate::nextest::Selection;
use crate::{fuzz, machines, setup, vm, walk};
use std::path::Path;

/// Tests what `CRM_BIN` and `CRM_DEB` name.
pub(crate) fn run(words: &[String]) -> Result<(), String> {
    let ([name], Some(executable)) = (words, std::env::var_os("CRM_BIN")) else {
        return Err("accept-step is a part of `cargo xtask accept STEP`: run that".to_owned());
    };
    let executable = Path::new(&executable);
    let work = steps::named(name)?.work;
    setup::run()?;
    match work {
        Work::Package => Err("accept-step: `cargo xtask accept` builds the package".to_owned()),
        Work::Walk(line) => exec::run(&mut walk::program(line, executable)),
        Work::Opens => released::opens(executable),
        Work::OldPrograms => released::old_programs(executable),
        Work::Tests(selection, needs) => tests(selection, needs),
        Work::Sweep(selection) => exec::run(&mut selection.sweep()),
        Work::Xtask(line) | Work::Guest(line, _) => {
            exec::run(command(exec::myself()?).args(line.split(' ')))
        }
        Work::Fuzz => fuzz::long(),
    }
}

fn tests(selection: Selection, needs: Needs) -> Result<(), String> {
    let mut tests = selection.run();
    match needs {
        Needs::Nothing => {}
        Needs::Machines => _ = tests.env("CRM_IMAGE", machines::image()?),
        Needs::Qemu => vm::install_qemu()?,
        Needs::Schemathesis => _ = tests.env("PATH", setup::schemathesis()?),
    }
    exec::run(&mut tests)
}
