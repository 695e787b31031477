//! Writes a stream to a raw image. `FILE.crm` beside it says what it has.
//!
//! An image has its name only while it is whole. Otherwise it is `FILE.part`, with a note of its
//! own. So nobody takes a mixture for a backup, and no stream goes on in another file.

use super::note::{Note, Stream, check, fill, fingerprint, gapless};
use super::spool;
use crate::fail::Fail;
use crate::shell::Shell;
use crate::storage::talk::about;
use crm_backup::{Header, Image, Target};
use crm_host::durable::rename_new;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// Returns whether an image still has the data that its note tells of. A mount alone changes it.
fn is_unchanged(path: &Path, note: &Note) -> io::Result<bool> {
    match &note.content {
        Some((size, _)) if fs::metadata(path)?.len() != *size => Ok(false),
        Some((size, fingerprint)) => Ok(Image::open(path, *size)?.fingerprint()? == *fingerprint),
        // The note of an earlier release has no fingerprint. It was written last.
        None => Ok(fs::metadata(path)?.modified()? <= fs::metadata(beside(path))?.modified()?),
    }
}

fn beside(image: &Path) -> PathBuf {
    image.with_added_extension("crm")
}

fn note_of(image: &Path) -> Result<Option<Note>, Fail> {
    Ok(Note::read(&beside(image))?.filter(|_| image.is_file()))
}

fn must_be_free(path: &Path) -> Result<(), Fail> {
    let why = format!("{} exists already", path.display());
    if path.symlink_metadata().is_ok() {
        Err(Fail::with_remedy(why, "choose another name"))
    } else {
        Ok(())
    }
}

fn lock(path: &Path) -> Result<File, Fail> {
    let file = File::options().write(true).create(true).truncate(false).mode(0o600).open(path);
    let file = file.map_err(about(path))?;
    file.try_lock().map_err(about(path))?;
    must_be_only_name(path, &file)?;
    Ok(file)
}

/// Refuses to write to an open file that has any other name than this one.
fn must_be_only_name(path: &Path, file: &File) -> Result<(), Fail> {
    let open = file.metadata().map_err(about(path))?;
    let named = fs::metadata(path).map_err(about(path))?;
    if (open.dev(), open.ino()) != (named.dev(), named.ino()) {
        let why = format!("{} was replaced while the stream arrived", path.display());
        return Err(Fail::with_remedy(why, "receive the stream again"));
    }
    if open.nlink() > 1 {
        let why = format!("{} has another hard link, which would change too", path.display());
        return Err(Fail::with_remedy(why, "put a copy in its place: cp --reflink=auto"));
    }
    Ok(())
}

/// Refuses an image under a loop device. Its reader would get a mixture of two snapshots.
fn must_be_unmounted(path: &Path) -> Result<(), Fail> {
    let real = fs::canonicalize(path).map_err(about(path))?;
    // A container may have no /sys, and only a bound loop device has that file.
    let found = fs::read_dir("/sys/block").into_iter().flatten().flatten().find(|device| {
        fs::read_to_string(device.path().join("loop/backing_file"))
            .is_ok_and(|file| Path::new(file.trim_end_matches('\n')) == real)
    });
    found.map_or(Ok(()), |device| {
        let why = format!("{} is in use as /dev/{}", path.display(), device.file_name().display());
        Err(Fail::with_remedy(why, "unmount or detach it, and receive the increment again"))
    })
}

/// Returns the length of a part. No image has such a length, so none can be taken for a part.
const fn part_bytes(header: &Header) -> u64 {
    header.size_bytes.saturating_add(1)
}

/// The files of an image, besides their notes.
struct Files<'a> {
    whole: &'a Path,
    part: PathBuf,
    spool: PathBuf,
}

/// What a stream is written to.
enum Start {
    /// A new file.
    Blank,
    /// The whole image of its base.
    Base,
    /// What has arrived of it before.
    Rest(Note),
}

impl Files<'_> {
    /// Returns the file that has the image, or is to get it.
    fn present(&self) -> &Path {
        if self.whole.exists() { self.whole } else { &self.part }
    }

    fn start(&self, header: &Header) -> Result<Start, Fail> {
        let path = self.present();
        let name = path.display();
        // Neither note may take the place of another file.
        let known = match (note_of(self.whole)?, note_of(&self.part)?) {
            (known, _) if path == self.whole => known,
            (_, known) => known.filter(|note| !note.whole),
        };
        if path == self.whole && self.part.exists() {
            let why = format!("both {name} and {} exist", self.part.display());
            return Err(Fail::with_remedy(why, "rename or remove the one that is not meant"));
        }
        match (known, &header.base) {
            (Some(note), Some(_))
                if note.awaits(header) && header.from > 0 && header.copy.is_some() =>
            {
                let why = format!("this rest is from a copy that may not fit what {name} has");
                Err(Fail::with_remedy(why, "send the whole increment, without --resume"))
            }
            (Some(note), _) if note.awaits(header) => {
                // An earlier release has left its part under the name of the image.
                if path == self.whole || self.is_own_part(header)? {
                    return Ok(Start::Rest(note));
                }
                let why = format!("{name} was replaced after its stream broke off");
                Err(Fail::with_remedy(why, "move it away"))
            }
            (Some(note), Some(base)) if note.whole && note.snapshot.id == base.id => {
                Ok(Start::Base)
            }
            (Some(note), _) if !note.whole => {
                let why = format!("{name} has a part of {}", note.snapshot.name);
                let remedy = match self.spool.exists() {
                    true => format!("first finish that, with --from {}", self.spool.display()),
                    false => "receive that stream again, or move the part away".to_owned(),
                };
                Err(Fail::with_remedy(why, remedy))
            }
            (_, None) => {
                must_be_free(self.whole).and_then(|()| must_be_free(path)).map(|()| Start::Blank)
            }
            (known, Some(base)) => {
                let has = known.map_or_else(|| "no snapshot".to_owned(), |note| note.snapshot.name);
                let name = self.whole.display();
                let why = format!("this is an increment to {}, and {name} has {has}", base.name);
                Err(Fail::with_remedy(why, "receive the streams in their order"))
            }
        }
    }

    /// Returns whether the part is the file that a stream was written to. It gets its length after
    /// its name, and loses it before. In between, it is the image that the last note tells of.
    fn is_own_part(&self, header: &Header) -> Result<bool, Fail> {
        let part = &self.part;
        if fs::metadata(part).map_err(about(part))?.len() == part_bytes(header) {
            return Ok(true);
        }
        let is_near = |note: &Note| {
            note.snapshot == header.snapshot || Some(&note.snapshot) == header.base.as_ref()
        };
        let last = Note::read(&beside(self.whole))?.filter(is_near);
        last.map_or(Ok(false), |note| is_unchanged(part, &note).map_err(about(part)))
    }

    /// Refuses an image that does not have the base of a stream, whatever its note says.
    fn must_have_base(&self, header: &Header) -> Result<(), Fail> {
        let path = self.whole;
        let base = header.base.as_ref().map(|base| base.id);
        if let Some(note) = note_of(path)?
            && Some(note.snapshot.id) == base
            && is_unchanged(path, &note).map_err(about(path))?
        {
            return Ok(());
        }
        Err(Fail::with_remedy(
            format!("{} has changed since it got its last stream; was it mounted?", path.display()),
            "receive a full stream into a new image; to get a file, mount a copy",
        ))
    }

    /// Refuses an increment that is not whole. Returns whether it turns the image into its
    /// snapshot.
    fn fits(&self, (source, start): (&Path, u64), header: &Header) -> Result<bool, Fail> {
        let path = self.present();
        let size = fs::metadata(path).map_err(about(path))?.len().min(header.size_bytes);
        let image = Image::open(path, size).map_err(about(path))?;
        image.fits(&mut spool::open(source, start)?).map_err(|error| {
            let why = format!("{}: {error}", source.display());
            Fail::with_remedy(why, "give it a whole stream of `crm volume send`")
        })
    }

    fn misfit(&self, is_spooled: bool) -> Fail {
        let why = format!(
            "the increment does not fit {}; one of the two is from a damaged copy",
            self.present().display()
        );
        let mut remedy = "receive a full stream into a new image; if there is none, copy the image first: `crm --force volume receive` takes this one, and some blocks stay wrong".to_owned();
        if is_spooled {
            remedy =
                format!("{remedy}. To try another sender, first remove {}", self.spool.display());
        }
        Fail::with_remedy(why, remedy)
    }

    /// Gives the image its name.
    fn finish(&self, file: &File, size: u64, note: &Note) -> Result<(), Fail> {
        must_be_free(self.whole)?;
        let final_note = beside(self.whole);
        note.write(&final_note).map_err(about(&final_note))?;
        file.set_len(size).and_then(|()| file.sync_all()).map_err(about(&self.part))?;
        rename_new(&self.part, self.whole).map_err(about(&self.part))?;
        let spent = beside(&self.part);
        fs::remove_file(&spent).map_err(about(&spent))
    }
}

/// `source` is the file that has the stream, and where it begins there. A pipe has none.
/// Returns whether the image is exact. Only `--force` makes another one.
pub(super) fn receive(
    shell: &mut Shell<'_>,
    path: &Path,
    stream: &mut Stream,
    header: &Header,
    source: Option<(&Path, u64)>,
) -> Result<bool, Fail> {
    let files = Files {
        whole: path,
        part: path.with_added_extension("part"),
        spool: path.with_added_extension("crm-increment"),
    };
    let part = &files.part;
    let part_note = beside(part);
    let start = files.start(header)?;
    let mut note = if let Start::Rest(note) = &start { note.clone() } else { Note::of(header, 0) };
    if !matches!(start, Start::Base) {
        gapless(header, note.done)?;
    }
    let present = if matches!(start, Start::Blank) { part } else { files.present() };
    let target = Target { file: lock(present)?, blank: matches!(start, Start::Blank) };
    let is_base = matches!(start, Start::Base);
    // What another copy writes to a part would stay there, and the first stream would not fit.
    let may_differ =
        header.base.is_some() && header.from == 0 && (header.copy.is_some() || shell.force);
    let mut spooled = None;
    let mut fits = true;
    if is_base || may_differ {
        let source = source.filter(|_| header.from == 0);
        if source.is_none() {
            spool::collect(shell, &files.spool, stream, header)?;
            spooled = Some(spool::open(&files.spool, 0)?);
        }
        if is_base {
            files.must_have_base(header)?;
        }
        fits = files.fits(source.unwrap_or((&files.spool, 0)), header)?;
        if !(fits || shell.force) {
            return Err(files.misfit(spooled.is_some()));
        }
        must_be_only_name(present, &target.file)?;
        must_be_unmounted(present)?;
    }
    if !part.exists() {
        note.write(&part_note).map_err(about(&part_note))?;
        rename_new(path, part).map_err(about(path))?;
    }
    let stream = spooled.as_mut().unwrap_or(stream);
    target
        .file
        .set_len(part_bytes(header))
        .and_then(|()| target.file.sync_all())
        .map_err(about(part))?;
    fill(shell, (stream, header), &target, &mut note, &part_note).inspect_err(|_| {
        shell.ui.say(&format!("{} is not whole; the next attempt writes to it", part.display()));
    })?;
    let found = if fits { check(stream, header, part)? } else { fingerprint(header, part)? };
    let content = Some((header.size_bytes, found));
    files.finish(&target.file, header.size_bytes, &Note { whole: true, content, ..note })?;
    spool::remove(&files.spool, header).map(|()| fits)
}
