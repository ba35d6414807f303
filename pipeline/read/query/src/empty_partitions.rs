//! Leaves out the partitions in which a tenant has no spans. A small tenant has one partition, but the ledger does not
//! know recent data. So each query would ask all others, too, which costs several times as much as its answer.
//! Guarantee: no span is left out that was acknowledged before the partitions were chosen.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivace_ledger::PartitionState;
use vivace_model::Partition;
use vivace_model::scan::TimeRange;
use vivace_traceql_syntax::ast::{BinaryOp, Field, Intrinsic, Literal, Pipeline};

use crate::{Aggregate, Caller, Engine, QueryError};

impl Engine {
    /// The same caller, for several queries within a range. It takes one query, and saves jobs in all later ones.
    pub async fn without_empty_partitions(
        &self,
        caller: &Caller,
        range: &TimeRange,
    ) -> Result<Caller, QueryError> {
        let view = self.views.current()?;
        let has_blocks = |state: &PartitionState| {
            caller.tenants().iter().any(|tenant| state.blocks(tenant, None).next().is_some())
        };
        let partitions = |with_blocks: bool| -> Arc<BTreeSet<Partition>> {
            let states = view.partitions().iter().filter(|state| has_blocks(state) == with_blocks);
            Arc::new(states.map(PartitionState::partition).collect())
        };
        let without_blocks = partitions(false);
        if without_blocks.is_empty() {
            return Ok(caller.clone());
        }

        // Rollups have the spans of all partitions, but cannot test this condition.
        let any_span = Intrinsic::StartTime.op(BinaryOp::GreaterOrEqual, Literal::Int(0));
        let mut aggregate = Aggregate::new(range.clone());
        let spans = aggregate.count(Pipeline::filter([any_span]), &[]);

        let probe = Caller { skipped_partitions: partitions(true), ..caller.without_remote() };
        let run = |probe| async move { self.groups_of(&probe, aggregate).await };
        let found = self.as_one_query(&probe, "empty partitions", run).await?;

        if found.value.total(spans).count > 0 || !found.warnings.is_empty() {
            return Ok(caller.clone());
        }
        Ok(Caller { skipped_partitions: without_blocks, ..caller.clone() })
    }
}
