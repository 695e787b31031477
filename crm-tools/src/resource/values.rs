//! Parameters, meta attributes and utilization of resources.

use super::known;
use crate::answer::Answer;
use crate::attribute::put;
use crate::cluster::Cluster;
use crate::fail::Fail;
use crate::options::Options;
use crm_core::cib::{Cib, NvSet, Resource};

/// The sets of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Params,
    Meta,
    Utilization,
}

impl Kind {
    fn of(options: &Options) -> Self {
        match options.last_of(&["meta", "utilization"]) {
            Some("meta") => Self::Meta,
            Some(_) => Self::Utilization,
            None => Self::Params,
        }
    }

    fn in_cib<'c>(self, cib: &'c mut Cib, id: &str) -> Option<&'c mut NvSet> {
        if cib.primitive(id).is_some() {
            let primitive = cib.primitive_mut(id)?;
            return Some(match self {
                Self::Params => &mut primitive.params,
                Self::Meta => &mut primitive.meta,
                Self::Utilization => &mut primitive.utilization,
            });
        }
        match (self, cib.resource_mut(id)?) {
            (Self::Meta, resource) => Some(resource.meta_mut()),
            (Self::Params, Resource::Group(group)) => Some(&mut group.params),
            (Self::Params, Resource::Clone(clone)) => Some(&mut clone.params),
            (Self::Params | Self::Utilization, _) => None,
        }
    }
}

/// Sets a value, or deletes it.
pub(super) fn set(
    options: &Options,
    cluster: &mut Cluster<'_>,
    id: &str,
    value: Option<&str>,
) -> Result<Answer, Fail> {
    let option = if value.is_some() { "set-parameter" } else { "delete-parameter" };
    let name = options.needed(option).map_err(Fail::usage)?;
    let kind = Kind::of(options);
    cluster.amend(|cib| {
        known(cib, id)?;
        let set = kind.in_cib(cib, id);
        let none = || Fail::usage(format!("`{id}` has no such values: name a primitive in it"));
        put(set.ok_or_else(none)?, name, value);
        Ok(())
    })?;
    Ok(Answer::silent())
}

/// Shows the value that counts: the resource's own, else that of what contains it, else the
/// default.
pub(super) fn show(options: &Options, cluster: &mut Cluster<'_>, id: &str) -> Result<Answer, Fail> {
    let name = options.needed("get-parameter").map_err(Fail::usage)?;
    let kind = Kind::of(options);
    let (_, mut cib) = cluster.daemon.cib()?;
    known(&cib, id)?;
    let own = kind.in_cib(&mut cib, id).and_then(|set| set.get(name)).map(str::to_owned);
    let top = cib.top_of(id);
    let inner = match top {
        Some(Resource::Clone(clone)) if clone.id != id => Some(&*clone.child),
        _ => None,
    };
    let inherited = |around: &Resource| {
        let set = match (kind, around) {
            (Kind::Meta, resource) => resource.meta(),
            (Kind::Params, Resource::Group(group)) => &group.params,
            (Kind::Params, Resource::Clone(clone)) => &clone.params,
            (Kind::Params | Kind::Utilization, _) => return None,
        };
        set.get(name).map(str::to_owned)
    };
    let default = || cib.rsc_defaults.get(name).filter(|_| kind == Kind::Meta).map(str::to_owned);
    let value = own.or_else(|| inner.into_iter().chain(top).find_map(inherited)).or_else(default);
    let value = value.ok_or_else(|| Fail::no_such(format!("`{id}` has no value for `{name}`")))?;
    let item = crm_core::xml::Tag::new("item").with("name", name).saying(&value);
    let list = crm_core::xml::Tag::new("list").with("name", "Attributes").with("count", 1);
    Ok(Answer::Both { text: format!("{value}\n"), xml: vec![list.containing([item])] })
}
