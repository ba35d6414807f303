//! Asks the data, with the tenants, the mask and the limits of the caller.
//! Guarantee: at most [`LOOKUPS_MAX`] queries, one at a time, and none past the deadline. None means: not known.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};
use tracing::debug;
use vivace_model::UnixNanos;
use vivace_proto::internal::label_value::Value;
use vivace_traceql::TraceOrder;
use vivace_traceql::ast::{Attribute, FieldExpr, Literal};

use super::names::Names;
use super::values::Values;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::requests::{Asked, TagNamesRequest, TagValuesRequest, TracesRequest};
use crate::compute::compute;
use crate::query::Reports;

/// Queries for the hints of one request.
const LOOKUPS_MAX: usize = 20;
/// Names of each scope, and values of an attribute, among which a similar one is looked for.
const TAGS_MAX: u32 = 1000;
/// Longer values are left out.
const VALUE_BYTES_MAX: usize = 512;
/// Names and values come from this much time.
const SAMPLE: Duration = Duration::from_secs(3600);

/// The queries for the hints of one request.
pub(super) struct Lookups<'a> {
    pub(super) api: &'a Api,
    pub(super) asked: Asked<'a>,
    deadline: Instant,
    left: usize,
    /// Where names and values come from; none: the newest data.
    sample: Option<Range<UnixNanos>>,
    names: Option<Arc<Names>>,
}

impl<'a> Lookups<'a> {
    pub(super) fn new(api: &'a Api, asked: Asked<'a>, wait: Duration) -> Self {
        Self { api, asked, deadline: Instant::now() + wait, left: LOOKUPS_MAX, sample: None, names: None }
    }

    /// Takes names and values from the part of the range that is around this time.
    pub(super) fn sample_at(&mut self, time: UnixNanos) {
        let Range { start, end } = self.asked.range.clone().unwrap_or(UnixNanos(0)..UnixNanos(u64::MAX));
        // A trace may begin before the range.
        let end = time.max(start).after(Duration::from_secs(60)).min(end);
        self.sample = Some(end.before(SAMPLE).max(start)..end);
    }

    /// The start of the newest trace that a search finds, if it finds one.
    pub(super) async fn newest(
        &mut self,
        query: String,
        range: Option<Range<UnixNanos>>,
    ) -> Option<Option<UnixNanos>> {
        let (api, tenants, visible) = (self.api, self.asked.tenants.to_vec(), self.asked.visible.clone());
        let request =
            TracesRequest { query, order: TraceOrder::Newest, limit: 1, spans_max: 1, range, visible };
        let found = self.bounded(api.search(tenants, &request, Reports::none())).await?;
        match found.traces.first() {
            Some(trace) => Some(Some(UnixNanos(trace.summary.as_ref()?.start))),
            None => found.damaged.is_empty().then_some(None),
        }
    }

    /// Whether a search finds anything in the caller's range.
    pub(super) async fn finds(&mut self, query: String) -> Option<bool> {
        Some(self.newest(query, self.asked.range.clone()).await?.is_some())
    }

    /// Whether a span of the caller's range matches.
    pub(super) async fn matches(&mut self, filter: &FieldExpr) -> Option<bool> {
        self.finds(format!("{{ {filter} }}")).await
    }

    /// The names of attributes in the sample.
    pub(super) async fn names(&mut self) -> Option<Arc<Names>> {
        if self.names.is_none() {
            let (api, tenants, visible) = (self.api, self.asked.tenants.to_vec(), self.asked.visible.clone());
            let range = self.sample.clone();
            let request = TagNamesRequest { range, limit: TAGS_MAX, visible, ..TagNamesRequest::default() };
            let found = self.bounded(api.tag_names(tenants, &request, Reports::none())).await?;
            self.names = computed(move || Some(Arc::new(Names::of(&found.tags.scopes)))).await;
        }
        self.names.clone()
    }

    /// The values of an attribute in the sample.
    pub(super) async fn values(&mut self, attribute: &Attribute) -> Option<Values> {
        let (api, tenants, visible) = (self.api, self.asked.tenants.to_vec(), self.asked.visible.clone());
        let (tag, range) = (attribute.to_string(), self.sample.clone());
        let request = TagValuesRequest { tag, filter: String::new(), range, limit: TAGS_MAX, visible };
        let found = self.bounded(api.tag_values(tenants, &request, Reports::none())).await?;
        let (is_whole, found) = (found.damaged.is_empty(), found.tags);
        let count = found.values.len();
        let all: Vec<_> = found.values.into_iter().filter_map(|value| literal(value.value?)).collect();
        Some(Values { complete: is_whole && !found.truncated && all.len() == count, all })
    }

    fn bounded<T>(
        &mut self,
        lookup: impl Future<Output = Result<T, QueryError>>,
    ) -> impl Future<Output = Option<T>> {
        let allowed = self.left > 0 && Instant::now() < self.deadline;
        self.left = self.left.saturating_sub(1);
        let lookup = allowed.then(|| timeout_at(self.deadline, Box::pin(lookup)));
        async { lookup?.await.ok()?.inspect_err(|error| debug!(%error, "a lookup for hints failed")).ok() }
    }
}

/// Parses or compares texts, off the async threads.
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
