//! Pools and snapshots (ADR-0045, ADR-0046). Each node works on its own pools, any node takes a
//! snapshot, and the leader does what is due. `crm_operations::storage` decides.

mod aliases;
mod clocks;
mod errands;
mod resync;
mod sites;
mod snapshots;
mod steward;
mod survey;
mod tools;

pub(crate) use errands::run as errand;
pub(crate) use resync::{Resyncs, keep as keep_replica};
pub(crate) use snapshots::survey_for;
pub(crate) use tools::Tools;

use crate::change::{ATTEMPTS, Client, overtaken};
use crm_core::cib::Replica;
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::{Cause, PoolDisk, StorageEntry};
use crm_core::store::{Command, LEVEL_OF_IDS, Outcome};
use crm_operations::job::receive;
use crm_operations::job::{Asker, deletion, find as find_job};
use crm_operations::storage::kept;
use crm_operations::storage::snapshots::find;
use crm_proto::local::Reply;
use crm_proto::storage::{Errand, StorageRequest};
use std::time::Duration;

/// How long a node may work on a pool for a client. Making a thin pool takes longest.
const WORK_LIMIT: Duration = Duration::from_secs(300);

/// Starts the tasks that look after pools as long as the daemon runs.
pub(crate) fn start(client: &Client, raft_id: u64) -> Tools {
    let tools = Tools::default();
    tokio::spawn(sites::run(client.clone(), tools.clone(), raft_id));
    tokio::spawn(steward::run(client.clone()));
    tools
}

impl Client {
    async fn delete_volume(&self, name: &str, author: &str) -> Result<(), Refusal> {
        let command = format!("crm volume delete {name}");
        for _ in 0..ATTEMPTS {
            let state = self.handle.state().borrow().clone();
            let asker = Asker { author, command: &command, now_ms: crm_host::wall_ms() };
            let entry = deletion(&state, asker, name)?;
            if let Outcome::Done { .. } = self.write(entry, false).await? {
                return Ok(());
            }
            self.handle.spread().await;
        }
        Err(overtaken())
    }

    async fn reclaim(&self, pool: Option<&str>) -> Result<String, Refusal> {
        // An empty entry brings the state up to date. During a takeover, the answer would be wrong.
        self.append(Command::All(Vec::new())).await?;
        let status = self.status().await?;
        let state = &status.state;
        let online = kept::online(&status);
        let asked = |node: &str, _: &str, disk: &PoolDisk| {
            disk.is_kept() && pool.is_none_or(|pool| state.cib.site(pool, node) == Some(&disk.site))
        };
        let (spare, needed): (Vec<_>, Vec<_>) = kept::select(state, asked)
            .into_iter()
            .partition(|(node, path)| kept::may_go(&status, node, path));
        let now = spare.iter().filter(|(node, _)| online.contains(node)).count();
        let mut said = format!("disks that are removed now: {now}");
        if now < spare.len() {
            said += &format!("\ndisks that wait for their node: {}", spare.len() - now);
        }
        let (later, needed): (Vec<_>, Vec<_>) =
            needed.into_iter().partition(|(node, path)| state.is_spare(node, path, &online));
        if !later.is_empty() {
            said += &format!(
                "\ndisks that go once their data is verified, or has two other copies: {}",
                later.len()
            );
        }
        if !needed.is_empty() {
            said += &format!(
                "\ndisks that stay, because they may have the last copy of their data: {}; see `crm pool status`",
                needed.len()
            );
        }
        if let Some(entry) = kept::reclaim(&status, [spare, later].concat()) {
            self.append(Command::Storage(entry)).await?;
        }
        Ok(said)
    }

    async fn recover(&self, disk: Replica) -> Result<String, Refusal> {
        let status = self.status().await?;
        if !status.state.has_ids() {
            let why = format!("this needs feature level {LEVEL_OF_IDS}");
            return Err(Refusal::new(Code::FeatureLevel, why).remedy("upgrade all members first"));
        }
        let doubt = kept::better_nodes(&status.state, &disk).map_or_else(
            || "a former disk may be old, or only half copied".to_owned(),
            |nodes| format!("this disk may lack data: all of it was on {nodes}"),
        );
        let made =
            self.judge(false, move |facts| kept::recover(&status, &disk, &mut *facts.inspect));
        let snapshot = made.await?;
        let key = snapshot.key();
        self.append(Command::Storage(StorageEntry::Begin(Box::new(snapshot)))).await?;
        Ok(format!(
            "the disk is now the snapshot {key}; to use its data: crm snapshot clone {key} NAME\nwarning: {doubt}. Check it before you discard other disks"
        ))
    }

    /// Carries out a request of a client.
    pub(crate) async fn storage(
        &self,
        request: StorageRequest,
        by: &str,
    ) -> Result<Reply, Refusal> {
        let state = self.handle.state().borrow().clone();
        let said = match request {
            StorageRequest::Snapshot { volumes, name, keep_ms, received } => {
                let wish = snapshots::Wish { name: &name, cause: Cause::Person, keep_ms, received };
                snapshots::take(self, &volumes, wish).await?
            }
            StorageRequest::Received { job: id } => {
                let job = find_job(&state, id)?;
                let step = receive::received(job, crm_host::wall_ms())?.command(job);
                if !matches!(self.append(step).await?, Outcome::Done { .. }) {
                    return Err(Refusal::new(Code::Cancelled, format!("job {id} was cancelled")));
                }
                String::new()
            }
            StorageRequest::DeleteSnapshot { snapshot } => {
                let id = find(&state, &snapshot)?.id;
                let said = format!("{snapshot} is deleted");
                let entry = StorageEntry::Delete { snapshot, id, expired: false };
                self.append(Command::Storage(entry)).await?;
                said
            }
            StorageRequest::DeleteVolume { volume } => {
                self.when_free(|| self.delete_volume(&volume, by)).await?;
                format!("{volume} is deleted")
            }
            StorageRequest::Reclaim { pool } => self.reclaim(pool.as_deref()).await?,
            StorageRequest::Discard { disks } => {
                disks.iter().try_for_each(|on| kept::find(&state, &on.node, &on.disk).map(drop))?;
                let said = format!("disks that are removed now: {}", disks.len());
                let disks = disks.into_iter().map(|Replica { node, disk }| (node, disk)).collect();
                self.append(Command::Storage(StorageEntry::Free(disks))).await?;
                said
            }
            StorageRequest::Recover { disk } => self.recover(disk).await?,
            StorageRequest::OnPool { node, work } => {
                let done = errands::send(self, &node, Errand::Pool(work), WORK_LIMIT).await;
                return done
                    .map(|words| Reply::Said(words.concat()))
                    .map_err(|why| Refusal::new(Code::Disk, why).about(&node));
            }
        };
        self.handle.spread().await;
        Ok(Reply::Said(said))
    }
}
