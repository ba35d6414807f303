//! Who asks, how far back they may look, and what their answer lacks.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Extensions, HeaderMap};
use parking_lot::Mutex;
use vivace_endpoint::api::Api;
use vivace_endpoint::response::headers::{WARNING, printable};
use vivace_model::{UnixNanos, go_duration};
use vivace_query::{Caller, QueryError, QueryResult};
use vivace_summaries::Scope;

/// Proxies and clients refuse long headers.
const HEADER_BYTES_MAX: usize = 1 << 10;
const WARNINGS_MAX: usize = 16;

/// The caller of one request, and the warnings for it.
pub(super) struct Context {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    warnings: Mutex<Vec<String>>,
}

impl Context {
    pub(super) fn new(
        api: Arc<Api>,
        headers: &HeaderMap,
        extensions: &Extensions,
    ) -> Result<Self, QueryError> {
        Ok(Self { caller: api.caller(headers, extensions)?, api, warnings: Mutex::default() })
    }

    /// The time range of a request that names no start. It is within the limit of searches.
    pub(super) fn look_back(&self, end: UnixNanos) -> Range<UnixNanos> {
        let config = self.api.engine.settings_for(&self.caller);
        end.before(within(config.jaeger_lookback, config.search_range_max))..end
    }

    /// The time before `end`, shortened to the limit of metrics queries: Jaeger UI asks for a week by itself.
    pub(super) fn metrics_range(
        &self,
        end: UnixNanos,
        asked: Duration,
    ) -> Result<Range<UnixNanos>, QueryError> {
        let length = within(asked, self.api.engine.settings_for(&self.caller).metrics_range_max);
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

    /// The value of an answer; its warnings are noted. Clients show only the warnings of spans, so an answer that
    /// lacks stored spans is an error.
    pub(super) fn accept<T>(&self, answer: QueryResult<T>) -> Result<T, QueryError> {
        self.api.engine.check_partial_answer(&self.caller, &answer.warnings)?;
        Ok(self.note(answer))
    }

    /// The same for a list, whose time range users cannot choose.
    pub(super) fn accept_list<T>(&self, answer: QueryResult<T>) -> Result<T, QueryError> {
        self.api.engine.check_partial_list(&self.caller, &answer.warnings)?;
        Ok(self.note(answer))
    }

    fn note<T>(&self, answer: QueryResult<T>) -> T {
        self.warn(answer.warnings.message());
        answer.value
    }

    /// Notes why the answer is partial, if it is.
    pub(super) fn warn(&self, warning: Option<String>) {
        let mut warnings = self.warnings.lock();
        let is_new = |warning: &String| warnings.len() < WARNINGS_MAX && !warnings.contains(warning);
        if let Some(warning) = warning.filter(is_new) {
            warnings.push(warning);
        }
    }

    pub(super) fn scope(&self, range: Range<UnixNanos>) -> Scope {
        Scope::new(&self.api.engine, &self.caller, range)
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        self.warnings.lock().clone()
    }

    /// The warnings as response headers.
    pub(super) fn headers(&self) -> HeaderMap {
        let text: String = self.warnings().join("; ").chars().take(HEADER_BYTES_MAX).collect();
        printable(&text).map(|value| (WARNING, value)).into_iter().collect()
    }
}

/// A limit of 0 is none.
fn within(length: Duration, most: Duration) -> Duration {
    if most.is_zero() { length } else { length.min(most) }
}
