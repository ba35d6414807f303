//! Shows whether the spans of a tenant were replayed or redacted, so that what was remembered of them is void.

use vivace_ledger::{PartitionState, View};
use vivace_model::{OffsetRange, TenantId};

/// What changes in the ledger of a partition when a tenant's spans are replayed or redacted.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct Repairs {
    generation: u32,
    redacted: Option<OffsetRange>,
    /// The spans whose redaction would not widen that range; none before the first redaction.
    spans_within: Option<u64>,
}

pub(crate) fn repairs(view: &View, tenant: &TenantId) -> Vec<Repairs> {
    view.partitions().iter().map(|state| Repairs::of(state, tenant)).collect()
}

impl Repairs {
    fn of(state: &PartitionState, tenant: &TenantId) -> Self {
        let mut repairs = Self { generation: state.generation(), redacted: None, spans_within: None };
        if !state.may_have_redacted(tenant) {
            return repairs;
        }

        repairs.redacted = state.redacted();
        let within = state.blocks(tenant, None).filter(|block| {
            let is_in_range = state
                .redacted()
                .is_some_and(|range| range.start <= block.offsets.start && block.offsets.end <= range.end);
            is_in_range || block.incarnation != state.incarnation()
        });
        repairs.spans_within = Some(within.map(|block| block.rows).sum());
        repairs
    }
}
