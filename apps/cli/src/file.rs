//! Reads a trace file or standard input, with progress.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, Read};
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
    let input: Box<dyn Read> = if path == STDIN {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).with_context(|| format!("cannot open {}", path.display()))?)
    };

    let peak = Cell::new(0);
    let reserve = |bytes: usize| {
        peak.set(peak.get().max(bytes));
        bytes <= memory::budget()
    };
    let limits = ReadLimits::new(u64::MAX, &reserve);
    let report = vivace_trace_file::read(&mut progress.counting(input), &limits, SystemClock.now(), visit);

    memory::check(&format!("a span, trace or data frame in {}", name(path)), peak.get())?;
    Ok(report)
}

pub(super) fn warn_of_skipped(report: &ReadReport, name: &str, progress: &Progress) {
    for skipped in report.problems().into_iter().chain(report.note()) {
        progress.warn(&format!("{name}: {skipped}"));
    }
}
