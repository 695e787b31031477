//! Sets up volumes through the control sockets of their daemons.

use crate::blockd::request;
use crate::exec::{pause, say};
use std::time::{Duration, Instant};

/// The names of the nodes. The first one is the primary.
pub(super) const NODES: [&str; 3] = ["alpha", "delta", "gamma"];
/// Time limit for a change of state.
const LIMIT: Duration = Duration::from_secs(120);

/// A volume whose disks are empty.
pub(super) struct Volume {
    pub(super) name: String,
    pub(super) size: u64,
    pub(super) device: String,
    /// The disk of each node.
    pub(super) disks: Vec<String>,
}

/// The daemons of some nodes, which are numbered as in [`NODES`].
pub(super) trait Daemons {
    /// Returns the number of nodes.
    fn count(&self) -> usize;

    /// Returns how many of the last nodes have far replicas.
    fn far(&self) -> usize {
        0
    }

    /// Returns a node's `HOST:PORT` on each link.
    fn addresses(&self, node: usize) -> Vec<String>;

    /// Sends one request and returns the answer.
    fn ask(&self, node: usize, request: &str) -> Result<String, String>;

    /// Has a request carried out.
    fn order(&self, node: usize, request: &str) -> Result<(), String> {
        let answer = self.ask(node, request)?;
        if answer == "\"Ok\"" { Ok(()) } else { Err(format!("{request}: {answer}")) }
    }

    /// Sends each node its `Members` request. Returns false if the build does not know it.
    fn admit(&self, requests: &[String]) -> Result<bool, String> {
        for (node, request) in requests.iter().enumerate().take(self.count()) {
            match self.order(node, request) {
                Err(why) if node == 0 && why.contains(r#""code":"invalid""#) => {
                    let answer = why.trim_start_matches(request.as_str());
                    say(&format!("this build does not encrypt{answer:.100}"));
                    return Ok(false);
                }
                other => other?,
            }
        }
        Ok(true)
    }

    /// Defines a volume on all nodes and starts it.
    fn create(&self, volume: &Volume) -> Result<(), String> {
        let Volume { name, size, device, disks } = volume;
        let replica = |(node, (name, disk))| {
            let all: Vec<String> = self.addresses(node);
            let (address, links) = (&all[0], &all[1..]);
            format!(
                r#"{{"node":"{name}","address":{address:?},"links":{links:?},"disk":{disk:?}}}"#
            )
        };
        let replicas: Vec<String> = NODES.iter().zip(disks).enumerate().map(replica).collect();
        for (node, me) in NODES.iter().enumerate().take(self.count()) {
            let fields = [
                format!(r#""name":"{name}","size_bytes":{size},"device":"{device}","me":"{me}""#),
                format!(r#""replicas":[{}],"day0":1,"assume_clean":true"#, replicas.join(",")),
                format!(r#""far":{:?}"#, &NODES[self.count() - self.far()..self.count()]),
            ];
            self.order(node, &format!(r#"{{"Define":{{{}}}}}"#, fields.join(",")))?;
            self.order(node, &request("Up", name))?;
        }
        Ok(())
    }

    /// Returns the state of a volume on the first node.
    fn status(&self, volume: &str) -> Result<String, String> {
        self.ask(0, &request("Status", volume))
    }

    /// Waits until the state of a volume on the first node passes a test.
    fn until(&self, volume: &str, what: &str, test: impl Fn(&str) -> bool) -> Result<(), String> {
        let until = Instant::now() + LIMIT;
        loop {
            let status = self.status(volume)?;
            if test(&status) {
                return Ok(());
            }
            if Instant::now() > until {
                return Err(format!("not {what} after {LIMIT:?}: {status}"));
            }
            pause(Duration::from_millis(20));
        }
    }

    /// Waits until all replicas are in sync, over links that are up and encrypted as stated.
    fn settle(&self, volume: &str, encrypted: bool) -> Result<(), String> {
        let what = format!("in sync and {}", privacy(encrypted));
        // A far replica is outdated at best.
        let near = |status: &str| status.replacen("Outdated", "UpToDate", self.far());
        self.until(volume, &what, |status| is_settled(&near(status), self.count(), encrypted))
    }

    /// Makes the first node primary, once the volume has settled.
    fn promote(&self, volume: &str, encrypted: bool) -> Result<(), String> {
        self.settle(volume, encrypted)?;
        self.order(0, &format!(r#"{{"Promote":{{"volume":"{volume}","lost":[]}}}}"#))
    }
}

/// Returns the label of figures that were measured with or without encryption.
pub(super) const fn privacy(encrypted: bool) -> &'static str {
    if encrypted { "encrypted" } else { "not encrypted" }
}

fn is_settled(status: &str, replicas: usize, encrypted: bool) -> bool {
    let count = |text: &str| status.matches(text).count();
    let peers = replicas - 1;
    count(r#""disk":"UpToDate""#) == replicas
        && count(r#""connection":"Connected""#) == peers
        && count(r#""out_of_sync_bytes":0,"#) == peers
        && count(r#""up":false"#) == 0
        && count(&format!(r#""encrypted":{}"#, !encrypted)) == 0
        && (!encrypted || count(r#""links":[{"#) == peers)
}

#[cfg(test)]
mod tests {
    use super::is_settled;

    #[test]
    fn a_volume_counts_as_encrypted_only_if_every_link_says_so() {
        let status = |links: &str| {
            let peer = r#""connection":"Connected","disk":"UpToDate","out_of_sync_bytes":0"#;
            format!(r#"{{"up":true,"disk":"UpToDate","peers":[{{{peer},"why":null{links}}}]}}"#)
        };
        let links = |second: bool| {
            status(&format!(r#","links":[{{"encrypted":true}},{{"encrypted":{second}}}]"#))
        };
        assert!(is_settled(&links(true), 2, true));
        assert!(!is_settled(&links(true), 2, false));
        assert!(!is_settled(&links(true), 3, true));
        assert!(!is_settled(&links(false), 2, true));
        assert!(!is_settled(&status(""), 2, true));
        assert!(is_settled(&status(""), 2, false));
    }
}
