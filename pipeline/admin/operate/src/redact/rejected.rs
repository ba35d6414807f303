//! Finds the traces that a query selects by spans in rejected records, which no block has.
//! Guarantee: as for a kept copy, the spans in blocks count, too.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use vivace_log::Record;
use vivace_model::{Offset, TenantId};
use vivace_proto::otlp::trace::TracesData;
use vivace_runtime::caught_here;
use vivace_spans::TraceCombiner;

use super::Redactor;
use super::journal::RedactedTraces;
use super::kept::is_selected;
use super::search::plan;
use crate::OperateError;
use crate::log_purge::{spans_of, tenant_of, traces_of};

impl Redactor {
    /// Adds the matching traces, of all tenants unless one is given. Returns the records that could not be judged: what
    /// has kept them out of a block may stop the query, too.
    pub(super) async fn search_rejected(
        &self,
        query: &str,
        only: Option<&TenantId>,
        records: &[Record],
        matches: &mut RedactedTraces,
    ) -> Result<BTreeSet<Offset>, OperateError> {
        let plan = plan(query)?;
        let mut unjudged = BTreeSet::new();
        let mut by_trace: BTreeMap<_, Vec<&Record>> = BTreeMap::new();
        for record in records.iter().filter(|record| only.is_none() || tenant_of(record).as_ref() == only) {
            let traces = traces_of(record);
            if traces.is_empty() && !record.value.is_empty() {
                unjudged.insert(record.offset);
            }
            traces.into_iter().for_each(|trace| by_trace.entry(trace).or_default().push(record));
        }

        let blocks = self.blocks_of(&plan, by_trace.keys().map(|(tenant, id)| (tenant, *id))).await?;
        for ((tenant, id), records) in &by_trace {
            let mut trace = TraceCombiner::new(usize::MAX);
            for record in records {
                let spans = spans_of(record, |other| other == id.as_bytes()).ok();
                match spans.and_then(|spans| TracesData::decode(spans).ok()) {
                    Some(spans) => trace.push(spans),
                    None => unjudged.extend([record.offset]),
                }
            }
            self.add_stored_spans(&mut trace, &blocks, tenant, *id).await?;

            match caught_here(|| is_selected(&plan, &trace.finish().traces_data)) {
                Ok(Ok(true)) => matches.insert(Some(tenant), *id.as_bytes()),
                Ok(Ok(false)) => {}
                Ok(Err(_)) | Err(_) => unjudged.extend(records.iter().map(|record| record.offset)),
            }
        }
        Ok(unjudged)
    }
}
