//! What is told of an incident, in the form of each destination.
//! Guarantee: the text of spans stays text. No chat finds a mention or a link in it.

use reqwest::Url;
use serde_json::{Value, json};
use vivace_api::changes::{Change, IncidentState};

use super::config::Format;
use super::record::{Record, is_critical};

/// Alertmanager resolves an alert by itself if no process has repeated it for this long.
const ALERT_LIFETIME_MS: u64 = 4 * 3_600_000;
/// Slack takes 3,000 characters in a section.
const TEXT_CHARS_MAX: usize = 600;
/// It is invisible, and parts what a chat would read as one word.
const BREAK: char = '\u{200b}';

#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) record: Record,
    /// Whether the tenant is named.
    pub(super) has_tenants: bool,
    pub(super) summary: String,
    pub(super) detail: String,
    /// The answer of its explanation; empty if that has found nothing clear.
    pub(super) cause: String,
    pub(super) impact: String,
    pub(super) affected: Vec<String>,
    pub(super) link: String,
}

impl Message {
    /// `incident` is what the last look has found of the record.
    pub(super) fn new(record: Record, incident: Option<&Change>, page: &Url, has_tenants: bool) -> Self {
        let mut link = page.clone();
        link.set_path(&format!("{}/incident", page.path().trim_end_matches('/')));
        link.query_pairs_mut()
            .append_pair("id", &record.id)
            .extend_pairs(record.subject.environment.iter().map(|name| ("environment", name)))
            .extend_pairs(has_tenants.then(|| ("tenant", record.subject.tenant.as_str())));

        let service = if record.service.is_empty() { "all services" } else { &record.service };
        let unseen = Change {
            summary: format!("The incident of {service} is no longer seen, but may not have recovered"),
            ..Change::default()
        };
        let Change { summary, detail, impact, affected, .. } = incident.cloned().unwrap_or(unseen);
        Self {
            record,
            has_tenants,
            summary,
            detail,
            cause: String::new(),
            impact,
            affected,
            link: link.into(),
        }
    }

    /// The body of a request.
    pub(super) fn body(&self, format: Format, now_ms: u64) -> Value {
        match format {
            Format::Alertmanager => self.alert(now_ms),
            Format::Webhook => self.event(),
            Format::Slack => self.slack(),
        }
    }

    /// An incident that looks no longer find has not ended.
    fn state(&self) -> Value {
        if self.record.is_lost() { json!("lost") } else { json!(self.record.state()) }
    }

    /// An element of Alertmanager's list. Its labels come from the record alone, since they are its identity.
    fn alert(&self, now_ms: u64) -> Value {
        let Record { id, subject, service, namespace, kind, since_ms, ending, .. } = &self.record;
        let severity = if is_critical(*kind) { "critical" } else { "warning" };

        json!({
            "labels": {
                "alertname": "VivaceIncident",
                "incident": id,
                "service": inert(service),
                "service_namespace": inert(namespace.as_deref().unwrap_or_default()),
                "kind": kind,
                "severity": severity,
                "tenant": if self.has_tenants { subject.tenant.as_str() } else { "" },
                "environment": subject.environment.as_deref().unwrap_or_default(),
            },
            "annotations": {
                "summary": inert(&self.summary),
                "description": self.paragraphs().join(" "),
                "cause": inert(&self.cause),
                "impact": self.impact,
                "state": self.state(),
                "link": self.link,
            },
            "startsAt": rfc_3339(*since_ms),
            "endsAt": rfc_3339(ending.map_or(now_ms + ALERT_LIFETIME_MS, |ending| ending.at_ms.max(*since_ms))),
            "generatorURL": self.link,
        })
    }

    /// Its fields are data, as spans have them. Only `text` is meant for a chat.
    fn event(&self) -> Value {
        let Record { id, subject, service, namespace, kind, since_ms, ending, .. } = &self.record;
        json!({
            "id": id,
            "state": self.state(),
            "tenant": self.has_tenants.then_some(&subject.tenant),
            "environment": subject.environment,
            "service": service,
            "namespace": namespace,
            "kind": kind,
            "affected": self.affected,
            "since": rfc_3339(*since_ms),
            "until": ending.map(|ending| rfc_3339(ending.at_ms)),
            "summary": self.summary,
            "detail": self.detail,
            "cause": self.cause,
            "impact": self.impact,
            "link": self.link,
            "text": self.text(),
        })
    }

    /// Slack shows the blocks. Its notifications and other chats show the text.
    fn slack(&self) -> Value {
        let section = |text: String| json!({"type": "section", "text": {"type": "plain_text", "text": text, "emoji": false}});
        let link =
            json!({"type": "mrkdwn", "text": format!("<{}|Open incident {}>", self.link, self.record.id)});

        let mut blocks = vec![section(self.headline())];
        blocks.extend(self.paragraphs().into_iter().map(section));
        blocks.push(json!({"type": "context", "elements": [link]}));
        json!({"text": self.text().replace('&', "&amp;"), "mrkdwn": false, "unfurl_links": false, "blocks": blocks})
    }

    fn text(&self) -> String {
        [vec![self.headline()], self.paragraphs(), vec![self.link.clone()]].concat().join("\n")
    }

    /// `Incident (production): orders has 60 % errors, since 2026-03-01 14:05 UTC`.
    fn headline(&self) -> String {
        let Record { subject, since_ms, ending, .. } = &self.record;
        let tenant = self.has_tenants.then_some(subject.tenant.as_str());
        let places: Vec<_> = tenant.into_iter().chain(subject.environment.as_deref()).collect();
        let place = if places.is_empty() { String::new() } else { format!(" ({})", places.join(", ")) };

        let since = minute(*since_ms);
        let (state, time) = match ending {
            Some(_) if self.record.is_lost() => ("No longer followed", format!("since {since}")),
            Some(ending) if ending.state == IncidentState::Ended => {
                ("Ended", format!("from {since} to {}", minute(ending.at_ms)))
            }
            Some(_) => ("Not recovered, now the norm", format!("since {since}")),
            None => ("Incident", format!("since {since}")),
        };
        format!("{state}{place}: {}, {time} UTC", inert(&self.summary))
    }

    fn paragraphs(&self) -> Vec<String> {
        let cause = (!self.cause.is_empty()).then(|| format!("Why: {}.", inert(&self.cause)));
        let facts = format!("{} {}", self.impact, inert(&self.detail)).trim().to_owned();
        cause.into_iter().chain((!facts.is_empty()).then_some(facts)).collect()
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
