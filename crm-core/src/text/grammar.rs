//! The grammar of the configure text. The parser finds a statement's reader here, `help` prints the
//! syntax, and `syntax.rs` completes and generates statements from it.
//!
//! `[ ]` is optional, `{ }` is repeated or left out, and `( | )` is a choice. `<name>` is one of
//! [`PARTS`], and a word in capitals is one of [`VALUES`]. Brackets that are typed have quotes. `+`
//! marks what crmsh 4.4 does not have.

pub use super::values::{VALUES, values};

use super::StatementKind;
use super::parser::{
    Cursor, Parsed, acl, alert, bundle, constraint, edits, fencing, resource, sets,
};
use crate::cib::{AclKind, Options};

/// One kind of statement.
#[derive(Debug, Clone, Copy)]
pub struct Syntax {
    /// Its keyword, then its other names, separated by blanks.
    pub names: &'static str,
    /// What follows the keyword.
    pub rest: &'static str,
    /// What it does. The first line is a summary.
    pub about: &'static str,
    pub(super) read: Reader,
}

/// How what follows the keyword is read.
#[derive(Debug, Clone, Copy)]
pub(super) enum Reader {
    /// By this function.
    Tokens(Read),
    /// As XML, which is converted to another statement.
    Xml,
}

type Read = fn(&mut Cursor<'_>) -> Parsed<StatementKind>;

const fn syntax(
    names: &'static str,
    rest: &'static str,
    about: &'static str,
    read: Read,
) -> Syntax {
    Syntax { names, rest, about, read: Reader::Tokens(read) }
}

/// All statements.
pub const STATEMENTS: &[Syntax] = &[
    syntax(
        "primitive",
        "ID ( AGENT | @TEMPLATE ) <settings>",
        "Define a resource",
        resource::primitive,
    ),
    syntax(
        "rsc_template",
        "ID AGENT <settings>",
        "Define what several primitives have in common",
        resource::template,
    ),
    syntax(
        "group",
        "ID ( RESOURCE { RESOURCE } | + '(' ')' ) <inherited>",
        "Run resources in order on one node",
        resource::group,
    ),
    syntax("clone", "ID RESOURCE <inherited>", "Run a resource on several nodes", |c| {
        resource::clone(c, false)
    }),
    syntax(
        "ms master",
        "ID RESOURCE <inherited>",
        "Run a resource on several nodes and promote one instance",
        |c| resource::clone(c, true),
    ),
    syntax(
        "bundle",
        "ID ( docker | + podman ) image=WORD { NAME=WORD } [ <network> ] [ storage <storage> { <storage> } ] [ meta <set> ]",
        "Define a container",
        bundle::bundle,
    ),
    syntax(
        "location",
        "ID ( RESOURCE | /PATTERN/ | '{' <roles> '}' ) [ role=ROLE ] [ resource-discovery=DISCOVERY ] ( SCORE: NODE | <rule> { <rule> } ) [ + <lifetime> ]",
        "Prefer a node, or avoid it (-inf:)",
        constraint::location,
    ),
    syntax(
        "colocation collocation",
        "ID SCORE: <roles> <roles> { <roles> } [ node-attribute=NAME ] [ + influence=BOOL ] [ + <lifetime> ]",
        "Run a resource where another one runs, or elsewhere (-inf:)\nOf two resources, the first follows the second. In a set, each follows the one before it.",
        constraint::colocation,
    ),
    syntax(
        "order",
        "ID [ KIND: | SCORE: ] <actions> <actions> { <actions> } [ symmetrical=BOOL ] [ + all-instances=BOOL ] [ + <lifetime> ]",
        "Start one resource before another",
        constraint::order,
    ),
    syntax(
        "rsc_ticket",
        "ID NAME: <roles> { <roles> } [ loss-policy=LOSS ]",
        "Run a resource only while the cluster has a ticket",
        constraint::ticket,
    ),
    syntax(
        "tag",
        "( ID | ID: ) RESOURCE { RESOURCE }",
        "Give several objects a common name",
        resource::tag,
    ),
    syntax(
        "fencing_topology fencing-topology",
        "( + <levels> | <target> <levels> { <target> <levels> } )",
        "Set which fence devices are tried in which order",
        fencing::topology,
    ),
    syntax("property", "<options>", "Set options of the cluster", |c| {
        sets::options(c, Options::Property)
    }),
    syntax("rsc_defaults", "<options>", "Set default meta attributes of resources", |c| {
        sets::options(c, Options::RscDefaults)
    }),
    syntax("op_defaults", "<options>", "Set default attributes of operations", |c| {
        sets::options(c, Options::OpDefaults)
    }),
    syntax(
        "node",
        "[ NUMBER: | $id=ID ] ( NAME | NAME:remote ) [ description=TEXT ] { attributes <set> } { utilization <set> }",
        "Set attributes of a node",
        resource::node,
    ),
    syntax(
        "alert",
        "ID PATH [ description=TEXT ] { attributes <set> } { meta <set> } [ select EVENT [ attributes '{' { NAME } '}' ] ] { to ( <recipient> | '{' <recipient> '}' ) }",
        "Run a program when something happens",
        alert::alert,
    ),
    syntax(
        "role",
        "ID [ description=TEXT ] <permission> { <permission> }",
        "Define permissions",
        |c| acl::acl(c, AclKind::Role),
    ),
    syntax("acl_target", "ID [ + name=WORD ] NAME { NAME }", "Give roles to a user", |c| {
        acl::acl(c, AclKind::Target)
    }),
    syntax("acl_group", "ID [ + name=WORD ] NAME { NAME }", "Give roles to a group", |c| {
        acl::acl(c, AclKind::Group)
    }),
    syntax(
        "user",
        "ID ( role:NAME { role:NAME } | + <permission> )",
        "The old form of acl_target",
        |c| acl::acl(c, AclKind::User),
    ),
    syntax(
        "volume",
        "+ NAME size=SIZE replica=NODE:PATH { replica=NODE:PATH } [ device=PATH ] [ port=NUMBER ] [ small-sectors=BOOL ] { far=NODE } { OPTION }",
        "Define a replicated volume",
        edits::volume,
    ),
    syntax(
        "pool",
        "+ NAME NODE=SITE { NODE=SITE }",
        "Define a pool for the disks of volumes",
        edits::pool,
    ),
    syntax(
        "monitor",
        "( RESOURCE | RESOURCE:ROLE ) ( TIME | TIME:TIME )",
        "Add a monitor operation, with its interval and timeout",
        edits::monitor,
    ),
    Syntax {
        names: "xml",
        rest: "ELEMENT",
        about: "Define one object in Pacemaker's XML",
        read: Reader::Xml,
    },
    syntax(
        "delete rm",
        "[ --cascade | --force ] OBJECT { OBJECT }",
        "Delete objects. `commit` refuses to delete what runs.\n\
         --cascade  also deletes the constraints that name them\n\
         --force    as --cascade, and stops and deletes what runs",
        edits::delete,
    ),
    syntax(
        "modgroup",
        "OBJECT ( add | remove ) RESOURCE [ ( after | before ) RESOURCE ]",
        "Change the members of a group",
        edits::modgroup,
    ),
    syntax("rename", "OBJECT ID", "Rename an object that does not run", edits::rename),
    syntax("set", "OBJECT.NAME TEXT", "Change one value of an object", edits::set),
];

/// The parts of statements.
pub const PARTS: &[(&str, &str)] = &[
    (
        "<settings>",
        "<inherited> { utilization <set> } [ operations ( $id=ID | $id-ref=ID ) ] { <op> }",
    ),
    ("<inherited>", "[ description=TEXT ] { params <set> } { meta <set> }"),
    (
        "<op>",
        "op OPERATION [ interval=TIME ] [ timeout=TIME ] [ role=ROLE ] { op_params <set> } { op_meta <set> }",
    ),
    ("<set>", "$id-ref=ID | [ $id=ID ] [ NUMBER: ] { <rule> } <pair> { <pair> }"),
    ("<pair>", "NAME=TEXT | NAME=WORD | $ID:NAME=TEXT | @ID | @ID:NAME"),
    (
        "<options>",
        "[ ID: [ + NUMBER: ] | $id=ID ] { <rule> } NAME=TEXT { NAME=TEXT } | + $id-ref=ID",
    ),
    ("<rule>", "rule ( $id-ref=ID | [ $id=ID ] [ $role=ROLE ] [ SCORE: | NAME: ] <terms> )"),
    ("<terms>", "<term> ( { and <term> } | { or <term> } )"),
    (
        "<term>",
        "( defined | not_defined ) ATTRIBUTE | ATTRIBUTE ( COMPARISON | TYPE:COMPARISON ) ( WORD | SOURCE{NAME} ) | date <date> | + resource AGENT | + op OPERATION [ interval=TIME ] | + '(' <terms> ')'",
    ),
    (
        "<date>",
        "( lt | gt ) DATE | in start=DATE ( end=DATE | UNIT=NUMBER ) | spec FIELD=RANGE { FIELD=RANGE }",
    ),
    ("<roles>", "RESOURCE | RESOURCE:ROLE | '(' <members> ')' | '[' <members> ']'"),
    ("<actions>", "RESOURCE | RESOURCE:ACTION | '(' <members> ')' | '[' <members> ']'"),
    (
        "<members>",
        "RESOURCE { RESOURCE } [ sequential=BOOL ] [ require-all=BOOL ] [ + score=NUMBER ] [ + kind=KIND ]",
    ),
    ("<lifetime>", "lifetime <rule> { <rule> }"),
    (
        "<network>",
        "network control-port=NUMBER { NAME=WORD } { port-mapping [ id=ID ] port=NUMBER } [ primitive RESOURCE ]",
    ),
    ("<storage>", "storage-mapping [ id=ID ] source-dir=PATH target-dir=PATH"),
    ("<target>", "NODE: | pattern:PATTERN | attr:NAME=NAME"),
    ("<levels>", "( RESOURCE | RESOURCE,RESOURCE ) [ <levels> ]"),
    ("<recipient>", "PATH { attributes <set> } { meta <set> }"),
    (
        "<permission>",
        "( read | write | deny ) [ description=TEXT ] ( cib | status | property | nodeattr:NAME | meta:RESOURCE:NAME | params:RESOURCE | location:RESOURCE | ref:RESOURCE | type:NAME [ attr:NAME ] | xpath:PATH )",
    ),
];

/// Returns the statement with this name.
#[must_use]
pub fn statement(name: &str) -> Option<&'static Syntax> {
    STATEMENTS.iter().find(|s| s.names.split(' ').any(|own| own.eq_ignore_ascii_case(name)))
}

/// Returns all names of statements.
pub fn names() -> impl Iterator<Item = &'static str> {
    STATEMENTS.iter().flat_map(|statement| statement.names.split(' '))
}

impl Syntax {
    /// Returns its first name.
    #[must_use]
    pub fn keyword(&self) -> &'static str {
        self.names.split(' ').next().unwrap_or_default()
    }

    /// Returns its syntax for users, with a line for each part that it has.
    #[must_use]
    pub fn usage(&self) -> String {
        let mut out = format!("{} {}", self.keyword(), self.rest);
        let mut open = PARTS.to_vec();
        while let Some(at) = open.iter().position(|(name, _)| out.contains(name)) {
            let (name, syntax) = open.remove(at);
            out += &format!("\n  {name} = {syntax}");
        }
        for (name, _, values) in VALUES.iter().filter(|(_, closed, _)| *closed) {
            if out.contains(name) {
                out += &format!("\n  {name} = {}", values.replace('|', " | "));
            }
        }
        out.replace("+ ", "")
    }
}
