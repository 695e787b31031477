//! `crm volume receive`: writes streams to a volume or to an image, or only checks them.

mod former_data;
mod image;
mod note;
mod spool;
mod volume;

use crate::args::VolumeReceive;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::storage::talk::about;
use crm_backup::{Header, Reader};
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::Path;

/// How long a job may take to make the draft, or to give the volume its data, in milliseconds.
const READY_MS: u64 = 660_000;

pub(super) fn run(shell: &mut Shell<'_>, args: &VolumeReceive) -> Result<(), Fail> {
    let input: Box<dyn Read> = match &args.from {
        Some(path) => Box::new(File::open(path).map_err(about(path))?),
        None if io::stdin().is_terminal() => {
            return Err(Fail::with_remedy(
                "there is no stream to read",
                "add --from FILE, or a pipe",
            ));
        }
        None => Box::new(io::stdin()),
    };
    let wrong = |error: crm_backup::Error| {
        let source = args.from.as_deref().unwrap_or_else(|| Path::new("standard input"));
        let remedy = "give it a whole stream of `crm volume send`";
        Fail::with_remedy(format!("{}: {error}", source.display()), remedy)
    };
    let mut input = BufReader::new(input);
    let mut checked = Vec::new();
    let file = args.from.as_deref().filter(|path| path.is_file());
    let mut start = 0;
    // `cat` may have put an increment behind its base.
    loop {
        let (mut stream, header) = Reader::begin(input).map_err(wrong)?;
        let what = format!("{}@{}", header.volume, header.snapshot.name);
        let said = match (&args.name, &args.image) {
            (Some(name), _) => volume::receive(shell, name, &args.placing, &mut stream, &header)?,
            (None, Some(path)) => {
                let source = file.map(|file| (file, start));
                match image::receive(shell, path, &mut stream, &header, source)? {
                    true => format!("{} has the data of {what}", path.display()),
                    false => {
                        format!("warning: some blocks of {} differ from {what}", path.display())
                    }
                }
            }
            (None, None) => {
                stream.skip().map_err(wrong)?;
                let base = header.base.as_ref();
                let base = base.map_or_else(String::new, |base| format!(" since {}", base.name));
                let from = if header.from > 0 {
                    format!(" from offset {}", header.from)
                } else {
                    String::new()
                };
                checked.push(header);
                format!("the stream is whole: {what}{base}{from}")
            }
        };
        shell.ui.say(&said);
        start += stream.length();
        input = stream.into_input();
        if input.fill_buf().map_err(|error| wrong(error.into()))?.is_empty() {
            return has_no_gap(&checked);
        }
    }
}

/// Refuses streams that look like a whole backup, because one of them is full, and lack the base of
/// an increment. Their order does not matter here. Nor do the names of their volumes, which a
/// restore may change.
fn has_no_gap(streams: &[Header]) -> Result<(), Fail> {
    for Header { volume, snapshot, base, .. } in streams {
        let own = || streams.iter().filter(|other| other.volume == *volume);
        if let Some(base) = base
            && streams.iter().any(|other| other.base.is_none())
            && streams.iter().all(|other| other.snapshot.id != base.id || other.from > 0)
        {
            let name = &snapshot.name;
            let base = &base.name;
            let lack = match own().any(|other| other.snapshot.name == *base && other.from == 0) {
                true => format!("another snapshot than the {base} that is here"),
                false => format!("{base}, which is not here"),
            };
            return Err(Fail::with_remedy(
                format!("{volume}@{name} cannot be restored: it is an increment to {lack}"),
                "add the stream of its base, or send a full stream; one increment can be checked alone",
            ));
        }
    }
    Ok(())
}
