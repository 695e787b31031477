//! `crm report`: writes a file for support with the status, the configuration and its history, and
//! the logs. Passwords are replaced; keys and tokens are never read.

use crate::args::ReportArgs;
use crate::clock::sortable;
use crate::fail::Fail;
use crate::files::random;
use crate::shell::Shell;
use crate::status::picture::Picture;
use crate::status::text::{Grouping, render};
use crate::{cluster, doctor, volume};
use anyhow::Context;
use crm_core::cib::Cib;
use crm_core::fencing::is_secret;
use crm_core::secret::{embedded, plain_texts, plain_values};
use crm_core::store::REVISIONS_KEPT;
use crm_core::text::show;
use regex::Regex;
use std::collections::BTreeSet;
use std::fs::{DirBuilder, OpenOptions};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Stands for a password.
const MASK: &str = "***";
/// Shorter passwords are replaced only after their name, because they are parts of many words.
const SHORT: usize = 4;

/// The content of the file.
#[derive(Debug, Default)]
struct Report {
    /// Name and text of each part.
    parts: Vec<(&'static str, String)>,
    /// What could not be read, and why.
    left_out: Vec<String>,
    /// The passwords in the configuration and its history.
    secrets: BTreeSet<String>,
    /// Names of further parameters to hide.
    patterns: Vec<Regex>,
}

/// Carries out the command.
pub(crate) fn run(shell: &mut Shell<'_>, args: &ReportArgs) -> Result<(), Fail> {
    let mut report = Report::default();
    for text in &args.patterns {
        let wrong = |error| Fail::refused(format!("`{text}` is not a regular expression: {error}"));
        report.patterns.push(Regex::new(&format!("^(?:{text})$")).map_err(wrong)?);
    }
    report.log(shell, &args.from, args.to.as_deref())?;
    if let Some(file) = &args.log {
        match crm_host::input::read(file) {
            Ok(bytes) => report.parts.push(("other.log", String::from_utf8_lossy(&bytes).into())),
            Err(error) => report.left_out.push(format!("{} ({error})", file.display())),
        }
    }
    let me = match report.cluster(shell) {
        Ok(me) => me,
        Err(fail) => {
            report.left_out.push(format!("status, configuration and volumes ({fail})"));
            "node".to_owned()
        }
    };
    report.parts.push(("doctor.txt", doctor::report(shell)));
    report.parts.push(("versions.txt", versions(shell)));
    let now = jiff::Timestamp::now().to_zoned(shell.zone.clone());
    let name = format!("crm-report-{me}-{}", now.strftime("%Y%m%d-%H%M%S"));
    let file = args.file.clone().unwrap_or_else(|| PathBuf::from(format!("{name}.tar.gz")));
    report.write(shell, &name, &file)?;
    shell.ui.data(&file.display().to_string());
    shell.ui.say("left out: passwords, keys and tokens; the logs of other nodes");
    for what in &report.left_out {
        shell.ui.say(&format!("left out: {what}"));
    }
    Ok(())
}

impl Report {
    /// Adds the log of the daemons since a time.
    fn log(&mut self, shell: &Shell<'_>, from: &str, to: Option<&str>) -> Result<(), Fail> {
        match crate::inspect::history::journal(shell, from, to) {
            Ok(text) if text.lines().any(|line| !line.starts_with("--")) => {
                self.parts.push(("daemons.log", text));
            }
            Ok(_) => self.left_out.push("the daemons' log (systemd has none of this time)".into()),
            Err(error) if error.to_string().contains("parse timestamp") => {
                return Err(Fail::with_remedy(
                    format!(
                        "`{}` is not a time",
                        to.filter(|to| error.to_string().ends_with(to)).unwrap_or(from)
                    ),
                    "write `-f 2h`, `-f yesterday` or `-f '2026-03-01 12:00'`",
                ));
            }
            Err(error) => self.left_out.push(format!("the daemons' log ({error})")),
        }
        Ok(())
    }

    /// Adds what the daemon knows. Returns the name of this node.
    fn cluster(&mut self, shell: &mut Shell<'_>) -> Result<String, Fail> {
        let mut status = shell.daemon.status()?;
        self.hide(Arc::make_mut(&mut status.state.cib));
        let picture = Picture::new(&status);
        self.parts.push(("status.txt", render(&picture, Grouping::ByResource, &shell.zone)));
        self.parts.push(("members.txt", cluster::text(&status, &shell.zone)));
        self.parts.push(("configuration.crm", show(&status.state.cib)));
        let history = self.history(shell, status.state.version)?;
        self.parts.push(("history.txt", history));
        match shell.daemon.volumes() {
            Ok(seen) => {
                let volumes = status.state.cib.volumes.iter();
                let text = volumes.map(|v| volume::text(&status, v, &seen)).collect();
                self.parts.push(("volumes.txt", text));
            }
            Err(fail) => self.left_out.push(format!("the volumes ({fail})")),
        }
        Ok(status.me.clone())
    }

    /// Lists who changed the configuration, when and how.
    fn history(&mut self, shell: &mut Shell<'_>, newest: u64) -> Result<String, Fail> {
        let oldest = newest.saturating_sub(REVISIONS_KEPT as u64);
        let mut text = String::new();
        for version in (oldest..=newest).rev() {
            let Some(mut revision) = shell.daemon.revision(version)? else { continue };
            self.hide(Arc::make_mut(&mut revision.cib));
            let when = sortable(revision.when_ms, &shell.zone);
            let (author, message) = (&revision.author, &revision.message);
            text.push_str(&format!("{version}  {when}  {author}  {message}\n"));
        }
        Ok(text)
    }

    /// Replaces the passwords in a configuration, and remembers them.
    fn hide(&mut self, cib: &mut Cib) {
        let ids: Vec<String> = cib.primitives().iter().map(|p| p.id.clone()).collect();
        for id in ids {
            let pairs = cib.primitive_mut(&id).into_iter().flat_map(|p| &mut p.params.pairs);
            let named = pairs.filter(|pair| self.patterns.iter().any(|p| p.is_match(&pair.name)));
            self.secrets.extend(named.filter_map(|pair| pair.value.replace(MASK.to_owned())));
        }
        for text in plain_texts(cib) {
            self.secrets.extend(embedded(text).map(str::to_owned));
        }
        for value in plain_values(cib) {
            self.secrets.extend(embedded(value).map(str::to_owned));
            self.secrets.insert(std::mem::replace(value, MASK.to_owned()));
        }
    }

    /// Returns the text without passwords: those of the configuration wherever they are, and all
    /// others after their name, as in `password=...`.
    fn masked(&self, text: &str) -> String {
        let mask = |word: &str| match word.split_once('=') {
            Some((name, value))
                if is_secret(name) || self.patterns.iter().any(|p| p.is_match(name)) =>
            {
                let end = value.strip_prefix(value.trim_end()).unwrap_or_default();
                format!("{name}={MASK}{end}")
            }
            _ => embedded(word).fold(word.to_owned(), |word, secret| word.replace(secret, MASK)),
        };
        let text: String = text.split_inclusive(char::is_whitespace).map(mask).collect();
        let long = self.secrets.iter().filter(|secret| secret.len() >= SHORT);
        long.fold(text, |text, secret| text.replace(secret.as_str(), MASK))
    }

    /// Writes all parts into a new compressed archive, which only its owner can read.
    fn write(&self, shell: &Shell<'_>, name: &str, file: &Path) -> Result<(), Fail> {
        let parent = format!("crm-report-{:016x}", random::nonzero()?);
        let parent = std::env::temp_dir().join(parent);
        DirBuilder::new().mode(0o700).create(&parent).context("create a temporary directory")?;
        let packed = self.pack(shell, &parent, name, file);
        std::fs::remove_dir_all(&parent).context("remove the temporary directory")?;
        packed
    }

    fn pack(&self, shell: &Shell<'_>, parent: &Path, name: &str, file: &Path) -> Result<(), Fail> {
        let folder = parent.join(name);
        std::fs::create_dir(&folder).context("create a directory for the report")?;
        for (part, text) in &self.parts {
            std::fs::write(folder.join(part), self.masked(text)).context("write the report")?;
        }
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(file).map_err(|e| {
            let why = format!("cannot create {}: {e}", file.display());
            Fail::with_remedy(why, "name another file: crm report FILE")
        })?;
        let (path, parent) = (file.display().to_string(), parent.display().to_string());
        // Without --force-local, tar takes a colon in the name for the end of a host's name.
        let args = ["--create", "--gzip", "--force-local", "--file"];
        let args = [&args[..], &[path.as_str(), "--directory", parent.as_str(), name]].concat();
        match (shell.hooks.run_program)("tar", &args) {
            Ok(_) => Ok(()),
            Err(error) => {
                std::fs::remove_file(file).context("remove the unfinished report")?;
                Err(Fail::refused(error.to_string()))
            }
        }
    }
}

/// Returns the versions of this program, the kernel and the distribution.
fn versions(shell: &Shell<'_>) -> String {
    let said = |program: &str, args: &[&str]| match (shell.hooks.run_program)(program, args) {
        Ok(text) => text,
        Err(error) => format!("{error}\n"),
    };
    let crm = env!("CARGO_PKG_VERSION");
    format!("crm {crm}\n{}{}", said("uname", &["-a"]), said("cat", &["/etc/os-release"]))
}

#[cfg(test)]
mod tests {
    use super::Report;
    use crate::test_bed::{Bed, Scratch};
    use crate::tests::fake_machine;
    use std::sync::Arc;

    #[test]
    fn a_report_has_everything_but_the_passwords() {
        let mut bed = Bed::seeded();
        bed.programs = fake_machine::run;
        let device = Arc::make_mut(&mut bed.state.cib).primitive_mut("nfs").unwrap();
        device.params.set("password", "geheim");
        device.params.set("options", "user=u,password=inside");
        device.description = Some("the password is geheim, or inside".to_owned());
        let file = Scratch::new("report.tar.gz", "");
        std::fs::remove_file(file.path()).unwrap();
        let (code, out, words) = bed.crm(&["report", "-f", "2h", &file.path()]);
        assert_eq!((code, out), (0, format!("{}\n", file.path())), "{words}");
        let text = std::fs::read_to_string(file.path()).unwrap();
        for part in [
            "== configuration.crm\n",
            "== daemons.log\ncrmd since -7200s\n",
            "== doctor.txt\n",
            "== history.txt\n",
            "== members.txt\ncluster lab",
            "== status.txt\n",
            "== versions.txt\ncrm ",
            "== volumes.txt\n",
            "password=***",
            "the password is ***",
            "crm configure",
        ] {
            assert!(text.contains(part), "no `{part}` in {text}");
        }
        assert!(!text.contains("geheim") && !text.contains("inside"), "{text}");
    }

    #[test]
    fn an_existing_file_and_a_wrong_time_are_refused() {
        let mut bed = Bed::new();
        bed.programs = fake_machine::run;
        let file = Scratch::new("old.tar.gz", "old");
        let (code, _, words) = bed.crm(&["report", &file.path()]);
        assert!(code == 1 && words.contains("name another file"), "{words}");
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), "old");
        let (code, _, words) = bed.crm(&["report", "-f", "soon", "/nowhere/x.tar.gz"]);
        assert!(code == 1 && words.contains("`soon` is not a time"), "{words}");
    }

    #[test]
    fn passwords_are_found_by_value_and_by_name() {
        let mut report = Report::default();
        report.secrets.extend(["geheim".to_owned(), "abc".to_owned()]);
        let text = "login with geheim failed\npasswd=other ip=10.0.0.9\nabc";
        let masked = "login with *** failed\npasswd=*** ip=10.0.0.9\nabc";
        assert_eq!(report.masked(text), masked);
        assert_eq!(report.masked("-o user=u,password=old,ro"), "-o user=u,password=***,ro");
    }
}
