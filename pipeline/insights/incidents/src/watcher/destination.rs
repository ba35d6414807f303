//! Sends messages over HTTP. Guarantee: no error has the URL or a header, which may be secrets.

use std::collections::BTreeMap;
use std::time::Duration;

use reqwest::header::HeaderMap;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use serde_json::Value;
use vivace_api::USER_AGENT;
use vivace_api::changes::{Change, ChangeKind};
use vivace_model::UnixNanos;
use vivace_model::time_units::MILLISECOND;
use vivace_runtime::without_echoes;

use super::config::{Format, IncidentsConfig};
use super::disclosure::Disclosed;
use super::labels;
use super::message::{Message, Status, inert};

const TIMEOUT: Duration = Duration::from_secs(10);
/// An error has so much of the destination's answer.
const ANSWER_BYTES_MAX: usize = 200;
/// The alert of a test resolves itself after this time. It must outlast Alertmanager's wait for a group.
const TEST_ALERT_MS: u64 = 5 * 60_000;

/// Where messages go.
pub(super) struct Destination {
    pub(super) format: Format,
    url: Url,
    headers: HeaderMap,
    client: Client,
}

/// Why a message was not sent.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The settings are invalid.
    #[error("VIVACE_INCIDENTS_{0}")]
    Settings(String),
    /// There was no answer.
    #[error("the destination does not answer")]
    Unanswered(#[source] reqwest::Error),
    /// The answer was no success.
    #[error("the destination answers {status}: {text}")]
    Refused {
        /// Its status.
        status: StatusCode,
        /// The start of its body.
        text: String,
    },
}

impl Destination {
    pub(super) fn all(config: &IncidentsConfig) -> Result<Vec<Self>, SendError> {
        let destination = |(format, url)| {
            let headers = config.headers(format).map_err(SendError::Settings)?;
            let client = Client::builder().user_agent(USER_AGENT).default_headers(headers.clone());
            // A redirected request may arrive without its body.
            let client = client.timeout(TIMEOUT).redirect(Policy::none()).build();
            Ok(Self { format, url, headers, client: client.map_err(SendError::Unanswered)? })
        };
        config.destination_urls().map_err(SendError::Settings)?.into_iter().map(destination).collect()
    }

    /// Alertmanager gets all in one request, and the others one request each.
    pub(super) async fn send(&self, messages: &[Message], now_ms: u64) -> Result<(), SendError> {
        let bodies = messages.iter().map(|message| message.body(self.format, now_ms));
        let bodies: Vec<Value> =
            if self.format == Format::Alertmanager { vec![bodies.collect()] } else { bodies.collect() };

        for body in bodies {
            let sent = self.client.post(self.url.clone()).json(&body).send().await;
            let mut response = sent.map_err(|error| SendError::Unanswered(error.without_url()))?;

            let status = response.status();
            if !status.is_success() {
                let start =
                    response.chunk().await.map_err(|error| SendError::Unanswered(error.without_url()))?;
                let start = start.unwrap_or_default();
                let text = without_echoes(
                    &String::from_utf8_lossy(&start),
                    self.url.as_str(),
                    self.headers.values(),
                );
                let text = inert(&text[..text.floor_char_boundary(ANSWER_BYTES_MAX)]);
                return Err(SendError::Refused { status, text });
            }
        }
        Ok(())
    }
}

/// Sends a test message to each destination. Returns their names, each with what has become of it.
///
/// # Errors
/// If the settings are invalid.
pub async fn send_test(
    config: &IncidentsConfig,
    page: &Url,
    now: UnixNanos,
) -> Result<Vec<(String, Result<(), SendError>)>, SendError> {
    let now_ms = now.0 / MILLISECOND;
    let incident = Change {
        kind: ChangeKind::Slower,
        service: "vivace-test".into(),
        summary: "This is a test of Vivace".into(),
        detail: "Nothing is wrong. Incidents will arrive in the same way.".into(),
        since_ms: now_ms,
        ..Change::default()
    };
    let id = format!("test-{now_ms}");
    let messages = [Message {
        labels: labels::of(config, None, &id, &incident, &BTreeMap::new()),
        id,
        tenant: None,
        disclosed: Disclosed::new(config, &incident, &[]),
        status: Status::Test(now_ms + TEST_ALERT_MS),
        traces: Vec::new(),
        page: page.clone(),
    }];

    let mut results = Vec::new();
    for destination in Destination::all(config)? {
        let name =
            format!("{} at {}", destination.format.name(), destination.url.host_str().unwrap_or_default());
        results.push((name, destination.send(&messages, now_ms).await));
    }
    Ok(results)
}
