//! The arguments that the recipes of `crm create` have in common.

use super::options::{duration_ms, replica};
use super::volume::{VolumeSize, volume_size};
use crate::networks;
use clap::Args;
use crm_core::cib::Replica;
use ipnet::IpNet;
use std::net::IpAddr;

/// The volume of a service.
#[derive(Debug, Args)]
pub(crate) struct StorageArgs {
    /// Size of the volume: `200G`, `512MiB`, or `max` for all that fits on the smallest disk.
    #[arg(value_parser = volume_size)]
    pub(crate) size: VolumeSize,
    /// An unused disk, partition or logical volume; repeat the option for each node. A disk with
    /// a file system or another signature is refused without --force. Without any, the cluster
    /// takes them from a pool.
    #[arg(long = "disk", value_name = "NODE:DISK", value_parser = replica)]
    pub(crate) disks: Vec<Replica>,
    #[command(flatten)]
    pub(crate) placing: super::storage::Placing,
    /// Use the disks whatever they hold. Their data is lost.
    #[arg(long)]
    pub(crate) force: bool,
}

/// How clients reach a service.
#[derive(Debug, Args)]
pub(crate) struct ClientArgs {
    /// The address that clients use. Without PREFIX, that of this node's network is used.
    #[arg(long, value_name = "ADDRESS[/PREFIX]", value_parser = service_address)]
    pub(crate) ip: ServiceAddress,
    /// Who may use the service: `192.168.7.0/24`, an address, or `*`. Default: the network of
    /// `--ip`.
    #[arg(long, value_name = "NETWORK", value_parser = clients)]
    pub(crate) clients: Option<String>,
}

/// Options of all recipes.
#[derive(Debug, Args)]
pub(crate) struct CommonArgs {
    /// Name of the service. Default: the name of the recipe.
    #[arg(long, value_parser = name)]
    pub(crate) name: Option<String>,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
    /// Only show what would be created.
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// How long to wait at most until the service runs.
    #[arg(long, value_parser = duration_ms, default_value = "5min", value_name = "TIME")]
    pub(crate) timeout: u64,
}

/// An address as typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ServiceAddress {
    /// The address.
    pub(crate) ip: IpAddr,
    /// Its network, if the length of the prefix was given.
    pub(crate) network: Option<IpNet>,
}

pub(super) fn service_address(text: &str) -> Result<ServiceAddress, String> {
    let wrong = || format!("`{text}` is not ADDRESS or ADDRESS/PREFIX (example: 192.168.7.200/24)");
    if let Ok(ip) = text.parse() {
        return Ok(ServiceAddress { ip, network: None });
    }
    let network = networks::parse(text).ok_or_else(wrong)?;
    Ok(ServiceAddress { ip: network.addr(), network: Some(network) })
}

pub(super) fn clients(text: &str) -> Result<String, String> {
    if text == "*" {
        return Ok(text.to_owned());
    }
    let wrong = |_| format!("`{text}` is neither a network, an address nor `*`");
    let address = service_address(text).map_err(wrong)?;
    Ok(address.network.unwrap_or_else(|| IpNet::from(address.ip)).trunc().to_string())
}

pub(super) fn directory(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '_' | '-' | '.');
    let path = text.trim_end_matches('/');
    let fits = path.starts_with('/') && path.chars().all(plain) && !path.contains("/.");
    if fits {
        return Ok(path.to_owned());
    }
    Err(format!("`{text}` is not the path of a directory, as /srv is (letters, digits, `_-./`)"))
}

pub(super) fn name(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
    if text.starts_with(|c: char| c.is_ascii_alphabetic()) && text.chars().all(plain) {
        return Ok(text.to_owned());
    }
    Err(format!("`{text}` is not a name: a letter, then letters, digits, `_`, `-` and `.`"))
}

#[cfg(test)]
mod tests {
    use super::{clients, directory, name, service_address};

    #[test]
    fn values_are_checked_before_anything_is_made() {
        let address = service_address("192.168.7.200/24").unwrap();
        assert_eq!(address.network.unwrap().trunc().to_string(), "192.168.7.0/24");
        assert_eq!(service_address("192.168.7.200").unwrap().network, None);
        assert!(service_address("192.168.7").unwrap_err().contains("192.168.7.200/24"));
        assert!(service_address("192.168.7.200/40").is_err());
        assert_eq!(clients("*").unwrap(), "*");
        assert_eq!(clients("192.168.7.9/24").unwrap(), "192.168.7.0/24");
        assert_eq!(clients("192.168.7.9").unwrap(), "192.168.7.9/32");
        assert!(clients("everybody").unwrap_err().contains("`everybody` is neither"));
        assert_eq!(directory("/srv/files/").unwrap(), "/srv/files");
        for wrong in ["srv", "/", "/srv/../etc", "/srv/\"x", "/srv/a b"] {
            assert!(directory(wrong).is_err(), "{wrong}");
        }
        assert_eq!(name("share-1").unwrap(), "share-1");
        assert!(name("1share").is_err() && name("a b").is_err());
    }
}
