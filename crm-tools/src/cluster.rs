//! What the tools need on top of the client of `crmd`: this node's name, and changes that are tried
//! again.

use crate::fail::{Fail, settled};
use crate::options::Options;
use crm_core::cib::Cib;
use crm_core::store::Edit;
use crm_proto::client::{ClientError, Daemon};
use crm_proto::local::{Reply, Request};

/// How often a change of the configuration is made again after others have changed it meanwhile.
const ATTEMPTS: usize = 20;

/// The cluster, as a tool sees it.
pub(crate) struct Cluster<'a> {
    /// Its daemon on this node.
    pub(crate) daemon: &'a mut dyn Daemon<Fail>,
    /// The name of this node, if an agent calls the tool.
    me: Option<String>,
    /// The tool, for the log of changes.
    tool: &'static str,
}

impl<'a> Cluster<'a> {
    pub(crate) fn new(
        daemon: &'a mut dyn Daemon<Fail>,
        me: Option<String>,
        tool: &'static str,
    ) -> Self {
        Self { daemon, me, tool }
    }

    /// Returns the name of this node.
    pub(crate) fn me(&mut self) -> Result<String, Fail> {
        if let Some(me) = &self.me {
            return Ok(me.clone());
        }
        let me = self.daemon.status()?.me;
        self.me = Some(me.clone());
        Ok(me)
    }

    /// Returns the node that a call names, or else this one.
    pub(crate) fn node_or_me(&mut self, options: &Options) -> Result<String, Fail> {
        options.get("node").map_or_else(|| self.me(), |node| Ok(node.to_owned()))
    }

    /// Changes the configuration. If others change it at the same time, `change` is called again
    /// with the new one. Nothing is written if `change` leaves it as it is.
    pub(crate) fn amend(
        &mut self,
        mut change: impl FnMut(&mut Cib) -> Result<(), Fail>,
    ) -> Result<(), Fail> {
        self.amend_at(|_, cib| change(cib))
    }

    /// As [`Self::amend`], with the version of the configuration.
    pub(crate) fn amend_at(
        &mut self,
        mut change: impl FnMut(u64, &mut Cib) -> Result<(), Fail>,
    ) -> Result<(), Fail> {
        for _ in 0..ATTEMPTS {
            let (base, before) = self.daemon.cib()?;
            let mut cib = before.clone();
            change(base, &mut cib)?;
            if cib == before {
                return Ok(());
            }
            if settled(self.daemon.commit(base, cib, self.tool.to_owned(), false)?)?.is_some() {
                return Ok(());
            }
        }
        Err(Fail::refused(format!(
            "others have changed the configuration {ATTEMPTS} times meanwhile: try again"
        )))
    }

    /// Sets or removes a permanent attribute of a node.
    pub(crate) fn set_permanent(
        &mut self,
        node: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Fail> {
        let (node, name, value) = (node.to_owned(), name.to_owned(), value.map(str::to_owned));
        let edits = vec![Edit::NodeAttr { node, name, value }];
        self.change(&Request::Edit { edits, message: self.tool.to_owned() })
    }

    /// Sets or removes an attribute that is gone when the node's daemon starts again.
    pub(crate) fn set_transient(
        &mut self,
        node: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<(), Fail> {
        let (name, value) = (name.to_owned(), value.map(str::to_owned));
        let request = if self.me()? == node {
            Request::SetAttr { name, value }
        } else {
            // The log accepts any name here.
            let (_, cib) = self.daemon.cib()?;
            Request::SetNodeAttr { node: known(&cib, node)?.to_owned(), name, value }
        };
        self.change(&request)
    }

    /// Sends a request that changes something.
    pub(crate) fn change(&mut self, request: &Request) -> Result<(), Fail> {
        match self.daemon.ask(request)? {
            Reply::Outcome(outcome) => settled(outcome).map(drop),
            // The reply to `SetAttr`.
            Reply::Waited { .. } | Reply::Attr(_) => Ok(()),
            _ => Err(Fail::unexpected()),
        }
    }
}

/// Returns the name of a configured node.
///
/// # Errors
/// No node has this name.
pub(crate) fn known<'n>(cib: &Cib, name: &'n str) -> Result<&'n str, Fail> {
    let found = (cib.node(name).is_some() || cib.is_remote_node(name)).then_some(name);
    found.ok_or_else(|| {
        let names: Vec<&str> = cib.nodes.iter().map(|node| node.name.as_str()).collect();
        Fail::no_such(format!("no node is called `{name}`; there are {}", names.join(", ")))
    })
}
