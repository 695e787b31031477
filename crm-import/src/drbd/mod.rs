//! Reads the volumes of DRBD 8.3, 8.4 and 9.

mod layout;
mod options;
mod write;

pub(crate) use write::convert;

use crate::input::{Item, braces};
use crate::{Error, Kind, Source};

/// One volume of a DRBD resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Volume {
    /// The name of the resource.
    pub resource: String,
    /// The number of the volume in the resource.
    pub number: u32,
    /// Whether two nodes may be primary at a time.
    pub dual_primary: bool,
    /// Whether the resource lies on another DRBD resource.
    pub stacked: bool,
    /// The hosts of the `on` and `floating` sections, in the order of the file.
    pub hosts: Vec<Host>,
}

/// The settings of a volume on one host, including the inherited ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Host {
    /// The name of the host, or the address of a floating one.
    pub node: String,
    /// The device, as `/dev/drbdN`.
    pub device: String,
    /// The backing disk, or `none`.
    pub disk: String,
    /// `internal`, or the disk with the metadata.
    pub meta_disk: String,
    /// The port. All volumes of a resource share it.
    pub port: Option<u16>,
}

/// Returns the volumes in a file or in the output of `drbdadm dump`.
///
/// # Errors
/// Fails if the syntax is broken, or if a volume has no device or disk on a host.
pub fn volumes(source: &Source<'_>) -> Result<Vec<Volume>, Error> {
    let items = read(source)?;
    let common: Vec<_> = items.iter().filter(|item| item.key == "common").collect();
    let mut volumes = Vec::new();
    for resource in items.iter().filter(|item| item.key == "resource") {
        let layouts = layout::of(resource, &common).map_err(|what| {
            source.error(resource.line, what, "`device` and `disk` for each host")
        })?;
        volumes.extend(layouts.into_iter().map(|layout| layout.volume));
    }
    Ok(volumes)
}

pub(crate) fn read(source: &Source<'_>) -> Result<Vec<Item>, Error> {
    let items = braces::read(source, Kind::Drbd)?;
    items.iter().try_for_each(|item| check(item, source))?;
    Ok(items)
}

/// Checks the form of the settings that volumes are made of. A missing `;` joins two of them.
fn check(item: &Item, source: &Source<'_>) -> Result<(), Error> {
    let words = item.value.split_whitespace().count();
    let expected = match item.key.as_str() {
        "skip" => return Ok(()),
        "resource" | "on" | "floating" if words == 0 => "a name",
        "volume" if item.value.parse::<u16>().is_err() => "a number",
        "device" if layout::minor(&item.value).is_none() => "`/dev/drbdN;` or `minor N;`",
        "disk" | "protocol" if words > 1 && item.end > item.line => "`;`",
        "address" | "meta-disk" if words > 2 && item.end > item.line => "`;`",
        _ => "",
    };
    if !expected.is_empty() {
        return Err(source.error(item.line, format!("this `{}` is not valid", item.key), expected));
    }
    item.children.iter().try_for_each(|child| check(child, source))
}
