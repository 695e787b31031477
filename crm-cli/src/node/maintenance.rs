//! `crm maintenance`: begins and ends the maintenance of everything, of a resource or of a node.

use crate::args::{MaintenanceArgs, NodeArgs, NodeCmd, ResourceCmd, Switch, WaitArgs};
use crate::fail::Fail;
use crate::shell::Shell;
use crate::status::wait::settled;
use crate::{node, resource};
use crm_core::check::nearest;
use crm_core::cib::Resource;

/// The property that applies to the whole cluster.
const PROPERTY: &str = "maintenance-mode";

/// Carries out the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: MaintenanceArgs) -> Result<(), Fail> {
    let MaintenanceArgs { state, target, wait } = args;
    let on = state == Switch::On;
    let Some(target) = target else { return everything(shell, on, wait) };
    let (_, cib) = shell.daemon.cib()?;
    if cib.resource(&target).is_some() || cib.primitive(&target).is_some() {
        let command = ResourceCmd::Maintenance { resource: target, on: Some(on), wait };
        return resource::run(shell, command);
    }
    if cib.node(&target).is_some() {
        let args = NodeArgs { nodes: vec![target], all: false, wait };
        let command = if on { NodeCmd::Maintenance(args) } else { NodeCmd::Ready(args) };
        return node::run(shell, command);
    }
    let resources = cib.resources.iter().map(Resource::id);
    let names = resources.chain(cib.nodes.iter().map(|node| node.name.as_str()));
    let remedy = match nearest(&target, names) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`crm status` shows the nodes and resources".to_owned(),
    };
    Err(Fail::with_remedy(format!("there is no resource or node `{target}`"), remedy))
}

/// Sets the property of the cluster.
fn everything(shell: &mut Shell<'_>, on: bool, wait: WaitArgs) -> Result<(), Fail> {
    let (value, word, effect) = if on {
        ("true", "on", "running services are left as they are")
    } else {
        ("false", "off", "the cluster manages its services again")
    };
    let version = shell.daemon.amend(format!("crm maintenance {word}"), |cib| {
        cib.properties.set(PROPERTY, value);
        Ok(())
    })?;
    settled(shell, version, wait, &format!("{PROPERTY}={value}: {effect}"))
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    fn done(bed: &mut Bed, line: &str) -> String {
        let (code, _, said) = bed.crm(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {said}");
        said
    }

    #[test]
    fn without_a_name_it_is_the_property_of_the_cluster() {
        let mut bed = Bed::seeded();
        let property = |bed: &Bed| bed.state.cib.properties.flag("maintenance-mode");
        let said = done(&mut bed, "maintenance on");
        assert_eq!(said, "maintenance-mode=true: running services are left as they are\n");
        assert_eq!(property(&bed), Some(true));
        assert_eq!(bed.state.revisions.last().unwrap().message, "crm maintenance on");
        done(&mut bed, "maintenance off");
        assert_eq!(property(&bed), Some(false));
    }

    #[test]
    fn a_name_is_that_of_a_resource_or_a_node() {
        let mut bed = Bed::seeded();
        done(&mut bed, "maintenance on HA");
        done(&mut bed, "maintenance on delta");
        let held = |bed: &Bed| {
            let group = bed.state.cib.resource("HA").unwrap().meta().flag("maintenance");
            (group, bed.state.cib.node("delta").unwrap().attributes.flag("maintenance"))
        };
        assert_eq!(held(&bed), (Some(true), Some(true)));
        done(&mut bed, "maintenance off HA");
        done(&mut bed, "maintenance off delta");
        assert_eq!(held(&bed), (Some(false), Some(false)));
        assert_eq!(bed.state.cib.properties.flag("maintenance-mode"), None);
        let (code, _, said) = bed.crm(&["maintenance", "on", "detla"]);
        assert!(code == 1 && said.contains("did you mean `delta`?"), "{said}");
    }
}
