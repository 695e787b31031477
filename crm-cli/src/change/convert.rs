//! `crm convert` and `crm import`: print files in one of the three formats. They need no cluster.

use crate::args::{ConvertArgs, FileFormat, ImportArgs};
use crate::fail::Fail;
use crate::files::text_file::{format_of, joined, read, texts};
use crate::shell::Shell;
use crm_core::cib::Cib;
use crm_import::Source;
use crm_policy::adopt::{outdated_disk, use_volumes};
use std::io::{Seek, SeekFrom};

/// The name of the text that an import makes.
const IMPORTED: &str = "<imported>";

/// `crm convert`.
pub(crate) fn run(shell: &mut Shell<'_>, args: ConvertArgs) -> Result<(), Fail> {
    let (name, text) = texts(shell, &[args.file])?.remove(0);
    let (cib, _) =
        read(shell, (&name, &text), args.from.unwrap_or_else(|| format_of(&name, &text)))?;
    print(shell, &cib, args.to)
}

/// Prints a configuration, if it can be read from the result again.
fn print(shell: &mut Shell<'_>, cib: &Cib, format: FileFormat) -> Result<(), Fail> {
    let text = match format {
        FileFormat::Crm => crm_core::text::show(cib),
        FileFormat::Yaml => crm_core::yaml::to_yaml(cib),
        FileFormat::Xml => crm_core::text::to_xml(cib),
    };
    let lost = match read(shell, ("<result>", &text), format) {
        Ok((again, _)) if again == *cib => String::new(),
        // The text sorts the objects, so only it can be compared.
        Ok((again, _)) if format == FileFormat::Crm && crm_core::text::show(&again) == text => {
            String::new()
        }
        Ok((again, _)) => crm_core::diff::render(&crm_core::diff::diff(cib, &again)),
        Err(fail) => fail.to_string(),
    };
    if !lost.is_empty() {
        return Err(Fail::with_remedy(
            format!("this format cannot hold the configuration:\n{}", lost.trim_end()),
            "correct these objects, or choose another format",
        ));
    }
    shell.ui.data(&text);
    Ok(())
}

/// `crm import`.
pub(crate) fn import(shell: &mut Shell<'_>, args: &ImportArgs) -> Result<(), Fail> {
    let (mut foreign, mut own) = (Vec::new(), Vec::new());
    for (name, text) in texts(shell, &args.files)? {
        let plain = text.replace('\u{a0}', " ");
        if text.trim().is_empty() {
            shell.ui.say(&format!("warning: {name} is empty"));
        } else if crm_import::recognise(&plain).is_none() {
            own.push((name, text));
        } else {
            if plain != text {
                shell.ui.say(&format!("note: the no-break spaces in {name} are read as spaces"));
            }
            foreign.push((name, plain));
        }
    }
    for (name, text) in &own {
        if let Some(line) = text.lines().position(|line| line.contains("<status>")) {
            shell.ui.say(&format!(
                "{name}:{}: not imported: <status>: the cluster finds out by itself what runs",
                line + 1
            ));
        }
    }
    if !foreign.is_empty() {
        let sources: Vec<_> = foreign.iter().map(|(name, text)| Source { name, text }).collect();
        let size = |_: &str, disks: &[(&str, &str)]| args.size.or_else(|| local_size(disks));
        let imported =
            crm_import::import(&sources, &size).map_err(|e| Fail::refused(e.to_string()))?;
        for line in &imported.skipped {
            shell.ui.say(&format!(
                "{}:{}: not imported: {}: {}",
                line.file, line.line, line.text, line.reason
            ));
        }
        shell.ui.say(&format!(
            "{} line(s) mapped, {} not",
            imported.mapped,
            imported.skipped.len()
        ));
        own.push((IMPORTED.to_owned(), imported.text));
    }
    let (mut cib, _) = joined(shell, &own).inspect_err(|_| {
        for (name, _) in own.iter().filter(|(name, _)| name != IMPORTED) {
            shell.ui.say(&format!("note: {name} is not recognised as a file of another program"));
        }
    })?;
    if !foreign.is_empty() {
        if let Some(why) = outdated_disk(&cib).filter(|_| !cib.volumes.is_empty()) {
            return Err(Fail::refused(why));
        }
        for line in use_volumes(&mut cib) {
            shell.ui.say(&format!("not imported: {line}"));
        }
    }
    for volume in cib.volumes.iter().filter(|volume| volume.size_bytes == 0) {
        shell.ui.say(&format!(
            "the size of {} is not known here: replace `auto`, or give --size",
            volume.name
        ));
    }
    print(shell, &cib, args.to)
}

/// Returns the size of this machine's disk of a volume, if it has one that can be read.
fn local_size(disks: &[(&str, &str)]) -> Option<u64> {
    let me = nix::unistd::gethostname().ok()?;
    let (_, disk) = disks.iter().find(|(node, _)| me == *node)?;
    std::fs::File::open(disk).ok()?.seek(SeekFrom::End(0)).ok()
}
