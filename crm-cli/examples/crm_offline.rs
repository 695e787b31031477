//! `crm` without a cluster: only the commands that read files, built without the daemon and its
//! dependencies.
//!
//! It has no list of agents, so crm text and YAML that name agents are refused. XML is not checked
//! against agents.
//!
//! `cargo run -p crm-cli --example crm_offline -- simulate --cib FILE`; `cargo xtask conformance
//! EXECUTABLE` takes it in place of `crm`.

use crm_core::check::{AgentCatalog, ListedAgents};
use std::process::ExitCode;

fn main() -> ExitCode {
    let hooks = crm_cli::Hooks {
        check_destination: |_, to| Ok(to.url.clone()),
        prepare_web: |_| Ok(String::new()),
        nfs_probe: |_, _, _| anyhow::bail!("there is no NFS client here"),
        agent_catalog: || -> Box<dyn AgentCatalog> { Box::new(ListedAgents::default()) },
        agent_metadata: |_| Err(anyhow::anyhow!("this executable knows no agents: use `crm`")),
        cluster_init: |_| Err(anyhow::anyhow!("this executable has no cluster in it: use `crm`")),
        cluster_join: |_| Err(anyhow::anyhow!("this executable has no cluster in it: use `crm`")),
        fence_agents: Vec::new,
        fence_agent: |_| Err(anyhow::anyhow!("this executable knows no fence agents: use `crm`")),
        fence_try: |_, _| Err(anyhow::anyhow!("this executable knows no fence agents: use `crm`")),
        run_program: |_, _| {
            Err(std::io::Error::other("this executable runs no programs: use `crm`"))
        },
        node_settings: || Ok(None),
        secret_check: |_, _, _| Err(anyhow::anyhow!("this executable reads no secrets: use `crm`")),
    };
    crm_cli::main(std::env::args_os().collect(), hooks)
}
