//! Connections to ingesters: in this process, or over gRPC by address.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tonic::{Request, Response, Status};
use vivace_proto::internal::recent_client::RecentClient;
use vivace_proto::internal::recent_server::Recent;
use vivace_proto::internal::{
    MESSAGE_BYTES_MAX, PartStream, RecentColumnsPart, RecentColumnsRequest, RecentService, RecentTracePart,
    RecentTraceRequest,
};
use vivace_runtime::{GrpcClient, StageChannel};

/// Ingesters by address. Those of this process are registered; others are connected to at first use.
#[derive(Default)]
pub struct RecentServices {
    local: HashMap<String, RecentService>,
    remote: Mutex<HashMap<String, RecentService>>,
    client: GrpcClient,
}

impl RecentServices {
    /// Registers an ingester of this process under the address that it announces
    /// ([`vivace_proto::owners::LOCAL_ADDRESS`], or any other in a simulation of several).
    #[must_use]
    pub fn with_local(mut self, address: impl Into<String>, service: RecentService) -> Self {
        self.local.insert(address.into(), service);
        self
    }

    /// Sets the client for remote ingesters. The default uses no TLS.
    #[must_use]
    pub fn with_client(mut self, client: GrpcClient) -> Self {
        self.client = client;
        self
    }

    /// The ingester at that address. `announced` are the addresses of all current owners: connections to others are
    /// dropped.
    pub(crate) fn get(
        &self,
        address: &str,
        announced: impl FnOnce() -> HashSet<String>,
    ) -> Result<RecentService, Status> {
        if let Some(service) = self.local.get(address) {
            return Ok(Arc::clone(service));
        }

        let mut remote = self.remote.lock();
        if let Some(service) = remote.get(address) {
            return Ok(Arc::clone(service));
        }

        let channel = self.client.channel(address).map_err(|error| {
            Status::unavailable(format!("owner's address {address:?} is not valid: {error}"))
        })?;
        let client = RecentClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let service: RecentService = Arc::new(RemoteIngester(client));

        let announced = announced();
        remote.retain(|known, _| announced.contains(known));
        remote.insert(address.to_owned(), Arc::clone(&service));
        Ok(service)
    }
}

impl fmt::Debug for RecentServices {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecentServices").field("local", &self.local.keys()).finish_non_exhaustive()
    }
}

/// An ingester in another process.
struct RemoteIngester(RecentClient<StageChannel>);

#[tonic::async_trait]
impl Recent for RemoteIngester {
    type TraceStream = PartStream<RecentTracePart>;
    type ColumnsStream = PartStream<RecentColumnsPart>;

    async fn columns(
        &self,
        request: Request<RecentColumnsRequest>,
    ) -> Result<Response<Self::ColumnsStream>, Status> {
        let response = self.0.clone().columns(request).await?;
        Ok(response.map(|stream| Box::pin(stream) as Self::ColumnsStream))
    }

    async fn trace(
        &self,
        request: Request<RecentTraceRequest>,
    ) -> Result<Response<Self::TraceStream>, Status> {
        let response = self.0.clone().trace(request).await?;
        Ok(response.map(|stream| Box::pin(stream) as Self::TraceStream))
    }
}
