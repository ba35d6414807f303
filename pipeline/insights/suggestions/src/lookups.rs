//! Looks up names, values and spans, with the tenants, the mask and the limits of the caller.
//! Guarantee: at most [`LOOKUPS_MAX`] queries, one at a time, and none past the deadline. None means: not known.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::debug;
use vivace_keyword_parser::KnownNames;
use vivace_model::UnixNanos;
use vivace_proto::internal::FoundTags;
use vivace_proto::internal::label_value::Value;
use vivace_query::{
    Caller, Engine, QueryError, QueryResult, Reports, SearchRequest, Tags, TagsRequest, compute,
};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Attribute, FieldExpr, Literal, Pipeline, Query};

use super::names::{found_attributes, known_names};
use super::values::Values;

/// Longer queries are written by programs, and are not examined.
pub(super) const QUERY_BYTES_MAX: usize = 2 << 10;
/// The suggestions for one request take at most so many queries.
const LOOKUPS_MAX: usize = 20;
/// A similar name is looked for among so many of each scope, and a similar value among so many of its attribute.
const TAGS_MAX: u32 = 1000;
/// Longer values are left out.
const VALUE_BYTES_MAX: usize = 512;
/// Names and values come from this much time.
const SAMPLE: Duration = Duration::from_hours(1);
/// The sample goes on for so long after the time at which it is taken.
const SAMPLE_MARGIN: Duration = Duration::from_secs(60);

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
    lookups_left: usize,
    /// Where names and values come from; none: the newest data.
    sample: Option<Range<UnixNanos>>,
    /// The names in the sample, once they were looked up.
    names: Option<Arc<KnownNames>>,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(query: SentQuery<'a>, wait: Duration) -> Self {
        let SentQuery { engine, caller, range, .. } = query;
        Self {
            engine,
            caller,
            range,
            deadline: Instant::now() + wait,
            lookups_left: LOOKUPS_MAX,
            sample: None,
            names: None,
        }
    }

    /// Takes names and values from all of the range.
    pub(super) fn sample_whole_range(&mut self) {
        self.sample.clone_from(&self.range);
    }

    /// Takes names and values from the part of the range that is around this time.
    pub(super) fn sample_at(&mut self, time: UnixNanos) {
        let Range { start, end } = self.range.clone().unwrap_or(UnixNanos(0)..UnixNanos(u64::MAX));

        // A trace may begin before the range.
        let sample_end = time.max(start).after(SAMPLE_MARGIN).min(end);
        let sample_start = sample_end.before(SAMPLE).max(start);
        self.sample = Some(sample_start..sample_end);
    }

    /// The start of the newest trace that a search finds. `Some(None)` means that there certainly is none.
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
            None if found.warnings.lacks_spans() => None,
            None => Some(None),
        }
    }

    /// Whether a search finds anything in the caller's range.
    pub(super) async fn finds(&mut self, spans: Pipeline) -> Option<bool> {
        let newest = self.newest(spans, self.range.clone()).await?;
        Some(newest.is_some())
    }

    /// Whether a span of the caller's range matches.
    pub(super) async fn matches(&mut self, filter: &FieldExpr) -> Option<bool> {
        self.finds(Pipeline::filter([filter.clone()])).await
    }

    /// The names of attributes in the sample.
    pub(super) async fn names(&mut self) -> Option<Arc<KnownNames>> {
        if self.names.is_none() {
            let found = self.tags(Tags::Names(None)).await?;
            self.names =
                computed(move || Some(Arc::new(known_names(found_attributes(&found.value.scopes))))).await;
        }
        self.names.clone()
    }

    /// The values of an attribute in the sample.
    pub(super) async fn values(&mut self, attribute: &Attribute) -> Option<Values> {
        let QueryResult { value: found, warnings, .. } = self.tags(Tags::Values(attribute.clone())).await?;
        let count = found.values.len();
        let all: Vec<_> = found.values.into_iter().filter_map(|value| literal(value.value?)).collect();

        let complete = !warnings.lacks_spans() && !found.truncated && all.len() == count;
        Some(Values { all, complete })
    }

    async fn tags(&mut self, tags: Tags) -> Option<QueryResult<FoundTags>> {
        let request = TagsRequest { tags, filter: None, range: self.sample.clone(), limit: TAGS_MAX };
        self.bounded(self.engine.tags(self.caller, request, Reports::none())).await
    }

    /// Runs a lookup, if the limits of queries and of time allow it.
    async fn bounded<T>(&mut self, lookup: impl Future<Output = Result<T, QueryError>>) -> Option<T> {
        if self.lookups_left == 0 || Instant::now() >= self.deadline {
            return None;
        }
        self.lookups_left -= 1;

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

/// The value as a constant of queries; none if no suggestion needs it, or could write it.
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
