//! Generates statements from the grammar.

use crm_core::cib::Cib;
use crm_core::text::grammar::STATEMENTS;
use crm_core::text::{Dice, Session, read};

pub(crate) fn parse(text: &str) -> Result<Cib, String> {
    let mut session = Session::new(Cib::default(), 0);
    read("text", text, &mut session).map_err(|wrong| wrong[0].render())?;
    Ok(session.finish().0)
}

/// Seeded random choices.
#[derive(Default)]
pub(crate) struct Maker {
    pub(crate) seed: u64,
    pub(crate) extensions: bool,
    /// Makes each name new.
    pub(crate) count: usize,
    /// Defines the objects that the statements name.
    pub(crate) prelude: String,
}

impl Dice for Maker {
    fn below(&mut self, limit: usize) -> usize {
        self.seed = self
            .seed
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.seed >> 40).unwrap_or_default() % limit
    }

    fn extensions(&self) -> bool {
        self.extensions
    }

    fn value(&mut self, name: &str, known: &[&str]) -> String {
        if !known.is_empty() {
            return known[self.below(known.len())].to_owned();
        }
        self.count += 1;
        let new = format!("{}{}", name.to_lowercase(), self.count);
        self.prelude += &match name {
            "RESOURCE" => format!("primitive {new} ocf:heartbeat:Dummy\n"),
            "TEMPLATE" => format!("rsc_template {new} ocf:heartbeat:Dummy\n"),
            "NODE" => format!("node {new}\n"),
            _ => String::new(),
        };
        new
    }
}

impl Maker {
    /// Returns a statement that defines an object.
    pub(crate) fn statement(&mut self) -> String {
        let defining = STATEMENTS.iter().take_while(|s| s.keyword() != "xml");
        let all: Vec<_> =
            defining.filter(|s| self.extensions || !s.rest.starts_with('+')).collect();
        all[self.below(all.len())].generate(self)
    }
}
