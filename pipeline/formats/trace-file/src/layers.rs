//! Detects the format of a stream by its magic bytes, and unwraps it until JSON or protobuf remains.

use std::io::{self, Read, Seek, SeekFrom};
use std::ops::ControlFlow;

use encoding_rs_io::DecodeReaderBytes;
use flate2::read::MultiGzDecoder;
use vivace_model::UnixNanos;

use crate::batch::FileSpan;
use crate::limits::{LAYERS_MAX, ReadLimits};
use crate::log_prefixes::WithoutPrefixes;
use crate::output::{Output, Place, ReadReport};
use crate::unread::{Unread, archive_format};
use crate::window::Window;
use crate::{archive, container_log, json, protobuf};

/// Bytes by which a format is recognised.
const HEAD_BYTES: usize = 4096;

/// Calls `visit` with each valid span of a file, until it breaks. Zipkin spans without any time get `now`.
pub fn read(
    input: &mut dyn Read,
    limits: &ReadLimits<'_>,
    now: UnixNanos,
    visit: &mut dyn FnMut(&FileSpan<'_>) -> ControlFlow<()>,
) -> ReadReport {
    let mut output = Output::new(limits, now, visit);
    read_layer(input, 0, &mut output);
    output.report
}

/// The same as [`read`], but a zip archive is read in place, and not copied to memory.
///
/// # Errors
/// If the first bytes cannot be read, or seeking fails. The report has all later errors.
pub fn read_seekable(
    mut input: impl Read + Seek,
    limits: &ReadLimits<'_>,
    now: UnixNanos,
    visit: &mut dyn FnMut(&FileSpan<'_>) -> ControlFlow<()>,
) -> io::Result<ReadReport> {
    let mut head = Vec::new();
    input.by_ref().take(archive::MAGIC.len() as u64).read_to_end(&mut head)?;
    if head != archive::MAGIC {
        return Ok(read(&mut head.as_slice().chain(input), limits, now, visit));
    }

    let archive_bytes = input.seek(SeekFrom::End(0))?;
    let mut output = Output::new(limits, now, visit);
    archive::read(input, archive_bytes, 0, &mut output, read_layer);
    Ok(output.report)
}

fn read_layer(input: &mut dyn Read, layer: usize, output: &mut Output<'_>) {
    // Text and the files of an archive take a further layer.
    if layer + 1 >= LAYERS_MAX {
        return output.problem(Place::Byte(0), "the file is compressed too many times");
    }
    let mut window = Window::new(input, output.limits, layer);
    match window.ahead(HEAD_BYTES) {
        [0x1f, 0x8b, ..] => read_layer(&mut MultiGzDecoder::new(&mut window), layer + 1, output),
        // The second is a skippable frame, with which `pzstd` begins.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..] => {
            let read =
                zstd::Decoder::new(&mut window).map(|mut plain| read_layer(&mut plain, layer + 1, output));
            window.error = window.error.take().or(read.err());
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            read_layer(&mut DecodeReaderBytes::new(&mut window), layer + 1, output)
        }
        // ASCII in UTF-16 has a zero in every other byte.
        head @ ([b'\t'..=b'~', 0, b'\t'..=b'~', 0, ..] | [0, b'\t'..=b'~', 0, b'\t'..=b'~', 0, ..]) => {
            output.report.is_recognised |= Unread::of_head(head).may_have_traces();
            output.problem(Place::Byte(0), "the text is UTF-16 without a byte order mark: save it as UTF-8");
        }
        head if head.starts_with(archive::MAGIC) => {
            archive::read_stream(&mut window, layer, output, read_layer)
        }
        // The end of the directory comes first only if there is no file.
        [b'P', b'K', 5 | 6, 6, ..] => output.problem(Place::Byte(0), "the zip archive is empty"),
        head if let Some(format) = archive_format(head) => {
            output.problem(Place::Byte(0), format_args!("this is an archive: unpack it first ({format})"));
        }
        // The collector's file exporter writes four bytes of length before protobuf or zstd.
        [0..=8, _, _, _, b'\n' | 0x28, ..] => read_messages(&mut window, layer, output),
        // The tag of field 1 is also a line feed. That of field 2 is a control character, which JSON does not have.
        head @ [b'\n', ..] if head.contains(&0x12) => protobuf::read(&mut window, output),
        head if container_log::is_container_log(head) => container_log::read(&mut window, layer, output),
        _ => json::read(
            &mut Window::new(&mut WithoutPrefixes::new(&mut window), output.limits, layer + 1),
            1,
            output,
        ),
    }
    if let Some(error) = window.error {
        output.report.is_recognised = true;
        output.problem(Place::Byte(window.offset), format_args!("the rest cannot be read: {error}"));
    }
}

fn read_messages(window: &mut Window<'_>, layer: usize, output: &mut Output<'_>) {
    for number in 1.. {
        let (place, head) = (Place::Byte(window.offset), window.ahead(4));
        let Some(length) = head.first_chunk().map(|length| u32::from_be_bytes(*length)) else {
            if !head.is_empty() {
                output.problem(place, "the file ends within the length of a message");
            }
            return;
        };
        window.advance(4);
        let (mut message, before) = (window.by_ref().take(length.into()), output.report.problem_count);
        output.message = Some(number);
        read_layer(&mut message, layer + 1, output);
        output.message = None;
        io::copy(&mut message, &mut io::sink()).expect("a window keeps its error");
        if message.limit() > 0 && output.report.problem_count == before {
            output.problem(place, "the file ends within this message");
        }
    }
}
