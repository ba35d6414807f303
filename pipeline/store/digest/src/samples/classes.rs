//! Gives each trace of a row group a class: that of its rarest span.
//! A class is an operation of a service, whether it failed, how much slower than usual it was, and how long.

use std::ops::Range;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{Int32Type, Int64Type, TimestampNanosecondType};
use hashbrown::HashMap;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::{
    AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_PARENT, START_TIME, STATUS_CODE,
};
use vivace_model::time_units::SECOND;
use vivace_proto::otlp::trace::span::SpanKind;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_spans::{ColumnError, numbers};
use vivace_traceql_results::service_bit;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::header::TIERS;
use super::roster::{
    Member, OUTCOME_BITS, Roster, SMALL_TRACE_ROWS_MAX, SpanSummary, TRACE_ROWS_MAX, UsualFragment,
    random_number,
};

const SERVICE_KEY: &str = "service.name";
/// A shorter span counts as this long: nobody looks for the slow ones among those.
const DURATION_NANOS_MIN: i64 = 1 << 20;
/// The operations of a service with fewer spans count as one. If that still has fewer, it has no usual duration of its
/// own, and is compared with all spans.
const OPERATION_SPANS_MIN: u32 = 8;
/// A span is slow if its duration has this many more binary digits than usual. Beyond the maximum, all are alike.
const SLOWNESS_MIN: u32 = 2;
const SLOWNESS_MAX: u32 = 6;
/// From each of these seconds on, a span has at most this handicap, whatever is usual. Long traces have row groups to
/// themselves, in which they would seem usual.
const LENGTHS: [(u64, u32); 5] = [(0, ORDINARY_HANDICAP), (30, 8), (120, 4), (480, 2), (1920, 2)];
/// The handicap of a span that is neither slow nor failed. It halves with each digit of slowness; a failure has none.
const ORDINARY_HANDICAP: u32 = 2 << SLOWNESS_MAX;
/// Failed or not, times each slowness and each length.
const CLASSES_PER_OPERATION: usize = 2 * (SLOWNESS_MAX as usize + 1) * LENGTHS.len();

/// The spans of one service and name.
#[derive(Clone, Copy, Default)]
struct Operation {
    hash: u64,
    /// The hash of the service alone.
    service: u64,
    spans: u32,
    /// The sum of the binary digits of their durations.
    digits: u64,
}

/// The class of a span.
#[derive(Clone, Copy)]
struct Class {
    /// An index in the operations of the row group.
    operation: u32,
    failed: bool,
    slowness: u8,
    /// An index in [`LENGTHS`].
    length: u8,
}

/// The columns of a row group that the summaries of its traces need.
struct SummaryColumns<'a> {
    starts: &'a [i64],
    durations: &'a [i64],
    kinds: &'a [i32],
    parents: &'a [i32],
    operations: &'a [Operation],
    classes: &'a [Class],
}

/// The columns that classes and summaries are made of.
pub(super) fn projection() -> Projection {
    Projection {
        fixed: [NAME, STATUS_CODE, DURATION_NANOS, KIND, START_TIME, NESTED_SET_PARENT].into(),
        attributes: [(AttributeScope::Resource, SERVICE_KEY.to_owned())].into(),
        ..Projection::default()
    }
}

/// All traces of a row group, each with the weight 1. `value_rows` says for how many spans the large values of each
/// row count. CPU-bound.
pub(super) fn roster(
    batch: &RecordBatch,
    runs: &TraceRuns,
    value_rows: Option<&[f64]>,
) -> Result<Roster, ColumnError> {
    let (operations, classes) = classify_spans(batch)?;
    let columns = SummaryColumns {
        starts: numbers::<TimestampNanosecondType>(batch, START_TIME)?,
        durations: numbers::<Int64Type>(batch, DURATION_NANOS)?,
        kinds: numbers::<Int32Type>(batch, KIND)?,
        parents: numbers::<Int32Type>(batch, NESTED_SET_PARENT)?,
        operations: &operations,
        classes: &classes,
    };

    let mut class_spans = vec![0_u32; operations.len() * CLASSES_PER_OPERATION];
    for class in &classes {
        class_spans[class.number()] += 1;
    }
    let commonness = |class: &&Class| u64::from(class_spans[class.number()]) * u64::from(class.handicap());

    let mut roster = Roster::default();
    for (trace, id) in runs.ids().iter().enumerate() {
        let of_trace = &classes[runs.rows_of(trace)];
        let Some(rarest) = of_trace.iter().min_by_key(commonness) else { continue };

        let operation = operations[rarest.operation as usize].hash;
        let rows = of_trace.len() as u32;
        let is_large = rows > SMALL_TRACE_ROWS_MAX;
        let traits = [u8::from(rarest.failed), rarest.slowness, rarest.length, u8::from(is_large)];
        let class = xxh3_64_with_seed(&traits, operation);
        let mut spans = columns.summary(runs.rows_of(trace));
        spans.entry =
            spans.entry << OUTCOME_BITS | u32::from(spans.failed > 0) << 1 | u32::from(rarest.slowness > 0);
        let value_rows = value_rows.map_or(0.0, |by_row| by_row[runs.rows_of(trace)].iter().sum()) as u32;
        let member = |handicap| Member::new(*id, rows, class as u32, handicap, spans).with_values(value_rows);

        let fragment = UsualFragment { trace: random_number(id), entry: spans.entry };
        if fragment.is_drawn(TIERS[0]) {
            roster.usual.push(fragment);
        }

        if rows > TRACE_ROWS_MAX {
            let oversized = member(rarest.handicap());
            roster.ordinary.add(oversized.as_ordinary());
            roster.oversized.push(oversized);
        } else if is_large {
            // The larger it is, the more others it displaces.
            roster.large.push(member(rarest.handicap() * (rows / SMALL_TRACE_ROWS_MAX)));
        } else {
            roster.rare.push(member(rarest.handicap()));
        }
    }
    Ok(roster)
}

/// The operations of a batch, and the class of each row.
fn classify_spans(batch: &RecordBatch) -> Result<(Vec<Operation>, Vec<Class>), ColumnError> {
    let durations = numbers::<Int64Type>(batch, DURATION_NANOS)?;
    let statuses = numbers::<Int32Type>(batch, STATUS_CODE)?;
    let services = string_hashes(batch, &AttributeScope::Resource.column(SERVICE_KEY));
    let names = string_hashes(batch, NAME);

    let mut operations = Vec::new();
    let mut operation_numbers = HashMap::new();
    let mut all = Operation::default();
    let mut classes = Vec::with_capacity(batch.num_rows());
    for (row, duration) in durations.iter().enumerate() {
        let hash = services[row].rotate_left(1) ^ names[row];
        let operation = *operation_numbers.entry(hash).or_insert_with(|| {
            operations.push(Operation { hash, service: services[row], ..Operation::default() });
            operations.len() as u32 - 1
        });

        operations[operation as usize].add(*duration);
        all.add(*duration);
        let failed = statuses[row] == StatusCode::Error as i32;
        classes.push(Class { operation, failed, slowness: 0, length: length_of(*duration) });
    }

    let (operations, pooled_numbers) = pool_infrequent(&operations);
    let usual_digits = |operation: &Operation| {
        if operation.spans < OPERATION_SPANS_MIN { all.mean_digits() } else { operation.mean_digits() }
    };
    let usual_digits: Vec<u32> = operations.iter().map(usual_digits).collect();

    for (class, duration) in classes.iter_mut().zip(durations) {
        class.operation = pooled_numbers[class.operation as usize];

        let slowness = digits(*duration).saturating_sub(usual_digits[class.operation as usize]);
        if slowness >= SLOWNESS_MIN {
            class.slowness = slowness.min(SLOWNESS_MAX) as u8;
        }
    }
    Ok((operations, classes))
}

/// Makes one operation of the infrequent ones of each service, and returns the new number of each. Otherwise every
/// name with an id in it would be a rare class, and together they would displace the rare errors.
fn pool_infrequent(operations: &[Operation]) -> (Vec<Operation>, Vec<u32>) {
    let mut pooled = Vec::new();
    let mut pool_numbers = HashMap::new();
    let mut new_numbers = Vec::with_capacity(operations.len());

    for operation in operations {
        let hash = if operation.spans < OPERATION_SPANS_MIN { operation.service } else { operation.hash };
        let number = *pool_numbers.entry(hash).or_insert_with(|| {
            pooled.push(Operation { hash, service: operation.service, ..Operation::default() });
            pooled.len() - 1
        });

        pooled[number].spans += operation.spans;
        pooled[number].digits += operation.digits;
        new_numbers.push(number as u32);
    }
    (pooled, new_numbers)
}

/// A hash of each row's string. It is 0 for those without one, and for all if the attribute has no column of strings.
fn string_hashes(batch: &RecordBatch, column: &str) -> Vec<u64> {
    let dictionary = batch.column_by_name(column).and_then(|column| column.as_dictionary_opt::<Int32Type>());
    let strings = dictionary.and_then(|dictionary| dictionary.values().as_string_opt::<i32>());
    let Some((dictionary, strings)) = dictionary.zip(strings) else { return vec![0; batch.num_rows()] };

    let hashes: Vec<u64> = (0..strings.len()).map(|key| xxh3_64(strings.value(key).as_bytes())).collect();
    dictionary.keys_iter().map(|key| key.map_or(0, |key| hashes[key])).collect()
}

fn length_of(duration: i64) -> u8 {
    let seconds = duration.max(0).cast_unsigned() / SECOND;
    LENGTHS[1..].iter().take_while(|(seconds_min, _)| seconds >= *seconds_min).count() as u8
}

fn digits(duration: i64) -> u32 {
    duration.max(DURATION_NANOS_MIN).ilog2()
}

impl SummaryColumns<'_> {
    /// That of the rows of a trace. There is at least one.
    fn summary(&self, rows: Range<usize>) -> SpanSummary {
        let lacks_root = self.parents[rows.clone()].iter().all(|parent| *parent >= 0);
        let first = rows
            .clone()
            .min_by_key(|row| (self.parents[*row].min(1), self.starts[*row]))
            .unwrap_or(rows.start);
        let entry =
            self.operations[self.classes[first].operation as usize].hash as u32 ^ u32::from(lacks_root);

        let mut summary = SpanSummary { start_min: i64::MAX, lacks_root, entry, ..SpanSummary::default() };
        let mut start_max = i64::MIN;

        for row in rows {
            summary.start_min = summary.start_min.min(self.starts[row]);
            start_max = start_max.max(self.starts[row]);

            let nanos = self.durations[row].max(0).cast_unsigned();
            summary.longest_nanos = summary.longest_nanos.max(nanos);
            summary.nanos = summary.nanos.saturating_add(nanos);

            let kind = self.kinds[row];
            summary.served += u32::from(kind == SpanKind::Server as i32 || kind == SpanKind::Consumer as i32);

            let class = self.classes[row];
            if class.failed {
                summary.failed += 1;
                summary.failed_services |= self.operations[class.operation as usize].service_bits();
            }
        }

        summary.start_spread = start_max.abs_diff(summary.start_min);
        summary
    }
}

impl Operation {
    /// A service that is no plain string may be any.
    const fn service_bits(&self) -> u64 {
        if self.service == 0 { u64::MAX } else { service_bit(self.service) }
    }

    fn add(&mut self, duration: i64) {
        self.spans += 1;
        self.digits += u64::from(digits(duration));
    }

    fn mean_digits(&self) -> u32 {
        (self.digits as f64 / f64::from(self.spans)).round() as u32
    }
}

impl Class {
    /// Its number among the classes of the row group.
    fn number(self) -> usize {
        let by_duration = usize::from(self.slowness) * LENGTHS.len() + usize::from(self.length);
        let within_operation = 2 * by_duration + usize::from(self.failed);
        self.operation as usize * CLASSES_PER_OPERATION + within_operation
    }

    fn handicap(self) -> u32 {
        let (_, by_length) = LENGTHS[usize::from(self.length)];
        if self.failed { 1 } else { by_length.min(ORDINARY_HANDICAP >> self.slowness) }
    }
}
