//! One querier: how it is called, how many jobs it has, and whether it is gone.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Request, Response, Status};
use vivace_proto::internal::querier_client::QuerierClient;
use vivace_proto::internal::querier_server;
use vivace_proto::internal::{
    MESSAGE_BYTES_MAX, PartStream, QuerierService, SearchJob, SearchJobPart, TraceJob, TraceJobPart,
};
use vivace_runtime::{GrpcClient, StageChannel};

/// A querier, in this process or in another one.
pub(crate) struct Member {
    pub(crate) address: String,
    pub(crate) service: QuerierService,
    /// Jobs that it runs for this process.
    load: AtomicUsize,
    /// Since when it cannot be reached.
    gone_since: Mutex<Option<Instant>>,
}

impl Member {
    pub(super) fn new(address: String, service: QuerierService) -> Arc<Self> {
        Arc::new(Self { address, service, load: AtomicUsize::new(0), gone_since: Mutex::default() })
    }

    pub(super) fn remote(client: &GrpcClient, address: SocketAddr) -> Arc<Self> {
        let channel = client.channel(address).expect("an IP address and port make a URL");
        let client = QuerierClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Self::new(address.to_string(), Arc::new(RemoteQuerier(client)))
    }

    pub(super) fn load(&self) -> usize {
        self.load.load(Ordering::Relaxed)
    }

    pub(super) fn gone_since(&self) -> Option<Instant> {
        *self.gone_since.lock()
    }

    pub(super) fn is_gone(&self) -> bool {
        self.gone_since().is_some()
    }

    /// A querier that is gone already keeps the time of its loss.
    pub(super) fn mark_gone(&self) {
        self.gone_since.lock().get_or_insert_with(Instant::now);
    }

    pub(super) fn mark_reachable(&self) {
        *self.gone_since.lock() = None;
    }
}

/// Whether this very member is among them. Addresses do not tell: all queriers of this process have the same.
pub(super) fn contains(members: &[Arc<Member>], member: &Arc<Member>) -> bool {
    members.iter().any(|other| Arc::ptr_eq(other, member))
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Member")
            .field("address", &self.address)
            .field("load", &self.load)
            .finish_non_exhaustive()
    }
}

/// Counts a job at a querier until it is dropped.
#[derive(Debug)]
pub(crate) struct LoadGuard(Arc<Member>);

impl LoadGuard {
    pub(crate) fn new(member: &Arc<Member>) -> Self {
        member.load.fetch_add(1, Ordering::Relaxed);
        Self(Arc::clone(member))
    }
}

impl Drop for LoadGuard {
    fn drop(&mut self) {
        self.0.load.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A querier in another process.
struct RemoteQuerier(QuerierClient<StageChannel>);

#[tonic::async_trait]
impl querier_server::Querier for RemoteQuerier {
    type TraceStream = PartStream<TraceJobPart>;
    type SearchStream = PartStream<SearchJobPart>;

    async fn search(&self, request: Request<SearchJob>) -> Result<Response<Self::SearchStream>, Status> {
        let response = self.0.clone().search(request).await?;
        Ok(response.map(|stream| Box::pin(stream) as Self::SearchStream))
    }

    async fn trace(&self, request: Request<TraceJob>) -> Result<Response<Self::TraceStream>, Status> {
        let response = self.0.clone().trace(request).await?;
        Ok(response.map(|stream| Box::pin(stream) as Self::TraceStream))
    }
}
