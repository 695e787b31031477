//! `crm resource param`, `meta` and `utilization`: the values that a resource sets.

use super::lookup::{chain, known};
use crate::args::{AttributeVerb, ValueArgs};
use crate::change::commit::{NewConfiguration, check, commit};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::wait::settled;
use crm_core::check::Spans;
use crm_core::cib::{Cib, NvSet, Resource};
use crm_operations::preview::consequences;

/// A kind of values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Parameters of the agent.
    Param,
    /// Meta attributes.
    Meta,
    /// Capacities that the resource needs.
    Utilization,
}

impl Kind {
    /// Returns the name of its command.
    const fn word(self) -> &'static str {
        match self {
            Self::Param => "param",
            Self::Meta => "meta",
            Self::Utilization => "utilization",
        }
    }
}

/// Carries out one of the commands.
pub(super) fn run(shell: &mut Shell<'_>, kind: Kind, args: &ValueArgs) -> Result<(), Fail> {
    let (id, command) = (args.resource.as_str(), kind.word());
    let (name, value) = (args.name.as_deref(), args.value.as_deref());
    let (_, cib) = shell.daemon.cib()?;
    known(&cib, id)?;
    match (args.verb, name, value) {
        (AttributeVerb::Show, None, None) => {
            let text: String = own(&cib, id, kind).into_iter().map(lines).collect();
            shell.ui.data(&text);
            Ok(())
        }
        (AttributeVerb::Show, Some(name), None) => {
            let value = effective(&cib, id, kind, name).ok_or_else(|| {
                Fail::with_remedy(
                    format!("`{id}` has no value for `{name}`"),
                    format!("crm resource {command} {id} set {name} VALUE"),
                )
            })?;
            shell.ui.data(value);
            Ok(())
        }
        (AttributeVerb::Set, Some(name), Some(value)) => {
            let what = format!("{command} {id} set {name}");
            let version = change(shell, &what, |cib| {
                own_mut(cib, id, kind)?.set(name, value);
                Ok(())
            })?;
            settled(shell, version, args.wait, &format!("{id}: {name}={value}"))
        }
        (AttributeVerb::Delete, Some(name), None) => {
            let what = format!("{command} {id} delete {name}");
            let version = change(shell, &what, |cib| {
                own_mut(cib, id, kind)?.unset(name);
                Ok(())
            })?;
            settled(shell, version, args.wait, &format!("{id} does not set {name}"))
        }
        (AttributeVerb::Set, ..) => Err(Fail::with_remedy(
            "a name and a value are needed",
            format!("crm resource {command} {id} set NAME VALUE"),
        )),
        (AttributeVerb::Delete, ..) | (AttributeVerb::Show, _, Some(_)) => Err(Fail::with_remedy(
            "a name is needed, and no value",
            format!("crm resource {command} {id} show|delete NAME"),
        )),
    }
}

/// Commits a change of resources. First says what the cluster will do because of it, for example
/// restart a resource. Returns the version.
pub(super) fn change(
    shell: &mut Shell<'_>,
    what: &str,
    edit: impl FnOnce(&mut Cib) -> Result<(), Fail>,
) -> Result<u64, Fail> {
    let status = shell.daemon.status()?;
    let base: &Cib = &status.state.cib;
    let mut cib = base.clone();
    edit(&mut cib)?;
    if cib == *base {
        shell.ui.say("nothing to change");
        return Ok(status.state.version);
    }
    let spans = Spans::new();
    let consequences = consequences(&status, &cib);
    // An incorrect configuration has no consequences: it is refused below.
    if !consequences.is_empty() && check(shell, base, &cib, &spans).errors.is_empty() {
        shell.ui.say(&consequences);
    }
    let message = format!("crm resource {what}");
    let wanted = NewConfiguration {
        base,
        version: status.state.version,
        cib,
        spans: &spans,
        message,
        force: false,
    };
    commit(shell, wanted).map(|(_, version)| version)
}

/// Returns the values that a resource itself sets.
pub(super) fn own<'a>(cib: &'a Cib, id: &str, kind: Kind) -> Option<&'a NvSet> {
    let Some(primitive) = cib.primitive(id) else { return of_resource(cib.resource(id)?, kind) };
    Some(match kind {
        Kind::Param => &primitive.params,
        Kind::Meta => &primitive.meta,
        Kind::Utilization => &primitive.utilization,
    })
}

fn of_resource(resource: &Resource, kind: Kind) -> Option<&NvSet> {
    match (kind, resource) {
        (Kind::Meta, _) => Some(resource.meta()),
        (Kind::Param, Resource::Group(group)) => Some(&group.params),
        (Kind::Param, Resource::Clone(clone)) => Some(&clone.params),
        (Kind::Param, Resource::Primitive(_) | Resource::Bundle(_)) | (Kind::Utilization, _) => {
            None
        }
    }
}

/// Same as [`own`], mutable. Refuses a resource that cannot have such values.
pub(super) fn own_mut<'a>(cib: &'a mut Cib, id: &str, kind: Kind) -> Result<&'a mut NvSet, Fail> {
    let none = || {
        Fail::with_remedy(
            format!("`{id}` has no {} of its own", kind.word()),
            "name one of the primitives inside it",
        )
    };
    if cib.primitive(id).is_some() {
        let primitive = cib.primitive_mut(id).ok_or_else(none)?;
        return Ok(match kind {
            Kind::Param => &mut primitive.params,
            Kind::Meta => &mut primitive.meta,
            Kind::Utilization => &mut primitive.utilization,
        });
    }
    let resource = cib.resource_mut(id).ok_or_else(none)?;
    match kind {
        Kind::Meta => Ok(resource.meta_mut()),
        Kind::Utilization => Err(none()),
        Kind::Param => match resource {
            Resource::Group(group) => Ok(&mut group.params),
            Resource::Clone(clone) => Ok(&mut clone.params),
            Resource::Primitive(_) | Resource::Bundle(_) => Err(none()),
        },
    }
}

/// Returns the value that counts: the resource's own, else that of its group, its clone or the
/// defaults.
pub(super) fn effective<'a>(cib: &'a Cib, id: &str, kind: Kind, name: &str) -> Option<&'a str> {
    let outer = chain(cib, id).into_iter().rev().filter_map(|resource| of_resource(resource, kind));
    let defaults = (kind == Kind::Meta).then_some(&cib.rsc_defaults);
    own(cib, id, kind).into_iter().chain(outer).chain(defaults).find_map(|set| set.get(name))
}

fn lines(set: &NvSet) -> String {
    let pairs = set.pairs.iter();
    pairs.map(|nv| format!("{}={}\n", nv.name, nv.value.as_deref().unwrap_or_default())).collect()
}
