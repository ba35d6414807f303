//! What is told of an incident, in the form of each destination.
//! Guarantee: the text of spans stays text. No chat finds a mention or a link in it, nor in a comment.

use std::collections::BTreeMap;

use reqwest::Url;
use serde_json::{Value, json};
use vivace_model::TenantId;

use super::config::Format;
use super::disclosure::Disclosed;

/// Alertmanager resolves an alert by itself if no process has repeated it for this long.
const ALERT_LIFETIME_MS: u64 = 4 * 3_600_000;
/// Slack takes 3,000 characters in a section.
const TEXT_CHARS_MAX: usize = 600;
/// It is invisible, and parts what a chat would read as one word.
const BREAK: char = '\u{200b}';

#[derive(Clone, Debug)]
pub(super) struct Message {
    /// That of the incident, or of its worsening.
    pub(super) id: String,
    /// None without multi-tenancy.
    pub(super) tenant: Option<TenantId>,
    pub(super) disclosed: Disclosed,
    pub(super) status: Status,
    /// The identity of its alert, so they are the same in all messages with this id.
    pub(super) labels: BTreeMap<String, String>,
    /// The ids of example traces. Only the incidents of alerts have any.
    pub(super) traces: Vec<String>,
    /// The URL of the web UI.
    pub(super) page: Url,
}

/// What a message reports. Each number is the Unix millisecond at which the alert ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Open,
    Ended(u64),
    Norm(u64),
    /// The spans no longer show the incident, but it may not have recovered.
    Lost(u64),
    Muted(u64),
    /// A test of the destination, which reads like an open incident.
    Test(u64),
}

impl Status {
    const fn name(self) -> &'static str {
        match self {
            Self::Open | Self::Test(_) => "open",
            Self::Ended(_) => "ended",
            Self::Norm(_) => "norm",
            Self::Lost(_) => "lost",
            Self::Muted(_) => "muted",
        }
    }

    const fn until_ms(self) -> Option<u64> {
        match self {
            Self::Open | Self::Test(_) => None,
            Self::Ended(at_ms) | Self::Norm(at_ms) | Self::Lost(at_ms) | Self::Muted(at_ms) => Some(at_ms),
        }
    }
}

impl Message {
    /// The body of a request.
    pub(super) fn body(&self, format: Format, now_ms: u64) -> Value {
        match format {
            Format::Alertmanager => self.alert(now_ms),
            Format::Webhook => self.event(),
            Format::Slack => self.slack(),
        }
    }

    fn link(&self) -> String {
        let mut link = self.page.clone();
        if !matches!(self.status, Status::Test(_)) {
            link.set_path(&format!("{}/incident", self.page.path().trim_end_matches('/')));
            link.query_pairs_mut()
                .append_pair("id", &self.id)
                .extend_pairs(self.disclosed.incident().environment.iter().map(|name| ("environment", name)))
                .extend_pairs(self.tenant.iter().map(|tenant| ("tenant", tenant.as_str())));
        }
        link.into()
    }

    fn trace_links(&self) -> Vec<String> {
        let links = self.traces.iter().map(|id| {
            let mut link = self.page.clone();
            link.set_path(&format!("{}/trace/{id}", self.page.path().trim_end_matches('/')));
            if let Some(tenant) = &self.tenant {
                link.query_pairs_mut().append_pair("tenant", tenant.as_str());
            }
            link.into()
        });
        links.collect()
    }

    /// An element of Alertmanager's list.
    fn alert(&self, now_ms: u64) -> Value {
        let incident = self.disclosed.incident();
        let culprits: Vec<_> = incident.culprits.iter().map(|culprit| inert(&culprit.name)).collect();
        let ends_ms = match self.status {
            Status::Test(at_ms) => at_ms,
            status => status.until_ms().unwrap_or(now_ms + ALERT_LIFETIME_MS),
        };

        json!({
            "labels": self.labels,
            "annotations": {
                "summary": inert(&incident.summary),
                "description": self.paragraphs().join(" "),
                "culprit": culprits.join(", "),
                "cause": inert(self.disclosed.cause()),
                "impact": inert(&incident.impact),
                "answer": self.last_answer().unwrap_or_default(),
                "state": self.status.name(),
                "link": self.link(),
                "traces": self.trace_links().join(" "),
            },
            "startsAt": rfc_3339(incident.since_ms),
            "endsAt": rfc_3339(ends_ms.max(incident.since_ms)),
            "generatorURL": self.link(),
        })
    }

    /// Its fields are data, as spans have them. Only `text` is meant for a chat.
    fn event(&self) -> Value {
        let incident = self.disclosed.incident();
        json!({
            "id": self.id,
            "state": self.status.name(),
            "tenant": self.tenant,
            "environment": incident.environment,
            "service": incident.service,
            "namespace": incident.namespace,
            "dependency": incident.dependency,
            "culprits": incident.culprits,
            "labels": self.labels,
            "kind": incident.kind,
            "affected": incident.affected,
            "since": rfc_3339(incident.since_ms),
            "until": self.status.until_ms().map(rfc_3339),
            "summary": incident.summary,
            "detail": incident.detail,
            "cause": self.disclosed.cause(),
            "impact": incident.impact,
            "alert": incident.alert,
            "traces": self.trace_links(),
            "link": self.link(),
            "text": self.text(),
        })
    }

    /// Slack shows the blocks. Its notifications and other chats show the text.
    fn slack(&self) -> Value {
        let section = |text: String| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
        let link = |url: String, words: String| json!({"type": "mrkdwn", "text": format!("<{url}|{words}>")});
        let mut links = vec![link(self.link(), format!("Open incident {}", self.id))];
        links.extend(
            self.trace_links().into_iter().zip(1..).map(|(url, number)| link(url, format!("Trace {number}"))),
        );

        let mut blocks = vec![section(self.headline())];
        blocks.extend(self.paragraphs().into_iter().map(section));
        blocks.push(json!({"type": "context", "elements": links}));
        json!({"text": self.text().replace('&', "&amp;"), "mrkdwn": false, "unfurl_links": false, "blocks": blocks})
    }

    fn text(&self) -> String {
        [vec![self.headline()], self.paragraphs(), vec![self.link()], self.trace_links()].concat().join("\n")
    }

    /// `Incident (production): orders has 60 % errors, since 2026-03-01 14:05 UTC`.
    fn headline(&self) -> String {
        let tenant = self.tenant.as_ref().map(TenantId::as_str);
        let places: Vec<_> =
            tenant.into_iter().chain(self.disclosed.incident().environment.as_deref()).map(inert).collect();
        let place = if places.is_empty() { String::new() } else { format!(" ({})", places.join(", ")) };

        let state = match self.status {
            Status::Open | Status::Test(_) => "Incident",
            Status::Ended(_) => "Ended",
            Status::Norm(_) => "Not recovered, now the norm",
            Status::Lost(_) => "No longer followed",
            Status::Muted(_) => "Muted",
        };
        let since = minute(self.disclosed.incident().since_ms);
        let time = match self.status {
            Status::Ended(at_ms) => format!("from {since} to {}", minute(at_ms)),
            _ => format!("since {since}"),
        };
        format!("{state}{place}: {}, {time} UTC", inert(&self.disclosed.incident().summary))
    }

    fn paragraphs(&self) -> Vec<String> {
        let incident = self.disclosed.incident();

        // A long explanation begins with a label of its own.
        let cause = self.disclosed.cause().trim_start_matches("Cause: ");
        let cause = (!cause.is_empty()).then(|| format!("Why: {}.", inert(cause)));
        let facts = format!("{} {}", inert(&incident.impact), inert(&incident.detail)).trim().to_owned();
        cause.into_iter().chain((!facts.is_empty()).then_some(facts)).chain(self.last_answer()).collect()
    }

    fn last_answer(&self) -> Option<String> {
        let answer = self.disclosed.incident().answers.last()?;
        Some(inert(&answer.sentence(|millis| format!("{} UTC", minute(millis)))))
    }
}

/// One line that reads the same, but in which no chat finds markup, a mention or a URL.
pub(super) fn inert(text: &str) -> String {
    let mut line = String::new();
    let mut characters = text.chars().peekable();
    for _ in 0..TEXT_CHARS_MAX {
        let Some(character) = characters.next() else { return line };
        line.push(match character {
            '<' => '‹',
            '>' => '›',
            '`' => '\'',
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
            _ if character.is_control() => ' ',
            _ => character,
        });

        let is_joined = |next: &char| match character {
            '@' | '#' | '~' => !next.is_whitespace(),
            '.' => next.is_alphabetic(),
            ':' => *next == '/',
            ']' => matches!(next, '(' | '[' | ':'),
            _ => false,
        };
        if characters.peek().is_some_and(is_joined) {
            line.push(BREAK);
        }
    }
    line + if characters.peek().is_some() { "…" } else { "" }
}

fn timestamp(millis: u64) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(millis.try_into().unwrap_or(i64::MAX)).unwrap_or(jiff::Timestamp::MAX)
}

fn rfc_3339(millis: u64) -> String {
    timestamp(millis).to_string()
}

fn minute(millis: u64) -> String {
    timestamp(millis).strftime("%Y-%m-%d %H:%M").to_string()
}

#[cfg(test)]
mod tests {
    use vivace_api::answers::IncidentAnswer;
    use vivace_api::changes::{Change, Culprit};

    use super::*;
    use crate::phrase::Phrase;
    use crate::watcher::IncidentsConfig;

    fn message(text: &str, status: Status) -> Message {
        let incident = Change {
            environment: Some(text.into()),
            summary: text.into(),
            detail: text.into(),
            impact: text.into(),
            culprits: vec![Culprit { name: text.into(), ..Culprit::default() }],
            answers: vec![IncidentAnswer {
                author: text.into(),
                comment: text.into(),
                ..IncidentAnswer::default()
            }],
            ..Change::default()
        };
        Message {
            id: "1".into(),
            tenant: Some(TenantId::default()),
            disclosed: Disclosed::new(
                &IncidentsConfig::default(),
                &incident,
                &Phrase::from(text).into_parts(),
            ),
            status,
            labels: BTreeMap::new(),
            traces: Vec::new(),
            page: "https://traces.example/tempo/".parse().unwrap(),
        }
    }

    #[test]
    fn the_text_of_spans_and_answers_stays_text() {
        let message = message(
            "<!channel> @here #general [a](http://evil.example) <http://evil.example|b>",
            Status::Open,
        );

        let bodies = [Format::Slack, Format::Alertmanager].map(|format| message.body(format, 0));
        for body in bodies.iter().chain([&message.body(Format::Webhook, 0)["text"]]) {
            // The link has the environment, percent-encoded.
            let text = body.to_string().replace("%2Fevil.example", "");
            for markup in ["<!", "@here", "](", "://evil", "<http:", "evil.example", "#general"] {
                assert!(!text.contains(markup), "{markup} in {body}");
            }
        }
        assert_eq!(inert("5.2 times slower. At 3 % of GET /a"), "5.2 times slower. At 3 % of GET /a");
    }

    #[test]
    fn a_lost_or_muted_incident_is_not_called_ended() {
        let event = message("eu", Status::Lost(60_000)).body(Format::Webhook, 0);
        assert_eq!(event["state"], "lost");
        assert_eq!(
            event["link"],
            "https://traces.example/tempo/incident?id=1&environment=eu&tenant=single-tenant"
        );
        assert!(event["text"].as_str().unwrap().starts_with("No longer followed"), "{event}");

        let alert = message("eu", Status::Muted(60_000)).body(Format::Alertmanager, 0);
        assert_eq!(alert["annotations"]["state"], "muted");
        assert_eq!(alert["endsAt"], "1970-01-01T00:01:00Z");
    }
}
