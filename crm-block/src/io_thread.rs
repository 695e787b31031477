//! Threads that serve block I/O.

/// Marks the calling thread as one that serves block I/O. Its memory allocations then never wait
/// for I/O to a device that it serves itself. Needs `CAP_SYS_RESOURCE`; a failure is only logged.
pub fn mark_io_thread() {
    if let Err(error) = rustix::process::configure_io_flusher_behavior(true) {
        tracing::debug!(%error, "not marked as an I/O thread");
    }
}
