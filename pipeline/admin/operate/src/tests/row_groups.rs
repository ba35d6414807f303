//! Audits and redactions of row groups that are slices of time, or ranges of trace ids as in version 2 of the format.

use vivace_compaction::{Compaction, CompactionInput, CompactionLimits, compact};
use vivace_ledger::block_path;

use super::*;

/// A block of the traces 1 to 3, whose six rows are in these row groups.
fn with_row_groups(groups: &[(usize, usize)]) -> SealedBlock {
    let block = sealed(&traces(&[1, 2, 3], 0), &BlockConfig::default());
    let all = block.batches().remove(0);
    block.with_batches(groups.iter().map(|(start, end)| all.slice(*start, end - start)))
}

#[tokio::test(start_paused = true)]
async fn only_slices_of_time_may_be_out_of_the_order_of_ids() {
    let rig = Rig::new();
    let unordered = with_row_groups(&[(4, 5), (5, 6), (0, 4)]);
    rig.list(&unordered).await;
    rig.list_by_id(&with_row_groups(&[(0, 2), (2, 3), (3, 6)])).await;
    let report = rig.audit().await;
    assert_eq!(report.verdict(), Verdict::Clean, "{report:?}");

    rig.list_by_id(&unordered).await;
    let violation = rig.violation().await;
    assert!(violation.contains("row 0 of row group 2 is out of order"), "{violation}");
}

#[tokio::test(start_paused = true)]
async fn a_trace_in_two_slices_is_a_violation() {
    let rig = Rig::new();
    rig.list(&with_row_groups(&[(3, 6), (0, 3)])).await;
    let scattered = rig.violation().await;
    let id = TraceId::from_bytes(trace_id(2));
    assert!(scattered.contains(&format!("trace {id} are not next to each other")), "{scattered}");
}

#[tokio::test(start_paused = true)]
async fn a_redaction_rewrites_a_block_by_id_as_slices_of_time() {
    let rig = Rig::new();
    rig.list_by_id(&with_row_groups(&[(0, 3), (3, 5), (5, 6)])).await;

    let redactor = Redactor::new(rig.bucket.clone(), BlockConfig::default(), RedactLimits::default());
    let target = Target::Traces(BTreeSet::from([TraceId::from_bytes(trace_id(2))]));
    redactor.remove(&redactor.find(&target, None).await.unwrap(), "a test").await.unwrap();
    assert_eq!([rig.spans(1).await, rig.spans(2).await, rig.spans(3).await], [2, 0, 2]);
    assert_eq!(rig.audit().await.verdict(), Verdict::Clean);

    let live = Arc::clone(&rig.state().await.live().to_vec()[0]);
    let reader = BlockReader::new(Arc::clone(&rig.bucket.store), ReaderConfig::default(), Metrics::default());
    assert!(reader.open(&live.path(), live.bytes).await.unwrap().has_time_slices());
}

/// Replaces the blocks by one, as a compactor does. Returns its number of row groups.
async fn merge_all(rig: &Rig, config: BlockConfig, trace_rows_max: usize) -> usize {
    let state = rig.state().await;
    let store = &rig.bucket.store;
    let now = rig.clock.now();
    let offsets = OffsetRange::new(Offset(0), state.end());
    let description = BlockDescription { offsets, level: 1, ..state.live().to_vec()[0].description(now) };
    let input = |block: &Arc<BlockMeta>| CompactionInput { path: block.path(), file_bytes: block.bytes };
    let job = Compaction {
        elsewhere: Arc::default(),
        inputs: state.live().to_vec().iter().map(input).collect(),
        description: description.clone(),
        config,
        limits: CompactionLimits { trace_rows_max, ..RedactLimits::default().merge },
        keep: None,
    };
    let id = BlockId::new(now, rig.bucket.random.bytes());
    let path = block_path(&description.tenant, &now.date(), id);
    let reader = BlockReader::new(Arc::clone(store), ReaderConfig::default(), Metrics::default());
    let merged = compact(&reader, store, job, || path.clone()).await.unwrap().outputs.remove(0);
    let inputs = state.live().iter().map(|block| block.id).collect();
    let outputs = vec![BlockMeta::new(id, 0, description, merged.stats, merged.bytes)];
    rig.append(EntryBody::Compacted { inputs, outputs, duplicates: 0, expired: 0 }).await;
    reader.open(&path, merged.bytes).await.unwrap().row_groups()
}

/// Each block has spans from all of the trace's time, so a later part begins before the earlier one ends.
#[tokio::test(start_paused = true)]
async fn a_trace_that_is_larger_than_a_slice_is_no_violation() {
    let small = BlockConfig { slice_rows: 4, row_group_rows_max: 8, ..BlockConfig::default() };
    for (config, trace_rows_max) in [(&small, 12), (&small, 100), (&BlockConfig::default(), 12)] {
        let rig = Rig::new();
        for block in 0..3 {
            let mut data = traces(&[1, 3], block);
            data.resource_spans.extend((0..6).flat_map(|at| traces(&[2], block * 6 + at).resource_spans));
            rig.list(&sealed(&data, config)).await;
        }
        let case = format!("slices of {}, parts of {trace_rows_max}", config.slice_rows);
        let report = rig.audit().await;
        assert_eq!(report.verdict(), Verdict::Clean, "as ingested, {case}: {report:?}");
        let row_groups = merge_all(&rig, config.clone(), trace_rows_max).await;
        let report = rig.audit().await;
        assert_eq!((report.verdict(), report.rows), (Verdict::Clean, 48), "merged, {case}: {report:?}");
        assert!(row_groups > 1 || config.slice_rows > 48, "{case}");
    }
}
