//! Runs operations of agents: finds the agent, prepares its environment, and turns its exit into an
//! [`OpResult`].

use crate::catalog::{INIT_D, RESOURCE_D, script_metadata};
use crate::exec::plain_environment;
use crate::exec::{self, Ended, Job, Outcome};
use crate::installed::{self, Places};
use crate::orphans::Orphans;
use crate::secret::{self, Secrets, hide};
use crate::systemd::Systemd;
use crate::verdict::{self, Verdict};
use crate::{container, device, native};
use crm_core::check::AgentMetadata;
use crm_core::plan::{DEFAULT_TIMEOUT_MS, OpSpec};
use crm_core::reload::{self, Reloadable};
use crm_core::secret::locate;
use crm_core::status::{ExecStatus, OpResult, rc};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The first argument of a native agent. Scripts get an action there.
const NATIVE: &str = "agent";

/// Directory of Debian's OCF agents.
const OCF_ROOT: &str = "/usr/lib/ocf";
/// Pause before a program is started again that the system had no room for.
const PAUSE: Duration = Duration::from_millis(200);

/// Configuration of an executor.
#[derive(Debug, Clone)]
pub struct ExecutorConfig {
    /// Directory for the command links and the agents' state.
    pub run_dir: PathBuf,
    /// The `crm` executable.
    pub self_exe: PathBuf,
    /// Use the native agents in place of those that they replace. A resource overrides it with
    /// `meta crm-native=true|false`.
    pub prefer_native: bool,
}

impl ExecutorConfig {
    /// Returns the default configuration. `CRM_NATIVE=0` in the daemon's environment prefers the
    /// installed agents to the native ones.
    #[must_use]
    pub fn new(run_dir: &Path) -> Self {
        Self {
            run_dir: run_dir.to_owned(),
            self_exe: std::env::current_exe().unwrap_or_else(|_| PathBuf::from("/usr/bin/crm")),
            prefer_native: std::env::var_os("CRM_NATIVE").is_none_or(|v| v != "0"),
        }
    }
}

/// The executor could not be set up.
#[derive(Debug, thiserror::Error)]
#[error("make {path}")]
pub struct SetUpError {
    path: String,
    #[source]
    source: std::io::Error,
}

/// Runs operations.
#[derive(Debug)]
pub struct Executor {
    config: ExecutorConfig,
    systemd: Systemd,
    orphans: Orphans,
}

impl Executor {
    /// Creates the directory with the links for Pacemaker's tools, which agents call, and the
    /// agents' state directories.
    ///
    /// # Errors
    /// A directory or link cannot be created.
    pub fn new(config: ExecutorConfig) -> Result<Self, SetUpError> {
        let bin = config.run_dir.join("bin");
        let fail = |path: &Path| {
            let path = path.display().to_string();
            move |source| SetUpError { path, source }
        };
        std::fs::create_dir_all(&bin).map_err(fail(&bin))?;
        for name in ["rsctmp", "varrun"] {
            let dir = config.run_dir.join(name);
            std::fs::create_dir_all(&dir).map_err(fail(&dir))?;
        }
        for name in crm_proto::tools::NAMES {
            let link = bin.join(name);
            if std::fs::read_link(&link).is_ok_and(|to| to == config.self_exe) {
                continue;
            }
            match std::fs::remove_file(&link) {
                Ok(()) => {}
                Err(e) if e.kind() == std::io::ErrorKind::NotFound => {}
                Err(source) => return Err(fail(&link)(source)),
            }
            std::os::unix::fs::symlink(&config.self_exe, &link).map_err(fail(&link))?;
        }
        let agents = config.run_dir.join("agents");
        let orphans = Orphans::find(agents.clone()).map_err(fail(&agents))?;
        Ok(Self { config, systemd: Systemd::of_this_machine(), orphans })
    }

    /// Returns those of these agents that are not installed on this node.
    pub async fn missing(&self, mut agents: Vec<String>) -> Vec<String> {
        agents.retain(|agent| match agent.split(':').collect::<Vec<_>>().as_slice() {
            ["ocf", "pacemaker", "remote"] => false,
            ["ocf", provider, kind] => {
                native_agent(self.config.prefer_native, provider, kind).is_none()
            }
            _ => true,
        });
        installed::missing(&Places::of_this_node(), agents).await
    }

    /// Runs one operation to its end. Every outcome, also a failure, is an [`OpResult`].
    pub async fn run(&self, spec: &OpSpec, call_id: u64) -> OpResult {
        let started = Instant::now();
        if let Some(agent) = spec.agent.strip_prefix("stonith:") {
            let verdict = device::run(&self.config.run_dir, agent, spec).await;
            return result_of(spec, call_id, started, verdict);
        }
        if spec.op == "notify" && self.is_volume(spec) {
            // The agent would only set the score, which the daemon has from the data plane. These
            // are half of the operations when a volume moves.
            return result_of(spec, call_id, started, verdict::success());
        }
        let mut call = spec.clone();
        if spec.op == reload::OP
            && let Some(action) = self.metadata(spec).await.as_ref().and_then(reload::action)
        {
            action.clone_into(&mut call.op);
        }
        container::add_daemon(&mut call, &self.config.self_exe);
        let mut result = result_of(spec, call_id, started, self.run_after_orphans(call).await);
        if spec.sets_parameters() && matches!(result.rc, rc::OK | rc::RUNNING_PROMOTED) {
            result.reloadable = self.metadata(spec).await.and_then(|m| Reloadable::of(&m, spec));
        }
        result
    }

    /// Returns whether the native agent for volumes runs this operation.
    fn is_volume(&self, spec: &OpSpec) -> bool {
        let name = spec.agent.strip_prefix("ocf:").and_then(|name| name.split_once(':'));
        let agent = name.and_then(|(provider, kind)| self.native(spec, provider, kind));
        agent.is_some_and(|agent| agent.name == "volume")
    }

    /// Returns the metadata of the OCF agent that runs this operation. Without any, each change of
    /// a parameter restarts the resource.
    async fn metadata(&self, spec: &OpSpec) -> Option<AgentMetadata> {
        let (provider, kind) = spec.agent.strip_prefix("ocf:")?.split_once(':')?;
        let xml = if let Some(agent) = self.native(spec, provider, kind) {
            native::metadata::xml(agent)
        } else {
            let (provider, kind) = (provider.to_owned(), kind.to_owned());
            let read = tokio::task::spawn_blocking(move || script_metadata(&provider, &kind));
            read.await.ok()??
        };
        AgentMetadata::parse(&xml).ok()
    }

    /// Runs an agent when those of an earlier daemon have ended. If the one of this resource has
    /// failed, the probe fails in its place. So a stop cleans up what it has half done.
    async fn run_after_orphans(&self, spec: OpSpec) -> Verdict {
        let orphan = self.orphans.wait(&spec.resource).await.filter(|_| spec.op == "monitor");
        let verdict = self.run_agent(spec).await;
        let Some(orphan) = orphan else { return verdict };
        let why = |how| format!("the {} that the last daemon began has {how}", orphan.op);
        if orphan.timed_out {
            (ExecStatus::Timeout, rc::ERR_GENERIC, why("timed out"))
        } else if orphan.op == "start" && verdict.1 == rc::NOT_RUNNING {
            (ExecStatus::Complete, rc::ERR_GENERIC, why("failed"))
        } else {
            verdict
        }
    }

    /// Runs the agent of a resource with its secrets. A start fails if one cannot be read. Other
    /// operations go on, because a running resource has to be monitored and stopped.
    async fn run_agent(&self, mut spec: OpSpec) -> Verdict {
        if spec.timeout_ms == 0 {
            // From the planner of an older version.
            spec.timeout_ms = DEFAULT_TIMEOUT_MS;
        }
        if let Some(unit) = self.unit(&spec.agent).await {
            return self.systemd.run(&spec, &unit).await;
        }
        locate(&spec.resource, &mut spec.params);
        let secrets = Secrets::read(&mut spec.params, secret::LIMIT).await;
        let problem = secrets.problem();
        let job = match (self.job(&spec), &problem) {
            // There is nothing to stop without a script.
            (Err(_), _) if spec.op == "stop" && !spec.agent.starts_with("ocf:") => {
                return verdict::success();
            }
            (Err(why), _) => return (ExecStatus::NotInstalled, rc::ERR_INSTALLED, why),
            (Ok(_), Some(why)) if spec.op == "start" => {
                return (ExecStatus::NotInstalled, rc::ERR_INSTALLED, why.clone());
            }
            (Ok(job), _) => job,
        };
        let mut outcome = run_job(&job, &spec, &self.orphans).await;
        outcome.stdout = hide(outcome.stdout, &secrets.known);
        outcome.stderr = hide(outcome.stderr, &secrets.known);
        let said = outcome.stderr.clone();
        let (status, code, reason) = verdict::judge(&spec, outcome);
        // The reason is one line. What led to it is in the lines before.
        let failed = !matches!(code, rc::OK | rc::NOT_RUNNING | rc::RUNNING_PROMOTED);
        if failed && said.trim().contains('\n') {
            tracing::info!(resource = spec.resource, op = spec.op, said, "output of the agent");
        }
        let Some(problem) = problem.filter(|_| code != spec.expected_rc) else {
            return (status, code, reason);
        };
        // The agent may refuse to work without the parameter. That is so on this node only.
        let here = secrets.incomplete && code == rc::ERR_CONFIGURED;
        let code = if here { rc::ERR_INSTALLED } else { code };
        let reason = if reason.is_empty() { problem } else { format!("{reason}; {problem}") };
        (status, code, reason)
    }

    /// Returns the unit of a resource that systemd runs. The class `service` means a unit if there
    /// is one, else an init script.
    async fn unit(&self, agent: &str) -> Option<String> {
        match agent.split_once(':')? {
            ("systemd", unit) => Some(unit.to_owned()),
            ("service", unit) if self.systemd.has(unit).await => Some(unit.to_owned()),
            _ => None,
        }
    }

    fn job(&self, spec: &OpSpec) -> Result<Job, String> {
        let mut parts = spec.agent.split(':');
        match (parts.next(), parts.next(), parts.next()) {
            (Some("ocf"), Some(provider), Some(kind)) => self.ocf(spec, provider, kind),
            (Some("lsb" | "service"), Some(script), None) => lsb(spec, script),
            _ => Err(format!("no way to run agents like {}", spec.agent)),
        }
    }

    /// Returns the native agent that runs this operation, if no script does.
    fn native(&self, spec: &OpSpec, provider: &str, kind: &str) -> Option<&'static native::Agent> {
        let wanted = spec.params.get("CRM_meta_crm_native");
        let wanted = wanted.and_then(|v| crm_core::cib::parse_bool(v));
        let able = native::instead_of(provider, kind).is_some_and(|a| a.supports(&spec.params));
        let able = able || !Path::new(RESOURCE_D).join(provider).join(kind).is_file();
        native_agent(wanted.unwrap_or(self.config.prefer_native && able), provider, kind)
    }

    fn ocf(&self, spec: &OpSpec, provider: &str, kind: &str) -> Result<Job, String> {
        let mut env = self.environment(spec, provider, kind);
        let script = format!("{RESOURCE_D}/{provider}/{kind}");
        if let Some(agent) = self.native(spec, provider, kind) {
            let name = format!("ocf:crm:{}", agent.name);
            let program = self.config.self_exe.display().to_string();
            return Ok(Job {
                program,
                args: vec![NATIVE.to_owned(), name, spec.op.clone()],
                env,
                leashed: false,
            });
        }
        if !Path::new(&script).is_file() {
            return Err(format!("{script} is not there (agent {} not installed)", spec.agent));
        }
        env.insert("OCF_ROOT".to_owned(), OCF_ROOT.to_owned());
        Ok(Job { program: script, args: vec![spec.op.clone()], env, leashed: false })
    }

    fn environment(&self, spec: &OpSpec, provider: &str, kind: &str) -> BTreeMap<String, String> {
        let run_dir = self.config.run_dir.display();
        let bin = format!("{run_dir}/bin");
        let mut env = BTreeMap::new();
        let mut put = |name: &str, value: &str| env.insert(name.to_owned(), value.to_owned());
        put("PATH", &format!("{bin}:/usr/sbin:/usr/bin:/sbin:/bin"));
        put("LC_ALL", "C");
        put("HOME", "/root");
        put("SHELL", "/bin/bash");
        put("HA_SBIN_DIR", &bin);
        put("HA_RSCTMP", &format!("{run_dir}/rsctmp"));
        put("HA_VARRUN", &format!("{run_dir}/varrun"));
        put("HA_LOGTAG", &format!("{}({})", kind, spec.resource));
        put("HA_debug", "0");
        put("OCF_ROOT", OCF_ROOT);
        put("OCF_RA_VERSION_MAJOR", "1");
        put("OCF_RA_VERSION_MINOR", "1");
        put("OCF_RESOURCE_INSTANCE", &spec.resource);
        put("OCF_RESOURCE_PROVIDER", provider);
        put("OCF_RESOURCE_TYPE", kind);
        put("OCF_RESKEY_crm_feature_set", "3.16.2");
        put("OCF_EXIT_REASON_PREFIX", "ocf-exit-reason:");
        put("OCF_RESKEY_CRM_meta_name", &spec.op);
        put("OCF_RESKEY_CRM_meta_interval", &spec.interval_ms.to_string());
        put("OCF_RESKEY_CRM_meta_timeout", &spec.timeout_ms.to_string());
        put("OCF_RESKEY_CRM_meta_on_node", &spec.node);
        put("CRM_NODE", &spec.node);
        put("CRM_RUN_DIR", &run_dir.to_string());
        for name in ["CRM_SOCKET", "CRM_BLOCKD_SOCKET", "CRM_DATA_DIR"] {
            if let Ok(value) = std::env::var(name) {
                put(name, &value);
            }
        }
        for (name, value) in &spec.params {
            put(&format!("OCF_RESKEY_{name}"), value);
            if matches!(name.as_str(), "OCF_CHECK_LEVEL" | "CRM_meta_OCF_CHECK_LEVEL") {
                put("OCF_CHECK_LEVEL", value);
            }
        }
        env
    }
}

/// Returns the result of an operation that ends now.
#[must_use]
pub fn result_of(spec: &OpSpec, call_id: u64, started: Instant, verdict: Verdict) -> OpResult {
    let (status, rc, reason) = verdict;
    OpResult {
        resource: spec.resource.clone(),
        op: spec.op.clone(),
        interval_ms: spec.interval_ms,
        rc,
        expected_rc: spec.expected_rc,
        status,
        reason,
        digest: spec.digest,
        call_id,
        when_ms: crm_host::wall_ms(),
        exec_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
        peer: spec.peer(),
        reloadable: None,
    }
}

/// Returns the native agent that handles `ocf:provider:kind` on this node, if there is one.
/// `wanted` prefers it to an installed one.
fn native_agent(wanted: bool, provider: &str, kind: &str) -> Option<&'static native::Agent> {
    match (provider, kind) {
        ("crm", kind) => native::find(kind),
        // It has no installed alternative without DRBD's kernel module.
        ("linbit", "drbd") if drbd_is_here() => None,
        ("linbit", "drbd") => native::instead_of(provider, kind),
        _ if wanted => native::instead_of(provider, kind),
        _ => None,
    }
}

fn drbd_is_here() -> bool {
    Path::new("/proc/drbd").exists()
        && Path::new(&format!("{OCF_ROOT}/resource.d/linbit/drbd")).exists()
}

fn lsb(spec: &OpSpec, script: &str) -> Result<Job, String> {
    let verb = if spec.op == "monitor" { "status" } else { spec.op.as_str() };
    let program = Path::new(INIT_D).join(script);
    if script.contains('/') || !program.is_file() {
        return Err(format!("there is no {}", program.display()));
    }
    let program = program.display().to_string();
    Ok(Job { program, args: vec![verb.to_owned()], env: plain_environment(), leashed: false })
}

/// Runs a job. If the system has no process, memory or file to spare, it is started again until the
/// time limit, because nothing is known about the resource before it has run. The kernel does not
/// tell when there is one to spare, so the next attempt follows after a pause.
async fn run_job(job: &Job, spec: &OpSpec, orphans: &Orphans) -> Outcome {
    let until = Instant::now() + Duration::from_millis(spec.timeout_ms);
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let native = job.args.first().is_some_and(|first| first == NATIVE);
        let mut process = None;
        let began = |pid| {
            process = Some(pid);
            orphans.began(spec, pid, left);
        };
        let outcome = exec::run_agent(job, native, left, began).await;
        if let Some(pid) = process {
            orphans.ended(pid);
        }
        let short = matches!(&outcome.ended, Ended::NotStarted(e) if verdict::is_shortage(e));
        if !short || left < PAUSE {
            return outcome;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
