//! What a job needs a node to do on its own disks, as a list of simple acts.

use crm_core::cib::Volume;
use crm_core::operation::{Files, Order, Program};
use serde::{Deserialize, Serialize};

/// How long replicas may take to connect, and a device to become free or to grow.
const SOON_MS: u64 = 10_000;
/// How long a program of an interrupted job may still use a device.
const LINGER_MS: u64 = 60_000;

/// An order, and how long it is tried again if it fails.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Act {
    /// The order.
    pub order: Order,
    /// That time, in milliseconds.
    pub patience_ms: u64,
}

/// The work of a step. It may be begun again after `tidy`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Work {
    /// Where it is done.
    pub node: String,
    /// The acts, up to the first one that fails.
    pub acts: Vec<Act>,
    /// What follows in any case, also after the daemon was killed.
    pub tidy: Vec<Act>,
}

fn run(words: &[&str], patience_ms: u64) -> Act {
    Act { order: Order::Run(words.iter().map(|word| (*word).to_owned()).collect()), patience_ms }
}

impl Work {
    fn on(node: &str, acts: Vec<Act>) -> Self {
        Self { node: node.to_owned(), acts, tidy: Vec::new() }
    }

    pub(crate) fn format(node: &str, volume: &Volume, files: &Files) -> Self {
        let (device, directory) = (volume.device.as_str(), files.directory.as_str());
        let fill =
            files.fill.iter().map(|words| Act { order: Order::Run(words.clone()), patience_ms: 0 });
        let promote = Act { order: Order::Promote(volume.name.clone()), patience_ms: SOON_MS };
        let demote = Act { order: Order::Demote(volume.name.clone()), patience_ms: LINGER_MS };
        if files.is_raw() && volume.options.auto_promote() {
            let shown = run(&["test", "-e", device], SOON_MS);
            return Self::on(node, [shown].into_iter().chain(fill).collect());
        }
        if files.is_raw() {
            let acts = [promote].into_iter().chain(fill).collect();
            return Self { tidy: vec![demote], ..Self::on(node, acts) };
        }
        let mut acts = vec![
            promote,
            run(&["/sbin/mkfs.ext4", "-q", device], 0),
            run(&["mkdir", "-p", directory], 0),
            run(&["mount", device, directory], 0),
        ];
        acts.extend(fill);
        let tidy = vec![
            run(&["sh", "-c", r#"umount "$0" || ! findmnt --source "$0""#, device], LINGER_MS),
            demote,
        ];
        Self { tidy, ..Self::on(node, acts) }
    }

    pub(crate) fn wipe(node: &str, disk: &str) -> Self {
        let check = Act { order: Order::Recognise(disk.to_owned()), patience_ms: 0 };
        Self::on(node, vec![check, run(&["/sbin/wipefs", "--all", "--quiet", "--", disk], SOON_MS)])
    }

    pub(crate) fn reopen(node: &str, volume: &str) -> Self {
        Self::on(node, vec![Act { order: Order::Reopen(volume.to_owned()), patience_ms: 0 }])
    }

    pub(crate) fn trust(node: &str, volume: &str) -> Self {
        Self::on(node, vec![Act { order: Order::Trust(volume.to_owned()), patience_ms: 0 }])
    }

    /// Before the device has its new size, the program would do nothing and report success.
    pub(crate) fn grow(node: &str, volume: &Volume, program: &Program) -> Self {
        let sized = r#"[ "$(/sbin/blockdev --getsize64 "$0")" -ge "$1" ] || { echo "$0 keeps its old size until the service restarts" >&2; exit 1; }"#;
        let wait =
            run(&["sh", "-c", sized, &volume.device, &volume.size_bytes.to_string()], SOON_MS);
        Self::on(node, vec![wait, Act { order: Order::Run(program.clone()), patience_ms: 0 }])
    }
}
