//! Where a duration lies among the spans of the same service and name.

use serde::Serialize;
use vivace_query::{Groups, Measures, QueryError};
use vivace_traceql::ast::{Attribute, BinaryOp, Field, Intrinsic, Kind, Literal, Pipeline};

use crate::{Latency, Scope};

/// The spans of an operation, and how many of them are faster than a duration.
#[derive(Debug, Serialize)]
pub struct Peers {
    peers: u64,
    faster: u64,
    p50: u64,
    p95: u64,
    query: String,
}

/// The peers of a span that took `nanos`. Without a kind, spans of all kinds count.
pub async fn peers(
    scope: Scope,
    service: &str,
    name: &str,
    kind: Option<Kind>,
    nanos: i64,
) -> Result<Peers, QueryError> {
    let mut conditions = vec![Attribute::service().equals(service), Intrinsic::Name.equals(name)];
    if let Some(kind) = kind {
        conditions.push(Intrinsic::Kind.equals(kind));
    }
    let peer_spans = Pipeline::filter(conditions.clone());
    let query = scope.narrow(peer_spans.clone()).to_string();

    conditions.push(Intrinsic::Duration.op(BinaryOp::Less, Literal::Duration(nanos)));
    let faster_spans = Pipeline::filter(conditions);

    let mut aggregate = scope.aggregate();
    let all = aggregate.group(peer_spans, &[], Measures::latency());
    let faster = aggregate.count(faster_spans, &[]);

    let read = move |groups: &Groups| {
        let Latency { requests, p50, p95, .. } = Latency::of(&groups.total(all));
        Peers { peers: requests, faster: groups.total(faster).count, p50, p95, query }
    };
    scope.read(aggregate, read).await
}
