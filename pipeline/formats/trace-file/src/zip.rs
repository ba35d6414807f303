//! Reads the files of a zip archive in their order, without its directory, so that a pipe works as well as a file.
//! The crate `zip` cannot do that if sizes follow the data, as they do in the archives of macOS, Java and Go.
//! Source: PKWARE's APPNOTE, section 4.3.

use std::io::{self, BufRead, Read};

use flate2::CrcReader;
use flate2::bufread::DeflateDecoder;
use memchr::memchr;

use crate::output::{Output, Place};
use crate::unread::Unread;
use crate::window::Window;

const FILE: &[u8] = b"PK\x03\x04";
const DESCRIPTOR: &[u8] = b"PK\x07\x08";
const DIRECTORY: &[u8] = b"PK\x01\x02";
const END: &[u8] = b"PK\x05\x06";
/// The record that ends a directory. Its last two bytes are the length of a comment that follows.
const END_BYTES: usize = 22;
const HEADER_BYTES: usize = 30;
/// A checksum and two sizes, of four bytes each or of eight.
const DESCRIPTOR_BYTES: [usize; 2] = [12, 20];

const IS_ENCRYPTED: u64 = 1;
const HAS_DESCRIPTOR: u64 = 1 << 3;
const STORED: u64 = 0;
const DEFLATED: u64 = 8;
/// The extra field with sizes of eight bytes.
const ZIP64: u64 = 1;

const NAME_CHARS_MAX: usize = 200;
const DAMAGED: &str = "the zip archive is truncated or damaged";

/// Reads the content of one file, at a layer.
type ReadLayer = fn(&mut dyn Read, usize, &mut Output<'_>);

/// What stands before the data of a file.
struct Header {
    name: String,
    flags: u64,
    method: u64,
    checksum: u64,
    packed_bytes: u64,
}

pub(crate) fn read(archive: &mut Window<'_>, layer: usize, output: &mut Output<'_>, read_layer: ReadLayer) {
    let outer_entry = output.entry.clone();

    // After a directory, the next archive may begin, as in `cat *.zip`.
    while output.limits.allows(0) {
        if matches!(archive.ahead(END.len()).get(..END.len()), Some(DIRECTORY | END)) {
            skip_directory(archive);
            if archive.ahead(1).is_empty() {
                break;
            }
            continue;
        }

        let place = Place::Byte(archive.offset);
        if let Err(reason) = read_file(archive, layer, output, read_layer) {
            output.problem(place, reason);
            break;
        }
        output.entry.clone_from(&outer_entry);
    }
    output.entry = outer_entry;
}

/// All files have been read, so a truncated directory loses nothing. The next archive may begin anywhere in it.
fn skip_directory(archive: &mut Window<'_>) {
    let mut end = u64::MAX;
    while archive.offset < end {
        let offset = archive.offset;
        let ahead = archive.ahead(END_BYTES);
        if ahead.is_empty() || ahead.starts_with(FILE) {
            break;
        }
        if ahead.starts_with(END) {
            let comment_bytes = ahead.get(END_BYTES - 2..END_BYTES).map_or(0, number);
            end = offset + END_BYTES as u64 + comment_bytes;
        }

        let next_candidate = memchr(FILE[0], &ahead[1..]).map_or(ahead.len(), |at| at + 1);
        archive.consume((next_candidate as u64).min(end - offset) as usize);
    }

    // Some programs pad an archive.
    while matches!(archive.ahead(1), [0 | b'\n' | b'\r' | b' ', ..]) {
        archive.consume(1);
    }
}

/// After an error, it is not known where the next file begins.
fn read_file(
    archive: &mut Window<'_>,
    layer: usize,
    output: &mut Output<'_>,
    read_layer: ReadLayer,
) -> Result<(), &'static str> {
    let place = Place::Byte(archive.offset);
    let header = Header::read(archive).ok_or(DAMAGED)?;
    output.entry = Some(header.name.chars().take(NAME_CHARS_MAX).collect());
    output.report.is_recognised = true;

    let has_descriptor = header.flags & HAS_DESCRIPTOR != 0;
    let has_size = !has_descriptor || header.packed_bytes > 0 || archive.ahead(4).starts_with(DESCRIPTOR);
    let mut packed = archive.by_ref().take(if has_size { header.packed_bytes } else { u64::MAX });
    let data: &mut dyn Read = match header.method {
        _ if header.flags & IS_ENCRYPTED != 0 => {
            return Err("the zip archive has a password: unpack it first");
        }
        DEFLATED => &mut DeflateDecoder::new(&mut packed),
        STORED if has_size => &mut packed,
        STORED => &mut UntilDescriptor { archive: packed.get_mut(), bytes: 0 },
        _ => return Err("the zip archive is not compressed with Deflate: unpack it first"),
    };

    // A window counts what is unpacked against the limits, also if nobody looks at it.
    let mut checked = CrcReader::new(data);
    let mut content = Window::new(&mut checked, output.limits, layer + 1);
    if !header.is_hidden() {
        read_content(&mut content, layer + 2, output, read_layer);
    }
    io::copy(&mut content, &mut io::sink()).expect("a window keeps its error");
    let checksum = content.error.is_none().then(|| u64::from(checked.crc().sum()));

    if has_size {
        io::copy(&mut packed, &mut io::sink()).expect("a window keeps its error");
    }
    let expected = if has_descriptor { read_descriptor(archive).ok_or(DAMAGED)? } else { header.checksum };
    if checksum != Some(expected) {
        output.problem(place, "this file is damaged, so its spans may be wrong or incomplete");
    }
    Ok(())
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

/// The checksum that follows the data of a file.
fn read_descriptor(archive: &mut Window<'_>) -> Option<u64> {
    if archive.ahead(DESCRIPTOR.len()).starts_with(DESCRIPTOR) {
        archive.consume(DESCRIPTOR.len());
    }

    let ahead = archive.ahead(HEADER_BYTES);
    let is_end = |bytes: &usize| matches!(ahead.get(*bytes..bytes + FILE.len()), Some(FILE | DIRECTORY));
    let bytes = DESCRIPTOR_BYTES.into_iter().find(is_end)?;
    Some(number(&archive.advance(bytes)[..4]))
}

/// The data of an uncompressed file of unknown size. It ends at the first descriptor that has its size, so an archive
/// within it does not end it.
struct UntilDescriptor<'w, 'a> {
    archive: &'w mut Window<'a>,
    bytes: u64,
}

impl Read for UntilDescriptor<'_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let ahead = self.archive.ahead(HEADER_BYTES);
        // A size of eight bytes begins with the same four.
        let size = &self.bytes.to_le_bytes()[..4];
        if ahead.starts_with(DESCRIPTOR) && ahead.get(8..12) == Some(size) {
            return Ok(0);
        }

        let ahead = &ahead[..ahead.len().min(out.len())];
        let next_candidate = ahead.get(1..).and_then(|rest| memchr(DESCRIPTOR[0], rest));
        let taken = next_candidate.map_or(ahead.len(), |at| at + 1);

        out[..taken].copy_from_slice(self.archive.advance(taken));
        self.bytes += taken as u64;
        Ok(taken)
    }
}

impl Header {
    fn read(archive: &mut Window<'_>) -> Option<Self> {
        let fixed =
            archive.ahead(HEADER_BYTES).get(..HEADER_BYTES).filter(|fixed| fixed.starts_with(FILE))?;
        let name_end = HEADER_BYTES + number(&fixed[26..28]) as usize;
        let end = name_end + number(&fixed[28..30]) as usize;

        let all = archive.ahead(end).get(..end)?;
        let header = Self {
            name: String::from_utf8_lossy(&all[HEADER_BYTES..name_end]).into_owned(),
            flags: number(&all[6..8]),
            method: number(&all[8..10]),
            checksum: number(&all[14..18]),
            packed_bytes: match &all[18..22] {
                [0xff, 0xff, 0xff, 0xff] => long_size(&all[name_end..])?,
                size => number(size),
            },
        };
        archive.consume(end);
        Some(header)
    }

    /// macOS adds such files for each other file and folder.
    fn is_hidden(&self) -> bool {
        self.name.rsplit('/').next().is_some_and(|name| name.starts_with("._") || name == ".DS_Store")
    }
}

/// The packed size among the extra fields of a header.
fn long_size(mut fields: &[u8]) -> Option<u64> {
    while number(fields.get(..2)?) != ZIP64 {
        fields = fields.get(4 + number(fields.get(2..4)?) as usize..)?;
    }
    fields.get(12..20).map(number)
}

fn number(little_endian: &[u8]) -> u64 {
    little_endian.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
