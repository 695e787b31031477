//! `crm __manual`: prints the manual page, which has the help texts of all commands. `crm
//! __commands` prints the list for `docs/reference/commands.md`.

use clap::Command;

/// Columns of the texts, so that they fit a terminal of 80 with the indentation of `man`.
const WIDTH: usize = 72;

/// Returns the manual page in the format of `man(7)`.
pub(crate) fn page(tree: Command) -> String {
    let mut tree = super::groups::grouped(tree, Some(WIDTH)).term_width(WIDTH);
    tree.build();
    let about = tree.get_about().map(ToString::to_string).unwrap_or_default();
    let version = tree.get_version().unwrap_or_default();
    let mut page = format!(
        ".TH CRM 1 \"\" \"crm {version}\" \"User Commands\"\n\
         .SH NAME\n\
         crm, crmx \\- {about}\n\
         .SH DESCRIPTION\n"
    );
    page += &verbatim(&tree.render_long_help().to_string());
    page += ".SH COMMANDS\n";
    add_below(&mut tree, &mut page);
    page
}

/// Adds the help of all commands below `command`.
fn add_below(command: &mut Command, page: &mut String) {
    for below in command.get_subcommands_mut().filter(|below| !below.is_hide_set()) {
        let help = below.render_long_help().to_string();
        let name = below.get_bin_name().unwrap_or_else(|| below.get_name());
        *page += &format!(".SS \"{name}\"\n{}", verbatim(&help));
        add_below(below, page);
    }
}

/// Returns a page of the manual with a line for each command.
pub(crate) fn table(mut tree: Command) -> String {
    tree.build();
    let mut page = String::from(
        "# Commands\n\n\
         `crm COMMAND --help` has the options and examples. This page is made from the same texts.\n",
    );
    for group in tree.get_subcommands_mut().filter(|group| !group.is_hide_set()) {
        page += &format!("\n## crm {}\n\n", group.get_name());
        page += "| command | what it does |\n|---|---|\n";
        add_rows(group, &mut page);
    }
    page
}

/// Adds a row for the command, or for each command below it.
fn add_rows(command: &mut Command, page: &mut String) {
    if command.get_subcommands().all(Command::is_hide_set) {
        let usage = command.render_usage().to_string();
        let usage = usage.trim_start_matches("Usage: ").replace('|', "\\|");
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        // Some commands have several forms.
        let forms: Vec<String> = usage.lines().map(|form| format!("`{}`", form.trim())).collect();
        *page += &format!("| {} | {} |\n", forms.join("<br>"), about.replace('|', "\\|"));
        return;
    }
    for below in command.get_subcommands_mut().filter(|below| !below.is_hide_set()) {
        add_rows(below, page);
    }
}

/// Returns the request to show a text as it is. A backslash, a hyphen, and a dot or quote at the
/// start of a line have a meaning of their own in this format.
fn verbatim(text: &str) -> String {
    let mut out = String::from(".nf\n");
    for line in text.trim_end().lines() {
        let line = line.replace('\\', "\\e").replace('-', "\\-");
        out += if line.starts_with(['.', '\'']) { "\\&" } else { "" };
        out = out + &line + "\n";
    }
    out + ".fi\n"
}

#[cfg(test)]
mod tests {
    use super::verbatim;
    use crate::test_bed::Bed;

    #[test]
    fn the_page_has_the_help_of_each_command() {
        let (code, page, said) = Bed::new().crm(&["__manual"]);
        assert_eq!((code, said.as_str()), (0, ""));
        assert!(page.starts_with(".TH CRM 1 "), "{page}");
        for text in [
            ".SS \"crm node standby\"\n.nf\nMove all resources off",
            ".SS \"crm cluster token\"\n",
            "Usage: crm volume create ",
            "\\-\\-timeout <TIME>",
        ] {
            assert!(page.contains(text), "{text}");
        }
        let requests = [".TH", ".SH", ".SS", ".nf", ".fi"];
        let known = |line: &&str| requests.iter().any(|request| line.starts_with(request));
        let odd: Vec<&str> = page.lines().filter(|l| l.starts_with(['.', '\''])).collect();
        assert!(odd.iter().all(known), "{odd:?}");
    }

    #[test]
    fn text_is_shown_as_it_is() {
        assert_eq!(verbatim(".a -b\nc\\d\n\n"), ".nf\n\\&.a \\-b\nc\\ed\n.fi\n");
    }
}
