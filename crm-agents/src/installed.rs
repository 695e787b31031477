//! Finds out which agents are not installed on this node.

use crate::catalog::{INIT_D, RESOURCE_D};
use crate::exec::plain_environment;
use crate::exec::{self, Job};
use crate::{container, fence};
use futures::future::join_all;
use std::path::PathBuf;
use std::time::Duration;

/// How long systemd may take to answer.
const UNIT_LIMIT: Duration = Duration::from_secs(1);

/// Where agents are installed.
#[derive(Debug)]
pub(crate) struct Places {
    /// OCF agents, in a directory for each provider.
    ocf: PathBuf,
    /// Fence agents.
    fence: PathBuf,
    /// Init scripts.
    lsb: PathBuf,
    /// The program that knows systemd's units.
    systemctl: String,
}

impl Places {
    pub(crate) fn of_this_node() -> Self {
        let (ocf, lsb) = (PathBuf::from(RESOURCE_D), PathBuf::from(INIT_D));
        Self { ocf, fence: fence::dir(), lsb, systemctl: "systemctl".to_owned() }
    }

    async fn lacks(&self, agent: &str) -> bool {
        // Instance names of units may contain colons.
        if let Some(unit) = agent.strip_prefix("systemd:") {
            return self.lacks_unit(unit).await;
        }
        if let Some(name) = agent.strip_prefix("service:") {
            return !self.lsb.join(name).is_file() && self.lacks_unit(name).await;
        }
        let file = match agent.split(':').collect::<Vec<_>>().as_slice() {
            ["ocf", provider, kind] => self.ocf.join(provider).join(kind),
            ["stonith", kind] if *kind != fence::WATCHDOG => self.fence.join(kind),
            ["lsb", script] => self.lsb.join(script),
            _ => return false,
        };
        !file.is_file() || container::lacks_engine(agent)
    }

    /// Returns whether systemd finds no unit of this name. Without an answer, the unit does not
    /// count as missing.
    async fn lacks_unit(&self, unit: &str) -> bool {
        let args = ["show", "--property=LoadState", "--", unit].map(str::to_owned).to_vec();
        let (program, env) = (self.systemctl.clone(), plain_environment());
        let outcome = exec::run(&Job { program, args, env, leashed: true }, UNIT_LIMIT).await;
        outcome.stdout.trim() == "LoadState=not-found"
    }
}

/// Returns those of these agents that are not installed. Native agents must not be among them.
pub(crate) async fn missing(places: &Places, agents: Vec<String>) -> Vec<String> {
    let missing = agents.into_iter().map(async |agent| places.lacks(&agent).await.then_some(agent));
    join_all(missing).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Executor, ExecutorConfig};
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    fn names(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    #[tokio::test]
    async fn an_agent_is_missing_when_its_file_or_unit_is() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        fs::create_dir_all(at("ocf/heartbeat/empty")).unwrap();
        fs::create_dir_all(at("ocf/own")).unwrap();
        for file in ["ocf/heartbeat/pgsql", "ocf/own/db", "fence_x", "nginx"] {
            fs::write(at(file), "").unwrap();
        }
        let answer = "case \"$*\" in\n\
            'show --property=LoadState -- gone') echo LoadState=not-found;;\n\
            *) echo LoadState=loaded;;\nesac\n";
        fs::write(at("systemctl"), format!("#!/bin/sh\n{answer}")).unwrap();
        fs::set_permissions(at("systemctl"), fs::Permissions::from_mode(0o755)).unwrap();
        let places = Places {
            ocf: at("ocf"),
            fence: at(""),
            lsb: at(""),
            systemctl: at("systemctl").display().to_string(),
        };
        let here = "ocf:heartbeat:pgsql ocf:own:db stonith:fence_x stonith:fence_watchdog \
            lsb:nginx systemd:ssh systemd:vpn@a:b service:nginx service:ssh nagios:check_x";
        assert_eq!(missing(&places, names(here)).await, Vec::<String>::new());
        let gone = "ocf:own:pgsql ocf:heartbeat:db ocf:heartbeat:empty stonith:fence_y \
            lsb:apache systemd:gone service:gone";
        assert_eq!(missing(&places, names(gone)).await, names(gone));
        let silent = Places { systemctl: at("nothing").display().to_string(), ..places };
        assert_eq!(missing(&silent, names("systemd:gone")).await, Vec::<String>::new());
    }

    #[tokio::test]
    async fn a_native_agent_is_never_missing_unless_this_version_lacks_it() {
        let dir = tempfile::tempdir().unwrap();
        let config = ExecutorConfig { prefer_native: true, ..ExecutorConfig::new(dir.path()) };
        let executor = Executor::new(config).unwrap();
        let asked = "ocf:crm:VIP ocf:heartbeat:Filesystem ocf:linbit:drbd ocf:crm:newer";
        assert_eq!(executor.missing(names(asked)).await, names("ocf:crm:newer"));
    }
}
