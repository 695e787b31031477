//! Adds troubles to a finished cluster, on request only: what was deleted from the configuration
//! but left histories, connections and containers that failed, failures of different ages,
//! resources that are locked to a node that was shut down, and nodes with little capacity.

use super::Mask;
use super::distant::{add_attributes, each, section};
use crate::dice::Dice;
use crate::tree::Xml;

struct Trouble {
    dice: Dice,
    document: Xml,
    ids: usize,
}

/// Returns the document with the features that `mask` selects.
pub(super) fn add(document: Xml, seed: u64, mask: &Mask) -> Xml {
    let mut trouble = Trouble { dice: Dice::new(seed ^ 0x74_726f_7562_6c65), document, ids: 0 };
    type Add = fn(&mut Trouble);
    let all: [(&str, Add); 5] = [
        ("crowded", Trouble::crowded),
        ("ages", Trouble::ages),
        ("disconnected", Trouble::disconnected),
        ("deleted", Trouble::deleted),
        ("locks", Trouble::locks),
    ];
    for (feature, add) in all {
        if mask.wants(feature) {
            add(&mut trouble);
        }
    }
    trouble.document
}

/// Returns whether an element refers to one of these ids.
fn mentions(element: &Xml, ids: &[String]) -> bool {
    let names = ["rsc", "with-rsc", "first", "then", "id"];
    let own = names.iter().filter(|n| **n != "id" || element.name == "resource_ref");
    let mut values = own.filter_map(|n| element.attr(n));
    values.any(|v| ids.iter().any(|id| id == v))
        || element.children.iter().any(|c| mentions(c, ids))
}

/// Records a failed operation after the others of a history.
fn fail(history: &mut Xml, (op, interval, rc): (&str, &str, &str)) {
    let id = history.attr("id").unwrap_or_default().to_owned();
    let wanted = "0:0:0:7d0bf35c-0000-4000-8000-000000000000";
    for own in [format!("{id}_last_failure_0"), format!("{id}_{op}_{interval}")] {
        history.push(
            Xml::new(
                "lrm_rsc_op",
                &[("id", &own), ("operation_key", &format!("{id}_{op}_{interval}"))],
            )
            .with("operation", op)
            .with("transition-key", wanted)
            .with("transition-magic", &format!("4:{rc};{wanted}"))
            .with("call-id", "900")
            .with("rc-code", rc)
            .with("op-status", "4")
            .with("interval", interval)
            .with("crm_feature_set", "3.16.1")
            .with("last-rc-change", "1699999990"),
        );
    }
}

impl Trouble {
    fn pair(&mut self, name: &str, value: &str) -> Xml {
        self.ids += 1;
        let id = format!("trouble-{}", self.ids);
        Xml::new("nvpair", &[("id", &id), ("name", name), ("value", value)])
    }

    /// Sets options of the cluster.
    fn options(&mut self, pairs: &[(&str, &str)]) {
        self.ids += 1;
        let mut set = Xml::new("cluster_property_set", &[("id", &format!("trouble-{}", self.ids))]);
        for (name, value) in pairs {
            let pair = self.pair(name, value);
            set.push(pair);
        }
        if let Some(options) = section(&mut self.document, "crm_config") {
            options.push(set);
        }
    }

    /// Gives nodes little capacity, and makes primitives use it. There is one
    /// kind of capacity and the amounts are rarely equal, so a tie seldom decides.
    fn crowded(&mut self) {
        let strategy = self.dice.pick(&["utilization", "balanced", "minimal"]);
        self.options(&[("placement-strategy", strategy)]);
        let dice = &mut self.dice;
        for (kind, odds, most) in [("node", 100, 9000), ("primitive", 70, 3000)] {
            each(&mut self.document, kind, &mut |owner| {
                owner.children.retain(|c| c.name != "utilization");
                if dice.percent(odds) {
                    let id = format!("room-{}", owner.attr("id").unwrap_or_default());
                    let pair = Xml::new("nvpair", &[("id", &format!("{id}-cpu")), ("name", "cpu")]);
                    let pair = pair.with("value", &dice.between(1, most).to_string());
                    owner.children.insert(0, Xml::new("utilization", &[("id", &id)]).holding(pair));
                }
            });
        }
    }

    /// Gives the recorded operations different times and exit codes. Resources forget their
    /// failures after a minute.
    fn ages(&mut self) {
        let (dice, document) = (&mut self.dice, &mut self.document);
        each(document, "lrm_rsc_op", &mut |op| {
            op.set("last-rc-change", dice.pick(&["1699999990", "1699999900", "1699990000"]));
            let failed = op.attr("op-status") == Some("0")
                && op.attr("transition-key").zip(op.attr("rc-code")).is_some_and(|(key, rc)| {
                    key.split(':').nth(2).is_some_and(|wanted| wanted != rc)
                });
            if failed && dice.percent(40) {
                let (rc, status) = match dice.below(6) {
                    0 => ("198", "2"),
                    1 => ("2", "4"),
                    2 => ("3", "4"),
                    3 => ("5", "7"),
                    4 => ("6", "4"),
                    _ => ("5", "4"),
                };
                let key = op.attr("transition-key").unwrap_or_default().to_owned();
                op.set("rc-code", rc);
                op.set("op-status", status);
                op.set("transition-magic", &format!("{status}:{rc};{key}"));
            }
        });
        let timeout = self.pair("failure-timeout", "60");
        let mut ids = 0;
        each(&mut self.document, "primitive", &mut |primitive| {
            ids += 1;
            let mut pair = timeout.clone();
            pair.set("id", &format!("age-{ids}"));
            let set = Xml::new("meta_attributes", &[("id", &format!("ages-{ids}"))]).holding(pair);
            primitive.children.insert(0, set);
        });
    }

    /// Makes connections and what they lead into fail, and gives remote nodes attributes.
    fn disconnected(&mut self) {
        let (dice, document) = (&mut self.dice, &mut self.document);
        each(document, "lrm_resource", &mut |history| {
            let started = history.children.iter().any(|op| op.attr("operation") == Some("start"));
            let connection = history.attr("type") == Some("remote");
            let container = history.attr("type") == Some("docker")
                || history.attr("id").is_some_and(|id| id.starts_with("vm"));
            let odds = if connection {
                35
            } else if container {
                20
            } else {
                0
            };
            if started && dice.percent(odds) {
                fail(history, ("monitor", "30000", dice.pick(&["1", "7"])));
            }
        });
        each(document, "node_state", &mut |state| {
            if state.attr("remote_node").is_some() && dice.percent(25) {
                state.set("node_fenced", "1");
            }
            let name = state.attr("id").unwrap_or_default().to_owned();
            if state.attr("remote_node").is_some() && dice.percent(25) {
                let what = dice.pick(&["standby", "maintenance", "shutdown"]);
                let pair = Xml::new("nvpair", &[("id", &format!("{name}-{what}")), ("name", what)]);
                let set = Xml::new("instance_attributes", &[("id", &format!("{name}-attributes"))]);
                let set = set.holding(pair.with("value", "true"));
                add_attributes(state, &name, set);
            }
        });
        let interval = self.pair("reconnect_interval", "60");
        let dice = &mut self.dice;
        each(&mut self.document, "primitive", &mut |primitive| {
            if primitive.attr("type") == Some("remote") && dice.percent(40) {
                let id = primitive.attr("id").unwrap_or_default().to_owned();
                let mut pair = interval.clone();
                pair.set("id", &format!("{id}-interval"));
                let set = Xml::new("instance_attributes", &[("id", &format!("{id}-params"))]);
                primitive.children.insert(0, set.holding(pair));
            }
        });
    }

    /// Deletes resources from the configuration, or changes bundles. The histories stay.
    fn deleted(&mut self) {
        each(&mut self.document, "lrm_resource", &mut |history| {
            let id = history.attr("id").unwrap_or_default().to_owned();
            if history.attr("type") != Some("remote") {
                return;
            }
            // Guests are called g0, g1, ... and run in vm0, vm1, ...
            if let Some(number) = id.strip_prefix('g') {
                history.set("container", &format!("vm{number}"));
            } else if let Some((bundle, replica)) = id.split_once('-') {
                history.set("container", &format!("{bundle}-docker-{replica}"));
            }
        });
        let Some(resources) = section(&mut self.document, "resources") else { return };
        let mut gone = Vec::new();
        let dice = &mut self.dice;
        resources.children.retain(|resource| {
            let kept = resource.name == "template" || !dice.percent(30);
            if !kept {
                let all = resource.all().into_iter().filter_map(|e| e.attr("id"));
                gone.extend(all.map(str::to_owned));
            }
            kept
        });
        each(resources, "docker", &mut |docker| match dice.below(4) {
            0 => docker.set("replicas", dice.pick(&["1", "2", "3", "4"])),
            1 => docker.set("image", "other"),
            _ => {}
        });
        if let Some(tags) = section(&mut self.document, "tags") {
            tags.children.retain(|tag| {
                let is_gone = |r: &Xml| r.attr("id").is_some_and(|id| gone.iter().any(|g| g == id));
                let kept = !tag.children.iter().any(is_gone);
                if !kept {
                    gone.extend(tag.attr("id").map(str::to_owned));
                }
                kept
            });
        }
        if let Some(constraints) = section(&mut self.document, "constraints") {
            constraints.children.retain(|c| !mentions(c, &gone));
        }
    }

    /// Locks resources to nodes that were shut down.
    fn locks(&mut self) {
        let limit = self.dice.pick(&["0", "100"]);
        self.options(&[("shutdown-lock", "true"), ("shutdown-lock-limit", limit)]);
        let dice = &mut self.dice;
        each(&mut self.document, "node_state", &mut |state| {
            let down = state.attr("expected") == Some("down");
            each(state, "lrm_resource", &mut |history| {
                if dice.percent(if down { 60 } else { 8 }) {
                    history.set("shutdown-lock", dice.pick(&["1699999990", "1699990000"]));
                    if dice.percent(30) {
                        history.children.clear();
                    }
                }
            });
        });
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Mask, cluster};

    #[test]
    fn troubles_come_when_they_are_asked_for() {
        let with = |name: &str| {
            let mut mask = Mask::default();
            mask.with.insert(name.to_owned());
            mask
        };
        for name in ["ages", "crowded", "deleted", "locks"] {
            let changes = |seed| cluster(seed, &with(name)) != cluster(seed, &Mask::default());
            assert!((0..20).any(changes), "{name}");
        }
        let mut mask = with("remotes");
        let before = cluster(1, &mask);
        mask.with.insert("disconnected".to_owned());
        assert_ne!(cluster(1, &mask), before);
    }
}
