//! Validates the parts of a file as the distributor does, hands on their spans, and reports what was left out.

use std::fmt::{self, Display};
use std::ops::ControlFlow;

use vivace_model::{TenantShard, UnixNanos, counted};
use vivace_otlp::foreign::{Foreign, TranslateError};
use vivace_otlp::json::Converted;
use vivace_otlp::{RecordLimits, split};

use crate::batch::{FileSpan, spans_of};
use crate::limits::ReadLimits;
use crate::window::MEMORY_FACTOR;

/// Problems of a file that are named; more are only counted.
const NAMED_MAX: usize = 20;
/// Parts are only validated, not divided into records.
const ONE_RECORD: RecordLimits = RecordLimits { record_bytes_max: 1 << 30, output_bytes_max: 1 << 30 };

/// How reading a file went.
#[derive(Clone, Debug, Default)]
pub struct ReadReport {
    /// Number of valid spans.
    pub spans: u64,
    /// Number of places where something was left out.
    pub problem_count: usize,
    /// Whether it is a trace file, or may be a damaged one.
    pub is_recognised: bool,
    /// Lines of a container's log that were skipped, as nothing in them hints at a span.
    pub(crate) log_lines: u64,
    named: Vec<String>,
}

impl ReadReport {
    /// The first problems with their places, and how many more there are.
    pub fn problems(&self) -> Vec<String> {
        let more = self.problem_count - self.named.len();
        let more = (more > 0).then(|| format!("and {}", counted(more, "more problem")));
        self.named.iter().cloned().chain(more).collect()
    }

    /// What was skipped without any loss of spans.
    pub fn note(&self) -> Option<String> {
        (self.log_lines > 0).then(|| format!("skipped {} without spans", counted(self.log_lines, "log line")))
    }

    pub(crate) fn forget_problems_after(&mut self, count: usize) {
        self.problem_count = count;
        self.named.truncate(count);
    }

    /// The error for a file without spans.
    pub fn no_spans(&self, file: &str) -> String {
        let cause = self.named.first().map(|first| format!(" ({first})")).unwrap_or_default();
        let formats = ". Vivace reads OTLP, and the downloads of Tempo, Grafana, Jaeger and Zipkin, \
            as well as Aspire's exports and the console output of Python and Go";
        format!("{file} has no spans{cause}{}", if self.is_recognised { "" } else { formats })
    }
}

/// A place in the decompressed content.
#[derive(Clone, Copy)]
pub(crate) enum Place {
    /// The first and the last line.
    Lines(u64, u64),
    Byte(u64),
}

impl Place {
    const fn single_line(self) -> Option<u64> {
        match self {
            Self::Lines(first, last) if last <= first => Some(first),
            Self::Lines(..) | Self::Byte(_) => None,
        }
    }
}

impl Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lines(first, last) if last > first => write!(f, "lines {first} to {last}"),
            Self::Lines(line, _) => write!(f, "line {line}"),
            Self::Byte(offset) => write!(f, "byte {offset}"),
        }
    }
}

pub(crate) struct Output<'a> {
    pub(crate) limits: &'a ReadLimits<'a>,
    pub(crate) now: UnixNanos,
    pub(crate) visit: &'a mut dyn FnMut(&FileSpan<'_>) -> ControlFlow<()>,
    /// The number of the length-prefixed message that is being read.
    pub(crate) message: Option<u64>,
    /// The name of the file of an archive that is being read.
    pub(crate) entry: Option<String>,
    /// The line of the last problem in the current text, unless spans have been read since.
    pub(crate) reported_line: Option<u64>,
    pub(crate) report: ReadReport,
}

impl<'a> Output<'a> {
    pub(crate) fn new(
        limits: &'a ReadLimits<'a>,
        now: UnixNanos,
        visit: &'a mut dyn FnMut(&FileSpan<'_>) -> ControlFlow<()>,
    ) -> Self {
        Self {
            limits,
            now,
            visit,
            message: None,
            entry: None,
            reported_line: None,
            report: ReadReport::default(),
        }
    }

    pub(crate) fn problem(&mut self, place: Place, reason: impl Display) {
        // A stop cuts the stream, which is no fault of the file.
        if !self.limits.allows(0) {
            return;
        }

        self.reported_line = place.single_line();
        self.report.problem_count += 1;
        if self.report.named.len() < NAMED_MAX {
            let place = self.message.map_or_else(|| place.to_string(), |number| format!("message {number}"));
            let entry = self.entry.as_ref().map(|name| format!("{name:?}, ")).unwrap_or_default();
            self.report.named.push(format!("{entry}{place}: {reason}"));
        }
    }

    /// Reports unreadable text, unless its line has just been reported: a damaged line may parse as several values.
    pub(crate) fn unreadable(&mut self, place: Place, reason: impl Display) {
        let is_reported = self.reported_line.is_some() && self.reported_line == place.single_line();
        if !is_reported {
            self.problem(place, reason);
        }
    }

    /// Translates a part of Zipkin or Jaeger within the limits.
    pub(crate) fn translate(&self, format: Foreign, part: &[u8]) -> Result<Converted, TranslateError> {
        let mut memory = part.len() * MEMORY_FACTOR;
        format.to_otlp(part, self.now, &mut |more| {
            memory += more;
            self.limits.allows(memory)
        })
    }

    /// Hands on the valid spans of a part. `place_of` locates an offset in it.
    pub(crate) fn spans(&mut self, part: Converted, place_of: &dyn Fn(usize) -> Place) {
        self.report.is_recognised = true;
        if !self.limits.allows(0) {
            return;
        }
        let checked = match split(part.protobuf.into(), TenantShard::all(1), ONE_RECORD) {
            Ok(checked) => checked,
            Err(error) => return self.problem(place_of(0), error),
        };
        if let Some(first) = checked.rejected.named.first() {
            let (at, reason) = match part.unreadable.first() {
                Some(unreadable) => (unreadable.error.at, unreadable.error.reason.clone()),
                None => (0, first.error.to_string()),
            };
            self.problem(
                place_of(at),
                format_args!("{}: {reason}", counted(checked.rejected.count(), "invalid span")),
            );
        }

        // A file of one line may have an invalid span, and be truncated as well.
        self.reported_line = None;

        for span in checked.records.iter().flat_map(|record| spans_of(&record.value)) {
            self.report.spans += 1;
            if (self.visit)(&span).is_break() {
                return self.limits.stop();
            }
        }
    }
}
