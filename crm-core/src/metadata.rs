//! Reads the metadata of agents: the XML that their `meta-data` action prints. Resource agents and
//! fence agents use the same format.

use roxmltree::{Document, Node, ParsingOptions};

/// The description of an agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentMetadata {
    /// Description in one line.
    pub about: String,
    /// Description in full.
    pub details: String,
    /// Version of the OCF standard that the agent follows; empty if it names none.
    pub standard: String,
    /// Parameters, in the agent's order.
    pub parameters: Vec<AgentParameter>,
    /// Operations, in the agent's order.
    pub operations: Vec<AgentOperation>,
}

/// A parameter of an agent.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentParameter {
    /// Name.
    pub name: String,
    /// It must be set.
    pub required: bool,
    /// No two resources may have the same value.
    pub unique: bool,
    /// `reload-agent` applies a new value.
    pub reloadable: bool,
    /// Type of the value: `string`, `integer`, `boolean`, `select`, ...
    pub kind: String,
    /// Default value, if there is one.
    pub default: Option<String>,
    /// Possible values, if the agent lists them.
    pub values: Vec<String>,
    /// Description in one line.
    pub about: String,
}

/// An operation of an agent, with the attributes that the agent advises.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AgentOperation {
    /// `start`, `stop`, `monitor`, ...
    pub name: String,
    /// `timeout`, `interval`, `role` and others, as written.
    pub advised: Vec<(String, String)>,
}

impl AgentMetadata {
    /// Reads the output of the `meta-data` action.
    ///
    /// # Errors
    /// Returns why the text is not the metadata of an agent.
    pub fn parse(text: &str) -> Result<Self, String> {
        // Some agents print warnings first.
        let from = text.find("<?xml").or_else(|| text.find("<resource-agent")).unwrap_or(0);
        let text = text.get(from..).unwrap_or_default();
        // Most agents name a DTD.
        let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
        let document =
            Document::parse_with_options(text, options).map_err(|error| error.to_string())?;
        let root = document.root_element();
        if !root.has_tag_name("resource-agent") {
            return Err(format!("it begins with `{}`", root.tag_name().name()));
        }
        let all = |name: &'static str| root.descendants().filter(move |n| n.has_tag_name(name));
        let about = child(root, "shortdesc").map(words);
        let in_the_tag = || root.attribute("shortdesc").unwrap_or_default().to_owned();
        Ok(Self {
            about: about.unwrap_or_else(in_the_tag),
            details: child(root, "longdesc").map(paragraphs).unwrap_or_default(),
            standard: child(root, "version").map(words).unwrap_or_default(),
            parameters: all("parameter").filter_map(parameter).collect(),
            operations: all("action").filter_map(operation).collect(),
        })
    }
}

fn parameter(node: Node<'_, '_>) -> Option<AgentParameter> {
    let content = child(node, "content");
    let of_content = |name: &str| content.and_then(|c| c.attribute(name)).map(str::to_owned);
    let options = node.descendants().filter(|n| n.has_tag_name("option"));
    let about = child(node, "shortdesc").map(words).filter(|text| !text.is_empty());
    let first_line = |text: String| text.lines().next().unwrap_or_default().to_owned();
    let details = || child(node, "longdesc").map(paragraphs).map(first_line);
    let flag = |name: &str| matches!(node.attribute(name), Some("1" | "true" | "yes"));
    Some(AgentParameter {
        name: node.attribute("name")?.to_owned(),
        required: flag("required"),
        unique: flag("unique"),
        reloadable: flag("reloadable"),
        kind: of_content("type").unwrap_or_default(),
        default: of_content("default").filter(|value| !value.is_empty()),
        values: options.filter_map(|n| n.attribute("value")).map(str::to_owned).collect(),
        about: about.or_else(details).unwrap_or_default(),
    })
}

fn operation(node: Node<'_, '_>) -> Option<AgentOperation> {
    let name = node.attribute("name")?.to_owned();
    let others = node.attributes().filter(|a| a.name() != "name");
    let advised = others.map(|a| (a.name().to_owned(), a.value().to_owned())).collect();
    Some(AgentOperation { name, advised })
}

fn child<'a, 'i>(node: Node<'a, 'i>, name: &str) -> Option<Node<'a, 'i>> {
    node.children().find(|n| n.has_tag_name(name))
}

/// Returns the text of an element on one line.
fn words(node: Node<'_, '_>) -> String {
    node.text().unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns the text of an element without blanks around its lines and without empty lines at its
/// ends.
fn paragraphs(node: Node<'_, '_>) -> String {
    let lines = node.text().unwrap_or_default().lines().map(str::trim);
    lines.collect::<Vec<_>>().join("\n").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "warning: no configuration\n\
        <?xml version=\"1.0\"?>\n<!DOCTYPE resource-agent SYSTEM \"ra-api-1.dtd\">\n\
        <resource-agent name=\"ip\"><longdesc lang=\"en\">\nAdds an address.\n\n  It also removes it.\n</longdesc>\
        <shortdesc lang=\"en\">Manages an\n address</shortdesc><parameters>\
        <parameter name=\"ip\" unique=\"1\" required=\"1\"><longdesc>The address</longdesc>\
        <content type=\"string\" default=\"\"/></parameter>\
        <parameter name=\"how\"><shortdesc>Way</shortdesc><content type=\"select\" default=\"a\">\
        <option value=\"a\"/><option value=\"b\"/></content></parameter></parameters>\
        <actions><action name=\"start\" timeout=\"20s\"/><action name=\"monitor\" interval=\"10s\" timeout=\"5s\"/></actions>\
        </resource-agent>";

    #[test]
    fn the_metadata_of_an_agent_is_read_behind_warnings_and_with_a_dtd() {
        let found = AgentMetadata::parse(TEXT).unwrap();
        assert_eq!(found.about, "Manages an address");
        assert_eq!(found.details, "Adds an address.\n\nIt also removes it.");
        let [ip, how] = found.parameters.as_slice() else { panic!("{found:?}") };
        assert!(ip.required && ip.default.is_none() && ip.about == "The address", "{ip:?}");
        assert!(!how.required && how.default.as_deref() == Some("a"), "{how:?}");
        assert!(how.kind == "select" && how.values == ["a", "b"], "{how:?}");
        let monitor = &found.operations[1];
        assert_eq!(monitor.name, "monitor");
        assert_eq!(monitor.advised[1], ("timeout".to_owned(), "5s".to_owned()));
    }

    #[test]
    fn another_text_is_refused_with_the_reason() {
        assert!(AgentMetadata::parse("usage: agent start|stop").is_err());
        let wrong = AgentMetadata::parse("<cib/>").unwrap_err();
        assert_eq!(wrong, "it begins with `cib`");
    }
}
