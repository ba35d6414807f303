//! A querier that refuses some jobs while it is told to, and passes the others on to a real one.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use tonic::{Request, Response, Status};
use vivace_proto::internal::querier_server::Querier;
use vivace_proto::internal::{PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart};

use super::Installation;

pub(super) struct Refusing {
    /// The error for a job, if it is one of those.
    refusal: fn(&SearchJob) -> Option<Status>,
    is_refusing: AtomicBool,
    querier: OnceLock<QuerierService>,
}

impl Refusing {
    pub(super) fn new(refusal: fn(&SearchJob) -> Option<Status>) -> Arc<Self> {
        Arc::new(Self { refusal, is_refusing: AtomicBool::new(false), querier: OnceLock::new() })
    }

    /// Call it before the first query.
    pub(super) fn pass_on_to(&self, installation: &Installation) {
        self.querier.get_or_init(|| installation.caller.fixture.querier.service());
    }

    pub(super) fn refuse(&self, is_refusing: bool) {
        self.is_refusing.store(is_refusing, Ordering::Relaxed);
    }
}

#[tonic::async_trait]
impl Querier for Refusing {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, request: Request<SearchJob>) -> tonic::Result<Response<Self::SearchStream>> {
        if self.is_refusing.load(Ordering::Relaxed)
            && let Some(status) = (self.refusal)(request.get_ref())
        {
            return Err(status);
        }
        self.querier.get().unwrap().search(request).await
    }

    async fn trace(&self, request: Request<TraceJob>) -> tonic::Result<Response<Self::TraceStream>> {
        self.querier.get().unwrap().trace(request).await
    }
}
