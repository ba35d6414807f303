//! What `vivace why` and `vivace services` share: the request for what changed, and its sentences.

use std::ops::Range;

use vivace_api::changes::{Change, ChangeKind, CulpritKind, Overview};
use vivace_api::sentence::{PartKind, SentencePart};
use vivace_input::ResourceScope;
use vivace_model::UnixNanos;

use super::api::Parameters;
use super::period::{page_range, parameters};
use super::terminal::{Line, Style, Terminal, without_package};
use crate::scope::with_health_checks;
use crate::times::{clock, during};

pub(super) const PATH: [&str; 2] = ["api", "changes"];

/// The services and the time that are asked about.
pub(super) struct Subject<'a> {
    pub(super) service: Option<&'a str>,
    pub(super) scope: ResourceScope,
    pub(super) range: Range<UnixNanos>,
}

impl Subject<'_> {
    /// For the API. Sampled spans are extrapolated, as in the web UI.
    pub(super) fn parameters(&self) -> Parameters {
        [parameters(Some(&self.range)), self.names("service"), vec![("extrapolate", "true".into())]].concat()
    }

    /// The view of the web UI, and its parameters.
    pub(super) fn view(&self) -> (&'static str, Parameters) {
        let mut parameters = [self.names("name"), page_range(&self.range)].concat();
        parameters.extend((!self.scope.hides_health_checks).then(with_health_checks));
        (self.service.map_or("", |_| "service"), parameters)
    }

    fn names(&self, service: &'static str) -> Parameters {
        self.service
            .map(|name| (service, name.to_owned()))
            .into_iter()
            .chain(self.scope.parameters())
            .collect()
    }

    /// Why an overview has no changes.
    pub(super) fn without_changes(&self, overview: &Overview) -> String {
        let service = self.service.map(|name| format!(" in the service {name}")).unwrap_or_default();
        let scope = match self.scope.environment() {
            _ if self.scope.has_attributes() => format!(" in the scope {}", self.scope),
            Some(name) => format!(" in the environment {name}"),
            None => String::new(),
        };
        let place = format!("{service}{scope} {}", during(&self.range));
        match overview.compared_since_ms {
            // Such an answer may lack its services.
            _ if overview.trailing && overview.message.is_some() => format!("No change was found{place}."),
            _ if overview.services.is_empty() && self.service.is_some() => {
                format!("There are no spans{place}. `vivace services` lists the services.")
            }
            _ if overview.services.is_empty() => {
                format!("There are no spans{place}. --since looks further back.")
            }
            None => format!("There is too little data{place} to find a change."),
            Some(_) if overview.trailing || overview.message.is_some() => {
                format!("No change was found{place}.")
            }
            Some(_) => format!("Nothing changed{place}."),
        }
    }
}

/// The line that says until when the spans were judged; empty unless the watcher trails.
pub(super) fn trailing(judged_until_ms: Option<u64>, terminal: Terminal) -> String {
    let mut out = String::new();
    if let Some(until) = judged_until_ms.map(UnixNanos::from_millis) {
        let sentence =
            format!("The watcher trails: it has looked for incidents only until {}.", clock(until));
        Line::styled(Style::Yellow, &sentence).wrap(0, terminal, &mut out);
    }
    out
}

/// A change and its time, behind a mark that is filled while it does harm.
pub(super) fn headline(change: &Change, terminal: Terminal) -> Line {
    let mark = if change.trouble {
        Line::styled(style(change.kind), "● ")
    } else {
        Line::styled(Style::Dim, "○ ")
    };

    let since = UnixNanos::from_millis(change.since_ms);
    let time = match change.until_ms {
        Some(until_ms) => during(&(since..UnixNanos::from_millis(until_ms))),
        None => format!("since {}", clock(since)),
    };

    let place = change.environment.as_ref().map(|name| format!(" in {name}")).unwrap_or_default();
    let summary = sentence(&change.summary, &change.summary_parts, terminal);
    mark.add(Style::Bold, &summary).add(Style::Plain, &format!("{place} {time}"))
}

/// The sentences about its impact, its details and its answers.
pub(super) fn facts(change: &Change) -> String {
    let mut sentences = vec![look_at(change), change.impact.clone(), change.detail.clone()];
    sentences.extend(change.answers.iter().map(|answer| format!("[{}]", crate::answer::sentence(answer))));
    sentences.retain(|sentence| !sentence.is_empty());
    sentences.join(" ")
}

/// `Look at pg or orders.` The summary begins with the service, so that alone needs no sentence.
fn look_at(change: &Change) -> String {
    match change.culprits.as_slice() {
        [] => String::new(),
        [only] if only.kind == CulpritKind::Service => String::new(),
        culprits => {
            let names: Vec<_> = culprits.iter().map(|culprit| culprit.name.as_str()).collect();
            format!("Look at {}.", names.join(" or "))
        }
    }
}

/// A sentence of the server, written from its parts without the packages of its RPC methods.
pub(super) fn sentence(text: &str, parts: &[SentencePart], terminal: Terminal) -> String {
    // A pipe gets the whole names.
    if terminal.columns.is_none() || parts.is_empty() {
        return text.to_owned();
    }

    let words_of = |part: &SentencePart| match part.kind {
        PartKind::Operation | PartKind::Subject => {
            let words: Vec<_> = part.text.split(' ').map(without_package).collect();
            words.join(" ")
        }
        PartKind::Figure | PartKind::Time | PartKind::Trace | PartKind::Text => part.text.clone(),
    };
    parts.iter().map(words_of).collect()
}

pub(super) const fn style(kind: ChangeKind) -> Style {
    if kind.is_critical() { Style::Red } else { Style::Yellow }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_names_its_environment_and_both_culprits() {
        let change: Change = crate::response::message(serde_json::json!({
            "summary": "orders is slower", "environment": "staging", "impact": "About 9 requests failed.",
            "culprits": [{"kind": "dependency", "name": "pg"}, {"kind": "service", "name": "orders"}],
        }));

        let mut line = String::new();
        headline(&change, Terminal::default()).end(Terminal::default(), &mut line);
        assert!(line.contains("orders is slower in staging since "), "{line}");
        assert_eq!(facts(&change), "Look at pg or orders. About 9 requests failed.");
    }

    #[test]
    fn nothing_changed_means_that_all_of_the_range_was_judged() {
        let subject =
            Subject { service: None, scope: ResourceScope::default(), range: UnixNanos(0)..UnixNanos(1) };
        let said = |fields: serde_json::Value| {
            let mut overview: Overview = crate::response::message(fields);
            overview.services.push(vivace_api::changes::Service::default());
            overview.compared_since_ms = Some(0);
            subject.without_changes(&overview) + &trailing(overview.trails_since_ms(), Terminal::default())
        };

        let current = said(serde_json::json!({"judgedUntilMs": 60_000}));
        assert!(current.starts_with("Nothing changed") && !current.contains("trails"), "{current}");
        let behind = said(serde_json::json!({"judgedUntilMs": 60_000, "trailing": true}));
        assert!(behind.starts_with("No change was found") && behind.contains("only until"), "{behind}");
        assert!(said(serde_json::json!({"message": "partial"})).starts_with("No change was found"));

        let without_services =
            crate::response::message(serde_json::json!({"trailing": true, "message": "partial"}));
        assert!(subject.without_changes(&without_services).starts_with("No change was found"));
    }

    #[test]
    fn only_a_terminal_gets_operations_without_their_package() {
        let text = "1.5.0 calls shop.v1.Cart/Get.";
        let part = |kind, text: &str| SentencePart { kind, text: text.into(), ..SentencePart::default() };
        let parts = [
            part(PartKind::Text, "1.5.0 calls "),
            part(PartKind::Operation, "shop.v1.Cart/Get"),
            part(PartKind::Text, "."),
        ];
        let terminal = Terminal { colors: false, columns: Some(80) };

        assert_eq!(sentence(text, &parts, terminal), "1.5.0 calls Cart/Get.");
        assert_eq!(sentence(text, &parts, terminal.uncut()), text);
        assert_eq!(sentence(text, &[], terminal), text, "it has no parts");
    }
}
