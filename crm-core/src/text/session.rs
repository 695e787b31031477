//! A configure session reads statements and changes a copy of the CIB. After an error `commit` is
//! refused, so that a text is applied completely or not at all.

use super::lexer::{Lines, Logical};
use super::show::show;
use super::statement::{
    BundleStatement, CloneStatement, GroupStatement, Statement, StatementKind, Verb,
    VolumeStatement,
};
use super::{edit, line};
use crate::catalog::{self, AgentCatalog};
use crate::cib::{
    AgentName, Block, Cib, CloneResource, Definition, FencingRule, Group, Node, Notation, NvSet,
    Op, Options, Pool, Ports, Primitive, Resource, Volume,
};
use crate::diagnostic::{Diagnostic, Place, Spans};
use crate::nearest::nearest;
use crate::xml;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The result of the next statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// The statement changed the session's CIB.
    Changed,
    /// A command for the caller: `show`, `commit`, `quit`, ...
    Verb(Verb),
    /// The statement was refused, and `commit` must be refused too.
    Refused(Box<Diagnostic>),
}

/// A session that works on a copy of the CIB.
///
/// ```
/// use crm_core::{cib::Cib, text::{Event, Session}};
/// let mut session = Session::new(Cib::default(), 7);
/// session.feed("example", "primitive a Dummy\ncommit\n");
/// assert_eq!(session.next_event(), Some(Event::Changed));
/// assert!(matches!(session.next_event(), Some(Event::Verb(verb)) if verb.name == "commit"));
/// assert!(!session.poisoned());
/// ```
#[derive(Debug)]
pub struct Session {
    base: Cib,
    version: u64,
    /// Volumes keep the port 0 if they are written without one.
    open_ports: bool,
    cib: Cib,
    spans: Spans,
    lines: Lines,
    later: VecDeque<Lines>,
    /// Groups, clones and bundles whose resources are not defined yet.
    early: Vec<Statement>,
    events: VecDeque<Event>,
    errors: Vec<Diagnostic>,
    forced: BTreeSet<String>,
    catalog: Option<Box<dyn AgentCatalog>>,
    /// The agents of the types without a provider, in the text that is being read.
    resolved: BTreeMap<String, AgentName>,
    /// Contains the [`claims`] of `cib`, and may have more. It saves a search for each new object.
    ids: BTreeSet<String>,
}

type Done = Result<(), Box<Diagnostic>>;

impl Session {
    /// Starts a session from version `version` of the CIB.
    #[must_use]
    pub fn new(base: Cib, version: u64) -> Self {
        Self {
            resolved: BTreeMap::new(),
            ids: claims(&base).collect(),
            cib: base.clone(),
            base,
            version,
            open_ports: false,
            spans: Spans::new(),
            lines: Lines::new("<input>"),
            later: VecDeque::new(),
            early: Vec::new(),
            events: VecDeque::new(),
            errors: Vec::new(),
            forced: BTreeSet::new(),
            catalog: None,
        }
    }

    /// Starts a session that reads a whole file. Existing volumes keep their ports.
    #[must_use]
    pub fn for_file() -> Self {
        Self::new(Cib::default(), 0).with_open_ports()
    }

    /// Leaves the ports of volumes to [`super::complete()`].
    #[must_use]
    pub fn with_open_ports(self) -> Self {
        Self { open_ports: true, ..self }
    }

    /// Sets the catalog in which agent types without a provider (`Filesystem`) are looked up:
    /// heartbeat first, then crm, then pacemaker.
    #[must_use]
    pub fn with_catalog(mut self, catalog: Box<dyn AgentCatalog>) -> Self {
        self.catalog = Some(catalog);
        self
    }

    /// Queues text in whole lines. A new file name starts again at line 1, after the text that was
    /// queued before.
    pub fn feed(&mut self, file: &str, text: &str) {
        self.resolved.clear();
        let last = self.later.back_mut().unwrap_or(&mut self.lines);
        if last.file() == file {
            last.push(text);
        } else {
            let mut lines = Lines::new(file);
            lines.push(text);
            self.later.push_back(lines);
        }
    }

    /// Carries out the next complete statement of the queued text; `None` when there is none.
    pub fn next_event(&mut self) -> Option<Event> {
        while self.events.is_empty() {
            if let Some(line) = self.lines.next() {
                self.step(&line);
                continue;
            }
            let next = self.later.pop_front()?;
            // The end of a file also ends its last statement.
            if let Some(line) = self.lines.finish() {
                self.step(&line);
            }
            self.lines = next;
        }
        self.events.pop_front()
    }

    /// Ends the input. Carries out the statements that still waited for more text. Call it until
    /// it returns `None`.
    pub fn end(&mut self) -> Option<Event> {
        if let Some(line) = self.lines.finish() {
            self.step(&line);
        }
        self.settle();
        self.events.pop_front()
    }

    /// Ends the session, and returns its CIB with the comments below the last statement.
    #[must_use]
    pub fn finish(mut self) -> (Cib, Spans) {
        let comments = self.lines.comments().to_vec();
        self.cib.note(Notation::END, Notation { comments, ..Notation::default() });
        self.cib.link();
        (self.cib, self.spans)
    }

    /// Returns true while a line that ends in a backslash waits for the next one.
    #[must_use]
    pub fn incomplete(&self) -> bool {
        self.lines.incomplete()
    }

    /// Returns the CIB with the session's changes.
    #[must_use]
    pub const fn cib(&self) -> &Cib {
        &self.cib
    }

    /// Returns the CIB that the session started from.
    #[must_use]
    pub const fn base(&self) -> &Cib {
        &self.base
    }

    /// Returns the version that the session started from.
    #[must_use]
    pub const fn version(&self) -> u64 {
        self.version
    }

    /// Returns the ids deleted with `--force` since the last commit. These may be deleted even if
    /// they run.
    #[must_use]
    pub const fn forced(&self) -> &BTreeSet<String> {
        &self.forced
    }

    /// Returns the places of the parts that the session has read.
    #[must_use]
    pub const fn spans(&self) -> &Spans {
        &self.spans
    }

    /// Returns true if there are changes to commit.
    #[must_use]
    pub fn dirty(&self) -> bool {
        self.cib != self.base
    }

    /// Returns true after an error: `commit` must be refused.
    #[must_use]
    pub const fn poisoned(&self) -> bool {
        !self.errors.is_empty()
    }

    /// Returns the errors since the last [`Self::forgive`].
    #[must_use]
    pub fn errors(&self) -> &[Diagnostic] {
        &self.errors
    }

    /// Clears the errors. At a terminal, the user has seen them and types the statement again.
    pub fn forgive(&mut self) {
        self.errors.clear();
    }

    /// Discards all changes.
    pub fn refresh(&mut self) {
        self.cib = self.base.clone();
        self.spans = Spans::new();
        self.errors.clear();
        self.forced.clear();
    }

    /// Continues from a newer version after a commit.
    pub fn committed(&mut self, cib: Cib, version: u64) {
        self.base = cib.clone();
        self.ids.extend(claims(&cib));
        self.cib = cib;
        self.version = version;
        self.forced.clear();
    }

    /// Replaces the session's CIB, as `edit` and `load` of YAML do.
    pub fn replace(&mut self, cib: Cib, spans: Spans) {
        self.ids.extend(claims(&cib));
        self.cib = cib;
        self.cib.link();
        self.spans = spans;
    }

    fn step(&mut self, line: &Logical) {
        match line::parse(&self.lines, line, xml_as_text) {
            Err(error) => self.report(Err(error)),
            Ok(early) if early.kind.children().iter().any(|id| self.cib.top_of(id).is_none()) => {
                self.early.push(early);
            }
            Ok(Statement { kind: StatementKind::Verb(verb), .. }) => {
                self.settle();
                self.events.push_back(Event::Verb(verb));
            }
            Ok(statement) => {
                if statement.kind.key().is_none()
                    && !matches!(statement.kind, StatementKind::Monitor { .. })
                {
                    self.settle();
                }
                let done = self.apply(statement);
                self.report(done);
            }
        }
    }

    /// Completes the CIB before a command looks at it.
    fn settle(&mut self) {
        self.early.sort_by_key(|statement| statement.kind.rank());
        for statement in std::mem::take(&mut self.early) {
            let done = self.apply(statement);
            self.report(done);
        }
        self.cib.link();
    }

    fn report(&mut self, done: Done) {
        self.errors.extend(done.as_ref().err().map(|error| (**error).clone()));
        self.events.push_back(done.map_or_else(Event::Refused, |()| Event::Changed));
    }

    /// Carries out one statement, completely or not at all.
    ///
    /// # Errors
    /// Returns why the statement is refused.
    pub fn apply(&mut self, statement: Statement) -> Result<(), Box<Diagnostic>> {
        let Statement { place, kind, marks, notation } = statement;
        let key = kind.key();
        let at = |object: &str, part: &str| {
            let found = marks.iter().find(|(o, p, _)| o == object && p == part);
            found.map_or_else(|| place.clone(), |(_, _, place)| place.clone())
        };
        match kind {
            StatementKind::Node(node) => self.node(*node),
            StatementKind::Primitive(primitive, bare) => self.primitive(*primitive, bare, &at)?,
            StatementKind::Group(group) => self.group(group, &at)?,
            StatementKind::Clone(clone) => self.clone_of(clone, &at)?,
            StatementKind::Bundle(bundle) => self.bundle(*bundle, &at)?,
            StatementKind::Constraint(constraint) => {
                self.free(constraint.id(), &at(constraint.id(), ""))?;
                self.cib.constraints.push(constraint);
            }
            StatementKind::Fencing(rules) => self.fencing(rules, &place)?,
            StatementKind::Options(kind, block) => {
                options(kind.of_mut(&mut self.cib), kind, block, &place)?;
            }
            StatementKind::Ticket(ticket) => {
                self.free(&ticket.id, &at(&ticket.id, ""))?;
                self.cib.rsc_tickets.push(ticket);
            }
            StatementKind::Definition(definition, bare) => {
                self.definition(definition, bare, &at)?;
            }
            StatementKind::Pool(pool) => self.pool(pool, &at)?,
            StatementKind::Volume(volume) => self.volume(volume, &at)?,
            StatementKind::Monitor { resource, attrs } => {
                let found = self.cib.primitive_mut(&resource);
                let op = Op { name: "monitor".to_owned(), attrs, ..Op::default() };
                match found {
                    Some(primitive) => primitive.ops.push(op),
                    None => return Err(self.no_such(&resource, &at(&resource, "ref"))),
                }
            }
            StatementKind::Delete { ids, cascade, force } => {
                edit::delete(&mut self.cib, &ids, cascade, &|id| at(id, "ref"))?;
                ids.iter().for_each(|id| self.spans.forget(id));
                self.cib.link();
                self.forced.extend(ids.into_iter().filter(|_| force));
                return Ok(());
            }
            StatementKind::Modgroup(change) => {
                edit::modgroup(&mut self.cib, &change, &|id| at(id, "ref"))?;
                return Ok(());
            }
            StatementKind::Rename { from, to } => {
                edit::rename(&mut self.cib, &from, &to, &|id| at(id, "ref"))?;
                self.spans.rename(&from, &to);
                self.ids.extend(self.cib.ids());
                return Ok(());
            }
            StatementKind::Set { path, value } => {
                edit::set(&mut self.cib, &path, &value, &at(&path, "ref"))?;
                return Ok(());
            }
            StatementKind::Verb(_) => return Ok(()),
        }
        if let Some(key) = key {
            self.cib.note(&key, notation);
        }
        for (object, part, place) in marks {
            let key = if part.is_empty() { object } else { format!("{object}/{part}") };
            self.spans.note(key, place);
        }
        Ok(())
    }

    fn no_such(&self, id: &str, place: &Place) -> Box<Diagnostic> {
        let known = self.cib.ids();
        Diagnostic::error("CRM0011", place, format!("there is no resource `{id}`"))
            .suggesting(nearest(id, known.iter().map(String::as_str)))
    }

    /// Refuses an id that is already in use.
    fn free(&mut self, id: &str, place: &Place) -> Done {
        if self.ids.insert(id.to_owned()) || !edit::in_use(&self.cib, id) {
            return Ok(());
        }
        let error = Diagnostic::error("CRM0010", place, format!("the id `{id}` is in use already"));
        Err(match self.spans.find(id, "") {
            Some(first) => error.helping(format!("it was first defined at {first}")),
            None => error.helping(format!(
                "the cluster's configuration has it; change it with `set {id}.NAME VALUE`, or `delete {id}` first"
            )),
        })
    }

    /// Adds a node, or adds to one.
    fn node(&mut self, new: Node) {
        let Some(node) = self.cib.node_mut(&new.name) else { return self.cib.nodes.push(new) };
        if node.id == 0 {
            node.id = new.id;
        }
        for (old, mut new) in [
            (&mut node.attributes, new.attributes),
            (&mut node.utilization, new.utilization),
            (&mut node.details, new.details),
        ] {
            if new.written.is_some() || new.id.is_some() {
                // The new sets take the place of the old ones, whose other values stay.
                std::mem::swap(old, &mut new);
                new.pairs.retain(|nv| old.get(&nv.name).is_none());
            }
            new.pairs.into_iter().for_each(|nv| old.put(nv));
        }
    }

    fn definition(
        &mut self,
        mut new: Definition,
        bare: bool,
        at: &dyn Fn(&str, &str) -> Place,
    ) -> Done {
        self.free(&new.key(), &at(&new.key(), ""))?;
        if let (true, Definition::Template(template), Some(catalog)) =
            (bare, &mut new, &self.catalog)
        {
            template.agent = catalog::resolve(&template.agent.kind, catalog.as_ref());
        }
        self.cib.definitions.push(new);
        Ok(())
    }

    fn primitive(
        &mut self,
        mut primitive: Primitive,
        bare: bool,
        at: &dyn Fn(&str, &str) -> Place,
    ) -> Done {
        self.free(&primitive.id, &at(&primitive.id, ""))?;
        if bare && let Some(catalog) = &self.catalog {
            let known = self.resolved.entry(primitive.agent.kind);
            let resolve = |kind: &String| catalog::resolve(kind, catalog.as_ref());
            primitive.agent = known.or_insert_with_key(resolve).clone();
        }
        self.cib.resources.push(Resource::Primitive(primitive));
        Ok(())
    }

    fn group(&mut self, statement: GroupStatement, at: &dyn Fn(&str, &str) -> Place) -> Done {
        let GroupStatement { id, description, members, params, meta } = statement;
        self.free(&id, &at(&id, ""))?;
        for member in &members {
            self.joinable(member, &at(&id, &format!("ref/{member}")), false)?;
        }
        let members = members.iter().filter_map(|m| edit::take_primitive(&mut self.cib, m));
        let members = members.collect();
        self.cib.resources.push(Resource::Group(Group { id, description, members, params, meta }));
        Ok(())
    }

    /// Refuses resources that cannot be a member of a group or the child of a clone or bundle.
    fn joinable(&self, id: &str, place: &Place, groups_too: bool) -> Done {
        let Some(top) = self.cib.top_of(id) else { return Err(self.no_such(id, place)) };
        if top.id() != id {
            let message = format!("`{id}` belongs to `{}` already", top.id());
            return Err(Diagnostic::error("CRM0022", place, message).helping(format!(
                "a resource can be in one group or clone; `delete {}` frees it",
                top.id()
            )));
        }
        match top {
            Resource::Primitive(_) => Ok(()),
            Resource::Group(_) if groups_too => Ok(()),
            Resource::Group(_) => {
                let message = format!("`{id}` is a group; groups hold primitives only");
                Err(Diagnostic::error("CRM0011", place, message))
            }
            Resource::Bundle(_) => {
                let message =
                    format!("`{id}` is a bundle; it cannot be inside of another resource");
                Err(Diagnostic::error("CRM0011", place, message))
            }
            Resource::Clone(_) => {
                let message = format!("`{id}` is a clone; it cannot be inside of another resource");
                Err(Diagnostic::error("CRM0011", place, message))
            }
        }
    }

    fn clone_of(&mut self, statement: CloneStatement, at: &dyn Fn(&str, &str) -> Place) -> Done {
        let CloneStatement { id, description, child, ms, params, meta } = statement;
        self.free(&id, &at(&id, ""))?;
        let place = at(&id, &format!("ref/{child}"));
        self.joinable(&child, &place, true)?;
        let Some(index) = self.cib.resources.iter().position(|r| r.id() == child) else {
            return Err(self.no_such(&child, &place));
        };
        let child = Box::new(self.cib.resources.remove(index));
        let clone = CloneResource { id, description, child, ms, params, meta };
        self.cib.resources.push(Resource::Clone(clone));
        Ok(())
    }

    fn bundle(&mut self, statement: BundleStatement, at: &dyn Fn(&str, &str) -> Place) -> Done {
        let BundleStatement { mut bundle, child } = statement;
        self.free(&bundle.id, &at(&bundle.id, ""))?;
        if let Some(child) = child {
            let place = at(&bundle.id, &format!("ref/{child}"));
            self.joinable(&child, &place, false)?;
            bundle.child = edit::take_primitive(&mut self.cib, &child);
        }
        self.cib.resources.push(Resource::Bundle(Box::new(bundle)));
        Ok(())
    }

    /// Sets all fencing levels. They are a single object, as in the crm shell.
    fn fencing(&mut self, rules: Vec<FencingRule>, place: &Place) -> Done {
        if !self.cib.fencing.is_empty() {
            let message = "there are fencing levels already";
            return Err(Diagnostic::error("CRM0010", place, message).helping(
                "`delete fencing_topology` first, then write all levels in one statement",
            ));
        }
        self.cib.fencing = rules;
        Ok(())
    }

    fn pool(&mut self, pool: Pool, at: &dyn Fn(&str, &str) -> Place) -> Done {
        if self.cib.pool(&pool.name).is_some() {
            let message = format!("the pool `{}` exists already", pool.name);
            return Err(Diagnostic::error(
                "CRM0010",
                &at(&format!("pool:{}", pool.name), ""),
                message,
            ));
        }
        self.cib.pools.push(pool);
        Ok(())
    }

    fn volume(&mut self, volume: VolumeStatement, at: &dyn Fn(&str, &str) -> Place) -> Done {
        let object = format!("volume:{}", volume.name);
        let place = at(&object, "");
        if self.ids.contains(&object) && self.cib.volume(&volume.name).is_some() {
            let message = format!("the volume `{}` exists already", volume.name);
            return Err(Diagnostic::error("CRM0010", &place, message));
        }
        let port = match volume.port {
            Some(port) => port,
            None if self.open_ports => 0,
            None => Ports::OneEach.defaults(&self.cib.volumes).next().ok_or_else(|| {
                Diagnostic::error("CRM0025", &place, "no port is free for the volume")
            })?,
        };
        let device = volume.device.unwrap_or_else(|| format!("/dev/crm/by-name/{}", volume.name));
        self.ids.insert(object);
        self.cib.volumes.push(Volume {
            name: volume.name,
            size_bytes: volume.size_bytes,
            device,
            replicas: volume.replicas,
            port,
            day0: volume.day0,
            assume_clean: volume.assume_clean,
            small_sectors: volume.small_sectors,
            far: volume.far,
            options: volume.options,
        });
        Ok(())
    }
}

/// Returns the ids of a configuration, and the keys of its volumes.
fn claims(cib: &Cib) -> impl Iterator<Item = String> {
    cib.ids().into_iter().chain(cib.volumes.iter().map(|v| format!("volume:{}", v.name)))
}

/// Adds a statement's options to the set with its id, or as a new set.
fn options(set: &mut NvSet, kind: Options, mut new: Block, place: &Place) -> Done {
    let name = kind.name_of(&new);
    let own = |block: &Block| kind.name_of(block) == name;
    // Without an id the values are meant to apply, whichever set has them now.
    let ruled = set.conditional().any(own);
    if new.id.is_none() && new.is_plain() && (kind != Options::Property || ruled) {
        NvSet::of_blocks(vec![new]).pairs.into_iter().for_each(|nv| set.put(nv));
        return Ok(());
    }
    new.id = new.id.filter(|id| id != kind.default_id());
    set.change(|blocks| {
        let Some(old) = blocks.iter_mut().find(|block| own(block)) else {
            blocks.push(new);
            return Ok(());
        };
        if !new.rules.is_empty() && new.rules != old.rules {
            if let Some(other) = old.pairs.iter().find(|pair| !new.has(&pair.name)) {
                let text =
                    format!("the rule would also apply to `{}` in the set `{name}`", other.name);
                let help = format!("give it a set of its own: `{} ID: rule ..`", kind.word());
                return Err(Diagnostic::error("CRM0026", place, text).helping(help));
            }
            old.rules = new.rules;
        }
        old.score = new.score.or(old.score);
        new.pairs.into_iter().for_each(|pair| old.put(pair));
        Ok(())
    })
}

/// Reads a whole text into a session. Session commands in the text are refused.
///
/// # Errors
/// Returns all problems of the text.
pub fn read(file: &str, text: &str, session: &mut Session) -> Result<(), Vec<Diagnostic>> {
    session.feed(file, text);
    let mut wrong = Vec::new();
    while let Some(event) = session.next_event().or_else(|| session.end()) {
        match event {
            Event::Changed => {}
            Event::Refused(error) => wrong.push(*error),
            Event::Verb(verb) => wrong.push(
                *Diagnostic::error("CRM0002", &verb.place, format!("`{}` is a command", verb.name))
                    .helping("only statements can stand here"),
            ),
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

/// Reads the statements that [`super::to_xml`] has put into comments.
pub(super) fn from_comments(text: &str) -> (Cib, Vec<Diagnostic>) {
    let mut session = Session::for_file();
    let wrong = read("", text, &mut session).err().unwrap_or_default();
    (session.finish().0, wrong)
}

/// Converts the element of the statement `xml` to text.
pub(super) fn xml_as_text(element: &str) -> Result<String, String> {
    let cib = xml::load(element, from_comments).map_err(|mut wrong| wrong.swap_remove(0).text)?.cib;
    if cib.keys().len() - cib.resource_ids().len() + cib.resources.len() > 1 {
        return Err("this is more than one object: read it with `load update FILE`".to_owned());
    }
    Ok(show(&cib))
}
