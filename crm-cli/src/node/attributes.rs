//! `crm node attribute`, `utilization` and `status-attr`: sets, shows and deletes the attributes
//! and capacities of a node.

use crate::args::{AttributeArgs, AttributeVerb};
use crate::fail::{Fail, version_of};
use crate::named::known_node;
use crate::shell::Shell;
use crm_core::cib::{Cib, NvSet};
use crm_core::store::Edit;
use crm_proto::local::Request;

/// Which values of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Attributes in the configuration.
    Permanent,
    /// Capacities in the configuration (`utilization`).
    Capacity,
    /// Attributes that end when the node's crmd ends.
    Transient,
}

/// Carries out one command.
pub(crate) fn run(shell: &mut Shell<'_>, kind: Kind, args: AttributeArgs) -> Result<(), Fail> {
    let AttributeArgs { node, verb, name, value } = args;
    let (_, cib) = shell.daemon.cib()?;
    known_node(&cib, &node)?;
    match (verb, name, value) {
        (AttributeVerb::Show, name, None) => show(shell, kind, &node, name.as_deref()),
        (AttributeVerb::Set, Some(name), Some(value)) => {
            set(shell, kind, &node, &name, Some(&value))?;
            shell.ui.say(&format!("{node}: {name}={value}"));
            Ok(())
        }
        (AttributeVerb::Delete, Some(name), None) => {
            set(shell, kind, &node, &name, None)?;
            shell.ui.say(&format!("{node}: {name} is deleted"));
            Ok(())
        }
        (AttributeVerb::Set, ..) => {
            Err(Fail::with_remedy("`set` needs a name and a value", "set NAME VALUE"))
        }
        (AttributeVerb::Delete, ..) => {
            Err(Fail::with_remedy("`delete` needs a name and no value", "delete NAME"))
        }
        (AttributeVerb::Show, ..) => Err(Fail::with_remedy("`show` takes no value", "show [NAME]")),
    }
}

/// Returns the values of a node, by name. Attributes that only crmd uses are left out.
fn values(shell: &mut Shell<'_>, kind: Kind, node: &str) -> Result<Vec<(String, String)>, Fail> {
    let status = shell.daemon.status()?;
    let written = |set: Option<&NvSet>| {
        let pairs = set.into_iter().flat_map(|set| &set.pairs);
        pairs.map(|nv| (nv.name.clone(), nv.value.clone().unwrap_or_default())).collect()
    };
    let configured = status.state.cib.node(node);
    Ok(match kind {
        Kind::Permanent => written(configured.map(|n| &n.attributes)),
        Kind::Capacity => written(configured.map(|n| &n.utilization)),
        Kind::Transient => {
            let all = status.state.status.nodes.get(node).into_iter().flat_map(|n| &n.attrs);
            let all = all.filter(|(name, _)| !internal(name));
            all.map(|(name, value)| (name.clone(), value.clone())).collect()
        }
    })
}

/// Returns whether an attribute belongs to crmd.
fn internal(name: &str) -> bool {
    name.starts_with('#')
}

/// Prints one value as `crm_attribute` does, or all as `NAME=VALUE`.
fn show(shell: &mut Shell<'_>, kind: Kind, node: &str, only: Option<&str>) -> Result<(), Fail> {
    let all = values(shell, kind, node)?;
    let Some(only) = only else {
        let lines: Vec<String> =
            all.iter().map(|(name, value)| format!("{name}={value}")).collect();
        shell.ui.data(&lines.join("\n"));
        return Ok(());
    };
    let Some((name, value)) = all.iter().find(|(name, _)| name == only) else {
        let names: Vec<&str> = all.iter().map(|(name, _)| name.as_str()).collect();
        let remedy = match names.as_slice() {
            [] => "it has none of this kind".to_owned(),
            names => format!("it has: {}", names.join(", ")),
        };
        return Err(Fail::with_remedy(format!("{node} has no value `{only}`"), remedy));
    };
    let scope = match kind {
        Kind::Permanent | Kind::Capacity => "nodes",
        Kind::Transient => "status",
    };
    shell.ui.data(&format!("scope={scope}  name={name} value={value}"));
    Ok(())
}

/// Sets or deletes one value.
fn set(
    shell: &mut Shell<'_>,
    kind: Kind,
    node: &str,
    name: &str,
    value: Option<&str>,
) -> Result<u64, Fail> {
    let verb = if value.is_some() { "set" } else { "delete" };
    match kind {
        Kind::Permanent => {
            let edit = Edit::NodeAttr {
                node: node.to_owned(),
                name: name.to_owned(),
                value: value.map(str::to_owned),
            };
            shell.daemon.edit(vec![edit], format!("crm node attribute {node} {verb} {name}"))
        }
        Kind::Capacity => {
            if let Some(wrong) = value.filter(|value| value.parse::<i64>().is_err()) {
                return Err(Fail::refused(format!("a capacity is a whole number, not `{wrong}`")));
            }
            let message = format!("crm node utilization {node} {verb} {name}");
            shell.daemon.amend(message, |cib| capacity(cib, node, name, value))
        }
        Kind::Transient => {
            may_set(shell, node, name, value)?;
            version_of(shell.daemon.change(&Request::SetNodeAttr {
                node: node.to_owned(),
                name: name.to_owned(),
                value: value.map(str::to_owned),
            })?)
        }
    }
}

fn capacity(cib: &mut Cib, node: &str, name: &str, value: Option<&str>) -> Result<(), Fail> {
    known_node(cib, node)?;
    let Some(found) = cib.node_mut(node) else { return Ok(()) };
    match value {
        Some(value) => found.utilization.set(name, value),
        None => {
            found.utilization.unset(name);
        }
    }
    Ok(())
}

/// Refuses a transient attribute that another command sets, and one that would be lost.
fn may_set(shell: &mut Shell<'_>, node: &str, name: &str, value: Option<&str>) -> Result<(), Fail> {
    if internal(name) {
        return Err(Fail::refused(format!("`{name}` belongs to crmd: nothing else may change it")));
    }
    if name == "standby" {
        return Err(Fail::with_remedy(
            "this attribute drains the node",
            format!("crm node standby {node} reboot, or crm node online {node}"),
        ));
    }
    let online = shell.daemon.status()?.nodes.get(node).is_some_and(|line| line.online);
    if value.is_some() && !online {
        return Err(Fail::with_remedy(
            format!("{node} is offline: it would lose the attribute when it starts"),
            format!("crm node attribute {node} set {name} VALUE sets a permanent one"),
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    fn done(bed: &mut Bed, line: &str) -> String {
        let (code, out, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {said}");
        out
    }

    #[test]
    fn each_kind_of_value_is_set_shown_and_deleted() {
        let mut bed = Bed::new();
        for (kind, scope) in
            [("attribute", "nodes"), ("utilization", "nodes"), ("status-attr", "status")]
        {
            done(&mut bed, &format!("node {kind} delta set memory 4096"));
            let shown = done(&mut bed, &format!("node {kind} delta show memory"));
            assert_eq!(shown, format!("scope={scope}  name=memory value=4096\n"));
            assert_eq!(done(&mut bed, &format!("node {kind} delta show")), "memory=4096\n");
            assert_eq!(done(&mut bed, &format!("node {kind} alpha show")), "");
            done(&mut bed, &format!("node {kind} delta delete memory"));
            let (code, out, said) = bed.crm(&["node", kind, "delta", "show", "memory"]);
            assert!(code == 1 && out.is_empty() && said.contains("no value `memory`"), "{said}");
        }
        let node = bed.state.cib.node("delta").unwrap();
        assert!(node.attributes.is_empty() && node.utilization.is_empty());
    }

    #[test]
    fn each_kind_is_stored_in_its_own_place() {
        let mut bed = Bed::new();
        done(&mut bed, "node attribute delta set site -3");
        done(&mut bed, "node utilization delta set memory 64");
        done(&mut bed, "node status-attr delta set ping 100");
        let node = bed.state.cib.node("delta").unwrap();
        assert_eq!(node.attributes.get("site"), Some("-3"));
        assert_eq!(node.utilization.get("memory"), Some("64"));
        assert_eq!(bed.state.status.nodes["delta"].attrs["ping"], "100");
        let message = &bed.state.revisions.last().unwrap().message;
        assert_eq!(message, "crm node utilization delta set memory");
    }

    #[test]
    fn what_is_wrong_is_refused_and_changes_nothing() {
        let mut bed = Bed::new();
        bed.away = Some("delta".to_owned());
        let before = bed.state.clone();
        for (line, why) in [
            ("node attribute detla set site x", "did you mean `delta`?"),
            ("node attribute delta set site", "`set` needs a name and a value"),
            ("node attribute delta delete site x", "`delete` needs a name and no value"),
            ("node attribute delta show site x", "`show` takes no value"),
            ("node utilization delta set memory much", "a whole number, not `much`"),
            ("node status-attr alpha set #condemned x", "belongs to crmd"),
            ("node status-attr alpha set standby on", "crm node standby alpha reboot"),
            ("node status-attr delta set ping 1", "delta is offline"),
        ] {
            let (code, _, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
            assert!(code == 1 && said.contains(why), "{line}: {said}");
        }
        assert_eq!(bed.state, before);
    }
}
