//! Looks up names, values and spans, with the tenants, the mask and the limits of the caller.
//! Guarantee: at most [`LOOKUPS_MAX`] queries, one at a time, and none past the deadline. None means: not known.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::debug;
use vivace_model::UnixNanos;
use vivace_proto::internal::FoundTags;
use vivace_proto::internal::label_value::Value;
use vivace_query::{Answer, Caller, Engine, QueryError, Reports, SearchRequest, Tags, TagsRequest, compute};
use vivace_traceql::TraceOrder;
use vivace_traceql::ast::{Attribute, FieldExpr, Literal, Pipeline, Query};

use super::names::Names;
use super::values::Values;

/// Queries for the suggestions of one request.
const LOOKUPS_MAX: usize = 20;
/// Names of each scope, and values of an attribute, among which a similar one is looked for.
const TAGS_MAX: u32 = 1000;
/// Longer values are left out.
const VALUE_BYTES_MAX: usize = 512;
/// Names and values come from this much time.
const SAMPLE: Duration = Duration::from_secs(3600);

/// A query as its caller has sent it.
#[derive(Clone, Debug)]
pub struct SentQuery<'a> {
    /// Runs the lookups.
    pub engine: &'a Engine,
    /// Suggestions show only what this caller may see.
    pub caller: &'a Caller,
    /// The query, valid or not.
    pub text: &'a str,
    /// None: all times.
    pub range: Option<Range<UnixNanos>>,
}

/// The queries for the suggestions of one request.
pub(super) struct Lookups<'a> {
    pub(super) engine: &'a Engine,
    pub(super) caller: &'a Caller,
    pub(super) range: Option<Range<UnixNanos>>,
    deadline: Instant,
    left: usize,
    /// Where names and values come from; none: the newest data.
    pub(super) sample: Option<Range<UnixNanos>>,
    names: Option<Arc<Names>>,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(SentQuery { engine, caller, range, .. }: SentQuery<'a>, wait: Duration) -> Self {
        Self {
            engine,
            caller,
            range,
            deadline: Instant::now() + wait,
            left: LOOKUPS_MAX,
            sample: None,
            names: None,
        }
    }

    /// Takes names and values from the part of the range that is around this time.
    pub(super) fn sample_at(&mut self, time: UnixNanos) {
        let Range { start, end } = self.range.clone().unwrap_or(UnixNanos(0)..UnixNanos(u64::MAX));
        // A trace may begin before the range.
        let end = time.max(start).after(Duration::from_secs(60)).min(end);
        self.sample = Some(end.before(SAMPLE).max(start)..end);
    }

    /// The start of the newest trace that a search finds, if it finds one.
    pub(super) async fn newest(
        &mut self,
        spans: Pipeline,
        range: Option<Range<UnixNanos>>,
    ) -> Option<Option<UnixNanos>> {
        let query = Query::from(spans).into();
        let request = SearchRequest { query, order: TraceOrder::Newest, limit: 1, spans_max: 1, range };
        let found = self.bounded(self.engine.search(self.caller, request, Reports::none())).await?;
        match found.value.first() {
            Some(trace) => Some(Some(UnixNanos(trace.summary.as_ref()?.start))),
            None => (!found.warnings.lacks_spans()).then_some(None),
        }
    }

    /// Whether a search finds anything in the caller's range.
    pub(super) async fn finds(&mut self, spans: Pipeline) -> Option<bool> {
        Some(self.newest(spans, self.range.clone()).await?.is_some())
    }

    /// Whether a span of the caller's range matches.
    pub(super) async fn matches(&mut self, filter: &FieldExpr) -> Option<bool> {
        self.finds(Pipeline::filter([filter.clone()])).await
    }

    /// The names of attributes in the sample.
    pub(super) async fn names(&mut self) -> Option<Arc<Names>> {
        if self.names.is_none() {
            let found = self.tags(Tags::Names(None)).await?;
            self.names = computed(move || Some(Arc::new(Names::of(&found.value.scopes)))).await;
        }
        self.names.clone()
    }

    /// The values of an attribute in the sample.
    pub(super) async fn values(&mut self, attribute: &Attribute) -> Option<Values> {
        let Answer { value: found, warnings, .. } = self.tags(Tags::Values(attribute.clone())).await?;
        let count = found.values.len();
        let all: Vec<_> = found.values.into_iter().filter_map(|value| literal(value.value?)).collect();
        Some(Values { complete: !warnings.lacks_spans() && !found.truncated && all.len() == count, all })
    }

    async fn tags(&mut self, tags: Tags) -> Option<Answer<FoundTags>> {
        let request = TagsRequest { tags, filter: None, range: self.sample.clone(), limit: TAGS_MAX };
        self.bounded(self.engine.tags(self.caller, request, Reports::none())).await
    }

    async fn bounded<T>(&mut self, lookup: impl Future<Output = Result<T, QueryError>>) -> Option<T> {
        self.left = self.left.checked_sub(1).filter(|_| Instant::now() < self.deadline)?;
        let found = timeout_at(self.deadline, lookup).await.ok()?;
        found.inspect_err(|error| debug!(%error, "a lookup for suggestions failed")).ok()
    }
}

/// Parses or compares strings, off the async threads.
pub(super) async fn computed<T: Send + 'static>(
    work: impl FnOnce() -> Option<T> + Send + 'static,
) -> Option<T> {
    compute(move || Ok(work())).await.ok()?
}

fn literal(value: Value) -> Option<Literal> {
    match value {
        Value::Text(text) => (text.len() <= VALUE_BYTES_MAX).then(|| Literal::Text(text.into())),
        Value::Bool(value) => Some(Literal::Bool(value)),
        Value::Int(value) => Some(Literal::Int(value)),
        Value::Float(value) => value.is_finite().then_some(Literal::Float(value)),
        Value::Duration(nanos) => Some(Literal::Duration(nanos)),
        // The language lists these.
        Value::Status(_) | Value::Kind(_) => None,
    }
}
