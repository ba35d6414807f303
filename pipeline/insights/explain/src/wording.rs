//! Puts an explanation into words: its headline, its findings, who is affected, its notes and the names of its rows.
//! Guarantee: no other file of `explain` writes a sentence, and each sentence is made once, from typed values.

mod failures;
mod findings;
mod phrases;

use std::collections::HashMap;

use std::error::Error;

use vivace_api::changes::Change;
use vivace_api::explain::Who;
use vivace_api::sentence::Quotation;
use vivace_incidents::changes::wording::ALL_SPANS_MISSING;
use vivace_incidents::phrase::{Phrase, phrase};
use vivace_model::counted;
use vivace_model::quantity::percent;
use vivace_query::Sample;

pub(super) use self::findings::{base_of_times, finding};
pub(super) use self::phrases::Precision;
use self::phrases::listed;
use super::call_site::CallSite;
use super::candidate::Candidate;
use super::fact::{Fact, RequestRate};
use super::features::{Feature, Key, Owner};
use super::headline::{Effect, Headline};
use super::operations::OperationChange;
use super::statistics::WINDOW;
use super::who::{Attribution, Control};

/// The note of a comparison whose time was shortened.
pub(super) const ONLY_COMPLETE_TIME: &str =
    "The comparison leaves out time whose traces have expired or are lost.";

const VERSION: Key<'_> = Key::Resource("service.version");
/// The characters of a headline that fit on one line of the page.
const HEADLINE_CHARS_MAX: usize = 140;
/// The least share of failed requests that a description of their time must mention.
const ERROR_SHARE_MIN: f64 = 0.1;
/// The other values that fit as well, and are named.
const ALIKE_MAX: usize = 3;
/// From this share of the affected calls on, a value is the only one that they have.
const ONLY_SHARE_MIN: f64 = 0.98;

/// The answer in one sentence, without a full stop. `change` is that of the first finding, and `surge` is a finding of
/// more traffic that comes with it.
pub(super) fn headline(
    headline: &Headline<'_>,
    change: Option<OperationChange>,
    surge: Option<(&Candidate<'_>, Option<&Attribution<'_>>)>,
    precision: Precision,
) -> Phrase {
    let surge = surge.and_then(|(surge, who)| match &surge.fact {
        // Requests that a sampler has let through are no load, unless they are all of somebody.
        Fact::RequestRate(rate @ RequestRate { sampling, .. }) if sampling.is_none() || who.is_some() => {
            Some(phrase![", while there are ", findings::how_many_requests(rate), who.map(in_brackets)])
        }
        _ => None,
    });

    // The change and the two sides show the effect, too, so a long headline does without it.
    let whole = phrase![main_clause(headline, change, precision), surge.clone()];
    match *headline {
        Headline::Cause { cause, who, effect: Some(_) }
            if whole.text().chars().count() > HEADLINE_CHARS_MAX =>
        {
            phrase!["Cause: ", cause_and_who(cause, change, who, precision), surge]
        }
        _ => whole,
    }
}

fn main_clause(headline: &Headline<'_>, change: Option<OperationChange>, precision: Precision) -> Phrase {
    match *headline {
        Headline::Cause { cause, who, ref effect } => {
            let effect = effect.as_ref().map(|effect| what_users_notice(effect, precision));
            phrase![effect, cause_and_who(cause, change, who, precision)]
        }
        Headline::AllSpansMissing => phrase![ALL_SPANS_MISSING],
        Headline::OnlyInTempo { side } => {
            let time = if side == WINDOW { "this time range" } else { "the baseline" };
            phrase!["Only Tempo has the traces of ", time, ", and explanations cannot read them"]
        }
        Headline::IncompleteTime { side } => {
            let time = if side == WINDOW { "this time range" } else { "the baseline" };
            phrase!["Nothing can be compared, because traces of ", time, " have expired or are lost"]
        }
        Headline::NoRequests { in_baseline } => {
            let before = (in_baseline > 0).then(|| format!("; the baseline has {in_baseline}"));
            phrase!["There are no such requests in this time range", before]
        }
        Headline::Description { mean_ms, error_share, largest } => {
            let names_errors = largest.is_some_and(|largest| matches!(largest.fact, Fact::Errors(_)));
            let failures = (error_share >= ERROR_SHARE_MIN && !names_errors)
                .then(|| format!(", and {} fail", percent(error_share)));
            let largest = largest.map(|largest| phrase!["; ", finding(largest, change, precision).clause]);
            phrase!["The mean request takes ", precision.time(mean_ms), failures, largest]
        }
        Headline::TooFewRequests { window, baseline } => {
            let counts = format!("{window} in the window, and {baseline} in the baseline");
            phrase!["There are too few requests to tell: ", counts]
        }
        Headline::LikelyCause(cause) => {
            phrase![
                "Too few requests show it to be sure, but the likeliest change is: ",
                finding(cause, change, precision).clause
            ]
        }
        Headline::NoSingleCause { mean_ms, baseline_mean_ms } => {
            phrase!["No single cause was found, but ", both_means(mean_ms, baseline_mean_ms, precision)]
        }
        Headline::NoCauseFound { mean_ms, baseline_mean_ms } => {
            phrase!["These traces show no cause: ", both_means(mean_ms, baseline_mean_ms, precision)]
        }
        Headline::Unchanged { mean_ms, baseline_mean_ms } => {
            phrase!["Nothing has clearly changed: ", both_means(mean_ms, baseline_mean_ms, precision)]
        }
    }
}

/// The headline for requests that are like their baseline while an incident is open.
pub(super) fn unchanged_during(incident: &Change) -> Phrase {
    let place = incident.environment.as_ref().map(|name| format!(" in {name}"));
    phrase!["The baseline is no different, but an incident is open", place, ": ", incident.summary.as_str()]
}

pub(super) fn incidents_unknown(cause: &dyn Error) -> String {
    format!("An incident may be open, and affect the baseline, too. Looking for one has failed: {cause}.")
}

fn both_means(mean_ms: f64, baseline_mean_ms: f64, precision: Precision) -> String {
    format!(
        "the mean request takes {}, against {}",
        precision.time(mean_ms),
        precision.time(baseline_mean_ms)
    )
}

/// `checkout fails in 8 % of requests, and takes 310 ms longer, because `.
fn what_users_notice(effect: &Effect<'_>, precision: Precision) -> Phrase {
    let failures = effect.failed_share.map(|share| format!(" fails in {} of requests, and", percent(share)));
    let direction = if effect.change_ms > 0.0 { " longer" } else { " less" };
    phrase![
        Phrase::operation(effect.operation),
        failures,
        " takes ",
        precision.time(effect.change_ms),
        direction,
        if effect.has_other_causes { ", partly because " } else { ", because " }
    ]
}

/// A version stands right after its service: `orders 1.5.0 runs …`. Any other value follows in brackets.
fn cause_and_who(
    cause: &Candidate<'_>,
    change: Option<OperationChange>,
    who: Option<&Attribution<'_>>,
    precision: Precision,
) -> Phrase {
    let clause = finding(cause, change, precision).clause;
    match who.map(|who| who.best.feature) {
        Some(version @ Feature { key: VERSION, owner: Owner::Call, .. })
            if clause.service == Some(cause.service) =>
        {
            phrase![cause.service, " ", version.text(), " ", clause.rest]
        }
        _ => phrase![clause, who.map(in_brackets)],
    }
}

fn in_brackets(who: &Attribution<'_>) -> Phrase {
    phrase![" (", key_and_value(who.best.feature), ")"]
}

/// `Only with service.version = 1.5.0: 100 % of these, 0 % of the others.`
pub(super) fn who(who: &Attribution<'_>) -> Who {
    let best = who.best;
    let how_often = if best.affected_share >= ONLY_SHARE_MIN { "Only" } else { "Mostly" };
    let (how_often, affected, control) = match who.control {
        Control::Unaffected => (how_often, "of these", "of the others"),
        Control::Baseline => (how_often, "of these", "in the baseline"),
        Control::Remaining => ("Missing are those", "in the baseline", "now"),
    };
    let shares =
        format!("{} {affected}, {} {control}", percent(best.affected_share), percent(best.control_share));

    let alike: Vec<_> =
        who.alike.iter().take(ALIKE_MAX).map(|fit| key_and_value(fit.feature).text()).collect();
    let alike =
        if alike.is_empty() { String::new() } else { format!(" The same holds for {}.", listed(&alike)) };

    Who {
        attribute: best.feature.key.name(),
        value: best.feature.text(),
        condition: best.feature.condition().to_string(),
        summary: format!("{how_often} with {}: {shares}.{alike}", key_and_value(best.feature).text()),
    }
}

/// `service.version = 1.5.0`: a sentence names an attribute without its scope.
fn key_and_value(feature: Feature<'_>) -> Phrase {
    let value = feature.text();
    let (Key::Span(key) | Key::Resource(key) | Key::Event(key)) = feature.key else {
        return phrase!["the event ", value];
    };

    let text = match feature.owner {
        Owner::Flag(_) => format!("the flag {value}"),
        Owner::Call | Owner::Caller(_) => format!("{key} = {value}"),
    };
    Phrase::quoting(Quotation::Value { attribute: key.to_owned(), value }, text)
}

/// What the answer cannot know. `omitted` is the number of significant findings that it has no room for.
pub(super) fn notes(samples: &[Sample], is_sampled_by_senders: bool, omitted: usize) -> Vec<String> {
    let mut notes = Vec::new();
    for (sample, side) in samples.iter().zip(["Window", "Baseline"]) {
        if !sample.complete {
            notes.push(format!("{side}: {}", sample.describe()));
        }
        if sample.unfound_producers > 0 {
            notes.push(format!("{side}: {}", unknown_waits(sample)));
        }
    }

    if is_sampled_by_senders {
        notes.push(
            "A sampler has dropped requests. Each one that it kept counts for those it stands for.".into(),
        );
    }
    if samples.iter().any(|sample| sample.link_weight > 1.0) {
        notes.push("Waits in queues are estimated from a part of the span links.".into());
    }
    if omitted > 0 {
        notes.push(format!("The list leaves out {}.", counted(omitted, "smaller finding")));
    }
    notes
}

/// Nothing shows why a producer is missing, so this names all causes alike.
fn unknown_waits(sample: &Sample) -> String {
    // Only some links are followed, so the share says more than the count.
    let unfound = sample.unfound_producers;
    let followed = unfound + sample.sent.values().map(HashMap::len).sum::<usize>();

    format!(
        "The wait in the queue is unknown for {} of the linked messages ({unfound} of {}), whose producer was not \
         found. It may be over {} minutes older, hidden, too large, or not stored.",
        percent(unfound as f64 / followed as f64),
        counted(followed, "followed link"),
        Sample::LINK_LOOKBACK.as_secs() / 60
    )
}

/// The name of a row in the mean request. One without a call site stands for small rows that were joined.
pub(super) fn row_name(site: Option<CallSite<'_>>) -> String {
    match site {
        Some(site) if site.is_between_services() => format!("between {} and {}", site.service, site.peer),
        Some(site) => site.name.to_owned(),
        None => "smaller operations".to_owned(),
    }
}
