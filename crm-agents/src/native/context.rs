//! Reads the environment of a native agent (OCF) and reports its results.
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "agents answer on stdout and stderr"
)]

use crm_core::status::rc;
use crm_proto::connection::{CallError, DaemonConnection};
use crm_proto::local::{self, Request};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The least time that a request to crmd may take.
const CALL_LIMIT: Duration = Duration::from_secs(5);

/// Why an action failed.
#[derive(Debug)]
pub(crate) struct Failure {
    /// OCF exit code.
    pub(crate) code: i32,
    /// The reason.
    pub(crate) why: String,
}

impl Failure {
    pub(crate) fn new(code: i32, why: impl Into<String>) -> Self {
        Self { code, why: why.into() }
    }

    /// Makes an `ERR_GENERIC` failure from the step and its error.
    pub(crate) fn io(what: &str, error: &dyn std::fmt::Display) -> Self {
        Self::new(rc::ERR_GENERIC, format!("{what}: {error}"))
    }
}

/// The environment of an action.
#[derive(Debug)]
pub(crate) struct Context {
    params: &'static [Param],
    /// Resource id.
    pub(crate) instance: String,
    /// Directory for state that does not survive a reboot.
    pub(crate) run_dir: PathBuf,
    deadline: Instant,
}

impl Context {
    pub(crate) fn read(params: &'static [Param]) -> Result<Self, Failure> {
        let instance = std::env::var("OCF_RESOURCE_INSTANCE").unwrap_or_else(|_| "default".into());
        let run_dir = crm_host::paths::run_dir();
        std::fs::create_dir_all(&run_dir)
            .map_err(|e| Failure::io(&format!("create {}", run_dir.display()), &e))?;
        let mut context = Self { params, instance, run_dir, deadline: Instant::now() };
        let limit = context.meta("timeout").and_then(|t| t.parse().ok()).unwrap_or(20_000);
        context.deadline += Duration::from_millis(limit);
        Ok(context)
    }

    /// Returns a parameter if it is given and not empty.
    pub(crate) fn get(&self, name: &str) -> Option<String> {
        std::env::var(format!("OCF_RESKEY_{name}")).ok().filter(|v| !v.is_empty())
    }

    /// Returns a parameter, or a failure if it is missing.
    pub(crate) fn need(&self, name: &str) -> Result<String, Failure> {
        self.get(name).ok_or_else(|| {
            Failure::new(rc::ERR_CONFIGURED, format!("parameter `{name}` is required"))
        })
    }

    /// Returns a parameter that is true or false.
    pub(crate) fn flag(&self, name: &str, default: bool) -> bool {
        self.get(name).and_then(|value| crm_core::cib::parse_bool(&value)).unwrap_or(default)
    }

    /// Returns the words of a parameter that is a list.
    pub(crate) fn words(&self, name: &str) -> Vec<String> {
        self.get(name).iter().flat_map(|list| list.split_whitespace()).map(str::to_owned).collect()
    }

    /// Returns how thorough a monitor has to be.
    pub(crate) fn check_level(&self) -> u32 {
        std::env::var("OCF_CHECK_LEVEL").ok().and_then(|level| level.parse().ok()).unwrap_or(0)
    }

    /// Returns a meta attribute (`CRM_meta_NAME`).
    pub(crate) fn meta(&self, name: &str) -> Option<String> {
        self.get(&format!("CRM_meta_{name}"))
    }

    /// Returns the time left until the operation's timeout, minus a margin for the reply.
    pub(crate) fn left(&self) -> Duration {
        let margin = Duration::from_millis(500);
        self.deadline.saturating_duration_since(Instant::now()).saturating_sub(margin)
    }

    /// Checks that all required parameters are given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        for param in self.params.iter().filter(|p| p.required) {
            self.need(param.name)?;
        }
        Ok(())
    }

    /// Sets the promotion score of this resource on this node: in crmd, or by Pacemaker's
    /// `crm_master` if Pacemaker runs this agent.
    pub(crate) fn promotion_score(&self, score: Option<i32>) -> Result<(), Failure> {
        // Instances of an anonymous clone share the primitive's attribute.
        let primitive = self.instance.split(':').next().unwrap_or_default();
        let name = format!("master-{primitive}");
        let request = Request::SetAttr { name, value: score.map(|s| s.to_string()) };
        // A failed start would keep a sound replica stopped, so a pause of crmd is waited out.
        match DaemonConnection::call::<_, local::Reply>(
            &local::socket_path(),
            Some(self.left().max(CALL_LIMIT)),
            &request,
        ) {
            Ok(local::Reply::Refused { why, .. }) => {
                Err(Failure::new(rc::ERR_GENERIC, format!("set the promotion score: {why}")))
            }
            Ok(_) => Ok(()),
            // crmd has ended during this action. That is no failure: attributes belong to its
            // session, and the next crmd gets the score from its probes.
            Err(CallError::Connect { .. }) if std::env::var_os("CRM_NODE").is_some() => Ok(()),
            Err(CallError::Connect { .. }) => {
                let score = score.map(|s| s.to_string());
                let args = match &score {
                    Some(score) => vec!["-l", "reboot", "-v", score],
                    None => vec!["-l", "reboot", "-D"],
                };
                let pacemaker = "/usr/sbin/crm_master";
                if std::path::Path::new(pacemaker).exists() {
                    crate::exec::call(pacemaker, &args)
                        .map_err(|e| Failure::io("set the promotion score", &e))?;
                }
                Ok(())
            }
            Err(error) => Err(Failure::io("set the promotion score", &error)),
        }
    }
}

/// Runs a program and returns its output.
pub(crate) fn tool(program: &str, args: &[&str]) -> Result<String, Failure> {
    crate::exec::call(program, args).map_err(|error| {
        let missing = error.kind() == std::io::ErrorKind::NotFound;
        Failure::new(if missing { rc::ERR_INSTALLED } else { rc::ERR_GENERIC }, error.to_string())
    })
}

/// Prints the exit reason in the form that Pacemaker and crmd read.
pub(crate) fn say(why: &str) {
    eprintln!("ocf-exit-reason:{}", why.replace('\n', "; "));
}

/// Prints a remark for the log that is not a reason for a failure.
pub(crate) fn note(text: &str) {
    eprintln!("{text}");
}

pub(crate) fn print(text: &str) {
    print!("{text}");
}

/// A parameter of an agent.
#[derive(Debug, Clone, Copy)]
pub struct Param {
    /// Name.
    pub name: &'static str,
    /// Must be given.
    pub required: bool,
    /// Description in one line.
    pub about: &'static str,
    /// If set, the agent supports only these values. With any other, Debian's agent runs.
    pub only: Option<&'static [&'static str]>,
    /// A new value needs no restart.
    pub reloadable: bool,
}
