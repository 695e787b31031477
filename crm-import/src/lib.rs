//! Converts the files of other programs to crm text.
//!
//! Each file is read into a tree of items (`input`). The converter of its kind writes statements
//! (`output`) and marks the items that it uses. Then `report` lists each line without such a mark,
//! so a converter cannot drop a line by overlooking it.

mod addresses;
mod ansible;
mod corosync;
pub mod drbd;
mod haproxy;
mod input;
mod keepalived;
mod kind;
mod output;
mod pcs;
mod proxmox;
mod report;
mod source;

use input::Item;
pub use kind::recognise;
pub use report::{Imported, Skipped};
pub use source::{Error, Kind, Size, Source};

/// Converts files of any kinds to one configuration. A volume for which `size` returns `None` gets
/// `size=auto`.
///
/// # Errors
/// Fails if a file is of no known kind, or if its syntax is broken.
pub fn import(sources: &[Source<'_>], size: &Size<'_>) -> Result<Imported, Error> {
    let mut files = Vec::new();
    for source in sources {
        let Some(first) = source.text.lines().position(input::has_content) else { continue };
        let kind = recognise(source.text).ok_or_else(|| {
            let kinds = "a file of pcs, Corosync, DRBD, Proxmox HA, Ansible, HAProxy or keepalived";
            source.error(first + 1, "the kind of this file is not known", kinds)
        })?;
        files.push((source, kind, read(source, kind)?));
    }
    let items = |wanted: Kind| -> Vec<&Item> {
        files.iter().filter(|(_, kind, _)| *kind == wanted).flat_map(|(.., items)| items).collect()
    };
    let mut out = output::Output::default();
    corosync::convert(&items(Kind::Corosync), &mut out);
    pcs::convert(&items(Kind::Pcs), &mut out);
    ansible::convert(&items(Kind::Ansible), &mut out);
    drbd::convert(&items(Kind::Drbd), size, &mut out);
    proxmox::convert(&items(Kind::Proxmox), &mut out);
    let mut addresses = addresses::Addresses::default();
    keepalived::convert(&items(Kind::Keepalived), &mut addresses, &mut out);
    haproxy::convert(&items(Kind::Haproxy), &mut addresses, &mut out);
    addresses.write(&mut out);

    let mut imported = Imported { text: out.finish(), mapped: 0, skipped: Vec::new() };
    for (source, kind, items) in &files {
        report::add(source, *kind, items, &mut imported);
    }
    Ok(imported)
}

fn read(source: &Source<'_>, kind: Kind) -> Result<Vec<Item>, Error> {
    match kind {
        Kind::Pcs => pcs::read(source),
        Kind::Drbd => drbd::read(source),
        Kind::Corosync | Kind::Keepalived => input::braces::read(source, kind),
        Kind::Proxmox => proxmox::read(source),
        Kind::Ansible if input::ini::is_inventory(source.text) => Ok(input::ini::read(source)),
        Kind::Ansible => input::yaml::read(source),
        Kind::Haproxy => Ok(input::sections(source, |key| haproxy::SECTIONS.contains(&key))),
    }
}
