//! The dimensions of calls, and the rollups of an hour by them.
//! Owns: which page answers a query, which pages an hour keeps, and what is kept of a URL.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, DictionaryArray, Int32Array, RecordBatch, StringArray};
use arrow::datatypes::{Field, Int32Type, Schema};
use bytes::Bytes;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{
    self, AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_LEFT, NESTED_SET_PARENT, SPAN_ID,
    START_TIME, STATUS_CODE, TRACE_STATE,
};
use vivace_model::time_units::HOUR;
use vivace_spans::numbers;
use vivace_traceql::ast::{Attribute, Intrinsic, Kind, Target};
use vivace_traceql::rollup::{EncodedSpans, Rollup, RollupCollector, Shape};
use vivace_traceql::{Lists, RollupNeeds, Spans, Value};

use super::error::CountError;
use super::hour::Page;
use super::period::PERIOD;
use crate::rollups::page::{self, Reading};

/// The attributes of the resource that are dimensions, beside the service.
const RESOURCE_KEYS: [&str; 4] =
    [NAMESPACE_KEY, "service.version", "deployment.environment.name", "deployment.environment"];
const NAMESPACE_KEY: &str = "service.namespace";
/// The attributes by which the service map names the dependency of a call.
const DEPENDENCY_KEYS: [&str; 7] = [
    "db.system.name",
    "db.system",
    "messaging.system",
    "service.peer.name",
    "peer.service",
    "server.address",
    "net.peer.name",
];
/// The first of these name databases. A database is on the map even if it sends spans, so no child is asked for it.
const DATABASE_KEYS: usize = 2;
/// These say whether a call sends messages or receives them.
const MESSAGING_KEYS: [&str; 2] = ["messaging.operation.type", "messaging.operation"];
const URL_KEYS: [&str; 2] = ["url.full", "http.url"];
/// The attributes that have the origins of these URLs while a batch is counted.
const ORIGIN_KEYS: [&str; 2] = ["\0origin of url.full", "\0origin of http.url"];

/// The rollups of batches are merged when they have this many cells.
const UNMERGED_CELLS_MAX: usize = 20_000;
/// Only [`Page::Services`] may have more tuples.
const DETAILED_TUPLES_MAX: usize = 10_000;
/// The other pages of a whole hour are kept if each of their bytes stands for this many spans, or if they are small.
const SPANS_PER_BYTE_MIN: u64 = 12;
const SMALL_PAGE_BYTES: usize = 1024;

/// The dimensions of calls, as queries name them. The name of the span is the last.
pub static DIMENSIONS: LazyLock<Vec<Attribute>> = LazyLock::new(|| dimensions(URL_KEYS));
/// The positions of the dimensions that keep only what the service map needs: whether a span is a root, whether it has
/// children, and the origins of its URLs. Other queries would get wrong answers from them.
const LOSSY_DIMENSIONS: Range<usize> = 23..27;

const BY_SERVICE: Shape = Shape { dimensions: LOSSY_DIMENSIONS.end, period: HOUR, durations: true };
/// The pages of calls. An hour that lacks memory gives up the last one first.
const LAYERS: [(Page, Shape); 3] = [
    (Page::Services, BY_SERVICE),
    (Page::Periods, Shape { period: PERIOD, ..BY_SERVICE }),
    (Page::Operations, Shape { dimensions: BY_SERVICE.dimensions + 1, ..BY_SERVICE }),
];

/// The dimensions in the order in which they are stored. URLs are read from the attributes `url_keys`.
fn dimensions(url_keys: [&str; 2]) -> Vec<Attribute> {
    let mut dimensions = vec![Attribute::service(), Attribute::parent_service()];
    dimensions.extend(RESOURCE_KEYS.map(Attribute::resource));
    dimensions.push(Attribute::resource(NAMESPACE_KEY).of_parent());
    dimensions.extend(DEPENDENCY_KEYS.map(Attribute::span));
    dimensions.extend(DEPENDENCY_KEYS[DATABASE_KEYS..].iter().map(|key| Attribute::span(key).of_parent()));
    dimensions.extend(MESSAGING_KEYS.map(Attribute::span));
    dimensions.extend([Intrinsic::Kind, Intrinsic::Status].map(Attribute::from));

    // These four are the `LOSSY_DIMENSIONS`.
    dimensions.extend([Intrinsic::NestedSetParent, Intrinsic::ChildCount].map(Attribute::from));
    dimensions.extend(url_keys.map(Attribute::span));

    dimensions.push(Intrinsic::Name.into());
    dimensions
}

/// The smallest page that answers a query of the service map, or another query that names the calling service.
#[must_use]
pub fn page_for(needs: &RollupNeeds, is_map: bool) -> Option<Page> {
    let positions = needs.attributes.iter().map(|attribute| attribute.position_in(&DIMENSIONS));
    let positions: Vec<usize> = positions.collect::<Option<_>>()?;

    if !is_map {
        let needs_lossy_dimension = positions.iter().any(|position| LOSSY_DIMENSIONS.contains(position));
        let names_caller = needs.attributes.iter().any(|attribute| attribute.parent);
        if needs_lossy_dimension || !names_caller {
            return None;
        }
    }

    let names_operation = positions.contains(&BY_SERVICE.dimensions);
    Some(if names_operation { Page::Operations } else { Page::Services })
}

/// How many dimensions a page has; 0 if it is no page of calls.
#[must_use]
pub fn dimensions_of(page: Page) -> usize {
    LAYERS.iter().find(|(own, _)| *own == page).map_or(0, |(_, shape)| shape.dimensions)
}

/// Decodes a page of calls; none if it is invalid, or does not have this many dimensions.
#[must_use]
pub fn decode(bytes: &[u8], dimensions: usize) -> Option<Rollup> {
    if may_be_page(bytes, dimensions) { page::decode(bytes, dimensions) } else { None }
}

/// As [`decode`], for only as much of the page as a collector looks at.
#[must_use]
pub fn decode_for(collector: &RollupCollector, bytes: &[u8], dimensions: usize) -> Option<Rollup> {
    let reading = Reading::of(collector);
    if may_be_page(bytes, dimensions) { page::decode_part(bytes, dimensions, &reading) } else { None }
}

fn may_be_page(bytes: &[u8], dimensions: usize) -> bool {
    !bytes.is_empty() && LAYERS.iter().any(|(_, shape)| shape.dimensions == dimensions)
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
        NESTED_SET_PARENT,
    ];
    let attributes = DIMENSIONS.iter().filter_map(|dimension| match &dimension.target {
        Target::Scoped(scope, key) => Some((*scope, key.to_string())),
        _ => None,
    });
    Projection { fixed: fixed.into(), attributes: attributes.collect(), ..Projection::default() }
}

/// Rolls up these rows of full traces: one rollup for each hour.
pub(super) fn roll_up(
    batch: &RecordBatch,
    runs: &TraceRuns,
    rows: &[u32],
    with_operations: bool,
) -> Result<Vec<Rollup>, CountError> {
    let dimensions = dimensions(ORIGIN_KEYS);
    let kept = if with_operations { dimensions.len() } else { BY_SERVICE.dimensions };
    let shape = Shape { dimensions: kept, period: PERIOD, durations: true };

    let mut batch = batch.clone();
    for (url_key, origin_key) in URL_KEYS.into_iter().zip(ORIGIN_KEYS) {
        batch = with_origins(&batch, url_key, origin_key)?;
    }

    let spans = Spans::new(&batch, runs).with_limited_joins(true);
    Ok(EncodedSpans::new(&spans, rows)?.roll_up(&dimensions, shape)?)
}

/// The calls of one hour.
#[derive(Debug)]
pub(super) struct Table {
    /// The rollup of each page that it still keeps, in the order of [`LAYERS`].
    layers: Vec<Layer>,
    /// The rollups of the batches since the last merge.
    unmerged: Vec<Rollup>,
    /// Estimated bytes of memory.
    bytes: usize,
}

#[derive(Debug)]
struct Layer {
    page: Page,
    shape: Shape,
    rollup: Rollup,
}

impl Table {
    pub(super) fn new() -> Self {
        let layers = LAYERS.map(|(page, shape)| Layer { page, shape, rollup: Rollup::merge(&[], shape) });
        Self { layers: layers.into(), unmerged: Vec::new(), bytes: 0 }
    }

    /// Goes on with those pages that an earlier count has kept.
    pub(super) fn resume(bytes_of: impl Fn(Page) -> Bytes) -> Self {
        let mut table = Self { layers: Vec::new(), unmerged: Vec::new(), bytes: 0 };
        for (page, shape) in LAYERS {
            if let Some(rollup) = decode(&bytes_of(page), shape.dimensions) {
                table.layers.push(Layer { page, shape, rollup });
            }
        }

        table.measure();
        table
    }

    pub(super) fn has_operations(&self) -> bool {
        self.layers.iter().any(|layer| layer.page == Page::Operations)
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a rollup of [`roll_up`]. It must have operations if the table has them.
    pub(super) fn add(&mut self, rollup: Rollup) {
        self.bytes += rollup.bytes();
        self.unmerged.push(rollup);

        if self.unmerged.iter().map(|rollup| rollup.cells.len()).sum::<usize>() > UNMERGED_CELLS_MAX {
            self.merge();
        }
    }

    /// Adds the rollups of batches to each page, and gives up the detailed pages that have become too large.
    pub(super) fn merge(&mut self) {
        let unmerged = std::mem::take(&mut self.unmerged);
        if unmerged.is_empty() {
            return;
        }

        for layer in &mut self.layers {
            let mut parts = vec![&layer.rollup];
            parts.extend(&unmerged);
            layer.rollup = Rollup::merge(&parts, layer.shape);
        }

        self.layers
            .retain(|layer| layer.page == Page::Services || layer.rollup.tuples.len() <= DETAILED_TUPLES_MAX);
        self.measure();
    }

    /// False if it has none left.
    pub(super) fn give_up_a_page(&mut self) -> bool {
        let had_a_page = self.layers.pop().is_some();
        self.measure();
        had_a_page
    }

    fn measure(&mut self) {
        let rollups = self.layers.iter().map(|layer| &layer.rollup).chain(&self.unmerged);
        self.bytes = rollups.map(Rollup::bytes).sum();
    }

    /// The pages that it keeps. Whether a detailed one is worth its bytes shows only when the hour is whole.
    pub(super) fn encode(mut self, is_whole_hour: bool) -> io::Result<Vec<(Page, Vec<u8>)>> {
        self.merge();

        let mut pages = Vec::new();
        for Layer { page, rollup, .. } in self.layers {
            let bytes = page::encode(&rollup)?;
            let spans = rollup.spans();

            let is_cheap =
                bytes.len() <= SMALL_PAGE_BYTES || bytes.len() as u64 * SPANS_PER_BYTE_MIN <= spans;
            if page == Page::Services || is_cheap || !is_whole_hour {
                pages.push((page, bytes));
            }
        }
        Ok(pages)
    }
}

/// Adds the column `origin_key` with the origin of each client span's URL. Whole URLs would make too many cells.
fn with_origins(batch: &RecordBatch, url_key: &str, origin_key: &str) -> Result<RecordBatch, CountError> {
    let urls = Spans::without_traces(batch).with_lists(Lists::Whole).values(&Attribute::span(url_key))?;
    if urls.vectors.is_empty() {
        return Ok(batch.clone());
    }

    let kinds = numbers::<Int32Type>(batch, KIND)?;
    let mut origins = OriginDictionary::new();
    let key_of_row = |row: usize| {
        if kinds[row] != Kind::Client as i32 {
            return None;
        }
        Some(origins.key_of(urls.first(row)?))
    };
    let keys: Int32Array = (0..kinds.len()).map(key_of_row).collect();
    let column: ArrayRef = Arc::new(DictionaryArray::new(keys, Arc::new(StringArray::from(origins.values))));

    let mut fields = batch.schema_ref().fields().to_vec();
    fields.push(Arc::new(Field::new(AttributeScope::Span.column(origin_key), schema::dictionary(), true)));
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
    /// The key of a value that has no origin. The attribute is still present.
    const RELATIVE: i32 = 1;

    fn new() -> Self {
        // Rollups take a string of this length for an unknown value, so a query that depends on it scans the hour.
        let unknown = " ".repeat(schema::LARGE_VALUE_BYTES);
        Self { values: vec![unknown, "/".to_owned()], keys: HashMap::new() }
    }

    /// The key of a URL's origin.
    fn key_of(&mut self, url: Value<'a>) -> i32 {
        let url = match url {
            Value::Text(url) => url,
            // A pattern may match any element of a list.
            Value::Nested(_) => return Self::UNKNOWN,
            _ => return Self::RELATIVE,
        };

        let Some((scheme, host)) = origin_of(url) else { return Self::RELATIVE };
        let key = self.keys.entry((scheme, host)).or_insert_with(|| {
            self.values.push(format!("{scheme}://{host}"));
            self.values.len() as i32 - 1
        });
        *key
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

    /// The page for a query that names the calling service and one more attribute.
    fn page_with(attribute: Attribute, is_map: bool) -> Option<Page> {
        let attributes = vec![Attribute::parent_service(), attribute];
        page_for(&RollupNeeds { attributes, ..RollupNeeds::default() }, is_map)
    }

    #[test]
    fn an_origin_has_neither_credentials_nor_a_path() {
        assert_eq!(origin_of("https://me:p@ss@shop.test:8443/a@b?c"), Some(("https", "shop.test:8443")));
        assert_eq!(origin_of("/next?to=https://shop.test"), None);
    }

    #[test]
    fn only_the_map_may_use_lossy_dimensions() {
        let lossy = [Intrinsic::NestedSetParent, Intrinsic::ChildCount].map(Attribute::from);
        for attribute in lossy.into_iter().chain(URL_KEYS.map(Attribute::span)) {
            assert_eq!(page_with(attribute.clone(), true), Some(Page::Services));
            assert_eq!(page_with(attribute, false), None);
        }

        assert_eq!(page_with(Intrinsic::Status.into(), false), Some(Page::Services));
        assert_eq!(page_with(Intrinsic::Name.into(), false), Some(Page::Operations));
        assert_eq!(page_with(Attribute::span("user.id"), true), None);
    }
}
