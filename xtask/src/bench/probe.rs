//! Detects which node answers at the service address. The probe asks every 10 ms from the client's
//! namespace, with the same code for both clusters.
//!
//! This executable runs as three small processes: `echo NAME` in each node, `probe` beside the
//! client, and `spin` as a CPU hog.

use crate::exec::{command, myself, pause};
use std::io::{BufRead, BufReader, Write};
use std::net::UdpSocket;
use std::os::unix::process::parent_id;
use std::process::{Child, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The service address that both clusters move.
pub(crate) const VIP: &str = "192.168.7.200";
/// UDP port where the nodes answer with their names.
const PORT: u16 = 7777;
/// Interval between two requests.
const STEP: Duration = Duration::from_millis(10);
/// A gap between answers that is longer than this, in seconds, is reported.
const SILENCE: f64 = 0.05;

/// Interval at which the probe checks whether its parent still runs when no answers arrive.
const LOOK: Duration = Duration::from_secs(1);

/// Returns the seconds since 1970, a clock that all processes of a machine share.
pub(crate) fn now() -> Result<f64, String> {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map(|time| time.as_secs_f64()).map_err(|e| format!("the clock is before 1970: {e}"))
}

/// Runs the hidden subcommand `echo`: answers every datagram with the node's name until the node
/// ends.
pub(crate) fn echo(name: &str) -> Result<(), String> {
    let text = |e: std::io::Error| format!("echo: {e}");
    let socket = UdpSocket::bind(("0.0.0.0", PORT)).map_err(text)?;
    let mut bytes = [0; 16];
    loop {
        let (_, from) = socket.recv_from(&mut bytes).map_err(text)?;
        // The sender may be unreachable at the moment. It will ask again.
        drop(socket.send_to(name.as_bytes(), from));
    }
}

/// Runs the hidden subcommand `probe`. It prints a line `SECONDS NAME SECONDS` when another node
/// than before answers, or when an answer follows a gap: the time of the answer, the node, and the
/// time of the answer before it (0: none).
pub(crate) fn probe() -> Result<(), String> {
    let text = |e: std::io::Error| format!("probe: {e}");
    let parent = parent_id();
    let socket = UdpSocket::bind(("0.0.0.0", 0)).map_err(text)?;
    socket.set_read_timeout(Some(LOOK)).map_err(text)?;
    let asker = socket.try_clone().map_err(text)?;
    std::thread::spawn(move || {
        loop {
            // Sending fails while no node has the address. This is what the probe measures.
            drop(asker.send_to(b"?", (VIP, PORT)));
            pause(STEP);
        }
    });
    let (mut bytes, mut who, mut last) = ([0; 64], String::new(), 0.0);
    while parent_id() == parent {
        let Ok((length, _)) = socket.recv_from(&mut bytes) else { continue };
        let at = now()?;
        let name = String::from_utf8_lossy(bytes.get(..length).unwrap_or_default()).into_owned();
        if name != who || at - last > SILENCE {
            writeln!(std::io::stdout(), "{at:.6} {name} {last:.6}").map_err(text)?;
            who = name;
        }
        last = at;
    }
    Ok(())
}

/// Runs the hidden subcommand `spin`: uses a whole core until its parent has ended.
pub(crate) fn spin() -> Result<(), String> {
    let parent = parent_id();
    let mut number = 0_u64;
    loop {
        number = std::hint::black_box(number.wrapping_add(1));
        if number.trailing_zeros() >= 24 && parent_id() != parent {
            return Ok(());
        }
    }
}

/// An answer from another node than before, or after a gap.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Answer {
    /// Time of the answer, in seconds since 1970.
    pub(crate) at: f64,
    /// The node that answered.
    pub(crate) name: String,
    /// Time of the answer before this one. 0 if there was none.
    pub(crate) before: f64,
}

fn understand(line: &str) -> Option<Answer> {
    let mut words = line.split(' ');
    let at = words.next()?.parse().ok()?;
    let name = words.next()?.to_owned();
    let before = words.next()?.parse().ok()?;
    Some(Answer { at, name, before })
}

type Heard = (Mutex<Vec<Answer>>, Condvar);

/// The running probe. It ends when this value is dropped.
pub(crate) struct Probe {
    child: Child,
    heard: Arc<Heard>,
}

impl Probe {
    /// Starts the probe in the network namespace of the process `client`.
    pub(crate) fn start(client: u32) -> Result<Self, String> {
        let mut nsenter = command("nsenter");
        nsenter
            .args(["-t", &client.to_string(), "-n", "--"])
            .arg(myself()?)
            .args(["bench", "probe"]);
        nsenter.stdin(Stdio::null()).stdout(Stdio::piped());
        let mut child = nsenter.spawn().map_err(|e| format!("start the probe: {e}"))?;
        let out = child.stdout.take().ok_or("the probe has no output")?;
        let heard: Arc<Heard> = Arc::default();
        let notes = Arc::clone(&heard);
        std::thread::spawn(move || {
            let lines = BufReader::new(out).lines().map_while(Result::ok);
            for answer in lines.filter_map(|line| understand(&line)) {
                lock(&notes.0).push(answer);
                notes.1.notify_all();
            }
        });
        Ok(Self { child, heard })
    }

    /// Returns the node that answered last.
    pub(crate) fn last(&self) -> Option<String> {
        lock(&self.heard.0).last().map(|answer| answer.name.clone())
    }

    /// Counts how often the answering node changed or a gap ended since `at`.
    pub(crate) fn changes_since(&self, at: f64) -> usize {
        lock(&self.heard.0).iter().filter(|answer| answer.at > at).count()
    }

    /// Waits for the first answer after `after` from another node than `except`.
    pub(crate) fn wait(&self, after: f64, except: &str, limit: Duration) -> Result<Answer, String> {
        let fits = |answer: &&Answer| answer.at > after && answer.name != except;
        let end = Instant::now() + limit;
        let mut heard = lock(&self.heard.0);
        loop {
            if let Some(answer) = heard.iter().find(fits) {
                return Ok(answer.clone());
            }
            let left = end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(format!("{VIP} did not answer elsewhere within {limit:?}"));
            }
            let woken = self.heard.1.wait_timeout(heard, left);
            heard = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }
}

fn lock(heard: &Mutex<Vec<Answer>>) -> MutexGuard<'_, Vec<Answer>> {
    heard.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Drop for Probe {
    fn drop(&mut self) {
        stop(&mut self.child);
    }
}

/// Kills a child process and reaps it. It may have ended already.
pub(crate) fn stop(child: &mut Child) {
    drop(child.kill());
    drop(child.wait());
}

#[cfg(test)]
mod tests {
    use super::{Answer, understand};

    #[test]
    fn a_line_of_the_probe_is_when_who_and_when_before() {
        let answer = Answer { at: 12.5, name: "delta".to_owned(), before: 11.25 };
        assert_eq!(understand("12.500000 delta 11.250000"), Some(answer));
        assert_eq!(understand("12.5 delta"), None);
    }
}
