//! The trace that searches look for. It is of today, so that a month has it once.

use anyhow::{Context, Result};
use vivace_model::Partition;
use vivace_model::time_units::SECOND;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::trace::Span;

use super::arrivals::{Arrivals, decode};
use super::team::{MIDNIGHT, Period, Team};
use super::untidy::{string, value};

/// Among this many spans of all partitions, the first has some orders.
const SEARCHED_SPANS: u64 = 20_000;

/// The ids of a trace with an order.
#[derive(Debug)]
pub(super) struct Needle {
    pub(super) trace_id: String,
    pub(super) order_id: String,
    pub(super) user_id: String,
    pub(super) email: String,
    pub(super) message_number: i64,
    /// Those of its root.
    pub(super) service: String,
    pub(super) operation: String,
}

impl Needle {
    pub(super) fn find(team: Team, arrivals: &Arrivals) -> Result<Self> {
        let start = team.day().start.max(MIDNIGHT) + 60;
        let end = team.now().min(start + SEARCHED_SPANS.div_ceil(team.rate).max(10));

        let mut records = Vec::new();
        let period = Period { seconds: start..end, ..team.recent() };
        arrivals.during(&period, Partition(0), |record| records.extend(record));

        let spans = decode(&records)?;
        let is_root =
            |span: &Span| span.parent_span_id.is_empty() && span.start_time_unix_nano >= start * SECOND;
        let mut roots = spans.iter().filter(|(_, span)| is_root(span));
        roots
            .find_map(|(service, root)| Self::of(service, root, &spans))
            .context("no trace has an order: raise the rate")
    }

    fn of(service: &str, root: &Span, spans: &[(String, Span)]) -> Option<Self> {
        let mut trace = spans.iter().map(|(_, span)| span).filter(|span| span.trace_id == root.trace_id);
        let Value::IntValue(message_number) = value(&root.attributes, "message.number")? else { return None };

        Some(Self {
            trace_id: hex::encode(&root.trace_id),
            order_id: trace.find_map(|span| string(&span.attributes, "shop.order.id"))?,
            user_id: string(&root.attributes, "user.id")?,
            email: string(&root.attributes, "user.email")?,
            message_number: *message_number,
            service: service.to_owned(),
            operation: root.name.clone(),
        })
    }
}
