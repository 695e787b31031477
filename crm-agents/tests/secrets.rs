//! Agents get the secrets to which their parameters refer, from files and commands in a temporary
//! directory.
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

use crm_agents::{Executor, ExecutorConfig, fence, secret};
use crm_core::fencing::{Answer, Call, Params, Verb};
use crm_core::plan::OpSpec;
use crm_core::status::{ExecStatus, OpResult, rc};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// A directory with an agent that writes its parameter `pw` to the file `given`, says it, and ends
/// with the code in the file `code`.
struct World(tempfile::TempDir);

impl World {
    fn new() -> Self {
        let world = Self(tempfile::tempdir().unwrap());
        world.put("code", "0", 0o644);
        world.put(
            "agent",
            "#!/bin/sh\n\
             echo \"${OCF_RESKEY_pw-nothing}\" > \"$CRM_RUN_DIR/given\"\n\
             echo \"login with $OCF_RESKEY_pw\" >&2\n\
             exit \"$(cat \"$CRM_RUN_DIR/code\")\"\n",
            0o755,
        );
        world.put("fence_ours", "#!/bin/sh\ncat > \"$0.given\"\ncat \"$0.given\" >&2\n", 0o755);
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a file with this mode and returns its path.
    fn put(&self, name: &str, text: &str, mode: u32) -> String {
        let path = self.path(name);
        std::fs::write(&path, text).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
        path.display().to_string()
    }

    /// Returns what the agent got since the last call; `None` if it did not run.
    fn given(&self, file: &str) -> Option<String> {
        let text = std::fs::read_to_string(self.path(file)).ok()?;
        std::fs::remove_file(self.path(file)).unwrap();
        Some(text)
    }

    async fn run(&self, op: &str, value: &str) -> OpResult {
        self.run_with(op, [("pw", value)]).await
    }

    async fn run_with<const N: usize>(&self, op: &str, params: [(&str, &str); N]) -> OpResult {
        let config = ExecutorConfig {
            run_dir: self.0.path().to_owned(),
            self_exe: self.path("agent"),
            prefer_native: true,
        };
        let spec = OpSpec {
            node: "alpha".to_owned(),
            resource: "db".to_owned(),
            agent: "ocf:crm:Dummy".to_owned(),
            op: op.to_owned(),
            interval_ms: 0,
            timeout_ms: 20_000,
            expected_rc: rc::OK,
            params: params.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            digest: 7,
        };
        Executor::new(config).unwrap().run(&spec, 1).await
    }

    async fn fence(&self, value: &str, limit_ms: u64) -> Answer {
        let call = Call {
            agent: "fence_ours".to_owned(),
            verb: Verb::Off,
            action: "off".to_owned(),
            params: Params([("login".to_owned(), value.to_owned())].into()),
            limit_ms,
        };
        fence::run(self.0.path(), &call).await
    }
}

fn by_file(path: &str) -> String {
    format!("secret:file:{path}")
}

fn by_command(line: &str) -> String {
    format!("secret:command:{line}")
}

#[tokio::test]
async fn an_agent_gets_the_secret_and_its_messages_lose_it() {
    let world = World::new();
    let file = by_file(&world.put("db", "ge heim\n", 0o600));
    let command = by_command(&(world.put("get", "#!/bin/sh\necho \"$2 of $1\"\n", 0o700) + " a b"));
    for (value, given) in
        [(file.as_str(), "ge heim\n"), (command.as_str(), "b of a\n"), ("plain", "plain\n")]
    {
        let result = world.run("start", value).await;
        assert_eq!((result.rc, result.digest), (rc::OK, 7), "{result:?}");
        assert_eq!(world.given("given").as_deref(), Some(given));
    }
    world.put("code", "1", 0o644);
    let result = world.run("start", &file).await;
    assert_eq!((result.rc, result.reason.as_str()), (rc::ERR_GENERIC, "login with (hidden)"));
    let result = world.run("start", "user=u,password=geheim").await;
    assert_eq!(result.reason, "login with user=u,password=(hidden)");
    let result = world.run_with("start", [("pw", "geheim"), ("password", "geheim")]).await;
    assert_eq!(result.reason, "login with (hidden)");
}

#[tokio::test]
async fn without_its_secret_a_resource_does_not_start_but_is_monitored_and_stopped() {
    let world = World::new();
    let fails = world.put("fails", "#!/bin/sh\necho geheim\necho geheim >&2\nexit 3\n", 0o700);
    let missing = world.path("missing").display().to_string();
    let directory = world.0.path().display().to_string();
    for (value, why) in [
        (by_file(&missing), "No such file"),
        (by_file(&directory), "is not a regular file"),
        (by_file(&world.put("open", "geheim\n", 0o640)), "is open to other users: chmod 600 "),
        (by_file(&world.put("empty", "\n", 0o600)), "is empty"),
        (by_file(&world.put("long", &"x".repeat(64 << 10), 0o600)), "has 64 KiB or more"),
        (by_command(&fails), "ended with exit code 3"),
        (by_command(&missing), "could not be started"),
    ] {
        let result = world.run("start", &value).await;
        let failed = (ExecStatus::NotInstalled, rc::ERR_INSTALLED);
        assert_eq!((result.status, result.rc), failed, "{value}: {result:?}");
        assert!(result.reason.starts_with("cannot read the secret `pw`: "), "{}", result.reason);
        assert!(result.reason.contains(why), "{value}: {}", result.reason);
        assert!(!result.reason.contains("geheim"), "{}", result.reason);
        assert_eq!(world.given("given"), None, "{value}: the agent was run");
        for op in ["monitor", "stop"] {
            let result = world.run(op, &value).await;
            assert_eq!((result.status, result.rc), (ExecStatus::Complete, rc::OK), "{result:?}");
            assert_eq!(world.given("given").as_deref(), Some("nothing\n"), "{value}: {op}");
        }
    }
    // An agent that insists on the parameter is not wrongly configured on the other nodes.
    world.put("code", "6", 0o644);
    let result = world.run("monitor", &by_file(&missing)).await;
    assert_eq!((result.status, result.rc), (ExecStatus::Complete, rc::ERR_INSTALLED));
    assert!(result.reason.contains("No such file"), "{}", result.reason);
}

#[tokio::test]
async fn a_running_resource_keeps_the_secret_that_was_read_last() {
    let world = World::new();
    let path = world.put("db", "geheim\n", 0o600);
    assert_eq!(world.run("start", &by_file(&path)).await.rc, rc::OK);
    world.given("given");
    std::fs::remove_file(&path).unwrap();
    assert_eq!(world.run("monitor", &by_file(&path)).await.rc, rc::OK);
    assert_eq!(world.given("given").as_deref(), Some("geheim\n"));
    assert_eq!(world.run("start", &by_file(&path)).await.rc, rc::ERR_INSTALLED);
    assert_eq!(world.given("given"), None);
}

#[tokio::test]
async fn a_fence_agent_gets_its_secret_or_is_not_run() {
    let world = World::new();
    let value = by_file(&world.put("bmc", "geheim\n", 0o600));
    let answer = world.fence(&value, 20_000).await;
    let said = "action=off; login=(hidden)";
    assert_eq!((answer.exit, answer.message.as_str()), (Some(0), said));
    assert_eq!(world.given("fence_ours.given").as_deref(), Some("action=off\nlogin=geheim\n"));
    let missing = world.path("missing").display().to_string();
    let answer = world.fence(&by_file(&missing), 20_000).await;
    assert!(answer.exit.is_none() && answer.message.contains("No such file"), "{answer:?}");
    // A command gets at most half of the time.
    let hangs = world.put("hangs", "#!/bin/sh\nexec sleep 600\n", 0o700);
    let answer = world.fence(&by_command(&hangs), 600).await;
    assert!(answer.exit.is_none() && answer.message.contains("did not end in time"), "{answer:?}");
    assert_eq!(world.given("fence_ours.given"), None, "the agent was run");
}

#[tokio::test]
async fn a_check_says_whether_this_node_can_read_a_secret() {
    let world = World::new();
    let path = world.put("db", "geheim\n", 0o600);
    assert_eq!(secret::check("db", "pw", &by_file(&path)).await, Ok(()));
    let why = secret::check("no-such-resource", "pw", "lrm://").await.unwrap_err();
    let missing = "/var/lib/pacemaker/lrm/secrets/no-such-resource/pw: No such file";
    assert!(why.contains(missing), "{why}");
}
