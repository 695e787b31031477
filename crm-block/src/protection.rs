//! Protects the worker against memory pressure. When memory is short, the kernel writes pages to
//! the volumes. A worker that waits for memory then waits for itself, and the machine can hang.

use rustix::mm::{MlockAllFlags, mlockall};
use std::sync::OnceLock;

static MISSING: OnceLock<String> = OnceLock::new();

/// Protects this process, and the threads that it starts from now on. Warns if that fails.
pub(crate) fn take() {
    let flusher = rustix::process::configure_io_flusher_behavior(true);
    let locked = mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT);
    let lacks = [
        flusher.err().map(|error| format!("PR_SET_IO_FLUSHER needs CAP_SYS_RESOURCE: {error}")),
        locked.err().map(|error| format!("mlockall needs CAP_IPC_LOCK: {error}")),
    ];
    let lacks: Vec<String> = lacks.into_iter().flatten().collect();
    if !lacks.is_empty() {
        let why = MISSING.get_or_init(|| lacks.join("; "));
        tracing::warn!(why, "not protected against memory pressure: volumes can hang the machine");
    }
}

/// Returns why this process is not protected, if so.
pub(crate) fn missing() -> Option<String> {
    MISSING.get().cloned()
}
