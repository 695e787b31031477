//! What a client can ask the cluster to do, and the jobs that carry it out (ADR-0038). These are
//! only the values. `crm-operations` has their guards and their steps.

use crate::cib::{Cib, Location, Replica, Volume};
use crate::refusal::Refusal;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A request for a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// Replaces the configuration, if its version is still `base`.
    Configure {
        /// The version that `cib` was made from.
        base: u64,
        /// The whole new configuration.
        cib: Box<Cib>,
    },
    /// Stops resources and starts them again.
    Restart {
        /// Their ids.
        resources: Vec<String>,
    },
    /// Moves a resource.
    Move {
        /// Its id.
        resource: String,
        /// Where to; `None` = away from its node.
        node: Option<String>,
        /// The location that moves it stays.
        keep: bool,
    },
    /// Puts nodes into standby.
    Drain {
        /// Their names.
        nodes: Vec<String>,
    },
    /// Makes a volume, a service, or both.
    Create(Box<Service>),
    /// Stops a service, and deletes it with its volumes.
    Delete {
        /// The id of its group, clone or primitive.
        service: String,
        /// Erases the signatures on its disks, too.
        wipe: bool,
    },
    /// Gives a replica another disk or node, or tries its disk again.
    Replace {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        node: String,
        /// Its new place.
        with: Option<Replica>,
    },
    /// Makes a volume larger.
    Resize(Resize),
    /// Adds a replica to a volume.
    AddReplica {
        /// Name of the volume.
        volume: String,
        /// The place of the replica.
        replica: Replica,
        /// The replica is far.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        far: bool,
    },
    /// Removes a replica from a volume.
    RemoveReplica {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        node: String,
    },
    /// Makes the data of one replica the data of its volume. Writes that it lacks are lost.
    Trust {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        node: String,
    },
    /// Gives up the data of one replica, so that it is copied from another one again.
    Invalidate {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        node: String,
    },
    /// Upgrades members, one after the other.
    Upgrade(Upgrade),
    /// Moves a replica into a pool on another node.
    MoveReplica {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        from: String,
        /// Its new node; `None` = the cluster chooses.
        to: Option<String>,
        /// The pool there; `None` = the one that the volume is in.
        pool: Option<String>,
    },
    /// Moves all replicas off a node.
    Evacuate {
        /// Its name.
        node: String,
    },
    /// Gives a volume the data of one of its snapshots.
    RollBack {
        /// `VOLUME@NAME`.
        snapshot: String,
    },
    /// Prepares a volume for a stream, and gives it that data when all has arrived.
    Receive(Box<Arrival>),
    /// Makes a new volume with the data of a snapshot.
    Clone {
        /// `VOLUME@NAME`.
        snapshot: String,
        /// The name of the new volume.
        volume: String,
    },
}

/// A stream that arrives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Arrival {
    /// The volume that is to have its data: a new one, or one that exists.
    pub volume: Volume,
    /// The node on which a client writes the stream.
    pub node: String,
    /// The name of its snapshot, without the volume.
    pub label: String,
    /// The id of that snapshot.
    pub id: u64,
    /// The id of the snapshot that it is an increment to.
    pub base: Option<u64>,
    /// The size of its data.
    pub size_bytes: u64,
    /// Its data has sectors of 512 bytes.
    pub small_sectors: bool,
}

/// A replica that moves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relocation {
    /// Name of the volume.
    pub volume: String,
    /// The old replica. It leaves last, unless its disk has failed.
    pub from: Replica,
    /// The new one.
    pub to: Replica,
}

/// How members are upgraded. The scripts are for `sh -c`, and run as root on each member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The members in their order. In an operation, none stands for all.
    pub members: Vec<String>,
    /// Runs before the drain. With the exit code [`Self::NOTHING`], the member is left out.
    pub look: String,
    /// Installs the packages.
    pub install: String,
    /// Runs afterwards. With the exit code 0 the member reboots, with [`Self::NOTHING`] it does
    /// not. `None`: no member reboots.
    pub reboot_if: Option<String>,
}

impl Upgrade {
    /// The exit code with which a script says that there is nothing to do.
    pub const NOTHING: i32 = 3;
}

/// How far the upgrade of one member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    /// It looks for something to install.
    Look,
    /// The job waits until the cluster can do without it.
    Check,
    /// Its services move away.
    Drain,
    /// It installs.
    Install,
    /// It finds out whether it has to reboot.
    Ask,
    /// It reboots. The number is a digest of the id of the boot that has to end.
    Reboot(u64),
    /// It joins the cluster again.
    Join,
    /// Its replicas catch up.
    Sync,
}

/// A program with its arguments.
pub type Program = Vec<String>;

/// What [`Operation::Create`] makes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    /// The id of the resource that contains the whole service, or the name of a volume alone.
    pub name: String,
    /// Its resources and constraints as configure text; empty for a volume alone.
    pub statements: String,
    /// The volume for its data.
    pub volume: Option<Volume>,
    /// The file system on that volume. The node of the first replica makes it.
    pub files: Option<Files>,
}

/// What a new volume holds: an ext4 file system, or what its programs write to the device.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Files {
    /// Where the file system is mounted. Empty for the disk of a guest, and for OCFS2.
    pub directory: String,
    /// The programs that fill it.
    pub fill: Vec<Program>,
}

impl Files {
    /// Checks whether the programs write to the device itself.
    #[must_use]
    pub const fn is_raw(&self) -> bool {
        self.directory.is_empty()
    }
}

/// Something that a node does for a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    /// Runs a program.
    Run(Program),
    /// Makes a volume primary.
    Promote(String),
    /// Makes a volume secondary. One that is down or unknown counts as secondary.
    Demote(String),
    /// Takes a volume down and up again, if it is a secondary whose disk has failed.
    Reopen(String),
    /// Declares the replica of a volume up to date, in a new generation.
    Trust(String),
    /// Fails unless a path leads to the disk of a deleted volume, as that has left it.
    Recognise(String),
}

/// A new size of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resize {
    /// Name of the volume.
    pub volume: String,
    /// Its new size.
    pub size_bytes: u64,
    /// The program that then grows the mounted file system, on the primary.
    pub grow: Option<Program>,
}

/// A resource that a job has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Held {
    /// Its id.
    pub resource: String,
    /// Its `target-role` before that.
    pub role: Option<String>,
}

/// What a job does. It has all that is needed to finish or to undo it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// [`Operation::Restart`].
    Restart {
        /// The resources.
        held: Vec<Held>,
        /// The primitives in them that were active, or about to start.
        active: Vec<String>,
    },
    /// [`Operation::Move`].
    Move {
        /// The resource as the cluster places it.
        resource: String,
        /// The location that moves it. A ban moves it away from its node.
        location: Box<Location>,
        /// That location stays.
        keep: bool,
    },
    /// [`Operation::Drain`].
    Drain {
        /// The nodes.
        nodes: Vec<String>,
        /// Those of them that were in service before.
        served: Vec<String>,
    },
    /// [`Operation::Create`].
    Create {
        /// What is made.
        service: Box<Service>,
        /// The disks are used whatever they hold.
        force: bool,
    },
    /// [`Operation::Delete`], or the deletion of volumes whose resources still have to stop.
    Delete(Doomed),
    /// [`Operation::Replace`] or [`Operation::AddReplica`].
    Replace {
        /// Name of the volume.
        volume: String,
        /// The node of the replica from now on.
        node: String,
        /// The node may still report that it has refused a disk before.
        stale: bool,
    },
    /// [`Operation::Resize`].
    Resize(Resize),
    /// [`Operation::RemoveReplica`].
    RemoveReplica {
        /// Name of the volume.
        volume: String,
        /// The node that had the replica.
        node: String,
    },
    /// [`Operation::Trust`].
    Trust {
        /// Name of the volume.
        volume: String,
        /// The node of the replica.
        node: String,
    },
    /// [`Operation::Upgrade`].
    Upgrade {
        /// What is done.
        upgrade: Upgrade,
        /// The nodes that were in standby before, and stay so.
        resting: Vec<String>,
        /// Services that cannot move are stopped.
        force: bool,
        /// It waits before the next member.
        paused: bool,
    },
    /// [`Operation::MoveReplica`].
    MoveReplica(Relocation),
    /// [`Operation::Evacuate`]. It begins a job for each replica.
    Evacuate {
        /// The node.
        node: String,
    },
    /// Makes the moves that a new configuration asks for. It begins a job for each.
    Arrange(Vec<Relocation>),
    /// [`Operation::Receive`].
    Receive {
        /// The stream.
        arrival: Box<Arrival>,
        /// The volume that the client writes to. Nothing else may use it.
        draft: Box<Volume>,
    },
    /// [`Operation::RollBack`].
    RollBack {
        /// Name of the volume.
        volume: String,
        /// `VOLUME@NAME`.
        snapshot: String,
        /// The resource of the volume.
        held: Vec<Held>,
    },
}

/// What a job deletes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Doomed {
    /// The outermost resources. Empty if they are deleted already.
    pub held: Vec<Held>,
    /// The primitives that have to stop first.
    pub primitives: Vec<String>,
    /// The volumes.
    pub volumes: Vec<Volume>,
    /// The disks whose signatures are erased.
    pub wipe: Vec<Replica>,
}

impl Task {
    /// Returns the resources and volumes that no other job may work on meanwhile. A move and a
    /// drain need none: they end when what they have set is changed.
    #[must_use]
    pub fn claims(&self) -> Vec<&str> {
        match self {
            Self::Restart { held, .. } => held.iter().map(|h| h.resource.as_str()).collect(),
            Self::Move { .. } | Self::Drain { .. } | Self::Evacuate { .. } | Self::Arrange(_) => {
                Vec::new()
            }
            Self::RollBack { volume, held, .. } => {
                held.iter().map(|h| h.resource.as_str()).chain([volume.as_str()]).collect()
            }
            Self::Upgrade { .. } => vec!["the members"],
            Self::Receive { draft, .. } => vec![&draft.name],
            Self::Create { service, .. } => {
                let volume = service.volume.iter().map(|volume| volume.name.as_str());
                volume.chain([service.name.as_str()]).collect()
            }
            Self::Delete(Doomed { held, volumes, .. }) => {
                let volumes = volumes.iter().map(|volume| volume.name.as_str());
                held.iter().map(|h| h.resource.as_str()).chain(volumes).collect()
            }
            Self::Replace { volume, .. }
            | Self::RemoveReplica { volume, .. }
            | Self::Trust { volume, .. }
            | Self::MoveReplica(Relocation { volume, .. })
            | Self::Resize(Resize { volume, .. }) => vec![volume],
        }
    }
}

/// How far a job is. Each kind of job has some of these steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Step {
    /// Resources stop.
    Stop,
    /// Resources start.
    Start,
    /// Resources move.
    Move,
    /// A node opens the disk of a replica again.
    Reopen,
    /// A node declares its replica up to date.
    Trust,
    /// The nodes take the new definition of a volume.
    Attach,
    /// A node makes the file system.
    Format,
    /// The resources are added to the configuration.
    Configure,
    /// A node grows the file system.
    Grow,
    /// A volume is taken out of the configuration again, or a move gives up.
    Remove,
    /// The nodes release the disks.
    Release,
    /// A node erases the signatures on the disk with this index.
    Wipe(usize),
    /// The member with this index is upgraded.
    Upgrade(usize, Phase),
    /// New replicas get the data.
    Copy,
    /// A client writes a stream.
    Fill,
}

/// The number of a job. Numbers count up, and are not used again.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct JobId(pub u64);

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// How a job has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum End {
    /// It has done what was asked.
    Finished,
    /// It has taken its changes back.
    Undone,
    /// Its changes stay, but their result is not what was asked for.
    Failed,
}

/// The part of a job that changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The present step, or the last one.
    pub step: Step,
    /// When that step began, or the job ended: milliseconds since the epoch.
    pub since_ms: u64,
    /// How often a node has begun the work of this step.
    pub attempts: u32,
    /// The job has written to the disks of its volume.
    pub wrote: bool,
    /// Why the job does not finish.
    pub trouble: Option<Refusal>,
    /// What the job has to say, one sentence each.
    pub notes: Vec<String>,
    /// `None` while the job runs.
    pub end: Option<End>,
}

/// An operation of several steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Its number.
    pub id: JobId,
    /// Who has asked for it.
    pub author: String,
    /// The command, for people.
    pub command: String,
    /// When it began: milliseconds since the epoch.
    pub began_ms: u64,
    /// What it does.
    pub task: Task,
    /// How far it is.
    pub progress: Progress,
    /// Counts the changes of this record. A step that was decided on an older one is ignored.
    pub turn: u64,
    /// A person wants it undone.
    pub cancelled: bool,
    /// The versions of the configuration that it has made.
    pub versions: Vec<u64>,
}

impl Job {
    /// Returns whether the job has not ended.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.progress.end.is_none()
    }

    /// Returns whether it is an upgrade that is to wait before its next member.
    #[must_use]
    pub const fn is_paused(&self) -> bool {
        matches!(self.task, Task::Upgrade { paused: true, .. })
    }

    /// Returns what the job does in its present step, or how it has ended.
    #[must_use]
    pub const fn doing(&self) -> &'static str {
        match (self.progress.end, self.progress.step) {
            (Some(End::Finished), _) => "finished",
            (Some(End::Undone), _) => "undone",
            (Some(End::Failed), _) => "failed",
            (None, Step::Stop) => "stopping resources",
            (None, Step::Start) => "starting resources",
            (None, Step::Move) => "moving resources",
            (None, Step::Reopen) => "opening the disk",
            (None, Step::Trust) => "declaring the replica up to date",
            (None, Step::Attach) => "waiting for the replicas",
            (None, Step::Format) => "making the file system",
            (None, Step::Configure) => "adding the resources",
            (None, Step::Grow) => "growing the file system",
            (None, Step::Remove) if matches!(self.task, Task::MoveReplica(_)) => "giving up",
            (None, Step::Remove) => "removing the volume",
            (None, Step::Copy) => "copying the data",
            (None, Step::Fill) => "waiting for the rest of the stream",
            (None, Step::Release) => "releasing the disks",
            (None, Step::Wipe(_)) => "wiping the disks",
            (None, Step::Upgrade(_, phase)) => match phase {
                Phase::Look | Phase::Check if self.is_paused() => "paused",
                Phase::Look => "looking for packages",
                Phase::Check => "waiting until a member can stop",
                Phase::Drain => "draining a node",
                Phase::Install | Phase::Ask => "installing packages",
                Phase::Reboot(_) => "rebooting a member",
                Phase::Join => "waiting for a member",
                Phase::Sync => "waiting for the copies",
            },
        }
    }
}
