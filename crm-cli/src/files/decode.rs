//! Reads files as text, as people and other programs have saved them.

use crate::fail::Fail;
use crate::ui::Ui;
use anyhow::Context;
use crm_host::input;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::io::{ErrorKind, Read};
use std::path::Path;

/// Some editors begin a file with it.
pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the name of a file for diagnostics; `-` is standard input.
pub(crate) fn name_of(path: &Path) -> String {
    if path.as_os_str() == "-" { "<stdin>".to_owned() } else { path.display().to_string() }
}

/// Largest size of a file after unpacking, in bytes.
const UNPACKED_MAX: u64 = 1 << 30;

/// Reads a whole text file, with line feeds as line ends; `-` is standard input. A missing file,
/// and one that is no text, is a refusal (exit code 1) and not a failure.
pub(crate) fn read_text(ui: &mut Ui, path: &Path) -> Result<String, Fail> {
    let name = name_of(path);
    Ok(cleaned(text(ui, &name, unpacked(&name, read(path)?)?)?))
}

fn read(path: &Path) -> Result<Vec<u8>, Fail> {
    let is_stdin = path.as_os_str() == "-";
    let read = if is_stdin {
        let mut bytes = Vec::new();
        input::Bounded::new(std::io::stdin()).read_to_end(&mut bytes).map(|_| bytes)
    } else {
        input::read(path)
    };
    let remedy = match &read {
        Err(error) if error.kind() == ErrorKind::FileTooLarge => {
            "name another file, or compress it with gzip if it really is a configuration"
        }
        Ok(_) | Err(_) if is_stdin => return Ok(read.context("read standard input")?),
        Ok(_) | Err(_) => "name a file that you may read, or `-` for standard input",
    };
    read.map_err(|error| {
        Fail::with_remedy(format!("cannot read {}: {error}", name_of(path)), remedy)
    })
}

/// Unpacks a compressed file, such as Pacemaker's saved inputs (`pe-input-0.bz2`).
fn unpacked(name: &str, bytes: Vec<u8>) -> Result<Vec<u8>, Fail> {
    let reader: Box<dyn Read> = match bytes.as_slice() {
        all @ [b'B', b'Z', b'h', ..] => Box::new(bzip2::read::MultiBzDecoder::new(all)),
        all @ [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(all)),
        all @ [0xfd, b'7', b'z', b'X', b'Z', ..] => Box::new(lzma_rust2::XzReader::new(all, true)),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            return Err(Fail::with_remedy(
                format!("{name}: the file is compressed with zstd"),
                "`zstdcat FILE >NEW` unpacks it",
            ));
        }
        _ => return Ok(bytes),
    };
    let (mut out, mut reader) = (Vec::new(), reader.take(UNPACKED_MAX));
    match reader.read_to_end(&mut out) {
        Ok(_) if reader.limit() > 0 => Ok(out),
        Ok(_) => {
            Err(Fail::refused(format!("{name} unpacks to 1 GiB or more: it is no configuration")))
        }
        Err(error) => Err(Fail::with_remedy(
            format!("cannot unpack {name}: {error}"),
            "the file is damaged or cut off: copy it again",
        )),
    }
}

/// Returns the encoding that the beginning of a file shows.
fn marked(bytes: &[u8]) -> Option<&'static Encoding> {
    match bytes {
        [0xff, 0xfe, ..] | [1..=255, 0, ..] => Some(UTF_16LE),
        [0xfe, 0xff, ..] | [0, 1..=255, ..] => Some(UTF_16BE),
        [0xef, 0xbb, 0xbf, ..] => Some(UTF_8),
        _ => None,
    }
}

/// Returns the encoding of a file that is not UTF-8: the one that XML declares, or a guess.
fn legacy(ui: &mut Ui, name: &str, bytes: &[u8]) -> &'static Encoding {
    let head = bytes.strip_prefix(b"<?xml").and_then(|rest| rest.split(|b| *b == b'>').next());
    let declared =
        head.and_then(|head| Encoding::for_label(head.split(|b| b"\"'".contains(b)).nth(3)?));
    declared.filter(|encoding| encoding.output_encoding() != UTF_8).unwrap_or_else(|| {
        // Single accented letters are too little for the detector. Other scripts have whole words.
        let words = bytes.windows(3).any(|three| three.iter().all(|byte| !byte.is_ascii()));
        let mut detector = chardetng::EncodingDetector::new();
        detector.feed(if words { bytes } else { &[] }, true);
        let guess = if words { detector.guess(None, false) } else { WINDOWS_1252 };
        let line = bytes.iter().take_while(|byte| byte.is_ascii()).filter(|byte| **byte == b'\n').count() + 1;
        ui.say(&format!("note: {name}:{line}: this is not UTF-8, so it is read as {}; if that is wrong, convert the file with `iconv`", guess.name()));
        guess
    })
}

fn text(ui: &mut Ui, name: &str, mut bytes: Vec<u8>) -> Result<String, Fail> {
    let encoding = match marked(&bytes) {
        Some(encoding) => encoding,
        None if bytes.contains(&0) => UTF_8,
        None => {
            bytes = match String::from_utf8(bytes) {
                Ok(text) => return Ok(text),
                Err(error) => error.into_bytes(),
            };
            legacy(ui, name, &bytes)
        }
    };
    let (text, broken) = encoding.decode_with_bom_removal(&bytes);
    let Some((before, _)) = text.split_once(|c| c == '\0' || (broken && c == '\u{fffd}')) else {
        return Ok(text.into_owned());
    };
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().map_or(0, |l| l.chars().count()) + 1;
    Err(Fail::with_remedy(
        format!("{name}:{line}:{column}: this is no text in {}", encoding.name()),
        "name a text file, and save it as UTF-8",
    ))
}

/// Removes what other systems, terminals and web pages leave in a text: other line ends, colour
/// codes, and no-break spaces in the indentation and after a key.
fn cleaned(mut text: String) -> String {
    const RULES: [(char, &str, &str); 4] = [
        ('\r', r"\r+\n|\r", "\n"),
        ('\u{1b}', r"\x1b(\[[0-9;]*[mK]\x0f?|\(B)", ""),
        ('\u{1a}', r"\x1a\n?$", ""),
        ('\u{a0}', r"(?m)^[- \u{a0}]*([A-Za-z0-9_$.-]+:[ \u{a0}]+)?", " "),
    ];
    for (sign, pattern, with) in RULES {
        if text.contains(sign) {
            let pattern = regex::Regex::new(pattern).expect("the patterns above are valid");
            let new = |found: &regex::Captures<'_>| {
                if with == " " { found[0].replace(sign, with) } else { with.to_owned() }
            };
            text = pattern.replace_all(&text, new).into_owned();
        }
    }
    text
}
