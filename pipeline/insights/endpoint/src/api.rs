//! What the handlers of all APIs share: the engine, and who the sender of a request is to it.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use axum::http::{Extensions, HeaderMap};
use reqwest::Url;
use vivace_access::Mask;
use vivace_api::{PARTIAL_HEADER, REMOTE_HEADER};
use vivace_memory::Governor;
use vivace_model::UnixNanos;
use vivace_query::{Caller, Config, Engine, ParsedQuery, QueryError};
use vivace_runtime::BuildInfo;
use vivace_suggestions::SentQuery;

use crate::metrics::Metrics;
use crate::tenancy::Tenancy;

/// The state of all handlers.
#[derive(Clone)]
pub struct Api {
    /// The settings of the query-frontend.
    pub config: Config,
    /// Runs the queries.
    pub engine: Arc<Engine>,
    /// How requests name tenants.
    pub tenancy: Tenancy,
    /// The version and the build.
    pub build: BuildInfo,
    /// The page of `/api/status/services`.
    pub services: Arc<dyn Fn() -> String + Send + Sync>,
    /// Where people open the web UI, if that is known.
    pub page: Option<Url>,
    /// The metrics of the routes.
    pub metrics: Metrics,
    /// For answers.
    pub memory: Arc<Governor>,
    /// The state of the crates above this one, by its type, such as the stores of incidents.
    pub extensions: Arc<Extensions>,
}

impl Api {
    /// The state that a crate above this one has put into [`Self::extensions`].
    ///
    /// # Panics
    /// If there is none of this type.
    pub fn extension<T: Send + Sync + 'static>(&self) -> &T {
        self.extensions.get().expect("the query-frontend adds the state of all routes that it mounts")
    }

    /// For time ranges relative to now.
    pub fn now(&self) -> UnixNanos {
        self.engine.now()
    }

    /// The sender of a request, over HTTP or gRPC. The guard of the port has put the mask into the extensions.
    pub fn caller(&self, headers: &HeaderMap, extensions: &Extensions) -> Result<Caller, QueryError> {
        let mask = extensions.get().map(|Mask(visible)| Arc::clone(visible));
        let mut caller = Caller::new(self.tenancy.tenants(headers)?, mask);

        if headers.get(REMOTE_HEADER).is_some_and(|value| value == "off") {
            caller = caller.without_remote();
        }
        if headers.get(PARTIAL_HEADER).is_some_and(|value| value == "allow") {
            caller = caller.accepting_partial();
        }
        Ok(caller)
    }

    /// Parses a user's query. A syntax error suggests a correction, with names and values from the time range.
    pub async fn parse(
        &self,
        caller: &Caller,
        query: &str,
        range: Option<Range<UnixNanos>>,
    ) -> Result<ParsedQuery, QueryError> {
        match self.engine.parse(caller, query).await {
            Err(error) => Err(self.sent(caller, query, range).with_advice(error).await),
            parsed => parsed,
        }
    }

    /// A user's query, to make suggestions for.
    pub fn sent<'a>(
        &'a self,
        caller: &'a Caller,
        text: &'a str,
        range: Option<Range<UnixNanos>>,
    ) -> SentQuery<'a> {
        SentQuery { engine: &self.engine, caller, text, range }
    }
}

impl fmt::Debug for Api {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.engine.fmt(f)
    }
}
