//! OAuth 2 tokens: from a token endpoint by the client credentials grant, or from a file that another program renews.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use async_trait::async_trait;
use reqwest::header::{ACCEPT, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, StatusCode, Url};
use serde_json::Value;
use vivace_log::{KafkaConfig, Token, TokenSource};
use vivace_model::UnixNanos;
use vivace_runtime::{BoxError, without_echoes};

use super::encoding::{encode, encode_pairs};

/// How long a token is used if its source does not say it.
const LIFETIME_DEFAULT: Duration = Duration::from_secs(60);
const ANSWER_BYTES_MAX: usize = 1 << 20;

pub(super) struct TokenFile(pub(super) PathBuf);

#[async_trait]
impl TokenSource for TokenFile {
    async fn fetch(&self, _now: UnixNanos) -> Result<Token, BoxError> {
        Ok(Token { value: read(&self.0).await?.into(), lifetime: LIFETIME_DEFAULT })
    }
}

async fn read(file: &Path) -> Result<String> {
    let name = format!("{} (VIVACE_KAFKA_SASL_TOKEN_FILE)", file.display());
    let text = tokio::fs::read_to_string(file).await.with_context(|| format!("failed to read {name}"))?;
    ensure!(!text.trim().is_empty(), "{name} is empty");
    Ok(text.trim().to_owned())
}

pub(super) struct TokenEndpoint {
    client: Client,
    url: Url,
    config: KafkaConfig,
}

impl TokenEndpoint {
    pub(super) fn new(config: &KafkaConfig) -> Result<Self> {
        let url = config.sasl_token_url.parse().context("VIVACE_KAFKA_SASL_TOKEN_URL is not a URL")?;
        // A redirect would take the credentials elsewhere.
        Ok(Self {
            client: Client::builder().user_agent(vivace_api::USER_AGENT).redirect(Policy::none()).build()?,
            url,
            config: config.clone(),
        })
    }

    async fn request(&self) -> Result<RequestBuilder> {
        let KafkaConfig { sasl_username: id, sasl_password, sasl_scope, sasl_token_file, .. } = &self.config;
        let request = self.client.post(self.url.clone()).header(ACCEPT, "application/json");
        let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let grant = encode_pairs(&[("grant_type", "client_credentials"), ("scope", sasl_scope)]);
        let Some(file) = sasl_token_file else {
            return Ok(request.basic_auth(encode(id), Some(encode(sasl_password.reveal()))).body(grant));
        };
        let assertion = encode_pairs(&[
            ("client_id", id),
            ("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer"),
            ("client_assertion", &read(file).await?),
        ]);
        Ok(request.body(format!("{grant}&{assertion}")))
    }

    async fn ask(&self) -> Result<Token> {
        let (client, request) = self.request().await?.build_split();
        let request = request.map_err(reqwest::Error::without_url)?;
        let headers = request.headers().clone();

        let mut answer = client.execute(request).await.map_err(reqwest::Error::without_url)?;
        let mut body = Vec::new();
        while let Some(chunk) = answer.chunk().await.map_err(reqwest::Error::without_url)? {
            body.extend_from_slice(&chunk);
            ensure!(body.len() <= ANSWER_BYTES_MAX, "the answer has more than {ANSWER_BYTES_MAX} bytes");
        }
        token_of(answer.status(), &body)
            .map_err(|error| anyhow!(without_echoes(&error.to_string(), self.url.as_str(), headers.values())))
    }
}

#[async_trait]
impl TokenSource for TokenEndpoint {
    async fn fetch(&self, _now: UnixNanos) -> Result<Token, BoxError> {
        Ok(self.ask().await.context("the request to VIVACE_KAFKA_SASL_TOKEN_URL failed")?)
    }
}

/// Errors show only the fields that OAuth has for that, since others may be secret.
fn token_of(status: StatusCode, body: &[u8]) -> Result<Token> {
    let Ok(answer) = serde_json::from_slice::<Value>(body) else { bail!("{status}, without JSON") };
    let text = |name: &str| answer[name].as_str().filter(|text| !text.is_empty());
    let Some(value) = text("access_token").filter(|_| status.is_success()) else {
        let reason = text("error_description").or(text("error")).and_then(|text| text.lines().next());
        bail!("{status}: {:.300}", reason.unwrap_or("the answer has no access_token"));
    };
    // Some servers write the number as a string.
    let seconds = answer["expires_in"].as_u64().or_else(|| text("expires_in")?.parse().ok());
    let lifetime = seconds.filter(|seconds| *seconds > 0).map_or(LIFETIME_DEFAULT, Duration::from_secs);
    Ok(Token { value: value.to_owned().into(), lifetime })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_give_a_lifetime_or_a_reason_without_secrets() {
        for (status, body, expected) in [
            (200, r#"{"access_token": "t", "expires_in": 300}"#, "300s"),
            (200, r#"{"access_token": "t", "expires_in": "3599"}"#, "3599s"),
            (200, r#"{"access_token": "t"}"#, "60s"),
            (200, r#"{"id_token": "secret"}"#, "200 OK: the answer has no access_token"),
            (200, "access_token=secret", "200 OK, without JSON"),
            (401, r#"{"error": "invalid_client"}"#, "401 Unauthorized: invalid_client"),
        ] {
            let token = token_of(status.try_into().unwrap(), body.as_bytes());
            assert_eq!(
                token.map_or_else(|error| error.to_string(), |token| format!("{:?}", token.lifetime)),
                expected
            );
        }
    }

    #[tokio::test]
    async fn a_file_is_read_for_each_request_and_replaces_the_secret() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let config = KafkaConfig {
            sasl_token_url: "http://127.0.0.1:1/token".into(),
            sasl_username: "vivace".into(),
            sasl_token_file: Some(file.path().into()),
            ..KafkaConfig::default()
        };
        let endpoint = TokenEndpoint::new(&config).unwrap();
        assert!(endpoint.request().await.unwrap_err().to_string().ends_with("is empty"));
        std::fs::write(&file, "a.b.c\n").unwrap();
        let request = endpoint.request().await.unwrap().build().unwrap();
        let expected = "grant_type=client_credentials&client_id=vivace&client_assertion_type=\
                        urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer&client_assertion=a.b.c";
        assert_eq!(request.body().unwrap().as_bytes().unwrap(), expected.as_bytes());
        assert!(!request.headers().contains_key("authorization"));
    }
}
