//! Who asks, how far back they may look, and what their answer lacks.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Extensions, HeaderMap, HeaderValue};
use parking_lot::Mutex;
use vivace_model::{TenantId, UnixNanos};

use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::duration::go_duration;
use crate::api::common::summaries::scanner::{Scanner, Summarized};
use crate::api::common::visible::Visible;
use crate::view::damage::WARNING;

/// Proxies and clients refuse long headers.
const HEADER_BYTES_MAX: usize = 1 << 10;
const WARNINGS_MAX: usize = 16;

/// The sender of one request.
pub(super) struct Caller {
    pub(super) api: Arc<Api>,
    pub(super) tenants: Vec<TenantId>,
    pub(super) visible: Visible,
    warnings: Mutex<Vec<String>>,
}

impl Caller {
    pub(super) fn new(
        api: Arc<Api>,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Self, QueryError> {
        let tenants = api.tenancy.tenants(headers)?;
        Ok(Self { api, tenants, visible: Visible::of(extensions), warnings: Mutex::default() })
    }

    /// The time range of a request that names no start. It is within the limit of searches.
    pub(super) fn look_back(&self, end: UnixNanos) -> Range<UnixNanos> {
        let config = self.api.queries.searcher.settings_for(&self.tenants);
        end.before(within(config.jaeger_lookback, config.search_range_max))..end
    }

    /// The time before `end`, shortened to the limit of metrics queries: Jaeger UI asks for a week by itself.
    pub(super) fn metrics_range(
        &self,
        end: UnixNanos,
        asked: Duration,
    ) -> Result<Range<UnixNanos>, QueryError> {
        let length = within(asked, self.api.queries.searcher.settings_for(&self.tenants).metrics_range_max);
        self.warn((length < asked).then(|| {
            format!(
                "only the last {} of the time range count (VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX, or max_metrics_duration of the tenant)",
                go_duration(length)
            )
        }));
        let start = end.before(length);
        if start >= end {
            return Err(QueryError::Invalid("start must be before end".into()));
        }
        Ok(start..end)
    }

    pub(super) fn scanner(&self, range: Range<UnixNanos>) -> Scanner {
        Scanner::new(&self.api, self.tenants.clone(), self.visible.clone(), range)
    }

    /// Makes a summary as one query, and notes what it lacks.
    pub(super) async fn summarize<T>(
        &self,
        scanner: &Scanner,
        text: &str,
        summary: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        let Summarized { summary, message, .. } = scanner.summarize(text, summary).await?;
        self.warn(message);
        Ok(summary)
    }

    /// Notes why the answer is partial, if it is.
    pub(super) fn warn(&self, warning: Option<String>) {
        let mut warnings = self.warnings.lock();
        let is_new = |warning: &String| warnings.len() < WARNINGS_MAX && !warnings.contains(warning);
        if let Some(warning) = warning.filter(is_new) {
            warnings.push(warning);
        }
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// The warnings as response headers.
    pub(super) fn headers(&self) -> HeaderMap {
        let printable = |char: char| if char.is_ascii_graphic() { char } else { ' ' };
        let text: String = self.warnings().join("; ").chars().map(printable).take(HEADER_BYTES_MAX).collect();
        let value = HeaderValue::try_from(text).expect("it has only printable characters");
        (!value.is_empty()).then_some((WARNING, value)).into_iter().collect()
    }
}

/// A limit of 0 is none.
fn within(length: Duration, most: Duration) -> Duration {
    if most.is_zero() { length } else { length.min(most) }
}
