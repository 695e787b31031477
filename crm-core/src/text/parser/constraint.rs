//! Parses `location`, `colocation`, `order`, `rsc_ticket`, and their resource sets.

use super::cursor::{Cursor, Parsed, check_id, none_of, unexpected};
use super::rule;
use super::words::{role_at, score_word};
use crate::cib::{
    Colocation, Constraint, Legacy, Location, LocationTarget, LossPolicy, NvSet, Order,
    OrderAction, OrderKind, ResourceSet, Role, RscTicket, Rule, Score, SetMember, kind_word,
    parse_bool,
};
use crate::diagnostic::{Diagnostic, Place};
use crate::nearest::nearest;
use crate::text::StatementKind;
use crate::text::lexer::Token;

fn action_at(text: &str, place: &Place) -> Parsed<OrderAction> {
    OrderAction::parse(text).ok_or_else(|| {
        Diagnostic::error("CRM0008", place, format!("`{text}` is not an action"))
            .expecting("start, stop, promote or demote")
            .suggesting(nearest(text, ["start", "stop", "promote", "demote"]))
    })
}

/// Reads `SCORE:`.
fn score(cursor: &mut Cursor<'_>) -> Parsed<Score> {
    let token = cursor.word("a score and a colon, as in `inf:` or `100:`")?;
    let Some(word) = token.text.strip_suffix(':') else {
        return Err(Diagnostic::error(
            "CRM0006",
            &token.place,
            format!("`{}` is not a score with its colon", token.text),
        )
        .expecting("a number, `inf`, `-inf`, `mandatory` or `advisory`, then `:`")
        .suggesting(Score::parse(&token.text).map(|_| format!("{}:", token.text)).as_deref()));
    };
    score_word(word, token)
}

/// Reads a location. Its options stand before the score or at the end.
pub(crate) fn location(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let id = cursor.id("constraint")?;
    let legacy = Legacy { lifetime: lifetime(cursor)?, ..Legacy::default() };
    let mut out =
        Location { target: location_target(cursor, &id)?, id, legacy, ..Location::default() };
    options(cursor, &mut out)?;
    out.rules = rule::rules(cursor)?;
    if out.rules.is_empty() {
        out.score = score(cursor)?;
        let node = cursor.word("the name of a node")?;
        if !node.text.starts_with(|c: char| c.is_alphanumeric() || c == '_')
            || node.text.contains('=')
        {
            return Err(unexpected(node, "the name of a node"));
        }
        cursor.mark(&out.id, format!("node/{}", node.text), node.place.clone());
        out.node.clone_from(&node.text);
        options(cursor, &mut out)?;
        cursor.end("`role=ROLE`, `resource-discovery=...` or nothing")?;
    }
    cursor.end("`and`, `or`, `rule` or nothing")?;
    Ok(StatementKind::Constraint(Constraint::Location(out)))
}

/// Takes `lifetime rule ..` off the end of the statement.
fn lifetime(cursor: &mut Cursor<'_>) -> Parsed<Vec<Rule>> {
    let begins = |at: &usize| cursor.tokens[at - 1].is("lifetime") && cursor.tokens[*at].is("rule");
    let Some(at) = (cursor.at + 2..cursor.tokens.len()).find(begins) else { return Ok(Vec::new()) };
    let mut end = Cursor::new(&cursor.tokens[at..]);
    cursor.tokens = &cursor.tokens[..at - 1];
    let rules = rule::rules(&mut end)?;
    end.end("nothing more").map(|()| rules)
}

fn options(cursor: &mut Cursor<'_>, out: &mut Location) -> Parsed<()> {
    while let Some(token) = cursor.peek()
        && option(token, &mut out.role, &mut out.discovery)?
    {
        cursor.notation.role(&token.text);
        cursor.next();
    }
    Ok(())
}

fn location_target(cursor: &mut Cursor<'_>, id: &str) -> Parsed<LocationTarget> {
    let token = cursor.word("a resource")?;
    if token.is("{") {
        let (tokens, from) = (cursor.tokens, cursor.at);
        while !cursor.word("`}`")?.is("}") {}
        let sets = members(cursor, id, &tokens[from..cursor.at - 1], 0)?.sets;
        return with_roles(sets).map(LocationTarget::Sets);
    }
    if let Some(regex) = token.text.strip_prefix('/') {
        let Some(regex) = regex.strip_suffix('/').filter(|r| !r.is_empty()) else {
            return Err(Diagnostic::error(
                "CRM0005",
                &token.place,
                format!("the pattern `{}` does not end", token.text),
            )
            .expecting("/REGEX/"));
        };
        return Ok(LocationTarget::Pattern(regex.to_owned()));
    }
    check_id(&token.text, token)?;
    cursor.mark(id, format!("ref/{}", token.text), token.place.clone());
    Ok(LocationTarget::Resource(token.text.clone()))
}

/// Reads `role=` or `resource-discovery=`. Returns whether the token is one of them.
fn option(
    token: &Token,
    for_role: &mut Option<Role>,
    discovery: &mut Option<String>,
) -> Parsed<bool> {
    let text = token.text.strip_prefix('$').unwrap_or(&token.text);
    let Some((name, value)) = text.split_once('=') else { return Ok(false) };
    match name {
        "role" => *for_role = Some(role_at(value, &value_place(token, value))?),
        "resource-discovery" => {
            const KNOWN: [&str; 3] = ["always", "never", "exclusive"];
            if !KNOWN.contains(&value) {
                return Err(Diagnostic::error(
                    "CRM0008",
                    &value_place(token, value),
                    format!("`{value}` is not a kind of resource discovery"),
                )
                .expecting(KNOWN.join(", "))
                .suggesting(nearest(value, KNOWN)));
            }
            *discovery = Some(value.to_owned());
        }
        _ => return Err(unexpected(token, "`role=`, `resource-discovery=` or `SCORE:`")),
    }
    Ok(true)
}

fn value_place(token: &Token, value: &str) -> Place {
    let length = value.chars().count();
    token.part(token.text.chars().count() - length, length)
}

/// A member of a constraint, with the word after its colon.
#[derive(Clone)]
struct Member {
    resource: String,
    qualifier: Option<(String, Place)>,
}

fn member(cursor: &mut Cursor<'_>, id: &str, text: &str, token: &Token) -> Parsed<Member> {
    let offset = token.text.find(text).map_or(0, |b| token.text.chars().count().min(b));
    let (resource, qualifier) = match text.split_once(':') {
        Some((resource, q)) => {
            let at = offset + resource.chars().count() + 1;
            let place = token.part(at, q.chars().count());
            cursor.notation.role(q);
            (resource, Some((q.to_owned(), place)))
        }
        None => (text, None),
    };
    check_id(resource, token)?;
    let place = token.part(offset, resource.chars().count());
    cursor.mark(id, format!("ref/{resource}"), place);
    Ok(Member { resource: resource.to_owned(), qualifier })
}

impl Member {
    /// Returns the instance number after the colon.
    fn instance(&self) -> Option<u32> {
        self.qualifier.as_ref()?.0.parse().ok()
    }

    /// Reads the word after the colon.
    fn word<T>(&self, read: fn(&str, &Place) -> Parsed<T>) -> Parsed<Option<T>> {
        self.qualifier.as_ref().map(|(word, place)| read(word, place)).transpose()
    }

    /// Returns the resource, and the word after the colon unless that is an instance number.
    fn single<T>(&self, read: fn(&str, &Place) -> Parsed<T>) -> Parsed<(String, Option<T>)> {
        Ok((self.resource.clone(), if self.instance().is_some() { None } else { self.word(read)? }))
    }
}

/// The members of a constraint: either single resources or sets.
struct Members {
    single: Vec<Member>,
    sets: Vec<RawSet>,
}

struct RawSet {
    members: Vec<Member>,
    sequential: bool,
    require_all: bool,
    options: NvSet,
}

impl RawSet {
    fn new(sequential: bool, require_all: bool) -> Self {
        Self { members: Vec::new(), sequential, require_all, options: NvSet::default() }
    }

    /// Ends a set that has members. The next one has the same options.
    fn close_into(&mut self, closed: &mut Vec<Self>) {
        if !self.members.is_empty() {
            closed.push(Self {
                members: std::mem::take(&mut self.members),
                options: self.options.clone(),
                ..*self
            });
        }
    }
}

fn opening(text: &str) -> Option<(&'static str, &str)> {
    ["(", "["].into_iter().find_map(|b| Some((b, text.strip_prefix(b)?)))
}

fn closing(text: &str) -> Option<(&'static str, &str)> {
    [")", "]"].into_iter().find_map(|b| Some((b, text.strip_suffix(b)?)))
}

/// Separates brackets from the words that they touch.
fn pieces(tokens: &[Token]) -> Vec<(&str, &Token)> {
    let mut out = Vec::new();
    for token in tokens {
        let mut text = token.text.as_str();
        let mut tail = Vec::new();
        if !token.quoted {
            while let Some((bracket, rest)) = opening(text) {
                out.push((bracket, token));
                text = rest;
            }
            while let Some((bracket, rest)) = closing(text) {
                tail.push((bracket, token));
                text = rest;
            }
        }
        if !text.is_empty() {
            out.push((text, token));
        }
        out.extend(tail.into_iter().rev());
    }
    out
}

/// Reads members. Exactly `count` of them without anything else are single resources.
fn members(cursor: &mut Cursor<'_>, id: &str, tokens: &[Token], count: usize) -> Parsed<Members> {
    let mut reader =
        SetReader { id, closed: Vec::new(), open: None, bare: RawSet::new(true, true) };
    let mut marker = false;
    let mut flags = false;
    for (text, token) in pieces(tokens) {
        match text {
            "(" | "[" => reader.open(text, token)?,
            ")" | "]" => reader.close(text, token)?,
            "_rsc_set_" => marker = true,
            _ if text.contains('=') => {
                flags |= reader.open.is_none();
                reader.flag(text, token)?;
            }
            _ => reader.item(cursor, text, token)?,
        }
    }
    if let Some((_, _, token)) = &reader.open {
        return Err(Diagnostic::error("CRM0005", &token.place, "this bracket is not closed"));
    }
    reader.flush();
    let sets = reader.closed;
    let single: Vec<Member> = sets.iter().flat_map(|s| s.members.clone()).collect();
    let bare = !marker && !bracketed(tokens);
    if single.is_empty() || (bare && single.len() < count) {
        let (text, expected) = match count {
            2 => {
                ("the constraint names fewer than two resources", "two resources, or sets of them")
            }
            _ => ("the constraint names no resource", "a resource, or sets of them"),
        };
        return Err(Diagnostic::error("CRM0004", &cursor.end_place(), text).expecting(expected));
    }
    Ok(match bare && !flags && single.len() == count {
        true => Members { single, sets: Vec::new() },
        false => Members { single: Vec::new(), sets },
    })
}

fn bracketed(tokens: &[Token]) -> bool {
    pieces(tokens).iter().any(|(text, _)| matches!(*text, "(" | "["))
}

struct SetReader<'a> {
    id: &'a str,
    closed: Vec<RawSet>,
    open: Option<(RawSet, &'a str, &'a Token)>,
    bare: RawSet,
}

impl<'a> SetReader<'a> {
    fn flush(&mut self) {
        self.bare.close_into(&mut self.closed);
    }

    fn open(&mut self, bracket: &'a str, token: &'a Token) -> Parsed<()> {
        if self.open.is_some() {
            return Err(Diagnostic::error("CRM0005", &token.place, "sets cannot hold sets"));
        }
        self.flush();
        self.open = Some((RawSet::new(false, bracket == "("), bracket, token));
        Ok(())
    }

    fn close(&mut self, bracket: &str, token: &Token) -> Parsed<()> {
        let Some((set, opened, _)) = self.open.take() else {
            return Err(Diagnostic::error("CRM0005", &token.place, "this bracket was not opened"));
        };
        if (opened == "(") != (bracket == ")") {
            return Err(Diagnostic::error("CRM0005", &token.place, "the brackets do not match"));
        }
        if set.members.is_empty() {
            return Err(Diagnostic::error("CRM0004", &token.place, "the set is empty"));
        }
        self.closed.push(set);
        Ok(())
    }

    fn flag(&mut self, text: &str, token: &Token) -> Parsed<()> {
        let (name, value) = text.split_once('=').unwrap_or_default();
        let set = self.open.as_mut().map_or(&mut self.bare, |(set, _, _)| set);
        match (name, parse_bool(value)) {
            ("sequential", Some(value)) => set.sequential = value,
            ("require-all", Some(value)) => set.require_all = value,
            _ if let Some(value) = set_option(name, value) => {
                set.options.set(name, &value);
                set.options.pairs.sort_by(|a, b| a.name.cmp(&b.name));
            }
            _ => {
                return Err(unexpected(
                    token,
                    "`sequential=true|false` or `require-all=true|false`",
                ));
            }
        }
        Ok(())
    }

    fn item(&mut self, cursor: &mut Cursor<'_>, text: &str, token: &'a Token) -> Parsed<()> {
        let item = member(cursor, self.id, text, token)?;
        let set = self.open.as_mut().map_or(&mut self.bare, |(set, _, _)| set);
        // The members of one set have one role or action.
        if set.members.first().is_some_and(|m| !same_qualifier(m, &item)) {
            set.close_into(&mut self.closed);
        }
        set.members.push(item);
        Ok(())
    }
}

fn same_qualifier(a: &Member, b: &Member) -> bool {
    let word = |m: &Member| m.qualifier.as_ref().map(|(q, _)| q.to_ascii_lowercase());
    word(a) == word(b)
}

fn resource_set(raw: RawSet, role: Option<Role>, action: Option<OrderAction>) -> ResourceSet {
    ResourceSet {
        id: None,
        members: raw.members.into_iter().map(|m| SetMember { resource: m.resource }).collect(),
        sequential: raw.sequential,
        require_all: raw.require_all,
        role,
        action,
        options: raw.options,
    }
}

/// Returns the value of one of [`ResourceSet::OPTIONS`] as XML has it, if it is valid.
pub(crate) fn set_option(name: &str, value: &str) -> Option<String> {
    match name {
        "score" => Score::parse(value).map(|score| score.to_string().replace("inf", "INFINITY")),
        "kind" => order_kind(value).map(|kind| kind_word(kind).to_owned()),
        "ordering" => matches!(value, "group" | "listed").then(|| value.to_owned()),
        _ => None,
    }
}

fn with_roles(sets: Vec<RawSet>) -> Parsed<Vec<ResourceSet>> {
    let one = |set: RawSet| set.members[0].word(role_at).map(|role| resource_set(set, role, None));
    sets.into_iter().map(one).collect()
}

/// Takes the pairs with these names off the end of the tokens, in any order.
fn tail<'t, const N: usize>(
    tokens: &mut &'t [Token],
    names: [&str; N],
) -> [Option<(&'t str, &'t Token)>; N] {
    let mut out = [None; N];
    while let Some((last, rest)) = tokens.split_last()
        && let Some((name, value)) = last.text.split_once('=')
        && let Some(at) =
            names.iter().position(|known| *known == name).filter(|at| out[*at].is_none())
    {
        (out[at], *tokens) = (Some((value, last)), rest);
    }
    out
}

fn boolean(pair: Option<(&str, &Token)>) -> Parsed<Option<bool>> {
    let Some((value, token)) = pair else { return Ok(None) };
    let text = format!("`{value}` is neither true nor false");
    parse_bool(value)
        .map(Some)
        .ok_or_else(|| Diagnostic::error("CRM0008", &value_place(token, value), text))
}

/// Reads `colocation ID SCORE: A B`, or sets.
pub(crate) fn colocation(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let mut out =
        Colocation { id: cursor.id("constraint")?, score: score(cursor)?, ..Colocation::default() };
    out.legacy.lifetime = lifetime(cursor)?;
    let mut tokens = cursor.rest();
    let [attribute, influence] = tail(&mut tokens, ["node-attribute", "influence"]);
    out.node_attribute = attribute.map(|(value, _)| value.to_owned());
    out.influence = boolean(influence)?;
    let Members { single, sets } = members(cursor, &out.id, tokens, 2)?;
    if let [first, second] = single.as_slice() {
        (out.rsc, out.rsc_role) = first.single(role_at)?;
        (out.with, out.with_role) = second.single(role_at)?;
        out.legacy.instances = [first.instance(), second.instance()];
    }
    out.sets = with_roles(sets)?;
    Ok(StatementKind::Constraint(Constraint::Colocation(out)))
}

/// Reads `rsc_ticket ID TICKET: RESOURCE[:ROLE].. [loss-policy=POLICY]`.
pub(crate) fn ticket(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    const NAME: &str = "the name of a ticket and a colon";
    let id = cursor.id("constraint")?;
    let Some(ticket) = cursor.label().filter(|name| !name.is_empty()) else {
        return Err(unexpected(cursor.word(NAME)?, NAME));
    };
    let mut tokens = cursor.rest();
    let [loss] = tail(&mut tokens, ["loss-policy"]);
    let Members { single, sets } = members(cursor, &id, tokens, 1)?;
    let mut out = RscTicket {
        id,
        ticket: ticket.to_owned(),
        sets: with_roles(sets)?,
        ..RscTicket::default()
    };
    if let Some(member) = single.first() {
        (out.rsc, out.role) = (member.resource.clone(), member.word(role_at)?);
    }
    cursor.notation.implied = loss.is_none();
    out.loss = match loss {
        Some((word, token)) => LossPolicy::parse(word)
            .ok_or_else(|| none_of(token, &LossPolicy::ALL.map(|(_, word)| word)))?,
        None => out.default_loss(),
    };
    Ok(StatementKind::Ticket(out))
}

/// Reads the kind of an order, by name or as a score.
pub(crate) fn order_kind(text: &str) -> Option<OrderKind> {
    match text.to_ascii_lowercase().as_str() {
        "mandatory" => Some(OrderKind::Mandatory),
        "optional" | "advisory" => Some(OrderKind::Optional),
        "serialize" => Some(OrderKind::Serialize),
        _ => Score::parse(text).map(|score| match score {
            Score::ZERO => OrderKind::Optional,
            _ => OrderKind::Mandatory,
        }),
    }
}

/// Reads `order ID [KIND:] A[:ACTION] B[:ACTION] [symmetrical=BOOL]`, or sets.
pub(crate) fn order(cursor: &mut Cursor<'_>) -> Parsed<StatementKind> {
    let id = cursor.id("constraint")?;
    let mut kind = None;
    if let Some(token) = cursor.peek()
        && let Some(word) = token.text.strip_suffix(':')
    {
        cursor.next();
        kind = Some(order_kind(word).ok_or_else(|| {
            Diagnostic::error("CRM0008", &token.place, format!("`{word}` is not a kind of order"))
                .expecting("Mandatory, Optional or Serialize")
                .suggesting(nearest(word, ["Mandatory", "Optional", "Serialize", "inf"]))
        })?);
    }
    cursor.notation.implied = kind.is_none();
    let mut out = Order { id, kind: kind.unwrap_or_default(), ..Order::default() };
    out.legacy.lifetime = lifetime(cursor)?;
    let mut tokens = cursor.rest();
    // In crmsh, `require-all=` makes a set of the two resources. So the option has another name.
    let [symmetrical, all] = tail(&mut tokens, ["symmetrical", "all-instances"]);
    (out.symmetrical, out.legacy.require_all) = (boolean(symmetrical)?, boolean(all)?);
    let Members { single, sets } = members(cursor, &out.id, tokens, 2)?;
    if let [first, second] = single.as_slice() {
        (out.first, out.first_action) = first.single(action_at)?;
        (out.then, out.then_action) = second.single(action_at)?;
        out.legacy.instances = [first.instance(), second.instance()];
    }
    for set in sets {
        let action = set.members[0].word(action_at)?;
        out.sets.push(resource_set(set, None, action));
    }
    Ok(StatementKind::Constraint(Constraint::Order(out)))
}
