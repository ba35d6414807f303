//! Signs requests for Amazon Managed Service for Prometheus (Signature Version 4).
//! Does not own: credentials. The client of S3 finds and renews them.

use std::error::Error;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method};
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;
use reqwest::Url;
use vivace_model::causes;

/// The name of the service in signatures.
const SERVICE: &str = "aps";

/// Signs requests to one region.
#[derive(Debug)]
pub(super) struct AwsSigner {
    credentials: AwsCredentialProvider,
    region: String,
}

impl AwsSigner {
    /// Takes the credentials that the client of S3 finds: `AWS_ACCESS_KEY_ID`, or those of the pod or machine.
    ///
    /// # Errors
    /// Says what is wrong with the variables `AWS_*`.
    pub(super) fn new(region: &str) -> Result<Self, String> {
        // The client only provides credentials; its bucket is never used.
        let client = AmazonS3Builder::from_env().with_region(region).with_bucket_name("none").build();
        let client =
            client.map_err(|error| format!("no credentials for remote write: {}", causes(&error)))?;
        Ok(Self { credentials: Arc::clone(client.credentials()), region: region.to_owned() })
    }

    /// Adds the signature of a POST request to its headers.
    ///
    /// # Errors
    /// When there are no credentials at the moment.
    pub(super) async fn sign(
        &self,
        url: &Url,
        headers: &mut HeaderMap,
        body: &Bytes,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let credential = self.credentials.get_credential().await?;
        let mut request = HttpRequest::new(body.clone().into());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = url.as_str().parse()?;
        *request.headers_mut() = mem::take(headers);
        AwsAuthorizer::new(&credential, SERVICE, &self.region).try_authorize(&mut request, None)?;
        *headers = mem::take(request.headers_mut());

        // Amazon quotes the request if it refuses the signature.
        if let Some(token) = headers.get_mut("x-amz-security-token") {
            token.set_sensitive(true);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use http::header;
    use object_store::StaticCredentialProvider;
    use object_store::aws::AwsCredential;

    use super::*;

    #[tokio::test]
    async fn requests_are_signed_with_their_headers_and_body() {
        let key = AwsCredential {
            key_id: "KEY".to_owned(),
            secret_key: "secret".to_owned(),
            token: Some("t".to_owned()),
        };
        let credentials = Arc::new(StaticCredentialProvider::new(key));
        let signer = AwsSigner { credentials, region: "eu-west-1".to_owned() };
        let url = "https://aps-workspaces.eu-west-1.amazonaws.com/workspaces/ws-1/api/v1/remote_write";
        let mut headers = HeaderMap::new();
        headers.insert("content-encoding", "snappy".parse().unwrap());
        signer.sign(&url.parse().unwrap(), &mut headers, &Bytes::from_static(b"body")).await.unwrap();
        let authorization = headers[header::AUTHORIZATION].to_str().unwrap();
        assert!(authorization.starts_with("AWS4-HMAC-SHA256 Credential=KEY/"), "{authorization}");
        assert!(authorization.contains("/eu-west-1/aps/aws4_request"), "{authorization}");
        assert!(authorization.contains("SignedHeaders=content-encoding;host;x-amz-"), "{authorization}");
        assert_eq!(headers["x-amz-security-token"], "t");
        let body = "230d8358dc8e8890b4c58deeb62912ee2f20357ae92a5cc861b98e68fe31acb5";
        assert_eq!(headers["x-amz-content-sha256"], body, "the hash of the body");
        assert_eq!(headers["content-encoding"], "snappy");
    }
}
