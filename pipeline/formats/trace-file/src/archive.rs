//! Reads the files of a zip archive with the crate `zip`.
//! An archive has its directory at its end, and may come from a pipe or from another archive, so it is copied first.

use std::io::{self, BufRead, Read, Write};

use tempfile::{SpooledTempFile, spooled_tempfile};
use zip::ZipReadOptions;
use zip::read::{Config, ZipFileEntry};
use zip::result::ZipError;
use zip::unstable::read::ZipIterable;

use crate::limits::ReadLimits;
use crate::output::{Output, Place};
use crate::unread::Unread;
use crate::window::Window;

/// Maximum length of a file's name in a message.
const NAME_CHARS_MAX: usize = 200;
const DAMAGED: &str = "the zip archive is truncated or damaged";

/// Reads the content of one file, at a layer.
type ReadLayer = fn(&mut dyn Read, usize, &mut Output<'_>);

pub(crate) fn read(archive: &mut Window<'_>, layer: usize, output: &mut Output<'_>, read_layer: ReadLayer) {
    let outer_entry = output.entry.clone();
    let outer_memory = output.limits.archive_memory.get();

    let read = match copy(archive, output.limits) {
        Ok(copy) => read_files(copy, archive.offset, layer, output, read_layer).map_err(str::to_owned),
        Err(error) => {
            output.report.is_recognised = true;
            Err(format!(
                "the zip archive cannot be copied to a temporary file ({error}): set TMPDIR, or unpack it first"
            ))
        }
    };

    output.entry = outer_entry;
    output.limits.archive_memory.set(outer_memory);
    if let Err(reason) = read {
        output.problem(Place::Byte(0), reason);
    }
}

fn copy(archive: &mut Window<'_>, limits: &ReadLimits<'_>) -> io::Result<SpooledTempFile> {
    let mut copy = spooled_tempfile(limits.archive_memory_max());

    while let bytes @ 1.. = archive.fill_buf()?.len() {
        copy.write_all(archive.advance(bytes))?;
        if !copy.is_rolled() {
            limits.archive_memory.update(|memory| memory + bytes);
        }
    }
    Ok(copy)
}

fn read_files(
    archive: SpooledTempFile,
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
    archive: &mut SpooledTempFile,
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
