//! Asks `crm blockd` on its control socket, and reads its answers.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Time limit for an answer.
const LIMIT: Duration = Duration::from_secs(120);

/// Sends one request and returns the answer.
pub(crate) fn ask(socket: &Path, request: &str) -> Result<String, String> {
    let talk = || -> std::io::Result<String> {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        Ok(line.trim().to_owned())
    };
    talk().map_err(|e| format!("{}: {request}: {e}", socket.display()))
}

/// Returns the request that has only a volume as its argument.
pub(crate) fn request(verb: &str, volume: &str) -> String {
    format!(r#"{{"{verb}":{{"volume":"{volume}"}}}}"#)
}

/// The answer to `Status` for one volume with one peer.
#[derive(Debug)]
pub(crate) struct Status(pub(crate) String);

/// Returns the first number or word that has this key.
fn field<'a>(json: &'a str, key: &str) -> Option<&'a str> {
    let (_, rest) = json.split_once(&format!("\"{key}\":"))?;
    Some(rest.split([',', '}']).next()?.trim_matches('"'))
}

impl Status {
    /// Returns a field of this node's replica.
    pub(crate) fn own(&self, key: &str) -> Option<&str> {
        field(self.0.split_once("\"peers\":")?.0, key)
    }

    fn peer(&self, key: &str) -> Option<&str> {
        field(self.0.split_once("\"peers\":")?.1, key)
    }

    /// Returns a number of bytes from the state of the peer.
    pub(crate) fn bytes(&self, key: &str) -> Result<u64, String> {
        let number = self.peer(key).and_then(|text| text.parse().ok());
        number.ok_or_else(|| format!("no `{key}` in {}", self.0))
    }

    /// Returns whether both replicas are connected and have all data.
    pub(crate) fn in_sync(&self) -> bool {
        [self.own("disk"), self.peer("disk")] == [Some("UpToDate"); 2]
            && self.peer("connection") == Some("Connected")
            && self.peer("out_of_sync_bytes") == Some("0")
    }
}

#[cfg(test)]
mod tests {
    use super::Status;

    #[test]
    fn a_volume_is_in_sync_only_if_both_replicas_are() {
        let status = |own: &str, peer: &str| {
            let peer = format!(r#""connection":"Connected","disk":"{peer}","out_of_sync_bytes":0"#);
            Status(format!(r#"{{"Status":[{{"disk":"{own}","peers":[{{{peer}}}]}}]}}"#))
        };
        assert!(status("UpToDate", "UpToDate").in_sync());
        assert!(!status("UpToDate", "Diskless").in_sync());
        assert!(!status("Diskless", "UpToDate").in_sync());
        assert!(!Status(String::new()).in_sync());
    }
}
