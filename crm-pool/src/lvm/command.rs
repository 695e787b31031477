//! Runs `lvm` on the machine's own disks only, and reads its reports.

use crate::limit::USUAL;
use crate::{Error, devices, tool};
use serde_json::Value;
use std::path::Path;
use std::time::Duration;

/// Runs a command of LVM. The list of devices takes the place of its filter and its devices file.
pub(super) fn run(verb: &str, words: &[&str], limit: Duration) -> Result<String, Error> {
    let mut paths = Vec::new();
    for device in devices::all()? {
        // A member of a RAID or one path of several shows the same label as the whole.
        let is_member = device.holders()?.iter().any(|holder| !holder.is_logical());
        if device.is_real()? && !is_member && Path::new(&device.path()).exists() {
            paths.push(device.path());
        }
    }
    if paths.is_empty() {
        return Err(Error("this machine has no disk that LVM could use".to_owned()));
    }
    tool::run("lvm", &[&[verb, "--devices", &paths.join(",")], words].concat(), limit)
}

/// One line of a report.
#[derive(Debug)]
pub(super) struct Row(Value);

impl Row {
    /// Returns a field. It is empty if it does not apply.
    pub(super) fn text(&self, field: &str) -> &str {
        self.0[field].as_str().unwrap_or_default()
    }

    /// Returns a size in bytes, or a count.
    pub(super) fn number(&self, field: &str) -> Result<u64, Error> {
        self.text(field).parse().map_err(|_| self.strange(field))
    }

    /// Returns a percentage in hundredths.
    pub(super) fn hundredths(&self, field: &str) -> Result<u64, Error> {
        let parts = self.text(field).split_once('.').filter(|(_, part)| part.len() == 2);
        let number = parts.and_then(|(whole, part)| format!("{whole}{part}").parse().ok());
        number.filter(|&number| number <= 10_000).ok_or_else(|| self.strange(field))
    }

    fn strange(&self, field: &str) -> Error {
        Error(format!("LVM reports `{}` as {field}", self.text(field)))
    }
}

/// Runs `pvs`, `vgs` or `lvs`.
pub(super) fn report(verb: &str, fields: &str, more: &[&str]) -> Result<Vec<Row>, Error> {
    let format = ["--reportformat=json", "--units=b", "--nosuffix", "--binary", "-o", fields];
    // With JSON, LVM would otherwise put its complaints into the report.
    let plain = ["--config", "log/report_command_log=0"];
    let text = run(verb, &[&format[..], &plain, more].concat(), USUAL)?;
    let strange = |why: String| Error(format!("cannot read the report of `lvm {verb}`: {why}"));
    let mut all: Value = serde_json::from_str(&text).map_err(|error| strange(error.to_string()))?;
    match all.pointer_mut(&format!("/report/0/{}", verb.trim_end_matches('s'))).map(Value::take) {
        Some(Value::Array(rows)) => Ok(rows.into_iter().map(Row).collect()),
        _ => Err(strange("it has no rows".to_owned())),
    }
}
