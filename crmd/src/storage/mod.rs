//! Pools and snapshots (ADR-0045, ADR-0046). Each node works on its own pools, any node takes a
//! snapshot, and the leader does what is due. `crm_operations::storage` decides.

mod errands;
mod resync;
mod sites;
mod snapshots;
mod steward;
mod tools;

pub(crate) use errands::run as errand;
pub(crate) use resync::answer as answer_resync;
pub(crate) use tools::Tools;

use crate::change::Client;
use crate::jobs::ATTEMPTS;
use crm_core::cib::pool_of;
use crm_core::refusal::{Code, Refusal};
use crm_core::storage::{Cause, Purpose, StorageEntry};
use crm_core::store::{Command, Outcome};
use crm_operations::job::{Asker, deletion};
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
            if let Outcome::Done { .. } = self.write(deletion(&state, asker, name)?, false).await? {
                return Ok(());
            }
            self.handle.spread().await;
        }
        let why = format!("others have changed the cluster {ATTEMPTS} times meanwhile");
        Err(Refusal::new(Code::Outdated, why).remedy("run the command again"))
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
            StorageRequest::DeleteSnapshot { snapshot } => {
                let id = find(&state, &snapshot)?.id;
                let said = format!("{snapshot} is deleted");
                self.append(Command::Storage(StorageEntry::Delete { snapshot, id })).await?;
                said
            }
            StorageRequest::DeleteVolume { volume } => {
                self.delete_volume(&volume, by).await?;
                format!("{volume} is deleted")
            }
            StorageRequest::Reclaim { pool } => {
                let mut kept = Vec::new();
                for (node, disks) in &state.storage.disks {
                    let in_pool =
                        |path| pool_of(&state.cib.pools, node, path).map(|(p, _)| &p.name);
                    let asked = disks.iter().filter(|(path, disk)| {
                        matches!(disk.purpose, Purpose::Kept(_))
                            && (pool.is_none() || pool.as_ref() == in_pool(path))
                    });
                    kept.extend(asked.map(|(path, _)| (node.clone(), path.clone())));
                }
                let said = format!("disks that are removed now: {}", kept.len());
                self.append(Command::Storage(StorageEntry::Free(kept))).await?;
                said
            }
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
