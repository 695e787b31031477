//! What the containers of bundles need from this node.

use crm_core::plan::OpSpec;
use std::path::Path;

/// The command of a container that runs a resource. It has the name of Pacemaker's remote daemon.
const DAEMON: &str = "/usr/sbin/pacemaker-remoted";

/// Mounts this executable as the remote daemon of a container, so that its image needs none.
pub(crate) fn add_daemon(spec: &mut OpSpec, exe: &Path) {
    let Some(options) = spec.params.get_mut("run_opts") else { return };
    // Only a container that the cluster connects to gets the key.
    if engine(&spec.agent).is_some() && options.contains(":/etc/pacemaker/authkey") {
        options.push_str(&format!(" -v {}:{DAEMON}:ro", exe.display()));
    }
}

/// Returns whether this is the agent of a container engine that is not installed. The agents are
/// installed without their engines.
pub(crate) fn lacks_engine(agent: &str) -> bool {
    let has =
        |name| ["/usr/bin", "/usr/local/bin"].iter().any(|d| Path::new(d).join(name).is_file());
    engine(agent).is_some_and(|name| !has(name))
}

fn engine(agent: &str) -> Option<&str> {
    agent.strip_prefix("ocf:heartbeat:").filter(|name| matches!(*name, "podman" | "docker"))
}
