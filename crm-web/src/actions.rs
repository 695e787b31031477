//! Previews actions and carries them out. An action runs as the command that its preview shows, in
//! a child process with the caller's token.

use crate::app::App;
use crate::guard::Caller;
use crate::problem::Problem;
use crm_core::refusal::Code;
use crm_operations::action::{Action, NewService, Preview, Recipe};
use schemars::JsonSchema;
use serde::Serialize;
use std::process::{Output, Stdio};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::Semaphore;

/// How long a client waits for a command.
const PATIENCE: Duration = Duration::from_secs(45);
/// The commands that run at a time.
static TURNS: Semaphore = Semaphore::const_new(4);

/// What has become of an action.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub(crate) struct Done {
    /// The command.
    pub(crate) command: String,
    /// What it has said.
    pub(crate) output: String,
    /// False while the work goes on.
    pub(crate) finished: bool,
    /// The job that does the rest.
    pub(crate) job: Option<u64>,
}

#[expect(
    clippy::disallowed_methods,
    reason = "the command must end by itself: a signal could interrupt a change"
)]
async fn output(words: Vec<String>, input: String, token: String) -> std::io::Result<Output> {
    let _turn = TURNS.acquire().await.map_err(std::io::Error::other)?;
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("crm").arg("--detach").args(words).current_dir("/");
    command
        .env(crm_proto::web::TOKEN_VARIABLE, token)
        .env("CRM_SOCKET", crm_proto::web::socket_path());
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let pipe = child.stdin.take();
    let feed = async move {
        if let Some(mut pipe) = pipe
            && let Err(error) = pipe.write_all(input.as_bytes()).await
        {
            tracing::debug!(%error, "a command has not read its input");
        }
    };
    tokio::join!(feed, child.wait_with_output()).1
}

/// Runs a command. Returns its standard output and its messages; `None` if it still runs.
async fn run(
    words: Vec<String>,
    action: &Action,
    caller: &Caller,
) -> Result<Option<[String; 2]>, Problem> {
    let broken =
        |why: String| Problem::new(Code::Unavailable, format!("cannot run the command: {why}"));
    if TURNS.available_permits() == 0 {
        return Err(
            Problem::new(Code::Busy, "too many actions run on this node").remedy("try again")
        );
    }
    // The task goes on if the client leaves.
    let task = tokio::spawn(output(words, action.input().to_owned(), caller.token.clone()));
    let Ok(ended) = tokio::time::timeout(PATIENCE, task).await else { return Ok(None) };
    let output = ended.map_err(|e| broken(e.to_string()))?.map_err(|e| broken(e.to_string()))?;
    let [data, messages] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    if output.status.success() {
        return Ok(Some([data, messages]));
    }
    let (why, remedy) =
        messages.trim().rsplit_once("\n  do this: ").unwrap_or_else(|| (messages.trim(), ""));
    let code = if output.status.code() == Some(1) { Code::Failed } else { Code::Unavailable };
    let why = why
        .split("\n\nUsage:")
        .next()
        .unwrap_or(why)
        .split("\n\nFor more information")
        .next()
        .unwrap_or(why);
    let why = why.trim_start_matches("crm: ").trim_start_matches("error: ");
    Err(Problem::new(code, why.replace("\ncrm: ", "\n")).remedy(remedy))
}

/// Returns what an action would do, as far as that is known without its command.
async fn check(app: &App, action: &Action, caller: &Caller) -> Result<Preview, Problem> {
    caller.needs(action.role())?;
    // The command would take the size for the directory.
    if let Action::Create(NewService { recipe: Recipe::Nfs, directory: None, .. }) = action {
        return Err(Problem::new(Code::Invalid, "an NFS share needs a directory, such as `/srv`"));
    }
    let snapshot = app.feed.current().await?;
    if let Action::Apply { version, .. } = action
        && *version != snapshot.status.state.version
    {
        let why = format!(
            "the configuration has version {} now, not {version}",
            snapshot.status.state.version
        );
        return Err(
            Problem::new(Code::Outdated, why).remedy("read it again, and repeat your change")
        );
    }
    Ok(action.preview(&snapshot.status)?)
}

/// Returns what an action would do.
pub(crate) async fn preview(
    app: &App,
    action: &Action,
    caller: &Caller,
) -> Result<Preview, Problem> {
    caller.needs(action.role())?;
    app.feed.catch_up().await;
    let mut preview = check(app, action, caller).await?;
    if action.has_dry_run() {
        let words = action.words()?.into_iter().chain(["--dry-run".to_owned()]).collect();
        let slow = || Problem::new(Code::Unavailable, "the preview takes too long");
        let said = run(words, action, caller).await?.ok_or_else(slow)?;
        let lines = said.iter().flat_map(|text| text.lines());
        let lines = lines
            .filter(|line| !line.ends_with("(--dry-run)") && *line != "new in the configuration:");
        (preview.warnings, preview.steps) =
            lines.map(str::to_owned).partition(|line| line.starts_with("warning"));
    }
    Ok(preview)
}

/// Carries an action out.
pub(crate) async fn execute(app: &App, action: &Action, caller: &Caller) -> Result<Done, Problem> {
    caller.needs(action.role())?;
    app.feed.catch_up().await;
    let command = check(app, action, caller).await?.command;
    tracing::info!(by = caller.name, command, "action");
    let Some([data, messages]) = run(action.words()?, action, caller).await? else {
        return Ok(Done {
            command,
            output: "The command still runs.".to_owned(),
            finished: false,
            job: None,
        });
    };
    app.feed.catch_up().await;
    let job = data.lines().last().and_then(|line| line.strip_prefix("job ")?.parse().ok());
    Ok(Done { command, output: (data + &messages).trim().to_owned(), finished: job.is_none(), job })
}
