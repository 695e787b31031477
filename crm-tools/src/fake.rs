//! A cluster for tests: the replicated state, without a daemon.

use crate::fail::Fail;
use crate::{Done, Environment, run};
use crm_core::cib::Role;
use crm_core::plan::Plan;
use crm_core::status::{ExecStatus, OpResult};
use crm_core::store::{Command, Member, State};
use crm_core::text::{Session, read};
use crm_proto::client::Daemon;
use crm_proto::connection::CallError;
use crm_proto::local::{Mode, NodeLine, Reply, Request, StatusReply};
use std::collections::{BTreeMap, BTreeSet};

/// A cluster of the nodes alpha and delta, as seen from alpha, which leads it.
pub(crate) struct Fake {
    pub(crate) state: State,
    /// The nodes that are offline.
    pub(crate) away: Vec<&'static str>,
    /// All requests so far.
    pub(crate) asked: Vec<Request>,
    pub(crate) environment: Environment,
}

impl Fake {
    /// Creates a cluster with this configuration.
    pub(crate) fn new(text: &str) -> Self {
        let mut state = State::default();
        state.apply(Command::Found { name: "lab".to_owned(), uuid: "u-1".to_owned() });
        for (raft_id, name) in [(1, "alpha"), (2, "delta")] {
            let member = Member::new(raft_id, format!("{name}:5406"));
            state.apply(Command::SetMember { name: name.to_owned(), member });
            state.status.nodes.entry(name.to_owned()).or_default().session = 1;
        }
        let mut session = Session::new(state.cib.as_ref().clone(), 1);
        read("t", text, &mut session).unwrap();
        let mut fake = Self {
            state,
            away: Vec::new(),
            asked: Vec::new(),
            environment: (Some("alpha".to_owned()), Some("db".to_owned()), None),
        };
        let (base, cib) = (fake.state.version, Box::new(session.cib().clone()));
        fake.commit(base, cib, "crm configure");
        fake
    }

    fn commit(&mut self, base: u64, cib: Box<crm_core::cib::Cib>, message: &str) -> Reply {
        let (author, message) = ("root@alpha".to_owned(), message.to_owned());
        let when_ms = 1_700_000_000_000;
        let command = Command::CommitCib { base, cib, author, message, when_ms };
        Reply::Outcome(self.state.apply(command))
    }

    /// Records an operation of a resource on a node.
    pub(crate) fn ran(&mut self, node: &str, resource: &str, op: &str, rc: i32) {
        let status = self.state.status.nodes.entry(node.to_owned()).or_default();
        let last = status.resources.values().filter_map(|h| h.last.as_ref()).map(|l| l.call_id);
        let call_id = last.max().unwrap_or(0) + 1;
        status.record(&OpResult {
            resource: resource.to_owned(),
            op: op.to_owned(),
            interval_ms: if op == "monitor" { 10_000 } else { 0 },
            rc,
            expected_rc: 0,
            status: ExecStatus::Complete,
            reason: if rc == 0 { String::new() } else { "went <away>".to_owned() },
            digest: 0,
            call_id,
            when_ms: 1_700_000_000_000,
            exec_ms: 12,
            peer: None,
            reloadable: None,
        });
        if let Some(history) = status.resources.get_mut(resource)
            && op == "promote"
        {
            history.role = Some(Role::Promoted);
        }
    }

    fn status(&self) -> StatusReply {
        let line = |name: &String| {
            let here = !self.away.contains(&name.as_str());
            let standby = self.state.in_standby(name);
            let address = String::new();
            let line = NodeLine { alive: here, online: here, standby, address, links: Vec::new() };
            (name.clone(), line)
        };
        StatusReply {
            me: "alpha".to_owned(),
            mode: Mode::Leader,
            leader: Some("alpha".to_owned()),
            quorate: true,
            voters: BTreeSet::new(),
            votes: None,
            waiting: None,
            standing: String::new(),
            generations: Vec::new(),
            reversions: BTreeMap::new(),
            version: "0.1.0".to_owned(),
            nodes: self.state.members.keys().map(line).collect(),
            witnesses: BTreeMap::new(),
            state: self.state.clone(),
            plan: Plan::default(),
            situation: None,
            busy: false,
            dead_after_ms: 1_000,
            now_ms: 1_700_000_100_000,
        }
    }

    fn attribute(&self, node: Option<String>, name: &str, transient: bool) -> Option<String> {
        let node = node.unwrap_or_else(|| "alpha".to_owned());
        let found = self.state.status.nodes.get(&node).and_then(|n| n.attrs.get(name)).cloned();
        found.or_else(|| {
            let node = self.state.cib.node(&node).filter(|_| !transient)?;
            node.attributes.get(name).map(str::to_owned)
        })
    }

    pub(crate) fn answer(&mut self, request: &Request) -> Result<Reply, CallError> {
        self.asked.push(request.clone());
        let set = |state: &mut State, node: &str, name: &str, value: &Option<String>| {
            let attrs = vec![(name.to_owned(), value.clone())];
            state.apply(Command::SetAttrs { node: node.to_owned(), session: None, attrs })
        };
        Ok(match request {
            Request::Status => Reply::Status(Box::new(self.status())),
            Request::Cib => {
                let (version, cib) = (self.state.version, std::sync::Arc::clone(&self.state.cib));
                Reply::Cib { version, cib }
            }
            Request::Commit { base, cib, message } => self.commit(*base, cib.clone(), message),
            Request::Edit { edits, message } => {
                let (author, message) = ("root".to_owned(), message.clone());
                let edits = edits.clone();
                let command = Command::Edit { edits, author, message, when_ms: 1 };
                Reply::Outcome(self.state.apply(command))
            }
            Request::Cleanup { resource, node } => {
                let (resource, node) = (resource.clone(), node.clone());
                Reply::Outcome(self.state.apply(Command::Cleanup { resource, node }))
            }
            Request::SetAttr { name, value } => {
                set(&mut self.state, "alpha", name, value);
                Reply::Waited { idle: true }
            }
            Request::SetNodeAttr { node, name, value } => {
                Reply::Outcome(set(&mut self.state, node, name, value))
            }
            Request::GetAttr { node, name, transient } => {
                Reply::Attr(self.attribute(node.clone(), name, *transient))
            }
            Request::WaitIdle { .. } => Reply::Waited { idle: true },
            other => panic!("not asked in tests: {other:?}"),
        })
    }

    /// Runs a tool. The words of the line are separated by blanks.
    pub(crate) fn call(&mut self, line: &str) -> Done {
        let mut words = line.split(' ').map(str::to_owned);
        let name = words.next().unwrap();
        let environment = self.environment.clone();
        run(&name, &words.collect::<Vec<_>>(), environment, self)
    }

    /// Runs a tool that must succeed without a message, and returns its output.
    pub(crate) fn out(&mut self, line: &str) -> String {
        let done = self.call(line);
        assert_eq!((done.code, done.err.as_str()), (0, ""), "{line}");
        done.out
    }

    /// Runs a tool that must fail with this exit code, and returns its message.
    pub(crate) fn fails(&mut self, line: &str, code: u8) -> String {
        let done = self.call(line);
        assert_eq!(done.code, code, "{line}: {}{}", done.out, done.err);
        assert!(done.err.starts_with(line.split(' ').next().unwrap()), "{}", done.err);
        done.err
    }
}

impl Daemon<Fail> for Fake {
    fn call(&mut self, request: &Request) -> Result<Reply, CallError> {
        self.answer(request)
    }

    fn stream(
        &mut self,
        request: &Request,
        _: Option<std::time::Instant>,
        each: &mut dyn FnMut(Reply) -> bool,
    ) -> Result<(), CallError> {
        each(self.answer(request)?);
        Ok(())
    }
}
