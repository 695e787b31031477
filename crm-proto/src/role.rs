//! Defines which users may send which requests to `crmd`'s local socket (ADR-0015). Root and the
//! daemon's own user may send all. Members of Unix groups get one of three roles from the
//! properties `acl-read-only-groups`, `acl-operator-groups` and `acl-admin-groups`.
//! Pacemaker's access rules give roles, too, but never more than they allow.

use crate::local::{Reply, Request};
use crm_core::cib::{AclKind, Cib, Definition, Permission, Resource};
use crm_core::operation::{Operation, Task};
use crm_core::plan::ActionKind;
use crm_core::secret::{is_plain, plain_texts, plain_values};
use crm_core::store::Edit;
use std::collections::BTreeMap;
use std::sync::Arc;

pub use crm_core::access::Role;

/// Returns the lowest role that may send the request.
#[must_use]
pub fn needed(request: &Request) -> Role {
    match request {
        Request::Status
        | Request::ConfirmedStatus
        | Request::Cib
        | Request::Text
        | Request::WaitIdle { .. }
        | Request::GetAttr { .. }
        | Request::Revision { .. }
        | Request::Timeline
        | Request::Fencing
        | Request::Volumes
        | Request::Events { .. }
        | Request::Incidents
        | Request::Changed { .. }
        | Request::VolumesOf { .. }
        | Request::LoginLink
        | Request::Redeem(_)
        | Request::Login(_)
        | Request::Logout
        | Request::Watch => Role::ReadOnly,
        Request::Edit { edits, .. } if edits.iter().all(everyday) => Role::Operator,
        Request::Cleanup { .. }
        | Request::TestChannel { .. }
        | Request::Silence { .. }
        | Request::Operate {
            operation: Operation::Restart { .. } | Operation::Move { .. } | Operation::Drain { .. },
            ..
        } => Role::Operator,
        Request::SetNodeAttr { name, .. } if name == "standby" => Role::Operator,
        Request::Edit { .. }
        | Request::Commit { .. }
        | Request::SetAttr { .. }
        | Request::SetNodeAttr { .. }
        | Request::DecideReplica { .. }
        | Request::Token { .. }
        | Request::Fence { .. }
        | Request::Force { .. }
        | Request::Divergence
        | Request::Merge { .. }
        | Request::FenceCheck { .. }
        | Request::RemoveNode { .. }
        | Request::Leave
        | Request::Renew { .. }
        | Request::Relocate { .. }
        | Request::Rename { .. }
        | Request::CommitOnTrial { .. }
        | Request::Confirm
        | Request::Ticket { .. }
        | Request::CancelWait
        | Request::Disarm { .. }
        | Request::MissingAgents { .. }
        | Request::Accounts { .. }
        | Request::OnDisk { .. }
        | Request::SetSecret { .. }
        | Request::ProbeAddress { .. }
        | Request::Operate { .. }
        | Request::CancelJob(_)
        | Request::PauseJob { .. }
        | Request::SetChannel { .. }
        | Request::CreateApiToken { .. }
        | Request::RevokeApiToken { .. }
        | Request::Storage(_)
        | Request::Block(_) => Role::Admin,
    }
}

/// Returns whether a request may come with a token. The others give out secrets, or overrule the
/// cluster.
#[must_use]
pub const fn takes_tokens(request: &Request) -> bool {
    // There `force` only confirms that the services restart. The old data is kept.
    if let Request::Operate { operation: Operation::RollBack { .. }, .. } = request {
        return true;
    }
    !matches!(
        request,
        Request::Token { .. }
            | Request::Force { .. }
            | Request::Divergence
            | Request::Merge { .. }
            | Request::SetSecret { .. }
            | Request::CreateApiToken { .. }
            | Request::LoginLink
            | Request::Storage(crate::storage::StorageRequest::OnPool { .. })
            | Request::Operate { force: true, .. }
    )
}

/// What Pacemaker's access rules allow one user.
#[derive(Debug)]
pub struct Access<'a>(Vec<&'a Permission>);

impl<'a> Access<'a> {
    /// Collects the permissions of a user and of its groups. Every role shows the whole
    /// configuration, so rules that hide a part of it give nothing.
    #[must_use]
    pub fn of(cib: &'a Cib, user: &str, groups: &[String]) -> Self {
        let own = cib.acls().filter(|acl| match (acl.kind, acl.name.as_ref().unwrap_or(&acl.id)) {
            (AclKind::Role, _) => false,
            (AclKind::Group, name) => groups.contains(name),
            (AclKind::Target | AclKind::User, name) => name == user,
        });
        let all: Vec<_> = own.flat_map(|acl| cib.permissions(acl)).collect();
        let whole = all.iter().any(|p| p.covers_all()) && all.iter().all(|p| p.right != "deny");
        Self(if whole && cib.properties.flag("enable-acl") == Some(true) {
            all
        } else {
            Vec::new()
        })
    }

    /// Returns whether no `read` of a part takes the right to write away from it.
    fn unrestricted(&self) -> bool {
        self.0.iter().all(|p| p.right == "write" || p.covers_all())
    }

    /// Returns the role that the permissions amount to.
    #[must_use]
    pub fn role(&self) -> Option<Role> {
        let admin =
            self.unrestricted() && self.0.iter().any(|p| p.right == "write" && p.covers_all());
        self.0.first().map(|_| if admin { Role::Admin } else { Role::ReadOnly })
    }

    /// Returns whether the request only sets meta or node attributes that the user may write.
    #[must_use]
    pub fn allows(&self, request: &Request) -> bool {
        let Request::Edit { edits, .. } = request else { return false };
        let allowed = |edit: &Edit| {
            let path = match edit {
                Edit::Meta { resource, name, .. } if !name.contains(':') => {
                    format!("meta:{resource}:{name}:")
                }
                Edit::NodeAttr { name, .. } if !name.contains(':') => format!("nodeattr:{name}:"),
                Edit::Meta { .. }
                | Edit::NodeAttr { .. }
                | Edit::AddVolume(_)
                | Edit::RecoverVolume(_) => return false,
            };
            // The permission for the smallest part decides.
            let fitting = self.0.iter().filter_map(|p| {
                Some((p.attributes().filter(|own| path.starts_with(own))?, p.right == "write"))
            });
            fitting.max().is_some_and(|(_, write)| write)
        };
        !edits.is_empty() && edits.iter().all(allowed)
    }
}

/// Returns whether an operator may make this edit: `crm node standby`, `crm resource stop` and
/// similar commands.
fn everyday(edit: &Edit) -> bool {
    match edit {
        Edit::NodeAttr { name, .. } => matches!(name.as_str(), "standby" | "maintenance"),
        Edit::Meta { name, .. } => matches!(name.as_str(), "target-role" | "is-managed"),
        Edit::AddVolume(_) | Edit::RecoverVolume(_) => false,
    }
}

const HIDDEN: &str = "********";

/// Hides the values of parameters that are passwords or contain one. References to secrets stay.
pub fn hide_secrets(reply: &mut Reply) {
    match reply {
        Reply::Status(status) => {
            hide(Arc::make_mut(&mut status.state.cib));
            status.state.tokens.values_mut().for_each(|grant| grant.hash.clear());
            for revision in &mut status.state.revisions {
                hide(Arc::make_mut(&mut Arc::make_mut(revision).cib));
            }
            for removed in status.state.status.removed.values_mut() {
                let mut alone = Cib::default();
                alone.resources.push(Resource::Primitive(removed.primitive.clone()));
                hide(&mut alone);
                if let Some(Resource::Primitive(hidden)) = alone.resources.pop() {
                    removed.primitive = hidden;
                }
            }
            for job in &mut status.state.jobs.all {
                // They are text, in which a password cannot be told from the rest.
                if let Task::Create { service, .. } = &mut Arc::make_mut(job).task {
                    (service.statements, service.files) = (HIDDEN.to_owned(), None);
                }
                if let Task::Upgrade { upgrade, .. } = &mut Arc::make_mut(job).task {
                    (upgrade.look, upgrade.install) = (HIDDEN.to_owned(), HIDDEN.to_owned());
                }
            }
            for action in &mut status.plan.actions {
                let ActionKind::Op(spec) = &mut action.kind else { continue };
                for (name, value) in &mut spec.params {
                    if is_plain(name, value) {
                        HIDDEN.clone_into(value);
                    }
                }
            }
        }
        Reply::Cib { cib, .. } => hide(Arc::make_mut(cib)),
        Reply::Revision(Some(revision)) => hide(Arc::make_mut(&mut revision.cib)),
        Reply::Revision(None)
        | Reply::Timeline(_)
        | Reply::Events { .. }
        | Reply::Incidents(_)
        | Reply::Changed(_)
        | Reply::Caller { .. }
        | Reply::Outcome(_)
        | Reply::Waited { .. }
        | Reply::Attr(_)
        | Reply::Token(_)
        | Reply::Fenced(_)
        | Reply::Fencing { .. }
        | Reply::FenceAnswer(_)
        | Reply::MissingAgents(_)
        | Reply::Accounts(_)
        | Reply::AddressOwner(_)
        | Reply::Said(_)
        // Only admins get this reply, so nothing is hidden.
        | Reply::Divergence(_)
        | Reply::Block(_)
        | Reply::Job(_)
        | Reply::Denied(_)
        | Reply::Refused { .. } => {}
    }
}

fn hide(cib: &mut Cib) {
    plain_values(cib).for_each(|value| HIDDEN.clone_into(value));
    plain_texts(cib).for_each(|text| HIDDEN.clone_into(text));
}

/// The place of a value: its object, the kind of its set, its name, and which of several it is.
type Place = (String, &'static str, String, usize);

/// Returns all values that [`hide`] may have replaced.
fn places(cib: &mut Cib, mut each: impl FnMut(Place, &mut String)) {
    let mut counts = BTreeMap::new();
    let mut visit = |id: &str, kind, name: &str, value: &mut String| {
        let count = counts.entry((id.to_owned(), kind, name.to_owned())).or_insert(0);
        each((id.to_owned(), kind, name.to_owned(), *count), value);
        *count += 1;
    };
    for (id, keyword, set) in cib.sets_mut() {
        let written = set.written.iter_mut().flatten().flat_map(|block| &mut block.pairs);
        let pairs = set.pairs.iter_mut().map(|nv| (&nv.name, &mut nv.value));
        for (name, value) in pairs.chain(written.map(|pair| (&pair.name, &mut pair.value))) {
            value.iter_mut().for_each(|value| visit(id, keyword, name, value));
        }
    }
    for resource in &mut cib.resources {
        let Resource::Bundle(bundle) = resource else { continue };
        for nv in &mut bundle.container.attrs.pairs {
            nv.value.iter_mut().for_each(|value| visit(&bundle.id, "container", &nv.name, value));
        }
    }
    for definition in &mut cib.definitions {
        let Definition::Alert(alert) = definition else { continue };
        alert.recipients.iter_mut().for_each(|to| visit(&alert.id, "to", "", &mut to.value));
    }
}

/// Puts the passwords of `base` back into a configuration that was made from a hidden one.
///
/// # Errors
/// Names a hidden value that `base` does not have at that place.
pub fn reveal(base: &Cib, cib: &mut Cib) -> Result<(), String> {
    let (mut known, mut missing) = (BTreeMap::new(), None);
    places(&mut base.clone(), |place, value| drop(known.insert(place, value.clone())));
    places(cib, |place, value| match known.remove(&place).filter(|_| value == HIDDEN) {
        Some(real) => *value = real,
        None if value == HIDDEN => missing = Some(place),
        None => {}
    });
    missing.map_or(Ok(()), |(id, kind, name, _)| {
        Err(format!(
            "`{id}` has a hidden value in `{kind} {name}`, which the cluster does not know"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crm_core::text::{Session, read};

    fn cib(text: &str) -> Cib {
        let mut session = Session::new(Cib::default(), 0);
        read("t", text, &mut session).unwrap();
        session.cib().clone()
    }

    fn groups(names: &str) -> Vec<String> {
        names.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn the_highest_role_of_all_groups_counts_and_no_group_is_no_role() {
        let cib = cib(
            "property acl-read-only-groups=\"staff watch\" acl-operator-groups=ops acl-admin-groups=\"wheel,sudo\"\n",
        );
        let cases = [
            ("users", None),
            ("watch", Some(Role::ReadOnly)),
            ("staff ops", Some(Role::Operator)),
            ("ops sudo", Some(Role::Admin)),
            ("op", None),
        ];
        for (names, role) in cases {
            assert_eq!(Role::of(&cib, &groups(names)), role, "{names}");
        }
        assert_eq!(Role::of(&Cib::default(), &groups("wheel ops")), None);
        assert!(Role::given(&cib) && !Role::given(&Cib::default()));
    }

    #[test]
    fn an_operator_changes_what_is_everyday_and_nothing_else() {
        let node = |name: &str| Edit::NodeAttr {
            node: "alpha".into(),
            name: name.into(),
            value: Some("on".into()),
        };
        let meta =
            |name: &str| Edit::Meta { resource: "web".into(), name: name.into(), value: None };
        let edit = |edits| Request::Edit { edits, message: String::new() };
        let held = |name: &str| {
            let (node, name) = ("alpha".into(), name.into());
            Request::SetNodeAttr { node, name, value: None }
        };
        let cases = [
            (Request::Status, Role::ReadOnly),
            (Request::Watch, Role::ReadOnly),
            (Request::Cleanup { resource: None, node: None }, Role::Operator),
            (edit(vec![node("standby")]), Role::Operator),
            (edit(vec![meta("target-role"), meta("is-managed")]), Role::Operator),
            (edit(vec![meta("target-role"), meta("priority")]), Role::Admin),
            (edit(vec![node("site")]), Role::Admin),
            (Request::Token { ttl_s: 1 }, Role::Admin),
            (Request::Leave, Role::Admin),
            (Request::Divergence, Role::Admin),
            (Request::SetAttr { name: "a".into(), value: None }, Role::Admin),
            (held("standby"), Role::Operator),
            (held("site"), Role::Admin),
        ];
        for (request, role) in cases {
            assert_eq!(needed(&request), role, "{request:?}");
        }
    }

    #[test]
    fn passwords_are_hidden_and_the_rest_is_not() {
        let cib = cib(
            "primitive p stonith:fence_x params ip=10.0.0.9 passwd=geheim login=root token=secret:file:/t\n\
             primitive q Dummy\ngroup g q params password=geheim\n\
             bundle b podman image=i options=\"-e DB_PASSWORD=geheim\"\n\
             alert a /bin/true to \"https://u:geheim@host/\"\n",
        );
        let (mut reply, real) = (Reply::Cib { version: 1, cib: Arc::new(cib.clone()) }, cib);
        hide_secrets(&mut reply);
        let Reply::Cib { cib, .. } = reply else { panic!("another reply") };
        let params = &cib.primitive("p").unwrap().params;
        assert_eq!(params.get("passwd"), Some(HIDDEN));
        assert_eq!((params.get("ip"), params.get("login")), (Some("10.0.0.9"), Some("root")));
        assert_eq!(params.get("token"), Some("secret:file:/t"));
        assert!(!format!("{cib:?}").contains("geheim"), "{cib:?}");
        let mut back = Cib::clone(&cib);
        assert_eq!((reveal(&real, &mut back), &back), (Ok(()), &real));
        assert!(reveal(&Cib::default(), &mut Cib::clone(&cib)).unwrap_err().contains("hidden"));
    }

    #[test]
    fn access_rules_never_give_more_than_they_say() {
        let rights = |rules: &str| {
            let mut session = Session::new(Cib::default(), 0);
            let text = format!("property enable-acl=true\nacl_group staff r\nrole r {rules}");
            read("t", &text, &mut session).unwrap();
            assert_eq!(Access::of(session.cib(), "staff", &[]).role(), None);
            let access = Access::of(session.cib(), "joe", &["staff".to_owned()]);
            let stop = |id: &str| {
                let edits = vec![Edit::Meta {
                    resource: id.into(),
                    name: "target-role".into(),
                    value: None,
                }];
                access.allows(&Request::Edit { edits, message: String::new() })
            };
            (access.role(), stop("web"), stop("web2"))
        };
        assert_eq!(rights("write cib").0, Some(Role::Admin));
        assert_eq!(rights("write cib read ref:web"), (Some(Role::ReadOnly), false, false));
        assert_eq!(
            rights("read cib write meta:web:target-role read ref:web"),
            (Some(Role::ReadOnly), true, false)
        );
        for less in
            ["write cib deny ref:web", "write ref:web", "write cib\nproperty enable-acl=false"]
        {
            assert_eq!(rights(less), (None, false, false), "{less}");
        }
    }
}
