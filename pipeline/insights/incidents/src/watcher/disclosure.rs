//! What a message may disclose of spans. A chat has more readers than Vivace, and no redaction reaches it.
//! Owns: the attributes whose values may leave. Does not own: what a credential looks like (`credentials`).
//! Guarantee: every string of an incident is scrubbed, also those of fields that are added later.

use regex::Regex;
use serde_json::Value;
use vivace_api::changes::Change;
use vivace_api::sentence::{Quotation, SentencePart};
use vivace_runtime::HIDDEN;

use super::config::IncidentsConfig;
use super::credentials::{scrubbed, scrubbed_message, scrubbed_value};

/// The attributes that describe infrastructure. A namespace is not listed as a whole if it has free text or personal
/// data, as `k8s.pod.annotation.…`, `process.command_line` and `cloud.account.id` do.
const INFRASTRUCTURE: &str = "\
    service.name service.namespace service.version service.instance.id deployment.environment \
    deployment.environment.name deployment.name deployment.id version region zone cluster datacenter \
    k8s.cluster.name k8s.namespace.name k8s.node.name k8s.pod.name k8s.pod.ip k8s.pod.uid k8s.container.name \
    k8s.deployment.name k8s.replicaset.name k8s.statefulset.name k8s.daemonset.name k8s.job.name k8s.cronjob.name \
    container.id container.name container.image.name container.image.tag container.runtime \
    host.name host.id host.type host.arch host.image.name os.type os.name os.version \
    cloud.provider cloud.platform cloud.region cloud.availability_zone faas.name faas.version faas.coldstart \
    process.runtime.name process.runtime.version telemetry.sdk.name telemetry.sdk.language telemetry.sdk.version \
    server.address server.port net.peer.name net.peer.port net.host.name net.host.port peer.service \
    network.protocol.name network.protocol.version network.transport http.flavor url.scheme url.template \
    http.route http.method http.request.method http.status_code http.response.status_code \
    rpc.system rpc.system.name rpc.service rpc.method rpc.grpc.status_code graphql.operation.type \
    db.system db.system.name db.name db.namespace db.operation db.operation.name db.collection.name db.sql.table \
    messaging.system messaging.destination.name messaging.destination.partition.id messaging.consumer.group.name \
    gen_ai.system gen_ai.provider.name gen_ai.request.model gen_ai.operation.name \
    feature_flag.variant feature_flag.result.variant cache.hit";

/// Maximum length of an error message or a statement that is quoted without its credentials, in characters.
const EXCERPT_CHARS_MAX: usize = 120;

/// An incident and its cause, as they may leave Vivace. A message can have no others.
#[derive(Clone, Debug)]
pub(super) struct Disclosed {
    incident: Change,
    cause: String,
}

impl Disclosed {
    pub(super) fn new(config: &IncidentsConfig, incident: &Change, cause: &[SentencePart]) -> Self {
        let mut fields = serde_json::to_value(incident).expect("the keys of its maps are strings");
        scrub(&mut fields);
        let mut disclosed: Change = serde_json::from_value(fields).expect("no name of a variant is a secret");

        if !incident.summary_parts.is_empty() {
            disclosed.summary = sentence(config, &incident.summary_parts);
        }
        // Authors are users of Vivace, whose colleagues need to know who has answered.
        for (answer, original) in disclosed.answers.iter_mut().zip(&incident.answers) {
            answer.author.clone_from(&original.author);
        }
        Self { incident: disclosed, cause: sentence(config, cause) }
    }

    pub(super) const fn incident(&self) -> &Change {
        &self.incident
    }

    /// The answer of its explanation; empty if that has found nothing clear.
    pub(super) fn cause(&self) -> &str {
        &self.cause
    }
}

fn scrub(value: &mut Value) {
    match value {
        Value::String(text) => *text = scrubbed(text),
        Value::Array(values) => values.iter_mut().for_each(scrub),
        Value::Object(fields) => fields.values_mut().for_each(scrub),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn sentence(config: &IncidentsConfig, parts: &[SentencePart]) -> String {
    let withheld_values = parts.iter().filter_map(|part| match &part.quotation {
        Some(Quotation::Value { attribute, value }) if !may_leave(config, attribute) => Some(value.as_str()),
        _ => None,
    });
    let withheld_values: Vec<_> = withheld_values.filter(|value| !value.is_empty()).collect();

    parts.iter().map(|part| words(config, part, &withheld_values)).collect()
}

fn may_leave(config: &IncidentsConfig, attribute: &str) -> bool {
    let is_label = config.attributes().iter().any(|key| key == attribute);
    is_label || INFRASTRUCTURE.split(' ').any(|key| key == attribute)
}

fn words(config: &IncidentsConfig, part: &SentencePart, withheld_values: &[&str]) -> String {
    match &part.quotation {
        None => scrubbed(&part.text),
        Some(Quotation::Chosen) => scrubbed_value(&part.text),
        Some(Quotation::Value { attribute, value }) if config.attributes().contains(attribute) => {
            part.text.replace(value, &scrubbed_value(value))
        }
        Some(Quotation::Value { attribute, value }) if may_leave(config, attribute) => {
            part.text.replace(value, &scrubbed(value))
        }
        Some(Quotation::Value { attribute, .. }) => format!("one value of {attribute}, which the link shows"),
        Some(Quotation::Excerpt { whole }) => excerpt(&part.text, whole, withheld_values),
    }
}

/// The cut of an excerpt may have removed what marks a credential. If the whole message loses more of it than the
/// excerpt alone does, the excerpt is made again from the scrubbed message.
fn excerpt(text: &str, whole: &str, withheld_values: &[&str]) -> String {
    let safe = safe_message(whole, withheld_values);
    if safe == whole {
        return text.to_owned();
    }

    let safe_excerpt = safe_message(text, withheld_values);
    if safe.contains(safe_excerpt.trim_end_matches('…')) {
        return safe_excerpt;
    }

    match safe.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &safe[..end]),
        None => safe,
    }
}

/// An error often repeats the value that causes it, so it also loses the values that its sentence withholds.
fn safe_message(message: &str, withheld_values: &[&str]) -> String {
    let mut safe = scrubbed_message(message);
    for value in withheld_values {
        let pattern = format!(r"\b{{start-half}}{}\b{{end-half}}", regex::escape(value));
        let word = Regex::new(&pattern).expect("an explanation names only short values");
        safe = word.replace_all(&safe, HIDDEN).into_owned();
    }
    safe
}

#[cfg(test)]
mod tests {
    use vivace_api::answers::IncidentAnswer;
    use vivace_api::changes::Culprit;

    use super::*;
    use crate::phrase::Phrase;

    fn cause(words: Phrase) -> String {
        let config =
            IncidentsConfig { label_attributes: vec!["owner=owner".into()], ..IncidentsConfig::default() };
        Disclosed::new(&config, &Change::default(), &words.into_parts()).cause
    }

    #[test]
    fn only_infrastructure_and_labels_have_their_values() {
        for (attribute, value, expected) in [
            ("k8s.pod.name", "pay-1", "k8s.pod.name = pay-1"),
            ("server.address", "a:b@db", "server.address = ***@db"),
            ("owner", "ann@example.com", "owner = ann@example.com"),
            ("user.id", "17", "one value of user.id, which the link shows"),
            ("k8s.pod.annotation.a", "b", "one value of k8s.pod.annotation.a, which the link shows"),
        ] {
            let quotation = Quotation::Value { attribute: attribute.into(), value: value.into() };
            assert_eq!(cause(Phrase::quoting(quotation, format!("{attribute} = {value}"))), expected);
        }
    }

    #[test]
    fn an_excerpt_is_scrubbed_before_it_is_cut() {
        let whole = "wrong password: 'two words' for the shop";
        assert_eq!(cause(Phrase::excerpt(whole, "'two wo…".into())), "wrong password: *** for the shop");
        assert_eq!(
            cause(Phrase::excerpt("failed: no such coupon", "no such coupon".into())),
            "no such coupon"
        );
    }

    #[test]
    fn an_error_does_not_repeat_a_withheld_value() {
        let error = "customer 17 has no plan (code 4170)";
        let quotation = Quotation::Value { attribute: "user.id".into(), value: "17".into() };
        let value = Phrase::quoting(quotation, "user.id = 17".into());

        assert_eq!(
            cause(Phrase::excerpt(error, error.into()).and(": ").and(value)),
            "customer *** has no plan (code 4170): one value of user.id, which the link shows"
        );
    }

    #[test]
    fn an_excerpt_without_a_secret_does_not_grow() {
        let whole = "no such coupon [parameters: Ann Miller, password=hunter]";
        assert_eq!(cause(Phrase::excerpt(whole, "no such coupon".into())), "no such coupon");
    }

    #[test]
    fn an_excerpt_with_an_id_does_not_grow() {
        let error = "no customer 4f9a61c2-7d3e-4b58-9c10-2e8f5a6b7c01";
        let whole = format!("{error} [parameters: (Ann Miller, 1970-01-02)]");
        assert_eq!(cause(Phrase::excerpt(&whole, error.into())), "no customer ***");
    }

    #[test]
    fn every_field_of_an_incident_is_scrubbed_but_for_the_authors_of_answers() {
        let text = || "GET /a?key=hunter".to_owned();
        let author = "ann@example.com";
        let incident = Change {
            service: text(),
            environment: Some(text()),
            dependency: Some(text()),
            summary: text(),
            detail: text(),
            affected: vec![text()],
            culprits: vec![Culprit { name: text(), instance: Some(text()), ..Culprit::default() }],
            answers: vec![IncidentAnswer {
                author: author.into(),
                comment: text(),
                ..IncidentAnswer::default()
            }],
            ..Change::default()
        };

        let disclosed = Disclosed::new(&IncidentsConfig::default(), &incident, &[]);
        assert!(!format!("{disclosed:?}").contains("hunter"), "{disclosed:?}");
        assert_eq!(disclosed.incident.answers[0].author, author);
    }
}
