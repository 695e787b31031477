//! `crm status --check`: one line and an exit code for monitoring systems.

use super::patience::ask;
use super::picture::Picture;
use crate::shell::Shell;
use crm_operations::problem::check::verdict;

/// Prints the line and sets the exit code: 0 well, 1 warning, 2 critical, 3 unknown.
pub(super) fn run(shell: &mut Shell<'_>) {
    let (exit, line) = match ask(shell) {
        Ok(reply) => verdict(&Picture::new(&reply), &shell.zone),
        Err(fail) => (3, format!("CLUSTER UNKNOWN: {fail}").replace('\n', " ")),
    };
    shell.ui.data(&line);
    shell.options.exit = exit;
}

#[cfg(test)]
mod tests {
    use crate::test_bed::Bed;
    use crm_core::cib::Role;
    use crm_proto::local::Mode;

    fn check(bed: &mut Bed) -> (u8, String) {
        let (code, out, said) = bed.crm(&["status", "--check"]);
        assert_eq!(said, "");
        (code, out)
    }

    fn bed() -> Bed {
        let mut bed = Bed::new();
        assert_eq!(bed.crm(&["configure", "primitive", "web", "Dummy"]).0, 0);
        bed.runs("alpha", "web", Role::Started);
        bed
    }

    #[test]
    fn the_exit_code_says_how_bad_it_is() {
        let mut bed = bed();
        let well = "CLUSTER OK: 2 nodes online, 1 resource instance running\n";
        assert_eq!(check(&mut bed), (0, well.to_owned()));
        assert_eq!(bed.crm(&["node", "standby", "delta"]).0, 0);
        assert_eq!(check(&mut bed), (1, "CLUSTER WARNING: node delta: standby\n".to_owned()));
        bed.runs("alpha", "web", Role::Stopped);
        let down = "CLUSTER CRITICAL: resource web: not running; node delta: standby\n";
        assert_eq!(check(&mut bed), (2, down.to_owned()));
        // Without --check, the exit code stays 0.
        assert_eq!(bed.crm(&["status"]).0, 0);
        // What is stopped on purpose is well.
        assert_eq!(bed.crm(&["resource", "stop", "web"]).0, 0);
        assert_eq!(check(&mut bed).0, 1);
    }

    #[test]
    fn a_log_that_went_back_is_a_warning_until_it_has_caught_up() {
        use crm_proto::local::ReversionLine;
        let mut bed = bed();
        bed.reversions.insert("delta".to_owned(), ReversionLine { caught_up_ms: None });
        let warning = "CLUSTER WARNING: the log of delta went back and has not caught up\n";
        assert_eq!(check(&mut bed), (1, warning.to_owned()));
        bed.reversions.insert("delta".to_owned(), ReversionLine { caught_up_ms: Some(1 << 40) });
        assert_eq!(check(&mut bed).0, 0);
        let (_, shown, _) = bed.crm(&["cluster", "status"]);
        let told = "the log of delta went back and caught up after its start at 2004-11-0";
        assert!(shown.contains(told), "{shown}");
    }

    #[test]
    fn without_quorum_it_is_critical() {
        let mut bed = bed();
        bed.mode = Mode::Alone;
        let (code, line) = check(&mut bed);
        assert!(code == 2 && line.starts_with("CLUSTER CRITICAL: no quorum; "), "{line}");
        assert_eq!(line.lines().count(), 1);
        bed.down = true;
        let (code, line) = check(&mut bed);
        assert!(code == 3 && line.starts_with("CLUSTER UNKNOWN: "), "{line}");
    }

    #[test]
    fn options_and_words_of_crm_mon_are_taken_or_refused_clearly() {
        let mut bed = bed();
        let plain = bed.crm(&["status"]).1;
        for words in ["-1rf", "-1 -R", "-frR1", "full", "inactive verbose"] {
            let line = format!("status {words}");
            assert_eq!(bed.crm(&line.split(' ').collect::<Vec<_>>()).1, plain, "{words}");
        }
        let (_, with, _) = bed.crm(&["status", "-1rA"]);
        assert!(with.starts_with(&plain) && with.contains("Node Attributes:"), "{with}");
        for word in ["xml", "html", "brief"] {
            let (code, out, said) = bed.crm(&["status", word]);
            assert!(code == 1 && out.is_empty() && said.contains("is not supported"), "{said}");
        }
    }
}
