//! The whole configuration as XML. What Pacemaker's CIB has no form for stands in its comments, as
//! statements.

use super::session::from_comments;
use super::show::show;
use crate::cib::Cib;
use crate::xml::{self, Loaded, Problem};

/// Reads a whole CIB, its configuration, one section, or one object. Rules and references stay as
/// they are written.
///
/// # Errors
/// Returns all parts that are invalid or not supported, each with its place.
pub fn from_xml(text: &str) -> Result<Loaded, Vec<Problem>> {
    xml::load(text, from_comments)
}

/// Returns a CIB without a status, from which [`from_xml`] reads the whole configuration again.
#[must_use]
pub fn to_xml(cib: &Cib) -> String {
    let (pools, volumes) = (cib.pools.clone(), cib.volumes.clone());
    let rest = Cib { pools, volumes, notation: cib.notation.clone(), ..Cib::default() };
    xml::with_comments(cib, show(&rest).replace(" \\\n\t", " ")).to_string()
}
