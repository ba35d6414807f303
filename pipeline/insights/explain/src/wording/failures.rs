//! The words for requests that do not succeed: errors and refusals.

use vivace_incidents::phrase::{Phrase, phrase};
use vivace_model::quantity::percent;
use vivace_trace::span_tree::SERVER;

use super::phrases::{
    Clause, FindingWords, NEARLY_ALL, calls_of, calls_to, from_before, listed, on_host, operation,
};
use crate::fact::{ErrorIncrease, ErrorOrigin, Errors, LostDependency, Refusals};
use crate::refusal::Refusal;

/// The most characters of an error message that a headline quotes. The finding has all of it.
const MESSAGE_CHARS_MAX: usize = 56;
/// The most messages that one finding quotes.
const MESSAGES_MAX: usize = 3;

/// `8 % of payments POST /charge fail, up from 0 %; the errors begin there.`
pub(super) fn errors<'a>(fact: &Errors<'a>) -> FindingWords<'a> {
    let share = percent(fact.failed_share.now);
    let selection = fact.is_of_selection.then_some("In the selected requests, ");
    let calls = match &fact.all_calls {
        Some(calls) => phrase!["the ", calls_to(calls)],
        None if fact.is_of_whole_service => phrase!["the requests of ", fact.site.service],
        None if fact.site.is_step => {
            phrase![calls_of(fact.site), fact.dependency.map(|dependency| format!(" to {}", dependency.name))]
        }
        None => phrase![calls_of(fact.site), on_host(fact.dependency)],
    };
    let some_fail = phrase![selection, share.as_str(), " of ", calls, " fail"];
    let before = fact.has_baseline.then(|| format!(", {}", from_before(fact.failed_share, percent)));

    let callee = fact.site.serving_service();
    let which_error = fact.has_other_errors.then_some(" with this error");
    let outcome = fact.increase.as_ref().map(|increase| outcome_of_errors(increase, callee));
    let vanished = fact.increase.as_ref().and_then(|increase| vanished_instances(increase, callee));
    let summary = phrase![some_fail.clone(), which_error, before.as_deref(), outcome, vanished.clone(), "."];

    // The headline has no detail, so it names the message itself.
    let clause = match fact.increase.as_ref().and_then(|increase| increase.reason.as_ref()) {
        Some(reason) if reason.is_verbatim => phrase![some_fail, " with ", quoted(reason.message)],
        Some(reason) if reason.is_only_one => {
            phrase![some_fail, " with errors like ", quoted(reason.message)]
        }
        Some(reason) => phrase![some_fail, ", most often with ", quoted(reason.message)],
        None => phrase![some_fail, before],
    };
    let is_unexplained = matches!(fact.increase, Some(ErrorIncrease { origin: ErrorOrigin::Unknown, .. }));
    let clause = clause.and(is_unexplained.then_some(", but no span says why"));
    let detail = match (fact.reason, fact.statement) {
        (Some(reason), Some(statement)) => Some(format!("{reason}, in {statement}")),
        (reason, statement) => reason.or(statement).map(str::to_owned),
    };

    let clause = Clause::without_service(clause.and(vanished));
    FindingWords { summary, figure: format!("{share} fail"), detail, clause }
}

fn quoted(message: &str) -> Phrase {
    Phrase::excerpt(message, gist(message))
}

/// A long message without its asides, and without the outer errors that wrap its cause.
fn gist(message: &str) -> String {
    let overflow = |text: &str| text.char_indices().nth(MESSAGE_CHARS_MAX).map(|(position, _)| position);
    if overflow(message).is_none() {
        return message.to_owned();
    }

    // What follows a colon is the message itself, even in brackets.
    let asides = [" [", " (", "; ", ". "].into_iter().filter_map(|mark| message.find(mark));
    let end = asides
        .filter(|position| message[..*position].contains(' ') && !message[..*position].ends_with(':'))
        .min();

    let mut gist = &message[..end.unwrap_or(message.len())];
    while let Some(end) = overflow(gist) {
        match gist.split_once(": ") {
            Some((_, cause)) if cause.contains(' ') => gist = cause,
            _ => return format!("{}…", &gist[..end]),
        }
    }
    if gist.matches('"').count() == 1 { gist.replace('"', "") } else { gist.to_owned() }
}

/// `Requests of catalog fail, and no longer make their calls to pg.test.`
pub(super) fn lost_dependency<'a>(fact: &LostDependency<'a>) -> FindingWords<'a> {
    let name = fact.dependency.name;
    let callers = listed(&Vec::from_iter(&fact.callers));
    let clause = phrase!["Requests of ", callers, " fail, and no longer make their calls to ", name];
    let reasons: Vec<_> = fact.reasons.iter().copied().take(MESSAGES_MAX).collect();

    FindingWords {
        summary: phrase![clause.clone(), ". Check that ", name, " accepts connections."],
        figure: "no calls".to_owned(),
        detail: (!reasons.is_empty()).then(|| reasons.join(" | ")),
        clause: Clause::without_service(clause),
    }
}

/// Where new errors begin, and whether requests survive them. `callee` is the service that should have answered.
fn outcome_of_errors(increase: &ErrorIncrease<'_>, callee: &str) -> Phrase {
    let origin = match increase.origin {
        ErrorOrigin::Here => phrase!["; the errors begin there"],
        ErrorOrigin::Unknown => phrase!["; no span says why, but the logs of ", callee, " may"],
        ErrorOrigin::Unanswered { .. } => phrase!["; ", callee, " has no span of them"],
        ErrorOrigin::AnsweredTooLate => phrase!["; they give up before ", callee, " answers"],
    };
    if increase.healed_share <= 1.0 - NEARLY_ALL {
        return origin;
    }

    phrase![origin, ", and ", percent(increase.healed_share), " of these requests succeed all the same"]
}

/// `; the instance pay-2 of pay no longer sends spans`.
fn vanished_instances(increase: &ErrorIncrease<'_>, callee: &str) -> Option<String> {
    let ErrorOrigin::Unanswered { vanished } = &increase.origin else { return None };
    match vanished.as_slice() {
        [] => None,
        [instance] => Some(format!("; the instance {instance} of {callee} no longer sends spans")),
        instances => Some(format!("; the instances {} of {callee} no longer send spans", listed(instances))),
    }
}

/// `storefront refuses 40 % of its requests with HTTP 429, up from 0 %.`
pub(super) fn refusals<'a>(fact: &Refusals<'a>) -> FindingWords<'a> {
    let share = percent(fact.refused_share.now);
    let code = match fact.code {
        Refusal::Http(number) => format!("HTTP {number}"),
        Refusal::Rpc(name) => name.to_owned(),
    };

    let site = fact.site;
    let clause = if site.span_kind == SERVER {
        let requests = if fact.is_of_one_operation { operation(site) } else { phrase!["its requests"] };
        Clause::of_service(
            site.service,
            phrase!["refuses ", share.as_str(), " of ", requests, " with ", code],
        )
    } else {
        Clause::without_service(phrase![share.as_str(), " of ", calls_of(site), " are refused with ", code])
    };

    FindingWords {
        summary: phrase![clause.clone(), ", ", from_before(fact.refused_share, percent), "."],
        figure: format!("{share} refused"),
        detail: None,
        clause,
    }
}
