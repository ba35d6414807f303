//! Sends traces over OTLP, each once.

use std::error::Error;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use vivace_api::ApiError;
use vivace_model::TenantId;

use crate::config::Config;

/// Advice if a request without a tenant is refused as unauthorized.
pub(crate) const TENANT_ADVICE: &str = "set --tenant (header X-Scope-OrgID)";

/// Why the prober cannot start.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// An endpoint is not a URL.
    #[error(transparent)]
    Url(#[from] ApiError),
    /// TLS cannot be set up.
    #[error("the certificates for OTLP cannot be used")]
    Certificates(#[source] tonic::transport::Error),
    /// The tenant or the token has invalid characters.
    #[error("the {0} is not a valid header value")]
    Header(&'static str),
}

/// A trace that was not acknowledged.
#[derive(Debug, thiserror::Error)]
#[error("{address} did not acknowledge a trace: {reason}")]
pub(crate) struct Refused {
    address: String,
    reason: String,
}

/// Sends traces by OTLP over gRPC, each once: an unacknowledged trace may be stored or not.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    address: String,
    client: TraceServiceClient<Channel>,
    tenant: Option<MetadataValue<Ascii>>,
    authorization: Option<MetadataValue<Ascii>>,
}

impl Sender {
    pub(crate) fn new(config: &Config) -> Result<Self, SetupError> {
        let Config { otlp: address, answer_timeout: timeout, tenant, .. } = config;
        let wrong = || SetupError::Url(ApiError::Url(address.clone()));
        let mut endpoint = Endpoint::from_shared(address.clone()).map_err(|_| wrong())?;
        endpoint = match endpoint.uri().scheme_str() {
            None => return Err(wrong()),
            Some("https") => {
                endpoint.tls_config(config.otlp_tls.clone()).map_err(SetupError::Certificates)?
            }
            Some(_) => endpoint,
        };
        let endpoint = endpoint.timeout(*timeout).connect_timeout(*timeout);
        // Without pings, a connection to a lost node would stay in use for a quarter of an hour.
        let endpoint = endpoint.http2_keep_alive_interval(*timeout).keep_alive_timeout(*timeout);
        let tenant =
            tenant.as_deref().map(str::parse).transpose().map_err(|_| SetupError::Header("tenant"))?;
        let token = Some(&config.otlp_token).filter(|token| !token.is_empty());
        let authorization = token.map(|token| format!("Bearer {}", token.reveal()).as_bytes().try_into());
        let authorization = authorization.transpose().map_err(|_| SetupError::Header("token"))?;
        let client = TraceServiceClient::new(endpoint.connect_lazy());
        Ok(Self { address: address.clone(), client, tenant, authorization })
    }

    /// Sends, and waits for the acknowledgement.
    pub(crate) async fn send(&self, request: ExportTraceServiceRequest) -> Result<(), Refused> {
        self.export(request).await.map_err(|status| {
            // A status that was made here has a cause, which says more than its message.
            let cause = std::iter::successors(status.source(), |&cause| cause.source()).last();
            let mut reason = cause.map_or_else(|| status.message().to_owned(), ToString::to_string);
            if status.code() == Code::Unauthenticated && self.tenant.is_none() {
                reason = format!("{reason}; {TENANT_ADVICE}");
            }
            Refused { address: self.address.clone(), reason }
        })
    }

    async fn export(&self, request: ExportTraceServiceRequest) -> Result<(), Status> {
        let mut request = Request::new(request);
        if let Some(tenant) = &self.tenant {
            request.metadata_mut().insert(TenantId::HEADER, tenant.clone());
        }
        if let Some(authorization) = &self.authorization {
            request.metadata_mut().insert("authorization", authorization.clone());
        }
        let answer = self.client.clone().export(request).await?.into_inner();
        match answer.partial_success {
            Some(partial) if partial.rejected_spans > 0 => {
                Err(Status::invalid_argument(partial.error_message))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_cannot_be_used_is_refused_at_once() {
        let sender = |address: &str| Sender::new(&Config { otlp: address.into(), ..Config::default() });
        assert!(sender("http://127.0.0.1:4317").is_ok());
        for wrong in ["127.0.0.1:4317", "a b", ""] {
            assert!(matches!(sender(wrong), Err(SetupError::Url(_))), "{wrong}");
        }
    }
}
