//! Types the commands of a page of the manual on machines, in their order.

use anyhow::{Context, Result, ensure};
use crm_integration::machines::Machines;
use crm_integration::manual::{Typed, all_commands};
use crm_integration::say;
use std::collections::VecDeque;

/// The directory of the manual.
pub(crate) const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs");

/// What the machines have in place of the examples, and answers to questions.
const INSTEAD: &[(&str, &str)] = &[
    ("/dev/vg/r0", "/dev/sdb"),
    (" 200G", " 128M"),
    (" 10G", " 128M"),
    ("crm create nfs", "crm create nfs --yes"),
    ("apt install ./crm_0.1.0_amd64.deb", "apt -y install --reinstall /lab/crm.deb"),
    ("apt install ./crm_0.2.0_amd64.deb", "apt -y install --reinstall /lab/crm.deb"),
    ("apt remove", "apt -y remove"),
];

/// A page whose commands are being typed.
pub(crate) struct Reader<'a> {
    machines: &'a Machines,
    left: VecDeque<Typed>,
    /// What `crm cluster token` has printed last.
    token: String,
}

impl<'a> Reader<'a> {
    /// Opens a page. `instead` has further replacements in its commands.
    pub(crate) fn open(
        machines: &'a Machines,
        page: &str,
        instead: &[(&str, &str)],
    ) -> Result<Self> {
        let text = std::fs::read_to_string(format!("{DOCS}/{page}")).context(page.to_owned())?;
        let text =
            INSTEAD.iter().chain(instead).fold(text, |text, (old, new)| text.replace(old, new));
        Ok(Self { machines, left: all_commands(&text).into(), token: String::new() })
    }

    /// Types the next command.
    pub(crate) fn next(&mut self) -> Result<()> {
        let Typed { node, command } = self.left.pop_front().context("no command is left")?;
        say(&format!("{node}# {command}"));
        let script = format!("cd /root\n{}", command.replace("TOKEN", &self.token));
        let output = self.machines.run(&node, &script)?;
        if command.starts_with("crm cluster token") {
            self.token = output;
        }
        Ok(())
    }

    /// Types the commands before the next one that contains `text`.
    pub(crate) fn up_to(&mut self, text: &str) -> Result<()> {
        let found = self.left.iter().position(|typed| typed.command.contains(text));
        (0..found.with_context(|| format!("no command has `{text}`"))?)
            .try_for_each(|_| self.next())
    }

    /// Like [`Self::up_to`], and leaves that command out.
    pub(crate) fn skip(&mut self, text: &str) -> Result<()> {
        self.up_to(text)?;
        self.left.pop_front();
        Ok(())
    }

    /// Like [`Self::up_to`]. That command has to print something, and to run until it is ended.
    pub(crate) fn interrupt(&mut self, text: &str) -> Result<()> {
        self.up_to(text)?;
        let Typed { node, command } = self.left.pop_front().context("no command is left")?;
        let output = self
            .machines
            .run(&node, &format!("(timeout 3 {command}\n) && false || [ $? = 124 ]"))?;
        ensure!(!output.is_empty(), "`{command}` printed nothing");
        Ok(())
    }

    /// Leaves out the commands before the next one that contains `text`.
    pub(crate) fn leave_out_before(&mut self, text: &str) {
        while self.left.pop_front_if(|typed| !typed.command.contains(text)).is_some() {}
    }

    /// Types the remaining commands.
    pub(crate) fn finish(mut self) -> Result<()> {
        (0..self.left.len()).try_for_each(|_| self.next())
    }
}
