//! Reads a trace file or standard input, with progress.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::ControlFlow;
use std::path::Path;

use anyhow::{Context, Result};
use vivace_model::{Clock, SystemClock};
use vivace_trace_file::{FileSpan, ReadLimits, ReadReport};

use crate::memory;
use crate::progress::Progress;

/// The path that means standard input.
pub(super) const STDIN: &str = "-";

pub(super) fn name(path: &Path) -> String {
    if path == STDIN { "standard input".into() } else { path.display().to_string() }
}

/// None for a pipe, which can be read only once.
pub(super) fn size(path: &Path) -> Option<u64> {
    path.metadata().ok().filter(|file| file.is_file() && path != STDIN).map(|file| file.len())
}

pub(super) fn read(
    path: &Path,
    progress: &Progress,
    visit: &mut dyn FnMut(&FileSpan<'_>) -> ControlFlow<()>,
) -> Result<ReadReport> {
    let peak = Cell::new(0);
    let reserve = |bytes: usize| {
        peak.set(peak.get().max(bytes));
        bytes <= memory::budget()
    };
    let limits = ReadLimits::new(u64::MAX, &reserve);
    let now = SystemClock.now();

    let report = if path == STDIN {
        vivace_trace_file::read(&mut Counted { input: io::stdin(), progress }, &limits, now, visit)
    } else {
        let input = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
        let mut input = Counted { input, progress };
        match size(path) {
            Some(_) => vivace_trace_file::read_seekable(input, &limits, now, visit)
                .with_context(|| format!("cannot read {}", path.display()))?,
            None => vivace_trace_file::read(&mut input, &limits, now, visit),
        }
    };

    memory::check(&format!("a span, trace, data frame or zip archive in {}", name(path)), peak.get())?;
    Ok(report)
}

pub(super) fn warn_of_skipped(report: &ReadReport, name: &str, progress: &Progress) {
    for skipped in report.problems().into_iter().chain(report.note()) {
        progress.warn(&format!("{name}: {skipped}"));
    }
}

/// Adds the bytes that are read to the progress. The wrapper of `indicatif` would also jump with each seek.
struct Counted<'a, R> {
    input: R,
    progress: &'a Progress,
}

impl<R: Read> Read for Counted<'_, R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.input.read(out).inspect(|bytes| self.progress.add(*bytes as u64))
    }
}

impl<R: Seek> Seek for Counted<'_, R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.input.seek(to)
    }
}
