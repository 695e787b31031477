//! Promotion scores of single instances under the names that Pacemaker's histories give them.

use crate::plan::model::{Model, NodeIx, RscIx};
use crm_core::cib::Score;

impl Model<'_> {
    /// Returns the promotion score of an instance on a node. `None` = none is set, or it does not
    /// apply.
    pub(crate) fn promotion_score_of_instance(&self, r: RscIx, node: NodeIx) -> Option<Score> {
        let (rsc, unique) = (&self.rscs[r], self.unique(r));
        if !self.tells_promotion(r, node, unique) || rsc.scores[node] < Score::ZERO {
            return None;
        }
        let source = self.attribute_node(r, node)?;
        // Agents use the name of the history.
        let own = rsc.now.history.clone().unwrap_or_else(|| self.label(r));
        let alike = || self.promotion_attribute(source, rsc.id).filter(|_| !unique);
        self.promotion_attribute(source, &own).or_else(alike)
    }

    /// Returns whether a promotion score on the node applies to this instance. It always does when
    /// nothing at all is known of the instance.
    fn tells_promotion(&self, r: RscIx, node: NodeIx, unique: bool) -> bool {
        let rsc = &self.rscs[r];
        if !unique {
            let like = self.instances.get(rsc.id).map_or(&[][..], Vec::as_slice);
            let here = |i: &&RscIx| self.rscs[**i].active.iter().any(|a| a.node == node);
            match like.iter().find(here) {
                Some(active) if *active == r => return true,
                None if like.iter().any(|i| self.rscs[*i].now.known.contains(&node)) => {
                    return true;
                }
                Some(_) | None => {}
            }
        }
        let unknown = rsc.active.is_empty() && rsc.now.known.is_empty();
        unknown || rsc.now.known.contains(&node) || rsc.active.iter().any(|a| a.node == node)
    }

    fn promotion_attribute(&self, node: NodeIx, name: &str) -> Option<Score> {
        let at = &self.nodes[node];
        ["master-", "promotion-"].iter().find_map(|prefix| {
            let name = format!("{prefix}{name}");
            let transient = at.transient.and_then(|t| t.get(&name)).map(String::as_str);
            let value = transient.or_else(|| at.permanent?.get(&name))?;
            Some(Score::parse(value).unwrap_or(Score::ZERO))
        })
    }
}
