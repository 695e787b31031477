//! Finds resources by id without a search through the whole configuration. Code that asks once for
//! each resource or constraint needs this, or its time grows with the square of their number.

use super::configuration::Cib;
use super::{Primitive, Resource};
use std::collections::BTreeMap;

/// For each id, the positions of the top-level resources that are or contain it. Only an invalid
/// configuration has several.
///
/// It borrows nothing, so it can be stored beside its configuration. Each method takes the
/// configuration that the index was made of, and answers like that of [`Cib`] with the same name.
#[derive(Debug, Clone, Default)]
pub struct Index(BTreeMap<String, Vec<usize>>);

impl Index {
    /// Indexes the resources of a configuration.
    #[must_use]
    pub fn of(cib: &Cib) -> Self {
        let mut out = Self::default();
        for (at, top) in cib.resources.iter().enumerate() {
            top.visit_ids(&mut |id| out.0.entry(id.to_owned()).or_default().push(at));
        }
        out
    }

    fn tops<'a>(&self, cib: &'a Cib, id: &str) -> impl Iterator<Item = &'a Resource> {
        self.0.get(id).into_iter().flatten().filter_map(|at| cib.resources.get(*at))
    }

    /// Returns the top-level resource that is or contains `id`.
    #[must_use]
    pub fn top_of<'a>(&self, cib: &'a Cib, id: &str) -> Option<&'a Resource> {
        self.tops(cib, id).next()
    }

    /// Finds a top-level resource or a clone's child.
    #[must_use]
    pub fn resource<'a>(&self, cib: &'a Cib, id: &str) -> Option<&'a Resource> {
        self.tops(cib, id).find_map(|top| top.find(id))
    }

    /// Returns the primitive with this id, at any level.
    #[must_use]
    pub fn primitive<'a>(&self, cib: &'a Cib, id: &str) -> Option<&'a Primitive> {
        self.tops(cib, id).find_map(|top| top.primitive(id))
    }
}

#[cfg(test)]
mod tests {
    use super::Index;
    use crate::text::{Session, read};

    #[test]
    fn the_index_answers_like_a_search_also_if_an_id_is_used_twice() {
        let text = "primitive a Dummy\nprimitive b Dummy\nprimitive c Dummy\nprimitive d Dummy
            group g a b\nclone k g\nbundle box podman image=x network control-port=1 primitive c\n";
        let mut session = Session::for_file();
        read("t", text, &mut session).unwrap();
        let mut cib = session.finish().0;
        let second = cib.primitive("a").unwrap().clone();
        cib.resources.push(crate::cib::Resource::Primitive(second));
        let index = Index::of(&cib);
        for id in ["a", "b", "c", "d", "g", "k", "box", "none"] {
            assert_eq!(index.top_of(&cib, id), cib.top_of(id), "{id}");
            assert_eq!(index.resource(&cib, id), cib.resource(id), "{id}");
            assert_eq!(index.primitive(&cib, id), cib.primitive(id), "{id}");
        }
    }
}
