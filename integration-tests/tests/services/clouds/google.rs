//! MinIO behind a proxy that translates what Google's XML API does differently. It tests the client, not Google's
//! server or its tokens. fake-gcs-server has neither conditional writes nor multipart uploads in that API.

use anyhow::Result;
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use serde_json::json;
use vivace_integration_tests::{S3Proxy, S3Server, VivaceOptions};

use super::Bucket;

/// The bucket, and what must live as long.
pub(super) async fn start() -> Result<(Bucket, impl Sized)> {
    let server = S3Server::start().await?;
    server.open_to_all().await?;
    let proxy = S3Proxy::rewriting(&server.endpoint(), translate).await?;
    // With this key, the client asks nobody for a token.
    let key = json!({"disable_oauth": true, "client_email": "", "private_key": "", "private_key_id": ""});
    let options = VivaceOptions::embedded()
        .set("VIVACE_STORAGE_URL", server.url("prod").replace("s3:", "gs:"))
        .set("GOOGLE_BASE_URL", format!("http://{}", proxy.address()))
        .set("GOOGLE_ALLOW_HTTP", "true")
        .set("GOOGLE_SERVICE_ACCOUNT_KEY", key.to_string());
    Ok((Bucket { options, store: server.store("prod")? }, (server, proxy)))
}

fn translate(request: &mut Request) {
    let headers = request.headers_mut();
    headers.remove(header::AUTHORIZATION);
    if let Some(generation) = headers.remove("x-goog-if-generation-match") {
        assert_eq!(generation, "0", "only the condition that a file is new is translated");
        headers.insert(header::IF_NONE_MATCH, HeaderValue::from_static("*"));
    }
    *request.uri_mut() = request.uri().to_string().replace("%2F", "/").parse().expect("it was a URI before");
}
