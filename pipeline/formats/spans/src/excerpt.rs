//! What a lookup returns of a trace: all of it, its outline, one span, its events, or the matches of a text.
//! Owns: which columns and rows each excerpt needs, and encoding them as the parts of an answer.
//! Does not own: reading rows (`reader`, `columns`), putting parts together (the query-frontend).
//! Guarantee: an excerpt only saves work. Whoever asks for one also accepts full spans, as Tempo sends them.

mod described_rows;
mod events;
mod matches;
mod outline;

use arrow::array::{BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use bytes::Bytes;
use vivace_model::{SpanId, conventions, schema};
use vivace_proto::internal::TraceExcerpt;
use vivace_proto::internal::trace_excerpt::Kind;
use vivace_proto::parts;
use vivace_trace::find::Needle;

pub use self::events::EventKey;
use self::events::FirstEvents;
pub(crate) use self::outline::SERVICE_COLUMN;
pub use self::outline::{lacks_services, service_of};
use crate::otlp::value_column::ids;
use crate::{ColumnError, decoded_bytes, to_traces_data};

/// Rows with all their columns that are encoded at once: limits what is in memory twice.
const SLICE_ROWS: usize = 2048;
/// The same for rows with few columns.
const NARROW_SLICE_ROWS: usize = 16_384;
/// Memory of a slice's messages, unless it is a single span.
const SLICE_BYTES: usize = 16 << 20;
/// Memory of a row of an outline, which is not converted to messages.
const OUTLINE_ROW_BYTES: usize = 256;

/// Rows that are encoded at once.
#[derive(Debug)]
pub struct Slice {
    /// The rows.
    pub rows: RecordBatch,
    /// About the memory that encoding them takes.
    pub decoded_bytes: usize,
}

/// What a lookup returns of a trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Excerpt {
    /// All spans with all they have.
    #[default]
    Full,
    /// Ids, times, names, services, kinds, flags and descriptions of all spans.
    Outline,
    /// The spans with this id.
    Span(SpanId),
    /// The times of all events, and all else of the first ones.
    Events {
        /// How many are the first.
        events_max: u32,
    },
    /// The ids of the spans that have a text.
    Matches(Needle),
}

impl Excerpt {
    /// The excerpt that a request asks for. Without one, it is the full trace.
    #[must_use]
    pub fn of_message(message: Option<TraceExcerpt>) -> Self {
        match message.and_then(|message| message.kind) {
            None => Self::Full,
            Some(Kind::Outline(_)) => Self::Outline,
            Some(Kind::SpanId(id)) => Self::Span(SpanId::from_bytes(id.to_be_bytes())),
            Some(Kind::EventsMax(events_max)) => Self::Events { events_max },
            Some(Kind::Needle(text)) => text.parse().map_or(Self::Full, Self::Matches),
        }
    }

    /// The field of a request.
    #[must_use]
    pub fn to_message(self) -> Option<TraceExcerpt> {
        let kind = match self {
            Self::Full => return None,
            Self::Outline => Kind::Outline(true),
            Self::Span(id) => Kind::SpanId(u64::from_be_bytes(*id.as_bytes())),
            Self::Events { events_max } => Kind::EventsMax(events_max),
            Self::Matches(needle) => Kind::Needle(needle.as_str().to_owned()),
        };
        Some(TraceExcerpt { kind: Some(kind) })
    }

    /// Whether it needs this leaf of a column. `leaf` is the last name of its path.
    pub fn reads(self, column: &str, leaf: &str) -> bool {
        use schema::{
            DURATION_NANOS, KIND, NAME, PARENT_SPAN_ID, SPAN_ID, START_TIME, STATUS_CODE, TRACE_ID,
        };
        match (self, column) {
            (Self::Full | Self::Span(_) | Self::Matches(_), _)
            | (_, TRACE_ID | SPAN_ID | START_TIME | KIND)
            | (Self::Events { .. }, schema::EVENTS)
            | (Self::Outline, PARENT_SPAN_ID | DURATION_NANOS | NAME | STATUS_CODE | SERVICE_COLUMN) => true,
            (Self::Outline, schema::STATUS_MESSAGE) => true,
            (Self::Outline, schema::EVENTS | schema::SPAN_ATTRIBUTES) => {
                matches!(leaf, "time" | "key" | "type" | "string" | "int" | "double")
            }
            // One leaf tells whether there is a list.
            (Self::Outline, schema::LINKS) => leaf == schema::FLAGS,
            (Self::Outline, _) => column
                .strip_prefix(schema::AttributeScope::Span.prefix())
                .is_some_and(|key| conventions::attribute_keys().any(|known| known == key)),
            _ => false,
        }
    }

    /// The rows of a trace's batch that it needs, in slices to encode one by one.
    ///
    /// # Errors
    /// [`ColumnError::Value`] if the columns are not those of a block.
    pub fn slices(self, batch: &RecordBatch) -> Result<Vec<Slice>, ColumnError> {
        let (batch, rows_max) = match self {
            Self::Full | Self::Matches(_) => (batch.clone(), SLICE_ROWS),
            Self::Outline | Self::Events { .. } => (batch.clone(), NARROW_SLICE_ROWS),
            Self::Span(id) => {
                let all = ids(batch, schema::SPAN_ID, 8)?.ok_or_else(|| missing(schema::SPAN_ID))?;
                (rows_where(batch, |row| all.value(row) == id.as_bytes())?, SLICE_ROWS)
            }
        };
        let row_bytes = match self {
            Self::Outline => vec![OUTLINE_ROW_BYTES; batch.num_rows()],
            Self::Full | Self::Span(_) | Self::Matches(_) => decoded_bytes(&batch)?,
            Self::Events { .. } => decoded_bytes(&self.narrowed(&batch)?)?,
        };

        let mut slices = Vec::new();
        let mut start = 0;
        let mut bytes = 0;
        for (row, own) in row_bytes.iter().enumerate() {
            bytes += own;
            let end = row + 1;
            let next_fits = row_bytes.get(end).is_some_and(|next| bytes + next <= SLICE_BYTES);
            if !next_fits || end - start == rows_max {
                slices.push(Slice { rows: batch.slice(start, end - start), decoded_bytes: bytes });
                start = end;
                bytes = 0;
            }
        }
        Ok(slices)
    }

    /// The columns that it needs.
    fn narrowed(self, batch: &RecordBatch) -> Result<RecordBatch, ColumnError> {
        let fields = batch.schema_ref().fields().iter().enumerate();
        let read = fields.filter(|(_, field)| self.reads(field.name(), ""));
        let narrow = batch.project(&read.map(|(column, _)| column).collect::<Vec<_>>());
        narrow.map_err(|error| ColumnError::value(schema::EVENTS, error.to_string()))
    }
}

/// Encodes the slices of one answer.
#[derive(Debug)]
pub struct ExcerptEncoder {
    excerpt: Excerpt,
    first_events: FirstEvents,
}

impl ExcerptEncoder {
    /// For an answer with this excerpt.
    #[must_use]
    pub fn new(excerpt: Excerpt) -> Self {
        Self { excerpt, first_events: FirstEvents::default() }
    }

    /// What it encodes.
    #[must_use]
    pub const fn excerpt(&self) -> Excerpt {
        self.excerpt
    }

    /// Parts of about `bytes_max` each: `OutlineFragment`s for an outline or matches, else `TracesData`. There may
    /// be none.
    ///
    /// # Errors
    /// [`ColumnError::Type`] or [`ColumnError::Value`] if the columns are not those of a block.
    pub fn encode(&mut self, slice: RecordBatch, bytes_max: usize) -> Result<Vec<Bytes>, ColumnError> {
        let traces = match self.excerpt {
            Excerpt::Outline => return outline::encode(&slice, bytes_max),
            Excerpt::Matches(needle) => return matches::encode(slice, &needle),
            Excerpt::Full | Excerpt::Span(_) => to_traces_data(&[slice])?,
            Excerpt::Events { events_max } => {
                let Some(events) = slice.column_by_name(schema::EVENTS) else { return Ok(Vec::new()) };
                let narrow = self.excerpt.narrowed(&slice)?;
                let mut traces = to_traces_data(&[rows_where(&narrow, |row| events.is_valid(row))?])?;
                self.first_events.strip_later(&mut traces, events_max as usize);
                traces
            }
        };
        Ok(parts::split(traces, bytes_max).collect())
    }
}

fn rows_where(batch: &RecordBatch, keep: impl Fn(usize) -> bool) -> Result<RecordBatch, ColumnError> {
    let kept = BooleanArray::from((0..batch.num_rows()).map(keep).collect::<Vec<_>>());
    filter_record_batch(batch, &kept).map_err(|error| ColumnError::value(schema::SPAN_ID, error.to_string()))
}

fn missing(column: &str) -> ColumnError {
    ColumnError::value(column, "the column is missing")
}
