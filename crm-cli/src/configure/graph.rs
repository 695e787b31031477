//! `crm configure graph`: draws the configuration in the language of Graphviz.

use crate::fail::Fail;
use crate::shell::Shell;
use crm_core::cib::{Cib, Constraint, LocationTarget, Primitive, Resource};

/// Prints the graph, or writes it to a file or an image.
pub(crate) fn run(shell: &mut Shell<'_>, cib: &Cib, words: &[&str]) -> Result<(), Fail> {
    let write = |file: &str| {
        std::fs::write(file, dot(cib))
            .map_err(|error| Fail::refused(format!("cannot write {file}: {error}")))
    };
    match words {
        [] | ["dot"] => shell.ui.data(&dot(cib)),
        ["dot", file] => write(file)?,
        ["dot", file, format] => {
            let source = format!("{file}.{}.dot", std::process::id());
            write(&source)?;
            let args = [format!("-T{format}"), format!("-o{file}")];
            let drawn = (shell.hooks.run_program)("dot", &[&args[0], &args[1], &source]);
            std::fs::remove_file(&source).and(drawn).map_err(|error| {
                Fail::with_remedy(
                    error.to_string(),
                    "apt install graphviz, and use svg, png or pdf",
                )
            })?;
        }
        _ => {
            let why = format!("`graph {}` is not understood", words.join(" "));
            return Err(Fail::with_remedy(why, "graph [dot [FILE [FORMAT]]]"));
        }
    }
    Ok(())
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}

fn edge(from: &str, to: &str, label: &str, style: &str) -> String {
    format!("{} -> {} [label={} style={style}];\n", quoted(from), quoted(to), quoted(label))
}

fn shape(id: &str, label: &str, shape: &str) -> String {
    format!("{} [label={} shape={shape}];\n", quoted(id), quoted(label))
}

fn dot(cib: &Cib) -> String {
    let mut out = String::from("digraph configuration {\nrankdir=LR;\n");
    // A node may have the name of a resource.
    out.extend(cib.nodes.iter().map(|n| shape(&format!("node {}", n.name), &n.name, "box3d")));
    out.extend(cib.resources.iter().map(resource));
    out.extend(cib.constraints.iter().map(constraint));
    out + "}\n"
}

fn primitive(primitive: &Primitive) -> String {
    shape(&primitive.id, &format!("{}\n{}", primitive.id, primitive.agent), "box")
}

/// Draws a collection as a frame around its members.
fn resource(drawn: &Resource) -> String {
    let (kind, inside): (&str, String) = match drawn {
        Resource::Primitive(alone) => return primitive(alone),
        Resource::Group(group) => {
            let pairs = group.members.iter().zip(group.members.iter().skip(1));
            let order = pairs.map(|(first, then)| edge(&first.id, &then.id, "", "solid"));
            ("group", group.members.iter().map(primitive).chain(order).collect())
        }
        Resource::Clone(clone) => ("clone", resource(&clone.child)),
        Resource::Bundle(bundle) => ("bundle", bundle.child.iter().map(primitive).collect()),
    };
    let id = drawn.id();
    let title = shape(id, &format!("{kind} {id}"), "plaintext");
    format!("subgraph {} {{\n{title}{inside}}}\n", quoted(&format!("cluster_{id}")))
}

/// Draws an order as a solid arrow, a colocation as a dashed one, and a location as a dotted one.
/// A constraint on sets is a shape of its own with numbered arrows to their members.
fn constraint(drawn: &Constraint) -> String {
    let id = drawn.id();
    let (from, to, sets, label, style) = match drawn {
        Constraint::Location(c) => {
            let from = if let LocationTarget::Pattern(p) = &c.target {
                vec![p.as_str()]
            } else {
                drawn.resources()
            };
            let (to, label) = match c.rules.is_empty() {
                true => (format!("node {}", c.node), format!("{id}: {}", c.score)),
                false => (format!("rules of {id}"), id.to_owned()),
            };
            return from.iter().map(|from| edge(from, &to, &label, "dotted")).collect();
        }
        Constraint::Colocation(c) => {
            (&c.rsc, &c.with, &c.sets, format!("{id}: {}", c.score), "dashed")
        }
        Constraint::Order(c) => (&c.first, &c.then, &c.sets, id.to_owned(), "solid"),
    };
    if sets.is_empty() {
        return edge(from, to, &label, style);
    }
    let mut out = shape(id, &label, "diamond");
    for (number, set) in (1_u32..).zip(sets) {
        out.extend(
            set.members.iter().map(|m| edge(id, &m.resource, &format!("set {number}"), style)),
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;

    #[test]
    fn groups_and_constraints_are_drawn() {
        let (code, out, _) = Bed::seeded().crm(&["configure", "graph"]);
        assert_eq!(code, 0);
        for part in [r#"subgraph "cluster_HA""#, r#""fs_nfs" -> "nfs""#, r#"-> "node alpha""#] {
            assert!(out.contains(part), "{part}: {out}");
        }
        assert_eq!(super::quoted("a\"]\\"), r#""a\"]\\""#);
    }
}
