//! The agents of this machine, for checking configurations. Native agents are described by their
//! tables, scripts by their `meta-data` action.

use crate::native;
use crate::{exec, fence};
use crm_core::check::{AgentCatalog, AgentInfo};
use crm_core::cib::AgentName;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

pub(crate) const RESOURCE_D: &str = "/usr/lib/ocf/resource.d";

/// Directory of init scripts.
pub(crate) const INIT_D: &str = "/etc/init.d";

/// Agents that are installed here.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The scripts that were read, by their cache file. Its name changes with the script.
    read: Mutex<BTreeMap<PathBuf, AgentInfo>>,
}

impl Catalog {
    /// Returns the catalog of this machine. Metadata is read when it is needed.
    #[must_use]
    pub const fn installed() -> Self {
        Self { read: Mutex::new(BTreeMap::new()) }
    }

    /// Reads the metadata of a script once, however many primitives use it.
    fn script_info(&self, provider: &str, kind: &str) -> Option<AgentInfo> {
        let key = cache_file(provider, kind, &Path::new(RESOURCE_D).join(provider).join(kind));
        let read = || self.read.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(info) = key.as_ref().and_then(|key| read().get(key).cloned()) {
            return Some(info);
        }
        let info = AgentInfo::new(parameters(&script_metadata(provider, kind)?));
        read().extend(key.map(|key| (key, info.clone())));
        Some(info)
    }
}

impl AgentCatalog for Catalog {
    fn agent(&self, name: &AgentName) -> Option<AgentInfo> {
        match (name.class.as_str(), name.provider.as_deref()) {
            ("ocf", Some("crm")) => native::find(&name.kind).map(native_info),
            ("ocf", Some(provider)) => self
                .script_info(provider, &name.kind)
                .or_else(|| native::instead_of(provider, &name.kind).map(native_info))
                .or_else(|| script(provider, &name.kind).map(|_| AgentInfo::undescribed())),
            ("systemd" | "service", None) => Some(AgentInfo::default()),
            ("stonith", None) => fence_info(&name.kind),
            ("lsb", None) => Path::new(INIT_D).join(&name.kind).exists().then(AgentInfo::default),
            _ => None,
        }
    }

    fn names(&self) -> Vec<String> {
        let mut names: Vec<String> =
            native::AGENTS.iter().map(|a| format!("ocf:crm:{}", a.name)).collect();
        for provider in list(Path::new(RESOURCE_D)) {
            for kind in list(&Path::new(RESOURCE_D).join(&provider)) {
                names.push(format!("ocf:{provider}:{kind}"));
            }
        }
        let replaced = native::AGENTS.iter().flat_map(|agent| agent.replaces);
        names.extend(replaced.map(|name| (*name).to_owned()));
        names.extend(fence::installed(&fence::dir()).map(|name| format!("stonith:{name}")));
        names.push("ocf:pacemaker:remote".to_owned());
        names.sort();
        names.dedup();
        names
    }
}

/// Returns the metadata of an agent as XML. `None` if it is not installed, or has none: units and
/// init scripts do not describe themselves.
#[must_use]
pub fn metadata(name: &AgentName) -> Option<String> {
    match (name.class.as_str(), name.provider.as_deref()) {
        ("ocf", Some("crm")) => native::find(&name.kind).map(native::metadata::xml),
        ("ocf", Some(provider)) => script_metadata(provider, &name.kind)
            .or_else(|| native::instead_of(provider, &name.kind).map(native::metadata::xml)),
        ("stonith", None) => fence_metadata(&name.kind),
        _ => None,
    }
}

fn fence_metadata(kind: &str) -> Option<String> {
    let path = fence::path(&fence::dir(), kind).filter(|path| path.is_file())?;
    cached("stonith", kind, &path, || {
        exec::call_with(&path.display().to_string(), &[], fence::ASK_METADATA).ok()
    })
}

fn fence_info(kind: &str) -> Option<AgentInfo> {
    if kind == fence::WATCHDOG {
        return Some(AgentInfo::default());
    }
    let installed = fence::path(&fence::dir(), kind)?.is_file();
    installed.then(|| described(fence_metadata(kind).as_deref()))
}

/// Returns the parameters of a fence agent with this metadata. The action and the machine are not
/// required, because the cluster sets them. Neither is a parameter with an older name, which may be
/// given instead.
fn described(metadata: Option<&str>) -> AgentInfo {
    let Some(Ok(metadata)) = metadata.map(fence::Metadata::parse) else {
        return AgentInfo::undescribed();
    };
    let need = |p: &fence::Parameter| p.required && p.aliases.is_empty() && !p.by_cluster;
    AgentInfo::new(metadata.params.iter().map(|(name, p)| (name.clone(), need(p))).collect())
}

fn native_info(agent: &native::Agent) -> AgentInfo {
    AgentInfo::new(agent.params.iter().map(|p| (p.name.to_owned(), p.required)).collect())
}

fn list(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let mut names: Vec<String> = entries
        .filter_map(|e| e.file_name().into_string().ok())
        .filter(|n| !n.starts_with('.') && !n.ends_with(".sh"))
        .collect();
    names.sort();
    names
}

fn cache_file(provider: &str, kind: &str, script: &Path) -> Option<PathBuf> {
    use std::os::unix::fs::MetadataExt;
    let found = std::fs::metadata(script).ok()?;
    Some(crm_host::paths::run_dir().join("metadata").join(format!(
        "{provider}-{kind}-{}-{}",
        found.mtime(),
        found.size()
    )))
}

/// Returns the path of a script if it is installed.
fn script(provider: &str, kind: &str) -> Option<PathBuf> {
    if provider.contains(['/', '.']) || kind.contains('/') {
        return None;
    }
    Some(Path::new(RESOURCE_D).join(provider).join(kind)).filter(|script| script.is_file())
}

/// Returns the metadata of a script. Runs its `meta-data` action only if the file has changed since
/// the last time (date or size).
pub(crate) fn script_metadata(provider: &str, kind: &str) -> Option<String> {
    if (provider, kind) == ("pacemaker", "remote") {
        // The daemon makes these connections itself.
        return Some(include_str!("remote.xml").to_owned());
    }
    let script = script(provider, kind)?;
    let path = script.display().to_string();
    let env = "OCF_ROOT=/usr/lib/ocf";
    let ask = || exec::call("env", &[env, "HA_SBIN_DIR=/usr/sbin", &path, "meta-data"]).ok();
    cached(provider, kind, &script, ask)
}

/// Returns the metadata from the cache if the agent's file is unchanged, else from `ask`.
fn cached(
    provider: &str,
    kind: &str,
    script: &Path,
    ask: impl FnOnce() -> Option<String>,
) -> Option<String> {
    let cache = cache_file(provider, kind, script);
    if let Some(text) = cache.as_ref().and_then(|c| std::fs::read_to_string(c).ok()) {
        return Some(text);
    }
    let text = ask()?;
    if let Some(cache) = cache {
        let stored = cache.parent().map(std::fs::create_dir_all);
        if matches!(stored, Some(Ok(())))
            && crm_host::durable::replace(&cache, text.as_bytes(), 0o644).is_err()
        {
            tracing::debug!(path = %cache.display(), "metadata not cached");
        }
    }
    Some(text)
}

/// Returns the names of all `<parameter>` elements and whether they are required. The metadata is
/// simple enough to be split at its tags.
fn parameters(xml: &str) -> BTreeMap<String, bool> {
    let attribute = |tag: &str, name: &str| {
        let from = tag
            .split_once(&format!(" {name}=\""))
            .or_else(|| tag.split_once(&format!("\n{name}=\"")))?
            .1;
        from.split_once('"').map(|(value, _)| value.to_owned())
    };
    let mut params = BTreeMap::new();
    for tag in xml.split("<parameter ").skip(1) {
        let tag = format!(" {}", tag.split_once('>').map_or(tag, |(tag, _)| tag));
        if let Some(name) = attribute(&tag, "name") {
            let required = attribute(&tag, "required").is_some_and(|r| r == "1" || r == "true");
            params.insert(name, required);
        }
    }
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_of_natives_names_their_parameters() {
        let info = native_info(native::find("Filesystem").unwrap());
        assert_eq!(info.params.get("device"), Some(&true));
        assert_eq!(info.params.get("options"), Some(&false));
    }

    #[test]
    fn fence_agents_without_readable_metadata_are_known_too() {
        let xml = "<resource-agent><parameters><parameter name=\"port\" required=\"1\"/></parameters>\
                   </resource-agent>";
        assert_eq!(described(Some(xml)).params.keys().collect::<Vec<_>>(), ["port"]);
        assert_eq!(described(Some("usage: fence_b")), AgentInfo::undescribed());
        assert_eq!(described(None), AgentInfo::undescribed());
    }

    #[test]
    fn parameters_are_read_from_xml() {
        let xml = "<parameters><parameter name=\"ip\" unique=\"1\" required=\"1\"><content/></parameter>\
                   <parameter unique=\"0\" name=\"nic\"></parameter></parameters>";
        let params = parameters(xml);
        assert_eq!(params.get("ip"), Some(&true));
        assert_eq!(params.get("nic"), Some(&false));
    }
}
