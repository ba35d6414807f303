//! The dimensions of calls, and counting spans by them.
//! Owns: which layer answers a query, and what is kept of a URL.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{DictionaryArray, Int32Array, RecordBatch, StringArray};
use arrow::datatypes::{Field, Int32Type, Int64Type, Schema, TimestampNanosecondType};
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{
    self, AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_LEFT, NESTED_SET_PARENT, NESTED_SET_RIGHT,
    SPAN_ID, START_TIME, STATUS_CODE, TRACE_STATE,
};
use vivace_spans::numbers;
use vivace_traceql::ast::{Attribute, Intrinsic, Target};
use vivace_traceql::rollup::{HOUR, Rollup, Shape};
use vivace_traceql::{Lists, RollupNeeds, Spans, Value};

use super::error::CountError;
use super::open::OpenPage;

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
const URL: &str = "http.url";
/// The attribute that has the origin of the URL while a batch is counted.
const ORIGIN: &str = "\0origin";
/// `SPAN_KIND_CLIENT` of OTLP.
const CLIENT: i32 = 3;
/// `SPAN_KIND_PRODUCER` of OTLP.
pub(super) const PRODUCER: i32 = 4;
/// The nested set parent of a span whose parent is missing.
pub(super) const ORPHAN: i32 = 0;
/// The rollups of an hour are merged when they have this many cells.
const PENDING_CELLS_MAX: usize = 20_000;
/// An hour with more cells than this drops the names of operations, and if that is not enough, everything.
const CELLS_MAX: usize = 10_000;
/// Operations are kept if a cell has this many spans on average. Fewer are scanned as fast.
const OPERATION_SPANS_MIN: u64 = 100;

/// The dimensions, as queries name them.
pub static DIMENSIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| dimensions(URL));
/// The positions of the dimensions that keep only what the map needs: root or not, children or none, a URL's origin.
const REDUCED: Range<usize> = 13..16;
/// The layers: by service, and by operation.
pub(super) const LAYERS: [Shape; 2] = [
    Shape { dimensions: 16, period: HOUR, durations: true },
    Shape { dimensions: 17, period: HOUR, durations: true },
];

fn dimensions(url: &str) -> Vec<Attribute> {
    let mut all = vec![Attribute::service(), Attribute::parent_service()];
    all.extend(RESOURCE_KEYS.map(|key| Attribute::new(Target::Scoped(AttributeScope::Resource, key.into()))));
    all.extend(TARGET_KEYS.map(Attribute::span));
    all.extend(
        [Intrinsic::Kind, Intrinsic::Status, Intrinsic::NestedSetParent, Intrinsic::ChildCount]
            .map(Attribute::from),
    );
    all.extend([Attribute::span(url), Intrinsic::Name.into()]);
    all
}

/// The layer that answers a query of the service map, or another one that names the calling service.
#[must_use]
pub fn layer_for(needs: &RollupNeeds, is_map: bool) -> Option<usize> {
    let positions: Vec<_> =
        needs.attributes.iter().map(|it| it.position_in(&DIMENSIONS)).collect::<Option<_>>()?;
    let is_exact = !positions.iter().any(|position| REDUCED.contains(position));
    let fits = is_map || is_exact && needs.attributes.iter().any(|attribute| attribute.parent);
    LAYERS.iter().position(|layer| fits && positions.iter().all(|position| *position < layer.dimensions))
}

/// The columns that counting reads.
pub(super) fn columns() -> Projection {
    let key = |attribute: &Attribute| match &attribute.target {
        Target::Scoped(scope, key) => Some((*scope, key.to_string())),
        _ => None,
    };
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
    Projection {
        fixed: fixed.into(),
        attributes: DIMENSIONS.iter().filter_map(key).collect(),
        ..Projection::default()
    }
}

/// The counts of consecutive hours, by their numbers since 1970.
#[derive(Debug)]
pub(super) struct Counts(pub(super) BTreeMap<u64, HourCounts>);

/// The spans that started in one hour.
#[derive(Debug, Default)]
pub(super) struct HourCounts {
    parts: Vec<Rollup>,
    /// How many of the layers it still has room for.
    layers: usize,
    /// Whether the parent of a span is missing.
    pub(super) has_orphans: bool,
    pub(super) open: OpenPage,
    /// The latest end of a client or producer span without children; Unix nanoseconds.
    pub(super) unanswered_until: u64,
}

impl Counts {
    pub(super) fn new(hours: Range<u64>) -> Self {
        Self(hours.map(|hour| (hour, HourCounts { layers: LAYERS.len(), ..HourCounts::default() })).collect())
    }

    /// Counts the spans of these full traces that started in its hours.
    pub(super) fn add(
        &mut self,
        batch: &RecordBatch,
        runs: &TraceRuns,
        traces: &[u32],
    ) -> Result<(), CountError> {
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
        let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;
        let column = |name| numbers::<Int32Type>(batch, name);
        let (kinds, parents) = (column(KIND)?, column(NESTED_SET_PARENT)?);
        let (lefts, rights) = (column(NESTED_SET_LEFT)?, column(NESTED_SET_RIGHT)?);
        let mut rows = Vec::new();
        for trace in traces.iter().map(|trace| *trace as usize) {
            for row in runs.rows_of(trace) {
                let start = starts[row].cast_unsigned();
                let Some(hour) = self.0.get_mut(&(start / HOUR)) else { continue };
                let (is_orphan, is_leaf) = (parents[row] == ORPHAN, rights[row].abs_diff(lefts[row]) == 1);
                hour.has_orphans |= is_orphan;
                if is_leaf && matches!(kinds[row], CLIENT | PRODUCER) {
                    hour.unanswered_until =
                        hour.unanswered_until.max(start.saturating_add_signed(durations[row]));
                }
                if is_orphan || is_leaf && kinds[row] == PRODUCER {
                    hour.open.add(&runs.ids()[trace]);
                }
                rows.push(row as u32);
            }
        }
        let batch = with_origins(batch)?;
        for rollup in Rollup::of_spans(&Spans::new(&batch, runs), &rows, &dimensions(ORIGIN))? {
            self.0.entry(rollup.time().start / HOUR).and_modify(|hour| hour.parts.push(rollup));
        }
        let cells = |hour: &HourCounts| hour.parts.iter().skip(1).map(|part| part.cells.len()).sum::<usize>();
        if self.0.values().map(cells).sum::<usize>() > PENDING_CELLS_MAX {
            self.0.values_mut().filter(|hour| hour.parts.len() > 1).for_each(HourCounts::merge);
        }
        Ok(())
    }

    /// Estimated bytes of memory.
    pub(super) fn bytes(&self) -> usize {
        self.0.values().flat_map(|hour| &hour.parts).map(Rollup::bytes).sum()
    }
}

impl HourCounts {
    fn merge(&mut self) {
        while let Some(shape) = LAYERS[..self.layers].last() {
            self.parts = vec![Rollup::merge(&self.parts.iter().collect::<Vec<_>>(), *shape)];
            if self.parts[0].cells.len() <= CELLS_MAX {
                return;
            }
            self.layers -= 1;
        }
        self.parts.clear();
    }

    /// The rollup of each layer that it keeps.
    pub(super) fn finish(mut self) -> [Option<Rollup>; 2] {
        self.merge();
        let Some(all) = self.parts.pop() else { return [None, None] };
        let spans: u64 = all.cells.iter().map(|cell| cell.count).sum();
        let has_operations =
            self.layers == LAYERS.len() && spans >= OPERATION_SPANS_MIN * all.cells.len() as u64;
        [Some(Rollup::merge(&[&all], LAYERS[0])), has_operations.then_some(all)]
    }
}

/// Adds a column with the origin of each client span's URL.
fn with_origins(batch: &RecordBatch) -> Result<RecordBatch, CountError> {
    let urls = Spans::without_traces(batch).with_lists(Lists::Whole).values(&Attribute::span(URL))?;
    if urls.vectors.is_empty() {
        return Ok(batch.clone());
    }
    // Rollups take a string of this length for an unknown value, so the hour is scanned.
    let (mut origins, mut codes) = (vec![" ".repeat(schema::LARGE_VALUE_BYTES)], HashMap::new());
    let code = |(row, kind): (usize, &i32)| match (*kind == CLIENT).then(|| urls.first(row))?? {
        Value::Text(url) if !url.contains('\n') => {
            Some(*codes.entry(origin_of(url)?).or_insert_with_key(|(scheme, host)| {
                origins.push(format!("{scheme}://{host}"));
                origins.len() as i32 - 1
            }))
        }
        _ => Some(0),
    };
    let keys: Int32Array = numbers::<Int32Type>(batch, KIND)?.iter().enumerate().map(code).collect();
    let (mut fields, mut columns) = (batch.schema_ref().fields().to_vec(), batch.columns().to_vec());
    fields.push(Arc::new(Field::new(AttributeScope::Span.column(ORIGIN), schema::dictionary(), true)));
    columns.push(Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(origins)))));
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), columns)
        .expect("the column has a value for each row"))
}

/// The scheme of a URL, and its host with the port.
fn origin_of(url: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = url.split_at(url.bytes().take_while(u8::is_ascii_lowercase).count());
    Some((scheme, rest.strip_prefix("://")?.split(['/', '?', '#']).next()?.rsplit('@').next()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_has_neither_credentials_nor_a_path() {
        assert_eq!(origin_of("https://me:p@ss@shop.test:8443/a@b?c"), Some(("https", "shop.test:8443")));
        assert_eq!(origin_of("/next?to=https://shop.test"), None);
    }

    #[test]
    fn only_the_map_may_use_reduced_dimensions() {
        let layer = |other: Attribute, is_map| {
            let attributes = vec![Attribute::parent_service(), other];
            layer_for(&RollupNeeds { attributes, ..RollupNeeds::default() }, is_map)
        };
        for reduced in [Intrinsic::NestedSetParent.into(), Intrinsic::ChildCount.into(), Attribute::span(URL)]
        {
            assert_eq!([layer(reduced.clone(), true), layer(reduced, false)], [Some(0), None]);
        }
        assert_eq!(layer(Intrinsic::Status.into(), false), Some(0));
        assert_eq!(layer(Intrinsic::Name.into(), false), Some(1));
        assert_eq!(layer(Attribute::span("user.id"), true), None);
    }
}
