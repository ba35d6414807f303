//! The words for each kind of fact: a sentence with numbers, a clause for the headline, a figure and a detail.

use vivace_api::explain::FindingKind;
use vivace_model::quantity::percent;

use super::phrases::Position::{StartOfSentence, WithinSentence};
use super::phrases::{
    Clause, Precision, calls_of, from_before, operation, reaches, since, spends, up_or_down_from,
};
use crate::changes::phrase::{Phrase, phrase};
use crate::changes::wording::number;
use crate::explain::candidate::Candidate;
use crate::explain::fact::{
    CallCount, CallPattern, DelayCause, EarlyEnd, ErrorIncrease, Errors, Fact, LostOverlap, Mix, RequestRate,
    RequestsStopped, Silence, TimeChange, TimeSpent,
};

/// A sentence says how often a request makes a call if that rounds to twice or more.
const REPEATS_MIN: f64 = 1.5;
/// A sentence speaks of all runs or requests from about this share on.
const NEARLY_ALL: f64 = 0.95;

/// A finding in words.
pub(in crate::explain) struct FindingWords<'a> {
    /// One sentence with numbers.
    pub(in crate::explain) summary: Phrase,
    /// Its size in a few characters.
    pub(in crate::explain) figure: String,
    /// A statement or an error message, which is too long for a sentence.
    pub(in crate::explain) detail: Option<String>,
    /// The same in short, for the headline.
    pub(super) clause: Clause<'a>,
}

pub(in crate::explain) fn finding<'a>(candidate: &Candidate<'a>, precision: Precision) -> FindingWords<'a> {
    let change_ms = candidate.change_ms;
    match &candidate.fact {
        Fact::TimeSpent(fact) => time_spent(fact, change_ms, precision),
        Fact::TimeChange(fact) if fact.kind() == FindingKind::Queue => backlog(fact, change_ms, precision),
        Fact::TimeChange(fact) => time_change(fact, change_ms, precision),
        Fact::LostOverlap(fact) => lost_overlap(fact, change_ms, precision),
        Fact::CallCount(fact) => call_count(fact, change_ms, precision),
        Fact::EarlyEnd(fact) => early_end(fact),
        Fact::Errors(fact) => errors(fact),
        Fact::Silence(fact) => silence(fact),
        Fact::RequestsStopped(fact) => requests_stopped(fact),
        Fact::RequestRate(fact) => request_rate(fact),
        Fact::Mix(fact) => mix(fact, change_ms, precision),
    }
}

/// `orders waits 4.7 ms for a query, 25 times in a request: 60 % of all time.`
fn time_spent<'a>(fact: &TimeSpent<'a>, ms_per_request: f64, precision: Precision) -> FindingWords<'a> {
    let repeats =
        (fact.repeats >= REPEATS_MIN).then(|| format!(", {} times in a request", number(fact.repeats)));
    let clause =
        |position| spends(fact.site, &precision.time(fact.ms_per_call), position).and(repeats.as_deref());

    let effect = match fact.share_of_duration {
        Some(share) => format!("{} of all time", percent(share)),
        None => "requests do not wait for it".to_owned(),
    };
    FindingWords {
        summary: phrase![clause(StartOfSentence), ": ", effect, "."],
        figure: precision.time(if fact.share_of_duration.is_some() {
            ms_per_request
        } else {
            fact.ms_per_call
        }),
        detail: fact.site.statement().map(str::to_owned),
        clause: clause(WithinSentence),
    }
}

/// `payments spends 310 ms more in POST /charge itself: 330 ms, up from 20 ms.`
fn time_change<'a>(fact: &TimeChange<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let site = fact.site;
    let means = fact.ms_per_call;
    let amount =
        format!("{} {}", precision.time(means.change()), if fact.is_slower() { "more" } else { "less" });

    let numbers = format!("{}, {}", precision.time(means.now), precision.time_before(means));
    let slow_calls = fact.slow_calls.as_ref().map(|slow| {
        format!("; {} of the calls take {}", percent(slow.share), precision.time(slow.ms_per_call))
    });
    let advice = match fact.cause {
        Some(DelayCause::Caller) => Some(format!(
            " Other links are slow, too, so look at the network or the CPU of {}.",
            site.service
        )),
        Some(DelayCause::Callee) => {
            Some(format!(" That is the network, or a queue in front of {}.", site.peer))
        }
        Some(DelayCause::SlowConsumer { .. }) | None => None,
    };

    FindingWords {
        summary: phrase![spends(site, &amount, StartOfSentence), ": ", numbers, slow_calls, ".", advice],
        figure: figure_of_time_change(fact, change_ms, precision),
        detail: site.statement().map(str::to_owned),
        clause: spends(site, &amount, WithinSentence),
    }
}

/// `Messages wait 19 s in the queue receipts, up from 20 ms, as mailer waits 450 ms for POST mail, up from 40 ms.`
fn backlog<'a>(fact: &TimeChange<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    // A backlog says itself what users notice, so its clause opens the headline.
    let waits = spends(fact.site, &precision.time(fact.ms_per_call.now), StartOfSentence);
    let waits_and_before = phrase![waits.clone(), ", ", precision.time_before(fact.ms_per_call)];
    let senders = (!fact.delays_requests).then_some(" Their senders do not wait for that.");
    let figure = figure_of_time_change(fact, change_ms, precision);

    let Some(DelayCause::SlowConsumer { site, ms_per_call }) = fact.cause else {
        return FindingWords {
            summary: phrase![waits_and_before, ".", senders],
            figure,
            detail: None,
            clause: waits,
        };
    };

    let cause = phrase![", as ", spends(site, &precision.time(ms_per_call.now), WithinSentence)];
    FindingWords {
        summary: phrase![
            waits_and_before,
            cause.clone(),
            ", ",
            precision.time_before(ms_per_call),
            ".",
            senders
        ],
        figure,
        detail: site.statement().map(str::to_owned),
        clause: waits.and(cause),
    }
}

/// Background work adds nothing to the mean request, so its figure is the change of each call.
fn figure_of_time_change(fact: &TimeChange<'_>, change_ms: f64, precision: Precision) -> String {
    precision.signed_time(if fact.is_background { fact.ms_per_call.change() } else { change_ms })
}

/// `web makes calls in a row that were parallel, which adds 12 ms to checkout.`
fn lost_overlap<'a>(fact: &LostOverlap<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let clause = Clause::of_service(fact.caller.service, phrase!["makes calls in a row that were parallel"]);
    FindingWords {
        summary: phrase![
            clause.clone(),
            ", which adds ",
            precision.time(fact.ms_per_run),
            " to ",
            operation(fact.caller),
            "."
        ],
        figure: precision.signed_time(change_ms),
        detail: None,
        clause,
    }
}

/// `orders runs one query 25 times in a row in each GET /orders, up from 1; each call takes 4.7 ms.`
fn call_count<'a>(fact: &CallCount<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let counts = fact.calls_per_run;
    let figure = if change_ms == 0.0 {
        format!("{} → {}", number(counts.before), number(counts.now))
    } else {
        precision.signed_time(change_ms)
    };
    let reason = match fact.pattern {
        CallPattern::Retries { reason, .. } => reason,
        _ => None,
    };

    let clause = call_count_clause(fact);
    FindingWords {
        summary: phrase![clause.clone(), call_count_numbers(fact, precision), "."],
        figure,
        detail: reason.or(fact.callee.statement()).map(str::to_owned),
        clause,
    }
}

fn call_count_clause<'a>(fact: &CallCount<'a>) -> Clause<'a> {
    let CallCount { caller, callee, calls_per_run, pattern } = *fact;
    let calls = reaches(caller, callee);
    let is_query = callee.statement().is_some();

    let predicate = match pattern {
        CallPattern::Retries { .. } => phrase!["retries: it ", calls, " ", times_for_each_run(fact)],
        CallPattern::Loop { repeats, .. } => phrase![calls, " ", number(repeats), " times"],
        CallPattern::New { .. } if is_query => phrase!["now runs a new query"],
        CallPattern::New { .. } => phrase!["now ", calls],
        CallPattern::MoreOften => phrase![calls, " more often"],
        CallPattern::LessOften => phrase![calls, " less often"],
        CallPattern::Gone if is_query => phrase!["no longer runs a query"],
        CallPattern::Gone => phrase!["no longer ", calls],
        CallPattern::Unconsumed => {
            let share = percent(1.0 - calls_per_run.now / calls_per_run.before);
            let messages = phrase![" of the messages of ", caller.service, " ", operation(caller)];
            return Clause::of_service(callee.service, phrase!["has no span for ", share, messages]);
        }
    };
    Clause::of_service(caller.service, predicate)
}

/// What follows the clause in the sentence about a number of calls.
fn call_count_numbers(fact: &CallCount<'_>, precision: Precision) -> Phrase {
    let counts = fact.calls_per_run;
    let in_runs = |share: f64| {
        if share > NEARLY_ALL {
            phrase![" in each ", operation(fact.caller)]
        } else {
            phrase![" in ", percent(share), " of ", operation(fact.caller)]
        }
    };

    match fact.pattern {
        CallPattern::Retries { failed_share, .. } => {
            phrase![", and ", percent(failed_share), " of the calls fail"]
        }
        CallPattern::Loop { share_of_runs, is_serial, ms_per_call, .. } => {
            let order = is_serial.then_some(" in a row");
            let before =
                if counts.before == 0.0 { "which is new".to_owned() } else { from_before(counts, number) };
            phrase![
                order,
                in_runs(share_of_runs),
                ", ",
                before,
                "; each call takes ",
                precision.time(ms_per_call)
            ]
        }
        CallPattern::New { share_of_runs, ms_per_call } => {
            phrase![in_runs(share_of_runs), "; the call takes ", precision.time(ms_per_call)]
        }
        CallPattern::MoreOften | CallPattern::LessOften => phrase![": ", times_for_each_run(fact)],
        CallPattern::Gone => phrase![" in ", operation(fact.caller)],
        CallPattern::Unconsumed => phrase![": they still wait, or their spans are missing"],
    }
}

/// `2 times for each checkout, up from 1`.
fn times_for_each_run(fact: &CallCount<'_>) -> Phrase {
    let counts = fact.calls_per_run;
    phrase![number(counts.now), " times for each ", operation(fact.caller), ", ", from_before(counts, number)]
}

/// `web ends checkout early, after it calls cart get: 40 % of the time, up from 0 %.`
fn early_end<'a>(fact: &EarlyEnd<'a>) -> FindingWords<'a> {
    let EarlyEnd { caller, last_callee, share_of_runs } = *fact;
    let predicate = phrase!["ends ", operation(caller), " early, after it ", reaches(caller, last_callee)];
    let clause = Clause::of_service(caller.service, predicate);

    let share = percent(share_of_runs.now);
    let numbers = format!("{share} of the time, {}", from_before(share_of_runs, percent));
    FindingWords {
        summary: phrase![clause.clone(), ": ", numbers, "."],
        figure: format!("{share} end"),
        detail: last_callee.statement().map(str::to_owned),
        clause,
    }
}

/// `8 % of payments POST /charge fail, up from 0 %; the errors begin there.`
fn errors<'a>(fact: &Errors<'a>) -> FindingWords<'a> {
    let share = percent(fact.failed_share.now);
    let selection = fact.is_of_selection.then_some("In the selected requests, ");
    let some_fail = phrase![selection, share.as_str(), " of ", calls_of(fact.site), " fail"];
    let before = fact.has_baseline.then(|| format!(", {}", from_before(fact.failed_share, percent)));

    let which_error = fact.has_other_errors.then_some(" with this error");
    let outcome =
        fact.increase.as_ref().map(|increase| outcome_of_errors(increase, fact.site.serving_service()));
    let summary = phrase![some_fail.clone(), which_error, before.as_deref(), outcome, "."];

    // The headline has no detail, so it names the message itself.
    let clause = match fact.increase.as_ref().and_then(|increase| increase.reason.as_ref()) {
        Some(reason) if reason.is_only_one => phrase![some_fail, " with ", reason.message],
        Some(reason) => phrase![some_fail, ", most often with ", reason.message],
        None => phrase![some_fail, before],
    };
    let detail = match (fact.reason, fact.statement) {
        (Some(reason), Some(statement)) => Some(format!("{reason}, in {statement}")),
        (reason, statement) => reason.or(statement).map(str::to_owned),
    };
    FindingWords { summary, figure: format!("{share} fail"), detail, clause: Clause::without_service(clause) }
}

/// Where new errors begin, and whether requests survive them. `service` is the one that should have answered.
fn outcome_of_errors(increase: &ErrorIncrease<'_>, service: &str) -> Phrase {
    let origin = if increase.is_unanswered {
        phrase!["; ", service, " has no span of them"]
    } else {
        phrase!["; the errors begin there"]
    };
    if increase.fatal_share >= NEARLY_ALL {
        return origin;
    }

    phrase![origin, ", and ", percent(1.0 - increase.fatal_share), " of these requests succeed all the same"]
}

/// `payments has sent no spans since 14:40:02 UTC; checkout still calls it, and gets answers.`
fn silence<'a>(fact: &Silence<'a>) -> FindingWords<'a> {
    let share = fact.silent_share;
    let predicate = match fact.since {
        Some(onset) => phrase!["has sent no spans ", since(onset)],
        None => {
            phrase!["sends no spans for ", percent(share.now), " of its calls, ", from_before(share, percent)]
        }
    };

    let clause = Clause::of_service(fact.service, predicate);
    FindingWords {
        summary: phrase![clause.clone(), "; ", fact.caller, " still calls it, and gets answers."],
        figure: "silent".to_owned(),
        detail: None,
        clause,
    }
}

/// `web has sent no spans of these requests since 14:40:02 UTC; the baseline has 12 a second.`
fn requests_stopped<'a>(fact: &RequestsStopped<'a>) -> FindingWords<'a> {
    let clause =
        Clause::of_service(fact.service, phrase!["has sent no spans of these requests ", since(fact.since)]);
    FindingWords {
        summary: phrase![clause.clone(), "; the baseline has ", number(fact.per_second_before), " a second."],
        figure: "silent".to_owned(),
        detail: None,
        clause,
    }
}

/// `There are 3 times as many requests: 36 a second, up from 12.`
fn request_rate<'a>(fact: &RequestRate) -> FindingWords<'a> {
    let factor = fact.factor();
    let how_many = if factor > 1.0 {
        phrase!["There are ", number(factor), " times as many requests"]
    } else {
        phrase!["There are ", percent(1.0 - factor), " fewer requests"]
    };

    let before = up_or_down_from(fact.per_second_now, fact.per_second_before, number);
    FindingWords {
        summary: phrase![how_many.clone(), ": ", number(fact.per_second_now), " a second, ", before, "."],
        figure: format!("× {}", number(factor)),
        detail: None,
        clause: Clause::without_service(how_many),
    }
}

/// `The mix of operations differs: web export is 50 % of the requests, up from 5 %.`
fn mix<'a>(fact: &Mix<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let share = format!("{} of the requests, {}", percent(fact.share.now), from_before(fact.share, percent));
    let clause =
        Clause::of_service(fact.operation.service, phrase![operation(fact.operation), " is ", share]);
    FindingWords {
        summary: phrase!["The mix of operations differs: ", clause.clone(), "."],
        figure: precision.signed_time(change_ms),
        detail: None,
        clause,
    }
}
