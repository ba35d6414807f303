//! Makes the API's changes of the incidents of alerts.

use vivace_api::changes::{Change, ChangeKind, ExplainParameters, IncidentState};
use vivace_api::sentence::{PartKind, Quotation};
use vivace_detector::{HOUR, Minute};
use vivace_model::counted;
use vivace_summaries::timeline::millis;
use vivace_traceql_syntax::ast::{Body, Pipeline};

use super::rule::{Direction, Measure, Rule};
use super::state::{
    Alert, AlertIncident, Alerts, Ending, FailureCause, GroupDetail, GroupDetails, OPEN_GROUPS_MAX, Subject,
};
use crate::changes::counting::nanos_of;
use crate::changes::question::{BASELINE_MIN, question};
use crate::phrase::{Phrase, phrase};

/// The incident of an alert as people read it, without its answers.
#[derive(Clone, Debug)]
pub struct AlertChange {
    /// Its words.
    pub change: Change,
    /// When the watcher found that it has ended.
    pub closed_ms: Option<u64>,
    /// Whether it has ended without a recovery.
    pub is_lost: bool,
}

impl Alerts {
    /// Their incidents, except for the open ones of alerts that nobody evaluates any more.
    #[must_use]
    pub fn changes(&self, details: &GroupDetails, now: Minute) -> Vec<AlertChange> {
        let mut changes = Vec::new();
        for alert in self.0.iter().filter(|alert| !alert.incidents.is_empty()) {
            // A rule that is not valid has an incident that says so.
            let rule = Rule::parse(&alert.rule).ok();
            let listed =
                alert.incidents.iter().filter(|incident| !incident.is_open() || !alert.is_abandoned(now));

            changes.extend(listed.map(|incident| AlertChange {
                change: change_of(alert, rule.as_ref(), incident, details.get(&incident.id)),
                closed_ms: incident.closed_ms,
                is_lost: incident.ending.is_some_and(|ending| ending != Ending::Recovered),
            }));
        }
        changes
    }
}

fn change_of(
    alert: &Alert,
    rule: Option<&Rule>,
    incident: &AlertIncident,
    group: Option<&GroupDetail>,
) -> Change {
    let summary =
        phrase![Phrase::quoting(Quotation::Chosen, alert.name.clone()), ": ", finding(incident, group)];
    let is_open = incident.is_open();
    let is_breach = incident.breach.is_some();
    // The window of a fault during maintenance breaches for longer than its mute lasts.
    let last_bad = incident.breach.as_ref().and_then(|breach| breach.last_bad);

    let mut change = Change {
        id: Some(incident.id.clone()),
        state: Some(if is_open { IncidentState::Open } else { IncidentState::Ended }),
        kind: match incident.subject {
            Subject::Group(_) | Subject::TooManyGroups => ChangeKind::Alert,
            Subject::NoData | Subject::Failing(_) => ChangeKind::BlindAlert,
        },
        trouble: is_open,
        urgent: true,
        alert: Some(alert.name.clone()),
        alert_key: Some(alert.key_of(incident.subject)),
        summary: summary.text(),
        summary_parts: summary.into_parts(),
        figure: incident.breach.as_ref().map(|breach| breach.figure.clone()).unwrap_or_default(),
        detail: detail(incident),
        since_ms: millis(nanos_of(incident.since)),
        until_ms: (!is_open).then_some(millis(nanos_of(incident.until))),
        last_bad_ms: millis(nanos_of(last_bad.unwrap_or_else(|| incident.until.saturating_sub(1)))),
        ..Change::default()
    };
    let Some(rule) = rule else { return change };

    let named = rule.sender();
    change.environment = incident.sender.environment.clone().or(named.environment);
    change.service = incident.sender.service.clone().or(named.service).unwrap_or_default();

    let spans = group.and_then(spans_of).unwrap_or_else(|| rule.resources.narrow(rule.spans.clone()));
    if is_breach {
        change.explain = explanation(rule, incident, &spans);
    }
    change.query = if is_breach { rule.offending(spans) } else { spans }.to_string();
    change
}

/// Such as `p95 is 812 ms for GET /cart`.
pub(super) fn finding(incident: &AlertIncident, group: Option<&GroupDetail>) -> Phrase {
    let figure = |words: &str| Phrase::of(PartKind::Figure, words);
    match (incident.subject, &incident.breach) {
        (Subject::Group(_), Some(breach)) => {
            let verb = if incident.is_open() { " is " } else { " was " };
            let of_group =
                group.map(|group| phrase![" for ", Phrase::quoting(Quotation::Chosen, group.name.clone())]);
            phrase![breach.measure.as_str(), verb, figure(&breach.figure), of_group]
        }
        (Subject::Group(_) | Subject::TooManyGroups, _) => {
            phrase![figure(&format!("more than {OPEN_GROUPS_MAX} groups")), " breach the threshold"]
        }
        (Subject::NoData, _) => phrase!["the alert has ", figure("no data")],
        (Subject::Failing(_), _) => phrase!["the alert is ", figure("not evaluated")],
    }
}

fn detail(incident: &AlertIncident) -> String {
    let facts = match (incident.subject, &incident.breach) {
        (Subject::Group(_), Some(breach)) => format!(
            "The alert fires for {}. Its last bad window had {}.",
            breach.condition,
            counted(breach.spans, "span")
        ),
        (Subject::Group(_) | Subject::TooManyGroups, _) => {
            "Only the worst groups have incidents of their own. Its view lists all.".to_owned()
        }
        (Subject::NoData, _) => {
            "There are no spans to measure, so it cannot fire. If that is usual, give it a longer duration."
                .to_owned()
        }
        (Subject::Failing(cause), _) => {
            format!("{}, so it may not fire. {}.", cause.sentence(), cause.remedy())
        }
    };

    match incident.ending {
        Some(Ending::NoData) => {
            format!("{facts} The group has no spans any more, so it may not have recovered.")
        }
        Some(Ending::Changed) => format!("{facts} The alert was changed, and now measures other spans."),
        Some(Ending::Deleted) => format!("{facts} The alert was deleted."),
        Some(Ending::Recovered) | None => facts,
    }
}

fn spans_of(group: &GroupDetail) -> Option<Pipeline> {
    match vivace_traceql_syntax::parse(group.query.as_ref()?).ok()?.body {
        Body::Spans(spans) => Some(spans),
        Body::Metrics(_) => None,
    }
}

/// Compares the last bad windows with the time before the first.
fn explanation(rule: &Rule, incident: &AlertIncident, spans: &Pipeline) -> ExplainParameters {
    let about = match (rule.measure, rule.direction) {
        (Measure::Errors | Measure::ErrorRate, _) => ChangeKind::Errors,
        (Measure::Percentile(_), _) => ChangeKind::Slower,
        (Measure::Count, Direction::Above) => ChangeKind::MoreTraffic,
        (Measure::Count, Direction::Below) => ChangeKind::LessTraffic,
    };

    let onset = (incident.since + 1).saturating_sub(rule.minutes);
    let start = onset.max(incident.until.saturating_sub(HOUR));
    let baseline_start = onset.saturating_sub(BASELINE_MIN.max(incident.until - start));
    question(
        about,
        spans,
        &(nanos_of(start)..nanos_of(incident.until)),
        &(nanos_of(baseline_start)..nanos_of(onset)),
    )
}

impl FailureCause {
    const fn sentence(self) -> &'static str {
        match self {
            Self::TooSlow => "Its query takes too long",
            Self::TooLarge => "Its query has too many groups or spans",
            Self::Partial => "Its query misses spans or groups",
            Self::Invalid => "The server refuses its rule",
            Self::Damaged => "The file of its saved view is damaged",
            Self::Unreadable => "Its query fails",
        }
    }

    const fn remedy(self) -> &'static str {
        match self {
            Self::TooSlow | Self::TooLarge => "Narrow its query, shorten its duration, or group it by less",
            Self::Partial | Self::Invalid => "Its view says why",
            Self::Damaged => "Copy the file from a backup, or save the alert again",
            Self::Unreadable => "Check the queriers, the message log and the bucket",
        }
    }
}
