//! Zip archives, with sizes before their data or after it.

use std::io::{Cursor, Seek};

use zip::CompressionMethod::{self, Deflated, Stored};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;

/// Each method, without descriptors and with them.
const KINDS: [(CompressionMethod, bool); 4] =
    [(Stored, false), (Stored, true), (Deflated, false), (Deflated, true)];
/// The size of the record that ends an archive.
const END_BYTES: usize = 22;

fn zipped(files: &[(&str, &[u8])], (method, has_descriptors): (CompressionMethod, bool)) -> Vec<u8> {
    if has_descriptors {
        write_files(ZipWriter::new_stream(Vec::new()), files, method).into_inner()
    } else {
        write_files(ZipWriter::new(Cursor::new(Vec::new())), files, method).into_inner()
    }
}

fn write_files<W: Write + Seek>(
    mut archive: ZipWriter<W>,
    files: &[(&str, &[u8])],
    method: CompressionMethod,
) -> W {
    for (name, content) in files {
        archive.start_file(name, SimpleFileOptions::default().compression_method(method)).unwrap();
        archive.write_all(content).unwrap();
    }
    archive.finish().unwrap()
}

fn open_seekable(file: &[u8], limits: &ReadLimits<'_>) -> ReadReport {
    read_seekable(Cursor::new(file), limits, UnixNanos(1), &mut |_| ControlFlow::Continue(())).unwrap()
}

#[test]
fn all_traces_of_an_archive_are_read_and_only_files_that_may_have_more_are_named() {
    for kind in KINDS {
        let json = otlp([1]).to_string();
        let files: [(&str, &[u8]); 6] = [
            ("traces/", b""),
            ("traces/a.json", json.as_bytes()),
            ("__MACOSX/._a.json", b"traceId"),
            ("README", b"Saved on Monday"),
            ("b.csv", b"trace_id,name"),
            ("c.zip", &zipped(&[("c.gz", &gzip(&protobuf([2])))], kind)),
        ];
        let report = open(zipped(&files, kind)).1;
        assert_eq!(report.spans, 2);
        assert_eq!(report.problems(), [r#""b.csv", line 1: this is not a JSON object"#]);
    }
}

#[test]
fn a_long_text_that_cannot_be_read_is_named() {
    let log = "starting\n".repeat(10_000) + "Trace ID : 4bf9";
    assert!(
        open(zipped(&[("app.log", log.as_bytes())], (Deflated, false))).1.problems()[0].contains("app.log")
    );
}

#[test]
fn an_archive_that_is_cut_or_damaged_says_so() {
    for kind in KINDS {
        let archive = zipped(&[("a", &protobuf([1])), ("b", &protobuf([2]))], kind);
        let trace_of = |file: &[u8]| open(file).0.take_only().map(|trace| trace.protobuf);

        for at in 4..archive.len() {
            assert!(open(&archive[..at]).1.problem_count > 0, "cut at {at}");

            let mut damaged = archive.clone();
            damaged[at] ^= 1;
            assert!(open(&damaged).1.problem_count > 0 || trace_of(&damaged) == trace_of(&archive), "{at}");
        }
    }
}

#[test]
fn the_limit_counts_all_files_of_an_archive() {
    let blanks = &vec![b' '; 60_000][..];
    let limits = ReadLimits::new(100_000, &|_| true);
    open_within(&zipped(&[("a", blanks), ("b", blanks)], (Deflated, true)), &limits);
    assert!(limits.is_too_large());
}

#[test]
fn only_an_archive_from_a_stream_is_in_memory() {
    let text = format!("{}\n{}", otlp([1]), format!("{:999}\n", "").repeat(2000));
    let archive = zipped(&[("a", text.as_bytes())], (Stored, false));
    let reserve = |bytes: usize| bytes < archive.len();

    let limits = ReadLimits::new(u64::MAX, &reserve);
    let report = open_seekable(&archive, &limits);
    assert_eq!((report.spans, report.problem_count, limits.is_stopped()), (1, 0, false), "{report:?}");

    let limits = ReadLimits::new(u64::MAX, &reserve);
    let report = open_within(&archive, &limits).1;
    assert_eq!((report.spans, report.problem_count, limits.is_stopped()), (0, 0, true), "{report:?}");
}

#[test]
fn a_seekable_file_is_read_like_a_stream() {
    let archive = zipped(&[("a", &protobuf([1])), ("b.csv", b"trace_id")], (Deflated, true));
    let text = otlp([1]).to_string();

    for file in [&archive[..], &archive[..40], text.as_bytes(), b"PK", b""] {
        let seekable = open_seekable(file, &ReadLimits::default());
        let streamed = open(file).1;
        assert_eq!((seekable.spans, seekable.problems()), (streamed.spans, streamed.problems()));
    }
}

#[test]
fn files_that_share_their_data_are_not_unpacked_again() {
    let text = format!("{}{}", otlp([1]), " ".repeat(9000));
    let archive = zipped(&[("a", text.as_bytes())], (Stored, false));
    let (rest, end) = archive.split_at(archive.len() - END_BYTES);
    let (data, entry) = rest.split_at(memchr::memmem::find(rest, b"PK\x01\x02").unwrap());

    // The directory lists its file twice. The end has two counts of files, and then the size of the directory.
    let directory = entry.repeat(2);
    let size = (directory.len() as u32).to_le_bytes();
    let report = open([data, &directory, &end[..8], &[2, 0, 2, 0], &size, &end[16..]].concat()).1;

    assert_eq!(report.spans, 1);
    assert_eq!(report.problems(), ["byte 0: the zip archive is truncated or damaged"]);
}

#[test]
fn a_name_with_a_leading_dot_hides_no_spans() {
    let text = otlp([1]).to_string();
    let files =
        [(".traces.json", text.as_bytes()), (".DS_Store", b"Bud1"), ("__MACOSX/._traces.json", b"Mac OS X")];

    let report = open(zipped(&files, (Deflated, true))).1;
    assert_eq!((report.spans, report.problem_count), (1, 0), "{report:?}");
}

#[test]
fn of_concatenated_archives_the_unread_one_is_reported() {
    let archives = [1, 2].map(|number| zipped(&[("a", &protobuf([number]))], (Deflated, true)));

    let report = open(archives.concat()).1;
    assert_eq!((report.spans, report.problem_count), (1, 1), "{report:?}");
    assert!(report.problems()[0].contains("several zip archives"), "{report:?}");
}
