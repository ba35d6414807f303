//! Tokens for Amazon MSK's IAM: a URL for the action `kafka-cluster:Connect`, presigned by Signature Version 4, in
//! base64. Only the brokers get the URL; it is never requested.

use std::time::Duration;

use anyhow::{Context, Result};
use async_trait::async_trait;
use aws_lc_rs::{digest, hmac};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use jiff::Timestamp;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use vivace_log::{Token, TokenSource};
use vivace_model::UnixNanos;
use vivace_runtime::BoxError;

use super::encoding::encode_pairs;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// A signature is valid for 15 minutes, but not for longer than its credentials, which may have only five left.
const LIFETIME: Duration = Duration::from_mins(2);

pub(super) struct MskSigner {
    region: String,
    credentials: AwsCredentialProvider,
}

impl MskSigner {
    pub(super) fn new(brokers: &str) -> Result<Self> {
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        // The variables may name the region of the bucket, so they come last.
        let region = region_of(brokers)
            .or_else(|| ["AWS_REGION", "AWS_DEFAULT_REGION"].into_iter().find_map(variable))
            .context("the names of the brokers have no region: set AWS_REGION")?;
        Ok(Self { credentials: vivace_storage::aws_credentials(&region)?, region })
    }
}

#[async_trait]
impl TokenSource for MskSigner {
    async fn fetch(&self, now: UnixNanos) -> Result<Token, BoxError> {
        let credential =
            self.credentials.get_credential().await.context("failed to get credentials of AWS")?;
        let url = presign(&credential, &self.region, Timestamp::from_nanosecond(now.0.into())?);
        Ok(Token { value: BASE64_URL_SAFE_NO_PAD.encode(url).into(), lifetime: LIFETIME })
    }
}

/// The region in a name such as `b-1.traces.abc123.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(brokers: &str) -> Option<String> {
    let (rest, region) = brokers.split_once(".amazonaws.com")?.0.rsplit_once('.')?;
    (rest.ends_with(".kafka") || rest.ends_with(".kafka-serverless")).then(|| region.to_owned())
}

/// The signer of `object_store` presigns only for S3.
fn presign(credential: &AwsCredential, region: &str, now: Timestamp) -> String {
    let sha256 = |text: &str| hex::encode(digest::digest(&digest::SHA256, text.as_bytes()));
    let sign = |key: Vec<u8>, text: &str| {
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), text.as_bytes()).as_ref().to_vec()
    };
    let host = format!("kafka.{region}.amazonaws.com");
    let time = now.strftime("%Y%m%dT%H%M%SZ").to_string();
    let scope = format!("{}/{region}/kafka-cluster/aws4_request", now.strftime("%Y%m%d"));
    // Sorted by name, as the signature requires.
    let query = encode_pairs(&[
        ("Action", "kafka-cluster:Connect"),
        ("X-Amz-Algorithm", ALGORITHM),
        ("X-Amz-Credential", &format!("{}/{scope}", credential.key_id)),
        ("X-Amz-Date", &time),
        ("X-Amz-Expires", "900"),
        ("X-Amz-Security-Token", credential.token.as_deref().unwrap_or_default()),
        ("X-Amz-SignedHeaders", "host"),
    ]);
    let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", sha256(""));
    let key = scope.split('/').fold(format!("AWS4{}", credential.secret_key).into_bytes(), sign);
    let signature = hex::encode(sign(key, &format!("{ALGORITHM}\n{time}\n{scope}\n{}", sha256(&request))));
    format!("https://{host}/?{query}&X-Amz-Signature={signature}&User-Agent=vivace")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of Amazon's `aws-msk-iam-sasl-signer-python` for the same input.
    #[test]
    fn signatures_are_those_of_amazons_signer() {
        for (token, signature) in [
            (None, "834e049890f95b7391139ddb2751f564b96454d01f5fcc65812c2dd3b44499db"),
            (Some("a+b/c=="), "7ae91fa7f5b2042b0910c0008b9f4dabe46aa6a2382c3c978af44d0eab691da0"),
        ] {
            let credential = AwsCredential {
                key_id: "key".into(),
                secret_key: "secret".into(),
                token: token.map(Into::into),
            };
            let url = presign(&credential, "eu-west-1", "2026-01-02T03:04:05Z".parse().unwrap());
            assert!(url.contains(&format!("&X-Amz-Signature={signature}&")), "{url}");
        }
    }

    #[test]
    fn the_region_is_in_the_names_of_brokers() {
        for (brokers, region) in [
            ("b-1.a.b.c2.kafka.eu-west-1.amazonaws.com:9098,b-2:9098", Some("eu-west-1")),
            ("boot-a.c1.kafka-serverless.us-east-2.amazonaws.com:9098", Some("us-east-2")),
            ("a.eu-west-1.elb.amazonaws.com:9098", None),
            ("kafka:9098", None),
        ] {
            assert_eq!(region_of(brokers).as_deref(), region);
        }
    }
}
