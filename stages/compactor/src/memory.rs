//! Reserves the memory of a compaction before it starts.
//! Owns: the estimate, from the ledger's description of the inputs and from their footers, and how many inputs fit.
//! Does not own: the accounting (`vivace_memory`), rewriting blocks (`vivace_compaction`).

use std::sync::Arc;
use std::time::Duration;

use vivace_compaction::{DECODED_COPIES, SMALL_INPUT_BYTES_MAX};
use vivace_ledger::BlockMeta;
use vivace_memory::{Governor, Part, Permit};
use vivace_spans::slices::Size;

/// Memory of a row whose keys are decoded: ids, times and position.
const KEY_ROW_BYTES: usize = 68;
/// Memory of a trace in the plan of a compaction. Rows are loaded only after planning.
const PLANNED_TRACE_BYTES: usize = 64;
/// Memory for rewriting ordinary rows, as a multiple of their size in a file. It stands in until the footers are read.
pub(crate) const DECODED_TIMES: usize = 16;
/// Index and filters of an input.
const INPUT_BYTES: usize = 512 << 10;
/// Buffers of the file that is being written and uploaded, unless it is small.
const FILE_BYTES: usize = 24 << 20;
/// Buffers of a small file as a multiple of its inputs.
const FILE_TIMES: usize = 4;
/// Smallest row group that is worth writing.
const GROUP_ROWS_MIN: usize = 16_384;
/// Bounds of a row group's decoded bytes. An ordinary one has fewer than the maximum, and a search reads it at once.
const GROUP_BYTES_MIN: usize = 4 << 20;
const GROUP_BYTES_MAX: usize = 64 << 20;
/// How long a compaction that has the memory for its inputs waits for all that its output needs.
const OUTPUT_WAIT: Duration = Duration::from_secs(10);
/// The name of the waiter in the log line about memory.
const MERGE: &str = "a merge";

/// The size of a compaction that fits into memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fitted {
    /// How many blocks are merged, from the first on.
    pub(crate) inputs: usize,
    /// Rows of a row group of the output.
    pub(crate) group_rows: usize,
    /// Memory for the inputs and their decoded rows.
    decode: usize,
    /// Memory for the inputs as they are stored, and for their ids.
    undecoded: usize,
    /// Memory for the row group and the file that are being written.
    encode: usize,
}

/// The reserved memory of a compaction.
#[derive(Debug)]
pub(crate) struct CompactionPermits {
    decode: Permit,
    _encode: Permit,
}

/// Reduces the number of inputs to two if needed, then the size of row groups.
pub(crate) fn fit(memory: &Governor, inputs: &[Arc<BlockMeta>], group_rows: usize) -> Fitted {
    let decode_max = memory.most_patiently(Part::Decode);
    let encode_max = memory.most(Part::Encode);
    let mut fitted = need(inputs, group_rows);
    while fitted.decode > decode_max && fitted.inputs > 2 {
        fitted = need(&inputs[..fitted.inputs - 1], group_rows);
    }
    while (fitted.decode > decode_max || fitted.encode > encode_max) && fitted.group_rows > GROUP_ROWS_MIN {
        fitted = need(&inputs[..fitted.inputs], fitted.group_rows / 2);
    }
    // A compaction above the ceiling runs alone.
    Fitted { decode: fitted.decode.min(decode_max), encode: fitted.encode.min(encode_max), ..fitted }
}

fn need(inputs: &[Arc<BlockMeta>], group_rows: usize) -> Fitted {
    let row_bytes = |block: &BlockMeta| size(block.bytes).div_ceil(size(block.rows).max(1));
    // A row group of each input, and the next one while rows of both are needed.
    let stored = |block: &Arc<BlockMeta>| {
        let whole = if block.bytes <= SMALL_INPUT_BYTES_MAX { size(block.bytes) } else { 0 };
        (2 * group_rows).saturating_mul(row_bytes(block)).min(size(block.bytes)) + whole + INPUT_BYTES
    };
    let stored = inputs.iter().map(stored).fold(0, usize::saturating_add);
    let rows = inputs.iter().map(|block| size(block.rows)).fold(0, usize::saturating_add);
    let widest = inputs.iter().map(|block| row_bytes(block)).max().unwrap_or(0);
    let group = group_rows.min(rows).saturating_mul(widest);
    let traces = inputs.iter().map(|block| size(block.traces)).fold(0, usize::saturating_add);
    let keys = (2 * group_rows).min(rows).saturating_mul(KEY_ROW_BYTES);
    let keys = keys.max(traces.saturating_mul(PLANNED_TRACE_BYTES));
    let bytes = inputs.iter().map(|block| size(block.bytes)).fold(0, usize::saturating_add);
    let undecoded = stored.saturating_add(keys);
    Fitted {
        inputs: inputs.len(),
        group_rows,
        decode: undecoded.saturating_add(group.saturating_mul(DECODED_TIMES)),
        undecoded,
        encode: group.saturating_mul(2).saturating_add(bytes.saturating_mul(FILE_TIMES).min(FILE_BYTES)),
    }
}

fn size(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl Fitted {
    /// The decoded bytes that are rewritten at once, so that they fit beside the inputs.
    pub(crate) fn group_bytes(&self, memory: &Governor) -> usize {
        let available = memory.most_patiently(Part::Decode).saturating_sub(self.undecoded);
        (available / DECODED_COPIES).clamp(GROUP_BYTES_MIN, GROUP_BYTES_MAX)
    }

    /// The same merge with the memory to rewrite row groups of these decoded sizes, `group_bytes` at a time.
    pub(crate) fn for_decoded(self, groups: &[Size], group_bytes: usize, memory: &Governor) -> Self {
        let total = groups.iter().map(|group| group.bytes).fold(0, usize::saturating_add);
        let widest_row = groups.iter().map(|group| group.bytes / group.rows.max(1)).max().unwrap_or(0);
        let at_once = widest_row.saturating_mul(self.group_rows).min(group_bytes.max(widest_row)).min(total);

        let decode = self.undecoded.saturating_add(at_once.saturating_mul(DECODED_COPIES));
        Self { decode: decode.min(memory.most_patiently(Part::Decode)).max(self.decode), ..self }
    }

    /// Reserves the memory; waits as long as needed. Cancel-safe.
    pub(crate) async fn reserve(&self, memory: &Arc<Governor>) -> CompactionPermits {
        let decode = memory.reserve_patiently(Part::Decode, self.decode, MERGE).await;
        CompactionPermits { decode, _encode: self.reserve_output(memory).await }
    }

    /// The ledger and the inputs of waiting merges may fill the budget, and neither returns memory. So in the end a
    /// merge waits only for the guaranteed memory, and exceeds the budget by the rest.
    async fn reserve_output(&self, memory: &Arc<Governor>) -> Permit {
        if let Ok(permit) = memory.reserve_waiting(Part::Encode, self.encode, OUTPUT_WAIT).await {
            return permit;
        }
        let guaranteed = memory.shares().of(Part::Encode).guaranteed;
        let mut permit = memory.reserve_patiently(Part::Encode, self.encode.min(guaranteed), MERGE).await;
        permit.force_resize(self.encode);
        permit
    }
}

impl CompactionPermits {
    /// Adds what `fitted` needs beyond them, if that is free now. Like any merge, it leaves the headroom to queries.
    pub(crate) fn try_enlarge(&mut self, fitted: &Fitted, memory: &Arc<Governor>) -> bool {
        let lacking = fitted.decode.saturating_sub(self.decode.bytes());
        if lacking == 0 {
            return true;
        }

        let headroom = memory.most(Part::Decode).saturating_sub(memory.most_patiently(Part::Decode));
        let Ok(mut more) = memory.reserve(Part::Decode, lacking + headroom) else { return false };
        self.decode.merge(more.split(lacking));
        true
    }
}

#[cfg(test)]
mod tests {
    use vivace_memory::Shares;

    use super::*;
    use crate::testing::block;

    const MIB: usize = 1 << 20;

    /// Blocks of 120,000 rows of 50 bytes.
    fn blocks(count: u64) -> Vec<Arc<BlockMeta>> {
        let large = |number| BlockMeta { rows: 120_000, bytes: 6_000_000, ..block(number) };
        (0..count).map(|number| Arc::new(large(number))).collect()
    }

    fn memory(decode: usize, encode: usize) -> Arc<Governor> {
        let parts = [(Part::Decode, decode * MIB, 0), (Part::Encode, encode * MIB, 0)];
        Governor::new(Shares::exact((decode + encode) * MIB, &parts))
    }

    #[test]
    fn a_common_merge_fits_into_the_memory_of_a_compactor() {
        let fitted = fit(&memory(480, 64), &blocks(32), 131_072);
        assert_eq!((fitted.inputs, fitted.group_rows), (32, 131_072));
        assert!((200 * MIB..480 * MIB).contains(&fitted.decode), "{fitted:?}");
    }

    #[test]
    fn less_memory_means_fewer_inputs_and_then_smaller_row_groups() {
        let fitted = fit(&memory(200, 64), &blocks(32), 131_072);
        assert!((4..32).contains(&fitted.inputs) && fitted.group_rows == 131_072, "{fitted:?}");
        assert!(fitted.decode <= 200 * MIB);
        let fitted = fit(&memory(60, 64), &blocks(32), 131_072);
        assert!(fitted.inputs == 2 && fitted.group_rows < 131_072, "{fitted:?}");
        let fitted = fit(&memory(1, 1), &blocks(32), 131_072);
        assert_eq!((fitted.inputs, fitted.decode, fitted.encode), (2, MIB, MIB), "it is tried nevertheless");
        assert_eq!(fit(&memory(1, 1), &blocks(1), 131_072).inputs, 1);
    }

    #[test]
    fn rows_that_compress_well_enlarge_a_merge_and_are_rewritten_in_smaller_groups() {
        let ordinary = [Size { rows: 120_000, bytes: 18 * MIB }; 4];
        let repetitive = [Size { rows: 120_000, bytes: 2000 * MIB }; 4];

        for (decode_mib, group_mib) in [(480, 64), (200, 35)] {
            let memory = memory(decode_mib, 64);
            let fitted = fit(&memory, &blocks(4), 131_072);
            let group_bytes = fitted.group_bytes(&memory);
            assert!(group_bytes / MIB >= group_mib, "{group_bytes}");
            assert_eq!(fitted.for_decoded(&ordinary, group_bytes, &memory), fitted);

            let enlarged = fitted.for_decoded(&repetitive, group_bytes, &memory);
            assert_eq!(enlarged.decode, fitted.undecoded + DECODED_COPIES * group_bytes);
            assert!(enlarged.decode <= decode_mib * MIB);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn two_merges_that_do_not_fit_together_follow_each_other() {
        let memory = memory(480, 64);
        let fitted = fit(&memory, &blocks(32), 131_072);
        let first = fitted.reserve(&memory).await;
        let mut second = Box::pin(fitted.reserve(&memory));
        assert!(futures::poll!(&mut second).is_pending());
        drop(first);
        drop(second.await);
        assert_eq!(memory.total(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_merge_does_not_wait_for_memory_that_it_and_the_ledger_hold() {
        let parts = [(Part::Decode, 480, 120), (Part::Encode, 64, 16), (Part::Ledger, 200, 0)];
        let memory = Governor::new(Shares::exact(544, &parts));
        let _ledger = memory.reserve(Part::Ledger, 100).unwrap();
        let decode = memory.most(Part::Decode);
        let fitted = Fitted { inputs: 2, group_rows: 1, decode, undecoded: 0, encode: 40 };
        let _permits = tokio::time::timeout(2 * OUTPUT_WAIT, fitted.reserve(&memory)).await.unwrap();
        assert_eq!(memory.used(Part::Encode), 40);
    }
}
