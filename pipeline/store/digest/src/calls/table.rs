//! The dimensions of calls, and counting spans by them.
//! Owns: which layer answers a query, and what is kept of a URL.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray};
use arrow::datatypes::{Field, Int32Type, Int64Type, Schema, TimestampNanosecondType};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{
    self, AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_LEFT, NESTED_SET_PARENT, NESTED_SET_RIGHT,
    SPAN_ID, START_TIME, STATUS_CODE, TRACE_STATE,
};
use vivace_model::time_units::HOUR;
use vivace_spans::numbers;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};
use vivace_traceql::rollup::{Rollup, Shape};
use vivace_traceql::{Lists, RollupNeeds, Spans, Value};

use super::error::CountError;
use super::open::OpenTracesBuilder;
use super::tree::{CLIENT, TreeColumns};

/// The attributes of the resource that are dimensions, beside the service.
const RESOURCE_KEYS: [&str; 3] = ["service.version", "deployment.environment.name", "deployment.environment"];
/// The attributes by which the service map names the target of a call.
const TARGET_KEYS: [&str; 6] = [
    "db.system.name",
    "db.system",
    "messaging.system",
    "service.peer.name",
    "peer.service",
    "server.address",
];
const URL_KEY: &str = "http.url";
/// The attribute that has the origin of the URL while a batch is counted.
const ORIGIN_KEY: &str = "\0origin";

/// The rollups of each hour are merged when all hours together have this many cells that wait for a merge.
const UNMERGED_CELLS_MAX: usize = 20_000;
/// An hour with more cells than this drops the names of operations, and if that is not enough, everything.
const CELLS_MAX: usize = 10_000;
/// Operations are kept if a cell has this many spans on average. Fewer are scanned as fast.
const OPERATION_SPANS_MIN: u64 = 100;

/// The dimensions of calls, as queries name them. The name of the span is the last.
pub static DIMENSIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| dimensions(URL_KEY));
/// The positions of the dimensions that keep only what the service map needs: whether a span is a root, whether it has
/// children, and the origin of its URL. Other queries would get wrong answers from them.
const LOSSY_DIMENSIONS: Range<usize> = 13..16;

/// The layer with all dimensions but the name of the span.
const BY_SERVICE: Shape = Shape { dimensions: 16, period: HOUR, durations: true };
/// The layer with all dimensions.
const BY_OPERATION: Shape = Shape { dimensions: 17, ..BY_SERVICE };
/// The layers in the order of their pages. An hour with too many cells drops the last one first.
pub(super) const LAYERS: [Shape; 2] = [BY_SERVICE, BY_OPERATION];

/// The dimensions in the order in which they are stored. The URL is read from the attribute `url_key`.
fn dimensions(url_key: &str) -> Vec<Attribute> {
    let of_resource = |key: &str| Attribute::new(Target::Scoped(AttributeScope::Resource, key.into()));

    let mut dimensions = vec![Attribute::service(), Attribute::parent_service()];
    dimensions.extend(RESOURCE_KEYS.map(of_resource));
    dimensions.extend(TARGET_KEYS.map(Attribute::span));
    dimensions.extend([
        Attribute::from(Intrinsic::Kind),
        Attribute::from(Intrinsic::Status),
        // The next three are the `LOSSY_DIMENSIONS`.
        Attribute::from(Intrinsic::NestedSetParent),
        Attribute::from(Intrinsic::ChildCount),
        Attribute::span(url_key),
        Attribute::from(Intrinsic::Name),
    ]);
    dimensions
}

/// The smallest layer that answers a query of the service map, or another query that names the calling service.
#[must_use]
pub fn layer_for(needs: &RollupNeeds, is_map: bool) -> Option<usize> {
    let positions = needs.attributes.iter().map(|attribute| attribute.position_in(&DIMENSIONS));
    let positions: Vec<usize> = positions.collect::<Option<_>>()?;

    if !is_map {
        let needs_lossy_dimension = positions.iter().any(|position| LOSSY_DIMENSIONS.contains(position));
        let names_caller = needs.attributes.iter().any(|attribute| attribute.parent);
        if needs_lossy_dimension || !names_caller {
            return None;
        }
    }

    LAYERS.iter().position(|layer| positions.iter().all(|position| *position < layer.dimensions))
}

/// The columns that counting reads.
pub(super) fn columns() -> Projection {
    let fixed = [
        SPAN_ID,
        START_TIME,
        DURATION_NANOS,
        NAME,
        KIND,
        STATUS_CODE,
        TRACE_STATE,
        NESTED_SET_LEFT,
        NESTED_SET_RIGHT,
        NESTED_SET_PARENT,
    ];
    let attributes = DIMENSIONS.iter().filter_map(|dimension| match &dimension.target {
        Target::Scoped(scope, key) => Some((*scope, key.to_string())),
        _ => None,
    });
    Projection { fixed: fixed.into(), attributes: attributes.collect(), ..Projection::default() }
}

/// The counts of consecutive hours.
#[derive(Debug)]
pub(super) struct Counts {
    /// By the number of the hour since 1970.
    pub(super) by_hour: BTreeMap<u64, HourCounts>,
}

/// The spans that started in one hour.
#[derive(Debug, Default)]
pub(super) struct HourCounts {
    /// The result of the last merge, followed by the rollups that were added since.
    rollups: Vec<Rollup>,
    /// How many of the first [`LAYERS`] have not exceeded [`CELLS_MAX`].
    layers_kept: usize,
    /// Whether the parent of a span is missing.
    pub(super) has_orphans: bool,
    pub(super) open_traces: OpenTracesBuilder,
    /// The latest end of a client or producer span without children; Unix nanoseconds.
    pub(super) unanswered_until: u64,
}

/// The rollups of an hour; none for a layer that it does not keep.
#[derive(Debug, Default)]
pub(super) struct HourRollups {
    pub(super) by_service: Option<Rollup>,
    pub(super) by_operation: Option<Rollup>,
}

impl Counts {
    pub(super) fn new(hours: Range<u64>) -> Self {
        let empty_hour = || HourCounts { layers_kept: LAYERS.len(), ..HourCounts::default() };
        Self { by_hour: hours.map(|number| (number, empty_hour())).collect() }
    }

    /// Counts the spans of these full traces that started in its hours.
    pub(super) fn add(
        &mut self,
        batch: &RecordBatch,
        runs: &TraceRuns,
        traces: &[u32],
    ) -> Result<(), CountError> {
        let rows = self.record_missing_spans(batch, runs, traces)?;

        let batch = with_origins(batch)?;
        let spans = Spans::new(&batch, runs);
        for rollup in Rollup::of_spans(&spans, &rows, &dimensions(ORIGIN_KEY))? {
            let number = rollup.time().start / HOUR;
            if let Some(hour) = self.by_hour.get_mut(&number) {
                hour.rollups.push(rollup);
            }
        }

        let unmerged_cells: usize = self.by_hour.values().map(HourCounts::unmerged_cells).sum();
        if unmerged_cells > UNMERGED_CELLS_MAX {
            for hour in self.by_hour.values_mut() {
                if hour.rollups.len() > 1 {
                    hour.merge();
                }
            }
        }
        Ok(())
    }

    /// Records in each hour which parents and children its spans lack, because these would make it stale if they
    /// arrived later. Returns the rows of the traces' spans that started in any of the hours.
    fn record_missing_spans(
        &mut self,
        batch: &RecordBatch,
        runs: &TraceRuns,
        traces: &[u32],
    ) -> Result<Vec<u32>, CountError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;
        let tree = TreeColumns::of(batch)?;

        let mut rows = Vec::new();
        for &trace in traces {
            let trace = trace as usize;
            for row in runs.rows_of(trace) {
                let start = starts[row].cast_unsigned();
                let Some(hour) = self.by_hour.get_mut(&(start / HOUR)) else { continue };
                rows.push(row as u32);

                hour.has_orphans |= tree.is_orphan(row);
                if tree.is_unanswered_call(row) {
                    let end = start.saturating_add_signed(durations[row]);
                    hour.unanswered_until = hour.unanswered_until.max(end);
                }
                if tree.leaves_trace_open(row) {
                    hour.open_traces.add(&runs.ids()[trace]);
                }
            }
        }
        Ok(rows)
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        self.by_hour.values().flat_map(|hour| &hour.rollups).map(Rollup::bytes).sum()
    }
}

impl HourCounts {
    fn unmerged_cells(&self) -> usize {
        self.rollups.iter().skip(1).map(|rollup| rollup.cells.len()).sum()
    }

    /// Merges the rollups into one, of the most detailed layer that has few enough cells. If all layers have too many,
    /// it drops the rollups.
    fn merge(&mut self) {
        while self.layers_kept > 0 {
            let shape = LAYERS[self.layers_kept - 1];
            let inputs: Vec<&Rollup> = self.rollups.iter().collect();
            let merged = Rollup::merge(&inputs, shape);

            let fits = merged.cells.len() <= CELLS_MAX;
            self.rollups = vec![merged];
            if fits {
                return;
            }
            self.layers_kept -= 1;
        }
        self.rollups.clear();
    }

    /// The rollup of each layer that it keeps.
    pub(super) fn finish(mut self) -> HourRollups {
        self.merge();
        let Some(merged) = self.rollups.pop() else { return HourRollups::default() };

        let spans: u64 = merged.cells.iter().map(|cell| cell.count).sum();
        let has_operations = self.layers_kept == LAYERS.len();
        let is_faster_than_a_scan = spans >= OPERATION_SPANS_MIN * merged.cells.len() as u64;

        let by_service = Some(Rollup::merge(&[&merged], BY_SERVICE));
        let by_operation = (has_operations && is_faster_than_a_scan).then_some(merged);
        HourRollups { by_service, by_operation }
    }
}

/// Adds the column [`ORIGIN_KEY`] with the origin of each client span's URL. Whole URLs would make too many cells.
fn with_origins(batch: &RecordBatch) -> Result<RecordBatch, CountError> {
    let urls = Spans::without_traces(batch).with_lists(Lists::Whole).values(&Attribute::span(URL_KEY))?;
    if urls.vectors.is_empty() {
        return Ok(batch.clone());
    }

    let kinds = numbers::<Int32Type>(batch, KIND)?;
    let mut origins = OriginDictionary::new();
    let key_of_row = |row: usize| {
        if kinds[row] != CLIENT {
            return None;
        }
        origins.key_of(urls.first(row)?)
    };
    let keys: Int32Array = (0..kinds.len()).map(key_of_row).collect();
    let column: ArrayRef = Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(origins.values))));

    let mut fields = batch.schema_ref().fields().to_vec();
    fields.push(Arc::new(Field::new(AttributeScope::Span.column(ORIGIN_KEY), schema::dictionary(), true)));
    let mut columns = batch.columns().to_vec();
    columns.push(column);

    let extended = RecordBatch::try_new(Arc::new(Schema::new(fields)), columns);
    Ok(extended.expect("the column has a value for each row"))
}

/// The dictionary of a column of origins.
struct OriginDictionary<'a> {
    values: Vec<String>,
    /// The index in `values` of each scheme and host.
    keys: HashMap<(&'a str, &'a str), i32>,
}

impl<'a> OriginDictionary<'a> {
    /// The key of an origin that cannot stand for its URL.
    const UNKNOWN: i32 = 0;

    fn new() -> Self {
        // Rollups take a string of this length for an unknown value, so a query that depends on it scans the hour.
        let unknown = " ".repeat(schema::LARGE_VALUE_BYTES);
        Self { values: vec![unknown], keys: HashMap::new() }
    }

    /// The key of a URL's origin; none if the URL has no origin.
    fn key_of(&mut self, url: Value<'a>) -> Option<i32> {
        let Value::Text(url) = url else { return Some(Self::UNKNOWN) };
        // The service map matches URLs with a pattern whose `.` stops at a line break. Such a URL may not match
        // although its origin does.
        if url.contains('\n') {
            return Some(Self::UNKNOWN);
        }

        let (scheme, host) = origin_of(url)?;
        let key = self.keys.entry((scheme, host)).or_insert_with(|| {
            self.values.push(format!("{scheme}://{host}"));
            self.values.len() as i32 - 1
        });
        Some(*key)
    }
}

/// The scheme of a URL, and its host with the port.
fn origin_of(url: &str) -> Option<(&str, &str)> {
    let scheme_length = url.bytes().take_while(u8::is_ascii_lowercase).count();
    let (scheme, rest) = url.split_at(scheme_length);

    let credentials_and_host = rest.strip_prefix("://")?.split(['/', '?', '#']).next()?;
    let host = credentials_and_host.rsplit('@').next()?;
    Some((scheme, host))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The layer for a query that names the calling service and one more attribute.
    fn layer_with(attribute: Attribute, is_map: bool) -> Option<usize> {
        let attributes = vec![Attribute::parent_service(), attribute];
        layer_for(&RollupNeeds { attributes, ..RollupNeeds::default() }, is_map)
    }

    #[test]
    fn an_origin_has_neither_credentials_nor_a_path() {
        assert_eq!(origin_of("https://me:p@ss@shop.test:8443/a@b?c"), Some(("https", "shop.test:8443")));
        assert_eq!(origin_of("/next?to=https://shop.test"), None);
    }

    #[test]
    fn only_the_map_may_use_lossy_dimensions() {
        let lossy =
            [Intrinsic::NestedSetParent.into(), Intrinsic::ChildCount.into(), Attribute::span(URL_KEY)];
        for attribute in lossy {
            assert_eq!(layer_with(attribute.clone(), true), Some(0));
            assert_eq!(layer_with(attribute, false), None);
        }

        assert_eq!(layer_with(Intrinsic::Status.into(), false), Some(0));
        assert_eq!(layer_with(Intrinsic::Name.into(), false), Some(1));
        assert_eq!(layer_with(Attribute::span("user.id"), true), None);
    }
}
