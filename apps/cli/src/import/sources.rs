//! The files of an import: which they are, how old their spans are, and their spans in batches.

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use anyhow::{Context, Result};
use vivace_model::UnixNanos;
use vivace_model::span_time::is_timed;
use vivace_trace_file::{Batch, FileSpan, Unread};

use crate::file;
use crate::progress::Progress;

const BATCH_BYTES: usize = 2 << 20;

#[derive(Default)]
pub(super) struct Sources {
    /// Each with whether it was named. Only others may be of another kind.
    files: Vec<(PathBuf, bool)>,
    /// Entries of folders that may have traces but are not read, such as broken links, each with the reason.
    unreadable: Vec<(PathBuf, String)>,
    /// The server deletes spans that end before this time.
    pub(super) expired_before: u64,
}

/// What was read.
#[derive(Default)]
pub(super) struct Found {
    pub(super) files: usize,
    pub(super) spans: u64,
    pub(super) expired: u64,
    pub(super) problems: usize,
    pub(super) oldest_end: Option<u64>,
    /// The first start and the last end.
    times: Option<(u64, u64)>,
}

impl Sources {
    pub(super) fn list(paths: &[PathBuf]) -> Result<Self> {
        let (mut sources, mut seen) = (Self::default(), HashSet::new());
        paths.iter().try_for_each(|path| sources.add(path, true, &mut seen))?;
        Ok(sources)
    }

    fn add(&mut self, path: &Path, is_named: bool, seen: &mut HashSet<PathBuf>) -> Result<()> {
        let failed = || format!("cannot open {}", path.display());
        // Links may lead to a file twice, or in a circle.
        if !seen.insert(path.canonicalize().unwrap_or_else(|_| path.into())) {
            return Ok(());
        }
        if path == file::STDIN || !path.metadata().with_context(failed)?.is_dir() {
            self.files.push((path.into(), is_named));
            return Ok(());
        }
        let entries =
            fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>).with_context(failed)?;
        let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
        let mut paths: Vec<_> = visible.map(fs::DirEntry::path).collect();
        paths.sort();

        for path in paths {
            match path.metadata() {
                Ok(entry) if entry.is_file() || entry.is_dir() => self.add(&path, false, seen)?,
                // Reading a pipe or a device might never end.
                Ok(entry) if entry.file_type().is_fifo() => {
                    self.unreadable.push((path, "a pipe is read only if it is named".into()));
                }
                Ok(_) => {}
                Err(error) => self.unreadable.push((path, error.to_string())),
            }
        }

        Ok(())
    }

    pub(super) const fn is_one_file(&self) -> bool {
        self.files.len() == 1
    }

    pub(super) fn bytes(&self) -> Option<u64> {
        self.files.iter().map(|(path, _)| file::size(path)).sum()
    }

    /// Counts the spans of all files that can be read twice.
    pub(super) fn check(&self) -> Result<Found> {
        let (mut found, progress) = (Found::default(), Progress::of_bytes("checking", self.bytes()));
        for (path, _) in self.files.iter().filter(|(path, _)| file::size(path).is_some()) {
            file::read(path, &progress, &mut |span| {
                found.add(span, self.expired_before);
                ControlFlow::Continue(())
            })?;
        }
        Ok(found)
    }

    /// Hands batches to `send` until it returns false, or until a span is expired and that is not allowed.
    pub(super) fn read(
        &self,
        allow_expired: bool,
        progress: &Progress,
        send: &dyn Fn(Batch) -> bool,
    ) -> Result<Found> {
        let (mut found, mut batch, mut goes_on) = (Found::default(), Batch::default(), true);

        for (path, reason) in &self.unreadable {
            progress.warn(&format!("skipped {}: {reason}", path.display()));
            found.problems += 1;
        }

        let mut files_by_trace = HashMap::new();
        for (path, is_named) in &self.files {
            let report = file::read(path, progress, &mut |span| {
                found.add(span, self.expired_before);
                goes_on = allow_expired || found.expired == 0;

                // Two files may have the same span in different formats. The server must have one, to name the other.
                let is_in_other_file = files_by_trace.get(&span.trace_id).is_some_and(|file| *file != path);
                if goes_on && (is_in_other_file || batch.bytes() >= BATCH_BYTES) {
                    goes_on = send(take(&mut batch));
                    files_by_trace.clear();
                }
                files_by_trace.insert(span.trace_id, path);
                batch.add(span);
                if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if !goes_on {
                return Ok(found);
            }
            let name = file::name(path);
            match (report.spans, *is_named || report.is_recognised) {
                (1.., _) => file::warn_of_skipped(&report, &name, progress),
                (0, true) => progress.warn(&report.no_spans(&name)),
                (0, false) => {
                    let skipped = fs::File::open(path)
                        .and_then(Unread::of_file)
                        .with_context(|| format!("cannot read {name}"))?;
                    progress.warn(&format!("skipped {name}: {}", skipped.reason()));
                    found.problems += usize::from(skipped.may_have_traces());
                    continue;
                }
            }
            found.files += usize::from(report.spans > 0);
            found.problems += report.problem_count;
        }

        // Reading is some batches ahead of the server, so "0s left" would be wrong.
        progress.show("importing: waiting for the server".into());
        if batch.spans() > 0 {
            send(batch);
        }
        Ok(found)
    }
}

impl Found {
    fn add(&mut self, span: &FileSpan<'_>, expired_before: u64) {
        let (start, end) = (span.fields.start, span.fields.end.max(span.fields.start));
        self.spans += 1;
        self.expired += u64::from(end < expired_before);
        self.oldest_end = Some(self.oldest_end.map_or(end, |oldest| oldest.min(end)));
        if is_timed(start, end - start) {
            self.times =
                Some(self.times.map_or((start, end), |(first, last)| (first.min(start), last.max(end))));
        }
    }

    /// The whole seconds in which a search finds the spans.
    pub(super) fn range(&self) -> Option<Range<UnixNanos>> {
        let second = |nanos: u64, later: u64| UnixNanos::from_secs(UnixNanos(nanos).as_secs() + later);
        self.times.map(|(start, end)| second(start, 0)..second(end, 1))
    }
}
