//! Reads the options of an export (exports(5)) for the servers that do not read them themselves.
//! An option that they cannot honour is an error: dropping it could open the share to others.

use super::context::Failure;
use crm_core::status::rc;

/// An option of a client that may list the export and read attributes, but no data.
pub(super) const METADATA_ONLY: &str = "metadata-only";

/// Options that neither give nor take access with these servers.
const WITHOUT_EFFECT: [&str; 18] = [
    "",
    "sync",
    "async",
    "wdelay",
    "no_wdelay",
    "hide",
    "nohide",
    "crossmnt",
    "nocrossmnt",
    "no_subtree_check",
    "secure_locks",
    "insecure_locks",
    "auth_nlm",
    "no_auth_nlm",
    "acl",
    "no_acl",
    "no_pnfs",
    "sec=sys",
];

/// What a client may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Metadata,
    Read,
    Write,
}

/// The options for one client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) access: Access,
    pub(super) root_squash: bool,
    pub(super) all_squash: bool,
    /// Requests must come from a port below 1024.
    pub(super) secure: bool,
    pub(super) anonymous_uid: Option<i64>,
    pub(super) anonymous_gid: Option<i64>,
}

impl Options {
    /// Reads a list with commas. Of two options that contradict each other, the last counts.
    pub(super) fn parse(text: &str) -> Result<Self, Failure> {
        let mut out = Self {
            access: Access::Read,
            root_squash: true,
            all_squash: false,
            secure: true,
            anonymous_uid: None,
            anonymous_gid: None,
        };
        for option in text.split(',').map(str::trim) {
            let refusal = || {
                let why = format!(
                    "the export option `{option}` is mistyped, or needs the kernel's NFS server"
                );
                Failure::new(rc::ERR_CONFIGURED, why)
            };
            match option.split_once('=').map_or((option, None), |(name, to)| (name, Some(to))) {
                ("rw", None) => out.access = Access::Write,
                ("ro", None) => out.access = Access::Read,
                (METADATA_ONLY, None) => out.access = Access::Metadata,
                ("root_squash" | "no_root_squash", None) => {
                    out.root_squash = option == "root_squash";
                }
                ("all_squash" | "no_all_squash", None) => out.all_squash = option == "all_squash",
                ("secure" | "insecure", None) => out.secure = option == "secure",
                ("anonuid", Some(id)) => {
                    out.anonymous_uid = Some(id.parse().map_err(|_| refusal())?);
                }
                ("anongid", Some(id)) => {
                    out.anonymous_gid = Some(id.parse().map_err(|_| refusal())?);
                }
                ("fsid", Some(_)) => {}
                _ if WITHOUT_EFFECT.contains(&option) => {}
                _ => return Err(refusal()),
            }
        }
        Ok(out)
    }
}
