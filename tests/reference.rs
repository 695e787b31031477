//! Pages of the reference that are made from the source or compared with it.
//! A test fails when one is out of date.
//! `CRM_WRITE_DOCS=1 cargo nextest run --workspace -E 'binary(reference)'` writes them again.
#![expect(clippy::disallowed_methods, reason = "the test runs the executable itself")]
#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

use crm_agents::native::AGENTS;
use std::collections::BTreeSet;
use std::fmt::Write;
use std::path::Path;
use std::process::Command;

#[track_caller]
fn check(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/reference").join(name);
    if std::env::var_os("CRM_WRITE_DOCS").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(found == text, "{name} is out of date: run this test with CRM_WRITE_DOCS=1");
}

#[test]
fn the_page_of_commands_is_that_of_the_program() {
    let output = Command::new(env!("CARGO_BIN_EXE_crm")).arg("__commands").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    check("commands.md", &String::from_utf8(output.stdout).unwrap());
}

#[test]
fn the_page_of_agents_is_that_of_the_program() {
    let mut page = String::from(
        "# Built-in agents\n\n\
         These agents are part of `crm`. They also answer to the names in the second column, with the\n\
         parameters of those agents. `meta crm-native=false` on a resource chooses the installed agent\n\
         of that name. `crm ra info AGENT` shows the parameters of any agent. This page is made from\n\
         the same tables.\n\n\
         A resource with a value that needs Debian's agent is run by that agent, if the package\n\
         `resource-agents` is installed.\n",
    );
    page += "\n| agent | also called | what it does |\n|---|---|---|\n";
    for agent in AGENTS {
        let also = agent.replaces.join("`, `");
        writeln!(page, "| `ocf:crm:{}` | `{also}` | {} |", agent.name, agent.about).unwrap();
    }
    for agent in AGENTS.iter().filter(|agent| !agent.params.is_empty()) {
        let name = agent.name;
        write!(page, "\n## {name}\n\n| parameter | what it means |\n|---|---|\n").unwrap();
        for param in agent.params {
            let required = if param.required { " (required)" } else { "" };
            let only = match param.only {
                None => String::new(),
                Some([]) => ". Needs Debian's agent".to_owned(),
                Some(["false", ..]) => ". `true` needs Debian's agent".to_owned(),
                Some(only) => {
                    format!(". Values other than `{}` need Debian's agent", only.join("`, `"))
                }
            };
            writeln!(page, "| `{}`{required} | {}{only} |", param.name, param.about).unwrap();
        }
    }
    check("agents.md", &page);
}

/// Returns the text of a file, or that of all files below a directory.
fn text_of(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    if path.is_file() {
        return std::fs::read_to_string(path).unwrap();
    }
    std::fs::read_dir(path).unwrap().map(|entry| text_of(entry.unwrap().path())).collect()
}

/// Returns the part of a text from `start` to the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).unwrap().1.split_once(end).unwrap().0
}

#[test]
fn the_page_of_messages_has_exactly_the_codes_of_the_program() {
    let codes = |text: String| -> BTreeSet<String> {
        let is_code = |word: &&str| {
            let number = word.strip_prefix("CRM").or_else(|| word.strip_prefix("LINT"));
            number.is_some_and(|number| number.parse::<u16>().is_ok())
        };
        text.split(|c: char| !c.is_ascii_alphanumeric())
            .filter(is_code)
            .map(str::to_owned)
            .collect()
    };
    let source = text_of("crm-core/src") + &text_of("crm-cli/src");
    assert_eq!(codes(text_of("docs/reference/messages.md")), codes(source));
}

#[test]
fn every_property_and_every_field_of_the_settings_is_on_its_page() {
    let (known, settings) =
        (text_of("crm-core/src/known.rs"), text_of("crm-membership/src/settings.rs"));
    let properties = between(&known, "const PROPERTIES", "];").split('"').skip(1).step_by(2);
    let fields = between(&settings, "pub struct Settings {", "\n}").lines();
    let fields = fields.filter_map(|line| line.strip_prefix("    pub ")?.split(':').next());
    let lists: [(_, Vec<_>); 2] =
        [("properties.md", properties.collect()), ("node.yaml.md", fields.collect())];
    for (page, names) in lists {
        assert!(names.len() > 10, "{names:?}");
        let text = text_of(format!("docs/reference/{page}"));
        for name in names {
            assert!(text.contains(&format!("`{name}`")), "{page} lacks `{name}`");
        }
    }
}

/// The daemon's code names every accepted attribute, unless a warning says that it has no effect.
#[test]
fn no_accepted_attribute_is_without_effect_in_silence() {
    use crm_core::check::{INERT, NOTES};
    let known = text_of("crm-core/src/known.rs");
    let mut code = String::new();
    for folder in ["crm-policy/src/plan", "crm-policy/src/transition", "crm-controller/src"]
        .into_iter()
        .chain(["crm-core/src/cib", "crm-core/src/fencing", "crm-core/src/store", "crm-proto/src"])
    {
        product_code(&Path::new(env!("CARGO_MANIFEST_DIR")).join(folder), &mut code);
    }
    code += &text_of("crm-core/src/access.rs");
    code += &text_of("crm-policy/src/replicas.rs");
    let lists = ["PROPERTIES", "META", "CLONE_META", "GROUP_META", "OP_ATTRIBUTES"];
    let names = lists.map(|list| between(&known, &format!("const {list}:"), "];"));
    let names = Vec::from_iter(names.iter().flat_map(|list| list.split('"').skip(1).step_by(2)));
    assert!(names.len() > 100, "{names:?}");
    let told = |name: &&str| {
        NOTES.contains(name)
            || INERT.iter().any(|inert| inert.names.contains(name))
            || ["description", "is-managed-default"].contains(name)
    };
    let silent = |name: &&str| !told(name) && !code.contains(&format!("\"{name}\""));
    assert_eq!(Vec::from_iter(names.into_iter().filter(silent)), [""; 0]);
}

/// Appends the code below a folder, without its tests and without what only predicts Pacemaker.
fn product_code(path: &Path, out: &mut String) {
    let name = path.file_stem().unwrap().to_string_lossy();
    if name.contains("test") || name == "pacemaker" {
        return;
    }
    if path.is_file() {
        *out += std::fs::read_to_string(path)
            .unwrap()
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap();
        return;
    }
    std::fs::read_dir(path).unwrap().for_each(|entry| product_code(&entry.unwrap().path(), out));
}
