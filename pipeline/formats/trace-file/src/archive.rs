//! Reads the files of a zip archive with the crate `zip`.
//! An archive has its directory at its end, so the library must seek. An archive in a stream is copied to memory.

use std::io::{self, Cursor, Read, Seek};

use zip::ZipReadOptions;
use zip::read::{Config, ZipFileEntry};
use zip::result::ZipError;
use zip::unstable::read::ZipIterable;

use crate::output::{Output, Place};
use crate::unread::Unread;
use crate::window::Window;

/// How an archive begins, unless it is empty.
pub(crate) const MAGIC: &[u8] = b"PK\x03\x04";
/// Maximum length of a file's name in a message.
const NAME_CHARS_MAX: usize = 200;
const DAMAGED: &str = "the zip archive is truncated or damaged";

/// Reads the content of one file, at a layer.
type ReadLayer = fn(&mut dyn Read, usize, &mut Output<'_>);

/// Reads an archive from a stream, such as a pipe or another archive.
pub(crate) fn read_stream(
    stream: &mut Window<'_>,
    layer: usize,
    output: &mut Output<'_>,
    read_layer: ReadLayer,
) {
    let outer_memory = output.limits.archive_memory.get();

    // The window ends when the limits refuse more memory.
    let mut copy = Vec::new();
    while let bytes @ 1.. = stream.ahead(1).len() {
        copy.extend_from_slice(stream.advance(bytes));
        output.limits.archive_memory.set(outer_memory + copy.len());
    }

    read(Cursor::new(copy), stream.offset, layer, output, read_layer);
    output.limits.archive_memory.set(outer_memory);
}

pub(crate) fn read(
    archive: impl Read + Seek,
    archive_bytes: u64,
    layer: usize,
    output: &mut Output<'_>,
    read_layer: ReadLayer,
) {
    let outer_entry = output.entry.clone();
    let read = read_files(archive, archive_bytes, layer, output, read_layer);

    output.entry = outer_entry;
    if let Err(reason) = read {
        output.problem(Place::Byte(0), reason);
    }
}

fn read_files(
    archive: impl Read + Seek,
    archive_bytes: u64,
    layer: usize,
    output: &mut Output<'_>,
    read_layer: ReadLayer,
) -> Result<(), &'static str> {
    // `ZipArchive` would keep the whole directory in memory, and only one of several files with the same name.
    let mut archive = ZipIterable::try_new(archive, Config::default()).or(Err(DAMAGED))?;
    let entries = archive.files().or(Err(DAMAGED))?;
    output.report.is_recognised = true;

    let mut unread_bytes = archive_bytes;
    let mut has_first_file = false;
    while output.limits.allows(0)
        && let Some(entry) = entries.next()
    {
        let entry = entry.or(Err(DAMAGED))?;
        // The files of a zip bomb share their data.
        unread_bytes = unread_bytes.checked_sub(entry.compressed_size()).ok_or(DAMAGED)?;
        has_first_file |= entry.header_start() == 0;

        let name = entry.name().or(Err(DAMAGED))?;
        output.entry = Some(name.chars().take(NAME_CHARS_MAX).collect());
        if let Err(reason) = read_file(entry, entries.reader_mut(), layer, output, read_layer) {
            output.problem(Place::Byte(0), reason);
        }
    }

    // The library finds the last directory, and ignores all that comes before the files of that one.
    match has_first_file {
        true => Ok(()),
        false => Err("only the last of several zip archives is read: pass each as a file of its own"),
    }
}

fn read_file(
    entry: ZipFileEntry<'_>,
    archive: &mut (impl Read + Seek),
    layer: usize,
    output: &mut Output<'_>,
    read_layer: ReadLayer,
) -> Result<(), &'static str> {
    if is_added_by_macos(entry.name_raw()) {
        return Ok(());
    }

    let mut file = entry.with_reader(archive, ZipReadOptions::new()).map_err(|error| match error {
        ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED) => {
            "this file has a password: unpack it first"
        }
        ZipError::CompressionMethodNotSupported(_) => {
            "this file is not compressed with Deflate: unpack it first"
        }
        _ => DAMAGED,
    })?;
    let mut content = Window::new(&mut file, output.limits, layer + 1);
    read_content(&mut content, layer + 2, output, read_layer);

    // The checksum is compared at the end.
    io::copy(&mut content, &mut io::sink()).expect("a window keeps its error");
    match content.error {
        Some(_) => Err("this file is damaged, so its spans may be wrong or incomplete"),
        None => Ok(()),
    }
}

/// An archive also has notes and pictures, which are no problem. A long log may have spans after its head.
fn read_content(content: &mut Window<'_>, layer: usize, output: &mut Output<'_>, read_layer: ReadLayer) {
    let head = content.ahead(Unread::HEAD_BYTES);
    let is_long_text = head.len() >= Unread::HEAD_BYTES && !head.contains(&0);
    let may_have_traces = is_long_text || Unread::of_head(head).may_have_traces();
    let before = output.report.clone();

    output.report.is_recognised = may_have_traces;
    read_layer(content, layer, output);
    if !output.report.is_recognised {
        output.report = before;
    }
}

/// macOS adds such files for each other file and folder.
fn is_added_by_macos(path: &[u8]) -> bool {
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    name.starts_with(b"._") || name == b".DS_Store"
}
