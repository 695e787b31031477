//! Identifies the users of the local socket and checks their permissions.

use crate::logins;
use crate::watching::unknown_secret;
use crm_core::operation::Operation;
use crm_core::refusal::{Code, Refusal};
use crm_core::secret::Content;
use crm_core::store::State;
use crm_proto::local::{Reply, Request};
use crm_proto::role::{Access, Role, hide_secrets, needed, reveal, takes_tokens};
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};
use std::ffi::CString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::net::unix::UCred;
use tokio::sync::watch;

/// Maximum length of a line, in bytes, from users who may not write whole configurations.
const EVERYDAY_MAX: usize = 1 << 20;

/// Returns whether the user is root or the daemon's own, who need no role.
pub(crate) fn is_master(uid: u32) -> bool {
    uid == 0 || uid == nix::unistd::geteuid().as_raw()
}

/// The user at the other end of a local connection.
#[derive(Debug, Clone)]
pub(crate) struct Caller {
    uid: u32,
    /// For the log: `root@alpha`.
    pub(crate) name: String,
    groups: Vec<String>,
    /// What counts in place of the user.
    pass: Option<Pass>,
}

/// A right that does not come from the caller's user.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Pass {
    /// The caller has reached the socket of `crm web`.
    Web,
    /// The caller has shown a secret with this hash.
    Token(String),
}

impl Caller {
    /// Identifies the user by the credentials that the kernel reports.
    pub(crate) fn of(credentials: UCred, node: &str) -> std::io::Result<Self> {
        let (uid, gid) = (credentials.uid(), Gid::from_raw(credentials.gid()));
        let user = User::from_uid(Uid::from_raw(uid))?;
        let login = user.map_or_else(|| uid.to_string(), |u| u.name);
        let listed = CString::new(login.as_str()).map(|login| getgrouplist(&login, gid));
        let mut ids: Vec<Gid> = listed.ok().and_then(Result::ok).unwrap_or_default();
        ids.push(gid);
        ids.sort_by_key(|id| id.as_raw());
        ids.dedup();
        let names = ids.into_iter().filter_map(|id| Group::from_gid(id).ok()?);
        let groups = names.map(|group| group.name).collect();
        Ok(Self { uid, name: format!("{login}@{node}"), groups, pass: None })
    }

    /// Returns the caller on the socket of `crm web`, whatever its user is.
    pub(crate) fn web(node: &str) -> Self {
        let name = format!("crm web on {node}");
        Self { uid: u32::MAX, name, groups: Vec::new(), pass: Some(Pass::Web) }
    }

    /// Gives the caller the rights of a token, in place of its own. If the token is not good, the
    /// caller has none.
    pub(crate) fn log_in(&mut self, state: &State, secret: &Content) -> Reply {
        let hash = logins::hash(secret);
        let holder = logins::holder(state, &hash);
        self.pass = Some(Pass::Token(hash));
        let Some((name, role)) = holder else { return unknown_secret() };
        self.name.clone_from(&name);
        Reply::Caller { name, role }
    }

    /// Returns the hash of the secret that the caller has shown.
    pub(crate) fn token(&self) -> Option<&str> {
        if let Some(Pass::Token(hash)) = &self.pass { Some(hash) } else { None }
    }

    /// Returns the user's role. Call it for each request, because the configuration may change.
    pub(crate) fn role(&self, state: &State) -> Option<Role> {
        match &self.pass {
            Some(Pass::Web) => Some(Role::ReadOnly),
            Some(Pass::Token(hash)) => logins::holder(state, hash).map(|(_, role)| role),
            None if is_master(self.uid) => Some(Role::Admin),
            None => Role::of(&state.cib, &self.groups).max(self.access(state).role()),
        }
    }

    fn access<'a>(&self, state: &'a State) -> Access<'a> {
        let login = self.name.rsplit_once('@').map_or("", |(login, _)| login);
        Access::of(&state.cib, login, &self.groups)
    }

    /// Returns the maximum length of a line from this user, in bytes. Only admins may send whole
    /// configurations.
    pub(crate) fn line_max(&self, state: &State) -> usize {
        if self.role(state) == Some(Role::Admin) {
            crm_proto::connection::LINE_MAX
        } else {
            EVERYDAY_MAX
        }
    }

    /// Hides passwords in a reply to a user who is not an admin, or who has come with a token.
    pub(crate) fn blind(&self, state: &State, reply: &mut Reply) {
        if self.pass.is_some() || self.role(state) < Some(Role::Admin) {
            hide_secrets(reply);
        }
    }

    /// Returns the refusal for a user who may send nothing at all.
    pub(crate) fn without_role(&self, state: &State) -> Option<Reply> {
        let properties = [Role::ReadOnly, Role::Operator, Role::Admin].map(Role::property);
        self.role(state).is_none().then(|| Reply::Refused {
            why: format!("{} has no role in this cluster", self.name),
            remedy: self.remedy(&properties.join(" or ")),
        })
    }

    fn remedy(&self, property: &str) -> String {
        let groups = self.groups.join(" ");
        format!("run it as root, or name one of your groups ({groups}) in the property {property}")
    }

    /// Returns the refusal if the user's role does not allow the request.
    pub(crate) fn refusal(&self, state: &State, request: &Request) -> Option<Reply> {
        let (needed, has) = (needed(request), self.role(state));
        if self.pass.is_some() {
            let why = match has {
                None => return Some(unknown_secret()),
                Some(_) if !takes_tokens(request) => {
                    "this needs the command line of a node".to_owned()
                }
                Some(has) if has < needed => {
                    format!("{} has the role {has}; this needs {needed}", self.name)
                }
                Some(_) => return None,
            };
            return Some(Reply::Denied(Refusal::new(Code::Forbidden, why)));
        }
        if has.is_some_and(|has| has >= needed) || self.access(state).allows(request) {
            return None;
        }
        let who = &self.name;
        let why = match has {
            Some(has) => format!("{who} has the role {has}; this needs {needed}"),
            None => format!("{who} has no role in this cluster; this needs {needed}"),
        };
        Some(Reply::Refused { why, remedy: self.remedy(needed.property()) })
    }
}

impl Caller {
    /// Puts the passwords back into a configuration that was sent to a caller with a token.
    pub(crate) fn reveal(&self, state: &State, request: &mut Request) -> Option<Reply> {
        let (Request::Commit { cib, .. }
        | Request::CommitOnTrial { cib, .. }
        | Request::Operate { operation: Operation::Configure { cib, .. }, .. }) = request
        else {
            return None;
        };
        let why = self.pass.as_ref().and_then(|_| reveal(&state.cib, cib).err())?;
        Some(Reply::Refused { why, remedy: "write the password itself there".to_owned() })
    }
}

/// Sets the socket's permissions: all users may connect while any group has a role, otherwise only
/// the owner. Each user is still identified by the kernel.
pub(crate) async fn guard(path: PathBuf, mut states: watch::Receiver<Arc<State>>) {
    let mut shown = None;
    loop {
        let mode = if Role::given(&states.borrow_and_update().cib) { 0o666 } else { 0o600 };
        if shown != Some(mode) {
            match open_to(&path, mode) {
                Ok(()) => shown = Some(mode),
                Err(error) => tracing::error!(%error, "cannot change who may use the socket"),
            }
        }
        if states.changed().await.is_err() {
            return;
        }
    }
}

fn open_to(path: &Path, mode: u32) -> std::io::Result<()> {
    if let Some(dir) = path.parent().filter(|_| mode & 0o006 != 0) {
        // Let users pass through the directory to the socket, but not list it.
        let found = std::fs::metadata(dir)?.permissions().mode();
        std::fs::set_permissions(dir, std::fs::Permissions::from_mode(found | 0o011))?;
    }
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_proto::connection::LINE_MAX;

    #[test]
    fn only_who_may_write_configurations_may_send_long_lines() {
        let mut cib = crm_core::cib::Cib::default();
        cib.properties.set("acl-admin-groups", "wheel");
        cib.properties.set("acl-operator-groups", "ops");
        let state = State { cib: Arc::new(cib), ..State::default() };
        let of = |uid, group: &str| Caller {
            uid,
            name: "somebody@alpha".to_owned(),
            groups: vec![group.to_owned()],
            pass: None,
        };
        let cases = [
            (of(0, "root"), LINE_MAX),
            (of(1000, "wheel"), LINE_MAX),
            (of(1000, "ops"), EVERYDAY_MAX),
            (of(1000, "users"), EVERYDAY_MAX),
        ];
        for (caller, most) in cases {
            assert_eq!(caller.line_max(&state), most, "{caller:?}");
        }
    }
}
