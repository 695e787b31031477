//! Parameters that refer to a secret instead of holding it (ADR-0024). The node that runs the agent
//! reads the secret.

use crate::cib::{Cib, Definition, Resource};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Begins every reference.
const MARK: &str = "secret:";
/// Pacemaker's reference. It means a file that `cibsecret` has written.
const OF_PACEMAKER: &str = "lrm://";
/// Directory of these files. It has a directory for each resource.
const FILES_OF_PACEMAKER: &str = "/var/lib/pacemaker/lrm/secrets";

/// The transient node attribute that lists the files of secrets that the configuration refers to,
/// and that the node lacks or has in an old version. Blanks separate their paths.
pub const MISSING_ATTRIBUTE: &str = "#missing-secrets";

/// The text of a secret. Its `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content(pub String);

impl Content {
    /// A secret's file has fewer bytes than this.
    pub const LIMIT: usize = 64 << 10;

    /// Checks that an agent could be given it.
    ///
    /// # Errors
    /// Says why not, in one clause.
    pub fn check(&self) -> Result<(), &'static str> {
        if matches!(self.0.as_str(), "" | "\n" | "\r\n") {
            Err("the secret is empty")
        } else if self.0.len() >= Self::LIMIT {
            Err("the secret has 64 KiB or more")
        } else if self.0.contains(['\0', char::REPLACEMENT_CHARACTER]) {
            Err("the secret is not text in UTF-8")
        } else {
            Ok(())
        }
    }
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// Returns whether the nodes share the file with this name in their settings directory (ADR-0036).
#[must_use]
pub fn is_shared(name: &str) -> bool {
    name.starts_with("secret.") && !name.contains(|c: char| c == '/' || c.is_control())
}

/// Returns the name of a file if the nodes share it. `dir` is the settings directory.
#[must_use]
pub fn shared_name<'a>(dir: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(dir)?.strip_prefix('/').filter(|name| is_shared(name))
}

/// Returns the paths of the files that a configuration refers to, each with the first resource and
/// parameter that does.
#[must_use]
pub fn files(cib: &Cib) -> BTreeMap<String, (String, String)> {
    let templates: BTreeSet<&str> = cib.templates().map(|template| template.id.as_str()).collect();
    let mut out = BTreeMap::new();
    for (id, keyword, set) in cib.sets() {
        // The resources that use a template have its values, too.
        if !matches!(keyword, "params" | "op_params") || templates.contains(id) {
            continue;
        }
        for nv in set.pairs.iter().chain(&cib.conditional_pairs(set)) {
            let reference = match nv.value.as_deref().unwrap_or_default() {
                OF_PACEMAKER => Some(of_pacemaker(id, &nv.name)),
                value => Reference::parse(value),
            };
            if let Some(Reference::File(path)) = reference {
                out.entry(path).or_insert_with(|| (id.to_owned(), nv.name.clone()));
            }
        }
    }
    out
}

fn of_pacemaker(id: &str, name: &str) -> Reference {
    Reference::File(format!("{FILES_OF_PACEMAKER}/{id}/{name}"))
}

/// Where a node finds a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reference {
    /// In the file with this absolute path.
    File(String),
    /// In the output of a program.
    Command {
        /// Its absolute path.
        program: String,
        /// Its arguments.
        args: Vec<String>,
    },
}

impl Reference {
    /// Reads `secret:file:/PATH` or `secret:command:/PROGRAM ARGUMENT..`. Any other text is an
    /// ordinary value.
    #[must_use]
    pub fn parse(value: &str) -> Option<Self> {
        let (kind, place) = value.strip_prefix(MARK)?.split_once(':')?;
        if !place.starts_with('/') {
            return None;
        }
        match kind {
            "file" => Some(Self::File(place.to_owned())),
            "command" => {
                let mut words = place.split_whitespace().map(str::to_owned);
                Some(Self::Command { program: words.next()?, args: words.collect() })
            }
            _ => None,
        }
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "{MARK}file:{path}"),
            Self::Command { program, args } => {
                write!(f, "{MARK}command:{program}")?;
                args.iter().try_for_each(|arg| write!(f, " {arg}"))
            }
        }
    }
}

/// Returns whether a value refers to a secret, also in Pacemaker's way.
#[must_use]
pub fn is_reference(value: &str) -> bool {
    value == OF_PACEMAKER || Reference::parse(value).is_some()
}

/// Returns whether a parameter is a password in plain text, or contains one.
#[must_use]
pub fn is_plain(name: &str, value: &str) -> bool {
    passwords(name, value).next().is_some() && !is_reference(value)
}

/// Returns the passwords in a parameter: its value if the name says so, and those inside it.
pub fn passwords<'a>(name: &str, value: &'a str) -> impl Iterator<Item = &'a str> + use<'a> {
    (is_secret(name) && !value.is_empty()).then_some(value).into_iter().chain(embedded(value))
}

/// Returns the passwords inside a text: in lists of options such as `user=u,password=X`, and in
/// URLs. Options such as `password-file` only say where one is.
pub fn embedded(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(|c: char| c.is_whitespace() || matches!(c, ',' | ';' | '&'));
    let found = words.filter_map(|word| in_option(word).or_else(|| in_url(word)));
    found.map(|password| password.trim_matches(['"', '\''])).filter(|password| !password.is_empty())
}

fn in_option(word: &str) -> Option<&str> {
    const ENDS: [&str; 5] = ["password", "password2", "passwd", "secret", "token"];
    // `--env=DB_PASSWORD=X` has two names.
    let mut splits = word.match_indices('=').filter_map(|(at, _)| word.split_at_checked(at));
    let (_, value) = splits.find(|(before, _)| {
        let name = before.rsplit(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
        let name = name.to_ascii_lowercase();
        name == "pass" || ENDS.iter().any(|end| name.ends_with(end))
    })?;
    value.strip_prefix('=').filter(|value| !is_reference(value))
}

fn in_url(word: &str) -> Option<&str> {
    let (user, _host) = word.split_once("://")?.1.split('/').next()?.rsplit_once('@')?;
    Some(user.split_once(':')?.1)
}

/// Replaces Pacemaker's references by references to the files that they mean. These depend on the
/// names of the resource and the parameter.
pub fn locate(resource: &str, params: &mut BTreeMap<String, String>) {
    // The instances of a globally unique clone have a number behind the id.
    let id = resource.split(':').next().unwrap_or(resource);
    for (name, value) in params {
        if *value == OF_PACEMAKER {
            *value = of_pacemaker(id, name).to_string();
        }
    }
}

/// Returns the passwords that a configuration holds in plain text.
pub fn plain_values(cib: &mut Cib) -> impl Iterator<Item = &mut String> {
    let referring = cib.links().1.iter().any(|link| link.element == "nvpair");
    let mut all: Vec<(&String, &mut Option<String>)> = Vec::new();
    for (_, _, set) in cib.sets_mut().into_iter().filter(|set| set.1 != "property") {
        all.extend(set.pairs.iter_mut().map(|nv| (&nv.name, &mut nv.value)));
        let written = set.written.iter_mut().flatten().flat_map(|block| &mut block.pairs);
        all.extend(written.map(|pair| (&pair.name, &mut pair.value)));
    }
    // A reference can give a password another name.
    let secret = all
        .iter()
        .filter_map(|(name, value)| value.as_ref().filter(|v| is_plain(name, v)).cloned());
    let renamed: Vec<String> = secret.filter(|_| referring).collect();
    all.into_iter().filter_map(move |(name, value)| {
        value.as_mut().filter(|value| is_plain(name, value) || renamed.contains(value))
    })
}

/// Returns the texts outside of parameters that contain a password: the settings of containers, and
/// the recipients of alerts.
pub fn plain_texts(cib: &mut Cib) -> impl Iterator<Item = &mut String> {
    let mut all = Vec::new();
    for resource in &mut cib.resources {
        if let Resource::Bundle(bundle) = resource {
            all.extend(bundle.container.attrs.pairs.iter_mut().filter_map(|nv| nv.value.as_mut()));
        }
    }
    for definition in &mut cib.definitions {
        if let Definition::Alert(alert) = definition {
            all.extend(alert.recipients.iter_mut().map(|recipient| &mut recipient.value));
        }
    }
    all.into_iter().filter(|text| embedded(text).next().is_some())
}

/// Returns true for parameters whose value must never be shown.
#[must_use]
pub fn is_secret(name: &str) -> bool {
    const WORDS: [&str; 7] =
        ["passw", "secret", "token", "community", "api_key", "apikey", "hexadecimal_kg"];
    let name = name.to_ascii_lowercase();
    let last_word = name.rsplit(['_', '-']).next();
    (WORDS.iter().any(|word| name.contains(word)) && !name.ends_with("_script"))
        || last_word == Some("pass")
        || name == "erlang_cookie"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fencing::{Config, Verb};
    use crate::text::{Session, read};

    fn cib(text: &str) -> Cib {
        let mut session = Session::new(Cib::default(), 1);
        read("t", text, &mut session).unwrap();
        session.cib().clone()
    }

    #[test]
    fn only_whole_references_with_an_absolute_path_are_references() {
        let file = Reference::File("/etc/crm/db: 1".to_owned());
        assert_eq!(Reference::parse("secret:file:/etc/crm/db: 1"), Some(file.clone()));
        assert_eq!(file.to_string(), "secret:file:/etc/crm/db: 1");
        let command = Reference::Command {
            program: "/bin/get".to_owned(),
            args: ["-f", "db"].map(str::to_owned).to_vec(),
        };
        assert_eq!(Reference::parse("secret:command:/bin/get  -f db"), Some(command.clone()));
        assert_eq!(command.to_string(), "secret:command:/bin/get -f db");
        for value in
            ["", "geheim", "secret", "secret:", "secret:x", "secret:file:db", "secret:other:/db"]
        {
            assert!(!is_reference(value), "{value}");
        }
        assert!(is_reference("lrm://") && !is_reference("lrm://db"));
    }

    #[test]
    fn a_reference_of_pacemaker_is_a_file_of_the_resource() {
        let text = "primitive f stonith:fence_x params ip=1 passwd=lrm://\n";
        let config = Config::read(&cib(text), &BTreeMap::new(), 0);
        let call = config.device("f").unwrap().call(Verb::Monitor, None, 1);
        let file = "secret:file:/var/lib/pacemaker/lrm/secrets/f/passwd";
        assert_eq!((call.params.get("passwd"), call.params.get("ip")), (Some(file), Some("1")));
        let mut params = BTreeMap::from([("pw".to_owned(), "lrm://".to_owned())]);
        locate("db:1", &mut params);
        assert_eq!(params["pw"], "secret:file:/var/lib/pacemaker/lrm/secrets/db/pw");
    }

    #[test]
    fn the_files_of_a_configuration_are_those_that_resources_refer_to() {
        let cib = cib("
            rsc_template unused Dummy params fake=secret:file:/unused
            primitive a Dummy params fake=secret:file:/a state=secret:command:/get
            primitive b Dummy params fake=lrm:// params rule #uname eq n state=secret:file:/ruled
            group g a params state=secret:file:/g
        ");
        let paths = ["/a", "/g", "/ruled", "/var/lib/pacemaker/lrm/secrets/b/fake"];
        assert_eq!(Vec::from_iter(files(&cib).keys()), paths);
    }

    #[test]
    fn plain_passwords_are_found_at_every_level_and_references_are_not() {
        let mut cib = cib("
            primitive a Dummy params password=one user=root op monitor interval=5 op_params passwd=two
            primitive b Dummy params password=secret:file:/b secret=lrm://
            primitive c Dummy params token=three
            group g a b params password=four
            clone d c params api_key=five
        ");
        let found: Vec<String> = plain_values(&mut cib).map(std::mem::take).collect();
        assert_eq!(found, ["five", "four", "three", "one", "two"]);
    }

    #[test]
    fn passwords_are_found_inside_options_and_urls() {
        let cases: [(&str, &str, &[&str]); 8] = [
            ("options", "user=u,password=a=b,ro", &["a=b"]),
            ("options", "pass=one,bypass=1,credentials=/etc/c", &["one"]),
            ("run_opts", "--env=DB_PASSWORD='one' --password-file=/etc/p", &["one"]),
            ("url", "https://u:one@host:80/a@b", &["one"]),
            ("url", "https://u@host:80/a:b@c", &[]),
            ("erlang_cookie", "one", &["one"]),
            ("test_pass", "one", &["one"]),
            ("erlang_cookie_file", "/etc/c", &[]),
        ];
        for (name, value, found) in cases {
            assert_eq!(passwords(name, value).collect::<Vec<_>>(), found, "{value}");
            assert_eq!(is_plain(name, value), !found.is_empty(), "{value}");
        }
    }
}
