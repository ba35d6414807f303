//! The deep audit of a block: reads every row, and checks what readers and merges rely on.
//! Owns: the rules for the order of rows and row groups in each format version, and for their bounds and filters.
//! Memory: one row group, and 16 bytes for each trace of the block.

use arrow::array::{AsArray, RecordBatch};
use arrow::datatypes::{Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::TraceId;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{DURATION_NANOS, START_TIME};

/// What the row groups so far had.
#[derive(Default)]
struct RowProgress {
    /// A trace that goes on in the next row group is here once.
    traces: Vec<[u8; 16]>,
    /// Trace and start of the last row.
    last: Option<([u8; 16], u64)>,
}

/// The problems of the rows of a block.
pub(super) async fn read_rows(scan: &BlockScan, block: &BlockMeta) -> Result<Vec<String>, BlockError> {
    let mut problems = Vec::new();
    let mut seen = RowProgress::default();
    for group in 0..scan.row_groups() {
        let runs = scan.runs(group).await?;
        let batch = scan.all_columns(group, 0..scan.rows(group)).await?;
        scan.check_unread(group).await?;
        if runs.rows() != batch.num_rows() {
            problems.push(format!(
                "row group {group} has {} rows and {} trace ids",
                batch.num_rows(),
                runs.rows()
            ));
            continue;
        }
        problems.extend(rows(&mut seen, block, scan, group, &runs, &batch));
        let missed = scan.missed_trace(group, &runs).await?;
        problems.extend(missed.map(|id| format!("a lookup of trace {id} misses row group {group}")));
        if !scan.has_checksums() {
            let missed = Box::pin(scan.missed_column(group, batch)).await?;
            problems.extend(
                missed.map(|column| format!("a search of {column} misses rows of row group {group}")),
            );
        }
    }
    let (traces, scattered) = vivace_compute::run(move || distinct(seen.traces)).await;
    problems.extend(scattered.map(|id| format!("the rows of trace {id} are not next to each other")));
    if traces != block.traces {
        problems.push(format!("it holds {traces} traces instead of {}", block.traces));
    }
    Ok(problems)
}

/// The number of distinct ids, and one that is repeated.
fn distinct(mut ids: Vec<[u8; 16]>) -> (u64, Option<TraceId>) {
    ids.sort_unstable();
    let repeated = ids.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| TraceId::from_bytes(pair[0]));
    ids.dedup();
    (ids.len() as u64, repeated)
}

/// Checks the order and times of the rows of a row group; reports the first problem of each kind.
fn rows(
    seen: &mut RowProgress,
    block: &BlockMeta,
    scan: &BlockScan,
    group: usize,
    runs: &TraceRuns,
    batch: &RecordBatch,
) -> Vec<String> {
    let column = |name: &str| batch.column_by_name(name);
    let starts = column(START_TIME).and_then(|column| column.as_primitive_opt::<TimestampNanosecondType>());
    let durations = column(DURATION_NANOS).and_then(|column| column.as_primitive_opt::<Int64Type>());
    let (Some(starts), Some(durations)) = (starts, durations) else {
        return vec![format!("row group {group} has no times")];
    };
    // Slices of time have no order of ids among them.
    if scan.has_time_slices() {
        seen.last = seen.last.filter(|(last, _)| Some(last) == runs.ids().first());
    }
    // A trace that was merged in parts is sorted part by part.
    seen.last = seen.last.map(|(id, _)| (id, 0));
    let (first, last) = scan.start_bounds(group).map_or((0, u64::MAX), |(first, last)| (first.0, last.0));
    let longest = scan.longest(group).map_or(i128::MAX, |longest| longest.as_nanos().cast_signed());
    let (mut unordered, mut outside, mut unbounded) = (None, None, None);
    for (number, id) in runs.ids().iter().enumerate() {
        if seen.last.is_none_or(|(last, _)| last != *id) {
            seen.traces.push(*id);
        }
        for row in runs.rows_of(number) {
            let (start, duration) = (starts.value(row).cast_unsigned(), durations.value(row));
            if seen.last.replace((*id, start)) > Some((*id, start)) {
                unordered.get_or_insert(row);
            }
            if start < block.start_min.0 || start.saturating_add_signed(duration) > block.end_max.0 {
                outside.get_or_insert(row);
            }
            if !(first..=last).contains(&start) || i128::from(duration) > longest {
                unbounded.get_or_insert(row);
            }
        }
    }
    let problems = [
        (unordered, "is out of order"),
        (outside, "is not within the block's time"),
        (unbounded, "is not within the row group's time"),
    ];
    let named =
        |(row, what): (Option<usize>, &str)| Some(format!("row {} of row group {group} {what}", row?));
    problems.into_iter().filter_map(named).collect()
}
