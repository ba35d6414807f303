//! Keeps the rows of full traces compressed if they exceed their memory, so that their source is read once.
//! Owns: when rows are compressed, and which traces are left for another read if that is not enough.
//! Guarantee: [`ShareRows`] has every row of the traces in its share, however often that was halved.

use std::sync::Arc;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use bytes::Bytes;
use vivace_memory::{Part, Permit};
use vivace_model::WorkBudget;
use vivace_model::scan::{TraceRuns, TraceShare};
use vivace_spans::encode_batch;

use super::query::decode;
use super::sinks::{KeepRows, KeptRows, RowSink};
use crate::JobError;
use crate::compute::compute;
use crate::search::ScanUnit;

/// Traces are divided into at most this many shares.
const SHARES_MAX: u32 = 64;
const ZSTD_LEVEL: i32 = 1;
/// Decoded rows take about this fraction more than their stream.
const DECODED_MORE_ONE_IN: usize = 4;

/// Keeps as much of a share as fits.
pub(super) struct KeepShare<'a> {
    pub(super) share: TraceShare,
    /// The limit of rows that are not compressed.
    pub(super) keep: &'a KeepRows<'a>,
    /// The limit of compressed rows, while other jobs leave the memory.
    pub(super) compressed_bytes_max: usize,
    pub(super) budget: &'a WorkBudget,
}

/// The rows of the requested share, or of its first half, quarter and so on.
pub(super) struct ShareRows {
    pub(super) share: TraceShare,
    /// The rest of the requested share, descending.
    pub(super) left_out: Vec<TraceShare>,
    /// All rows, as long as they fit without compression.
    pub(super) plain: Option<KeptRows>,
    compressed: Vec<Compressed>,
    /// Of the compressed rows.
    memory: Permit,
}

/// A batch as a compressed IPC stream.
#[derive(Clone)]
struct Compressed {
    zstd: Arc<[u8]>,
    stream_bytes: usize,
}

/// The two halves of a share that exceeds its memory; the error if it is another one, or the share is the smallest.
pub(super) fn halves(share: TraceShare, error: JobError) -> Result<[TraceShare; 2], JobError> {
    let (number, shares) = share.parts();
    if shares >= SHARES_MAX || !error.lacks_memory() {
        return Err(error);
    }

    Ok([TraceShare::new(2 * number, 2 * shares), TraceShare::new(2 * number + 1, 2 * shares)])
}

impl RowSink for KeepShare<'_> {
    type Rows = ShareRows;

    fn empty(&self) -> ShareRows {
        ShareRows {
            share: self.share,
            left_out: Vec::new(),
            plain: Some(self.keep.empty()),
            compressed: Vec::new(),
            memory: self.keep.memory.empty(Part::Tail),
        }
    }

    async fn add(
        &self,
        mut rows: ShareRows,
        batch: RecordBatch,
        runs: TraceRuns,
    ) -> Result<ShareRows, JobError> {
        let runs = Arc::new(runs);
        if let Some(plain) = &mut rows.plain
            && self.keep.push(plain, &batch, &runs).is_ok()
        {
            return Ok(rows);
        }

        self.compress(&mut rows, Some(ScanUnit::Recent(batch, runs))).await?;
        Ok(rows)
    }
}

impl KeepShare<'_> {
    /// Adds the rows of another tenant.
    pub(super) async fn join(&self, mut all: ShareRows, mut more: ShareRows) -> Result<ShareRows, JobError> {
        if let Some(plain) = &mut all.plain
            && let Some(other) = &mut more.plain
        {
            // Even if they exceed the limit, `plain` has the rows of both afterwards.
            let other = std::mem::replace(other, self.keep.empty());
            if self.keep.join(plain, other).is_ok() {
                return Ok(all);
            }
        } else {
            self.compress(&mut more, None).await?;
        }

        // Only the smaller share is complete in both.
        if more.left_out.len() > all.left_out.len() {
            all.share = more.share;
            all.left_out = more.left_out;
        }

        all.compressed.extend(more.compressed);
        all.memory.merge(more.memory);
        self.compress(&mut all, None).await?;
        Ok(all)
    }

    /// Divides compressed rows into shares that probably fit into memory, descending.
    pub(super) fn divide(&self, rows: &ShareRows) -> Vec<TraceShare> {
        let stream_bytes: usize = rows.compressed.iter().map(|batch| batch.stream_bytes).sum();
        let decoded_bytes = stream_bytes + stream_bytes / DECODED_MORE_ONE_IN;
        let parts_needed = decoded_bytes.div_ceil(self.keep.bytes_max.max(1));

        let (number, shares) = rows.share.parts();
        let parts = parts_needed.next_power_of_two().min((SHARES_MAX / shares) as usize) as u32;
        (0..parts).rev().map(|part| TraceShare::new(number * parts + part, shares * parts)).collect()
    }

    /// The compressed rows that belong to a share.
    pub(super) async fn decompress(&self, rows: &ShareRows, share: TraceShare) -> Result<KeptRows, JobError> {
        let mut kept = self.keep.empty();
        for compressed in rows.compressed.clone() {
            let work = move || compressed.streams(share)?.into_iter().map(decode).collect();
            let decoded: Vec<_> = compute(self.budget, work).await?;
            for (batch, runs) in decoded.into_iter().flatten() {
                self.keep.push(&mut kept, &batch, &Arc::new(runs))?;
            }
        }
        Ok(kept)
    }

    /// Compresses the plain rows and `added`. Then halves the share until its rows fit.
    async fn compress(&self, rows: &mut ShareRows, added: Option<ScanUnit>) -> Result<(), JobError> {
        let plain = rows.plain.take().unwrap_or_else(|| self.keep.empty());
        rows.memory.merge(plain.memory);

        let share = rows.share;
        for unit in plain.units.into_iter().chain(added) {
            let ScanUnit::Recent(batch, runs) = unit else { unreachable!("only recent data is kept") };
            let compressed = compute(self.budget, move || compress(streams(batch, &runs, share)?)).await?;
            rows.compressed.extend(compressed);
        }

        while let Err(error) = self.reserve(rows) {
            let [first, second] = halves(rows.share, error)?;
            rows.share = first;
            rows.left_out.push(second);

            for batch in std::mem::take(&mut rows.compressed) {
                let compressed = compute(self.budget, move || compress(batch.streams(first)?)).await?;
                rows.compressed.extend(compressed);
            }
        }
        Ok(())
    }

    fn reserve(&self, rows: &mut ShareRows) -> Result<(), JobError> {
        let KeepRows { bytes_max, memory } = *self.keep;

        // Decompressing a share needs memory, too.
        let has_free_memory = memory.used(Part::Tail).saturating_add(bytes_max) <= memory.most(Part::Tail);
        let limit = if has_free_memory { self.compressed_bytes_max } else { bytes_max };

        let bytes = rows.compressed.iter().map(|batch| batch.zstd.len()).sum();
        if bytes > limit {
            return Err(JobError::TooMuch { bytes_max });
        }
        Ok(rows.memory.resize(bytes)?)
    }
}

impl Compressed {
    /// The rows of a share. CPU-bound.
    fn streams(&self, share: TraceShare) -> Result<Vec<Bytes>, JobError> {
        let stream = zstd::bulk::decompress(&self.zstd, self.stream_bytes).map_err(failed)?;

        let mut all = Vec::new();
        for (batch, runs) in decode(stream.into())? {
            all.extend(streams(batch, &runs, share)?);
        }
        Ok(all)
    }
}

/// The rows of a share as IPC streams. Unlike taken rows, they keep no buffer of the batch in memory. CPU-bound.
fn streams(mut batch: RecordBatch, runs: &TraceRuns, share: TraceShare) -> Result<Vec<Bytes>, JobError> {
    let mut traces = Vec::new();
    for (trace, id) in runs.ids().iter().enumerate() {
        if share.has(id) {
            traces.push(trace as u32);
        }
    }

    if traces.len() < runs.len() {
        batch = take_record_batch(&batch, &UInt32Array::from(runs.rows_of_all(&traces))).map_err(failed)?;
    }
    encode_batch(&batch, usize::MAX).and_then(Iterator::collect).map_err(failed)
}

/// CPU-bound.
fn compress(streams: Vec<Bytes>) -> Result<Vec<Compressed>, JobError> {
    let compress = |stream: Bytes| {
        let zstd = zstd::bulk::compress(&stream, ZSTD_LEVEL).map_err(failed)?.into();
        Ok(Compressed { zstd, stream_bytes: stream.len() })
    };
    streams.into_iter().map(compress).collect()
}

fn failed(error: impl std::error::Error) -> JobError {
    JobError::Recent(error.to_string())
}
