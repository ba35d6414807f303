//! The words for each kind of fact: a sentence with numbers, a clause for the headline, a figure and a detail.

use vivace_api::explain::FindingKind;
use vivace_incidents::changes::wording::number;
use vivace_incidents::phrase::{Phrase, phrase};
use vivace_model::quantity::{estimated_duration, percent};
use vivace_model::time_units::HOUR;

use super::failures::{errors, lost_dependency, refusals};
use super::phrases::Position::{StartOfSentence, WithinSentence};
use super::phrases::{
    Clause, FindingWords, NEARLY_ALL, Precision, calls_to, from_before, itself, listed, on_host, operation,
    query, reaches, since, since_date, spends, up_or_down_from,
};
use crate::call_site::CallSite;
use crate::candidate::Candidate;
use crate::fact::{
    CallCount, CallPattern, DelayCause, EarlyEnd, Fact, LostOverlap, Mix, Place, RequestRate,
    RequestsStopped, SamplingSign, Silence, SlowCalls, SlowDependency, SlowInstance, SlowLinks, TimeChange,
    TimeSpent,
};
use crate::operations::OperationChange;
use crate::statistics::Delta;

/// A sentence says how often a request makes a call if that rounds to twice or more.
const REPEATS_MIN: f64 = 1.5;

/// Times are those of a request of the operation that has the `change`. Without one, they are those of all requests.
pub(crate) fn finding<'a>(
    candidate: &Candidate<'a>,
    change: Option<OperationChange>,
    precision: Precision,
) -> FindingWords<'a> {
    let change_ms = change.map_or(candidate.change_ms, |change| change.change_ms);
    let means = |of_all: Delta| change.map_or(of_all, |change| change.values);
    match &candidate.fact {
        Fact::TimeSpent(fact) => time_spent(fact, change_ms, precision),
        Fact::TimeChange(fact) if fact.kind() == FindingKind::Queue => backlog(fact, change_ms, precision),
        Fact::TimeChange(fact) => time_change(fact, means(fact.ms_per_call), change_ms, precision),
        Fact::SlowDependency(fact) => slow_dependency(fact, means(fact.ms_per_call), change_ms, precision),
        Fact::SlowInstance(fact) => slow_instance(fact, precision),
        Fact::SlowLinks(fact) => {
            slow_links(fact, change.map_or(fact.ms_per_request, |change| change.change_ms), precision)
        }
        Fact::LostDependency(fact) => lost_dependency(fact),
        Fact::LostOverlap(fact) => lost_overlap(fact, change_ms, precision),
        Fact::CallCount(fact) => call_count(fact, change_ms, precision),
        Fact::EarlyEnd(fact) => early_end(fact),
        Fact::Errors(fact) => errors(fact),
        Fact::Refusals(fact) => refusals(fact),
        Fact::Silence(fact) => silence(fact),
        Fact::RequestsStopped(fact) => requests_stopped(fact),
        Fact::RequestRate(fact) => request_rate(fact),
        Fact::Mix(fact) => mix(fact, change_ms, precision),
    }
}

/// ` The times are those of GET /cart.`, after a finding whose figure is a time, if there are other operations.
pub(crate) fn base_of_times(candidate: &Candidate<'_>, base: CallSite<'_>) -> Option<Phrase> {
    let has_time = match &candidate.fact {
        Fact::TimeChange(change) => !change.is_background && change.kind() != FindingKind::Queue,
        Fact::SlowDependency(_) | Fact::SlowLinks(_) | Fact::LostOverlap(_) => true,
        Fact::CallCount(_) => candidate.change_ms != 0.0,
        _ => false,
    };
    has_time.then(|| phrase![" The times are those of ", operation(base), "."])
}

/// `orders waits 4.7 ms for the query SELECT … FROM items, 25 times in a request: 60 % of all time.`
fn time_spent<'a>(fact: &TimeSpent<'a>, ms_per_request: f64, precision: Precision) -> FindingWords<'a> {
    let requests = if fact.reach > NEARLY_ALL {
        "a request".to_owned()
    } else {
        format!("{} of the requests", percent(fact.reach))
    };
    let repeats = if fact.repeats >= REPEATS_MIN {
        Some(format!(", {} times in {requests}", number(fact.repeats)))
    } else {
        (fact.reach <= NEARLY_ALL).then(|| format!(", in {requests}"))
    };
    let amount = precision.time(fact.ms_per_call);
    let clause =
        |position| spends(fact.site, &amount, position).and(itself(fact.is_own_work)).and(repeats.as_deref());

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
fn time_change<'a>(
    fact: &TimeChange<'a>,
    means: Delta,
    change_ms: f64,
    precision: Precision,
) -> FindingWords<'a> {
    let site = fact.site;
    let figure_ms = if fact.is_background { means.change() } else { change_ms };
    let direction = if fact.is_slower() { "more" } else { "less" };

    // A request may have several of the calls, or none, or wait only for a part of one.
    let is_per_call = precision.time(figure_ms) == precision.time(means.change());
    let amount = match (is_per_call, fact.is_awaited) {
        (true, _) => format!("{} {direction}", precision.time(figure_ms)),
        (false, true) => format!("{} {direction} per request", precision.time(figure_ms)),
        (false, false) => format!("{} {direction} per call", precision.time(means.change())),
    };

    let unit = if !is_per_call && fact.is_awaited { " per call" } else { "" };
    let numbers = format!("{}{unit}, {}", precision.time(means.now), precision.time_before(means));
    let slow_calls = slow_calls(fact.slow_calls, precision);
    let place = fact.place.map(|place| match place {
        Place::BeforeFirstStatement => phrase![", before its first statement"],
        Place::Before(callee) => phrase![", before it ", reaches(site, callee)],
        Place::AfterLastCall => phrase![", after its last call"],
    });
    let whereabouts = phrase![itself(fact.is_own_work), on_host(fact.dependency), place];
    let clause = |position| spends(site, &amount, position).and(whereabouts.clone());

    let headline = match fact.cause {
        Some(DelayCause::ConnectionPool { .. }) => {
            Clause::of_service(site.service, phrase!["probably waits for connections from its pool"])
        }
        _ => clause(WithinSentence),
    };
    let failures = fact.reason.map(|_| " Some of the slow calls fail.");
    let advice = match fact.cause {
        Some(DelayCause::Link) => Some(format!(
            " Other callers of {} are not delayed, so check the network between the two.",
            site.peer
        )),
        Some(DelayCause::Callee) => {
            Some(format!(" That is the network, or a queue in front of {}.", site.peer))
        }
        Some(DelayCause::ConnectionPool { operations }) => Some(format!(
            " That is so in {operations} operations, so it probably waits for a connection from its pool."
        )),
        None if fact.is_slower() && site.may_work() && !fact.is_own_work => {
            Some(" The spans do not show whether it works or waits.".to_owned())
        }
        Some(DelayCause::SlowConsumer { .. }) | None => None,
    };

    FindingWords {
        summary: phrase![clause(StartOfSentence), ": ", numbers, slow_calls, ".", advice, failures],
        figure: precision.signed_time(figure_ms),
        detail: site.statement().or(fact.reason).map(str::to_owned),
        clause: headline,
    }
}

/// `The links of web with cart and pay are slow, and add 170 ms to the mean request.`
fn slow_links<'a>(fact: &SlowLinks<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let service = fact.service;
    let links = format!("The links of {service} with {} are slow", listed(&fact.peers));
    let delay = format!(", and add {} to the mean request.", precision.time(change_ms));

    FindingWords {
        summary: phrase![links, delay, " Check the CPU and the network of ", service, "."],
        figure: precision.signed_time(change_ms),
        detail: None,
        clause: Clause::of_service(service, phrase![format!("is slow on {} of its links", fact.peers.len())]),
    }
}

fn slow_calls(slow: Option<SlowCalls>, precision: Precision) -> Option<String> {
    slow.map(|slow| {
        format!("; {} of the calls take {}", percent(slow.share), precision.time(slow.ms_per_call))
    })
}

/// `In these requests, all statements to pg.test from booking and pricing take 150 ms more: 190 ms, up from 40 ms.`
fn slow_dependency<'a>(
    fact: &SlowDependency<'a>,
    means: Delta,
    change_ms: f64,
    precision: Precision,
) -> FindingWords<'a> {
    let figure_ms = if change_ms > 0.0 { change_ms } else { means.change() };
    let amount = precision.time(means.change());
    let each = if amount == precision.time(figure_ms) { "" } else { " each" };

    let delay = format!("{} take {amount} more{each}", calls_to(&fact.calls));
    let numbers = format!("{}, {}", precision.time(means.now), precision.time_before(means));
    FindingWords {
        summary: phrase![
            "In these requests, all ",
            delay.as_str(),
            ": ",
            numbers,
            slow_calls(fact.slow_calls, precision),
            "."
        ],
        figure: precision.signed_time(figure_ms),
        detail: None,
        clause: Clause::without_service(phrase!["all ", delay]),
    }
}

/// `booking is slow on the instance b-1: 7 % of its requests there take 700 ms longer than usual, and 0 % elsewhere.`
fn slow_instance<'a>(fact: &SlowInstance<'a>, precision: Precision) -> FindingWords<'a> {
    let share = fact.slow_share;
    let delay =
        format!("{} of its requests there take {} longer", percent(share.now), precision.time(fact.delay_ms));
    let others = format!(" than usual, while {} are slow on the other instances.", percent(share.before));

    FindingWords {
        summary: phrase![fact.service, " is slow on the instance ", fact.name, ": ", delay.as_str(), others],
        figure: format!("{} slow", percent(share.now)),
        detail: None,
        clause: Clause::of_service(fact.service, phrase!["is slow on one instance: ", delay]),
    }
}

/// `Messages wait 19 s in the queue receipts, up from 20 ms, as mailer waits 450 ms for POST mail, up from 40 ms.`
fn backlog<'a>(fact: &TimeChange<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    // A backlog says itself what users notice, so its clause opens the headline.
    let waits = spends(fact.site, &precision.time(fact.ms_per_call.now), StartOfSentence);
    let waits_and_before = phrase![waits.clone(), ", ", precision.time_before(fact.ms_per_call)];
    let senders = (!fact.delays_requests).then_some(" Their senders do not wait for that.");
    let figure =
        precision.signed_time(if fact.is_background { fact.ms_per_call.change() } else { change_ms });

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

/// `orders runs the query SELECT 1 25 times in a row in each GET /orders, up from 1; each call takes 4.7 ms.`
fn call_count<'a>(fact: &CallCount<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    let counts = fact.calls_per_run;
    let figure = if fact.pattern.kind() == FindingKind::Silent {
        "silent".to_owned()
    } else if change_ms == 0.0 {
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
        CallPattern::New { .. } if is_query => phrase!["now runs the new query ", query(callee)],
        CallPattern::New { .. } => phrase!["now ", calls],
        CallPattern::MoreOften => phrase![calls, " more often"],
        CallPattern::LessOften => phrase![calls, " less often"],
        CallPattern::Gone => phrase!["no longer ", calls],
        CallPattern::Unconsumed { since: Some(onset) } => {
            let sender = phrase![caller.service, " still sends messages with ", operation(caller)];
            return Clause::without_service(phrase![
                sender,
                ", but ",
                callee.service,
                " has reported none of them ",
                since(onset)
            ]);
        }
        CallPattern::Unconsumed { since: None } => {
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
        if percent(share) == percent(1.0) {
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
        CallPattern::Unconsumed { .. } => phrase![": they still wait, or their spans are missing"],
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
    let requests = fact.operation.map_or_else(|| phrase!["these requests"], operation);
    let (predicate, before) = match fact.period {
        Some(period) => ("has not run ", format!("it ran every {}", estimated_duration(period))),
        None => {
            ("has sent no spans of ", format!("the baseline has {} a second", number(fact.per_second_before)))
        }
    };

    let onset = if fact.period >= Some(HOUR) { since_date(fact.since) } else { since(fact.since) };
    let clause = Clause::of_service(fact.service, phrase![predicate, requests, " ", onset]);
    FindingWords {
        summary: phrase![clause.clone(), "; ", before, "."],
        figure: "silent".to_owned(),
        detail: None,
        clause,
    }
}

/// `There are 3 times as many requests: 36 a second, up from 12.`
fn request_rate<'a>(fact: &RequestRate) -> FindingWords<'a> {
    let how_many = phrase!["There are ", how_many_requests(fact)];
    let before = up_or_down_from(fact.per_second_now, fact.per_second_before, number);

    let (short_doubt, doubt) = match fact.sampling {
        Some(SamplingSign::OnlyNotableMultiplied) => (
            ", but only slow or failed ones have multiplied",
            " Only slow or failed ones have multiplied: either the load slows them, or a sampler keeps just these.",
        ),
        Some(SamplingSign::OnlyOrdinaryMissing) => (
            ", but as many slow or failed ones as before, so probably a sampler drops the others",
            " Slow or failed ones come as often as before, so probably a sampler drops the others. \
             The rest then only seem worse.",
        ),
        None => ("", ""),
    };

    FindingWords {
        summary: phrase![
            how_many.clone(),
            ": ",
            number(fact.per_second_now),
            " a second, ",
            before,
            ".",
            doubt
        ],
        figure: format!("× {}", number(fact.factor())),
        detail: None,
        clause: Clause::without_service(how_many.and(short_doubt)),
    }
}

/// `3 times as many requests`.
pub(super) fn how_many_requests(fact: &RequestRate) -> String {
    let factor = fact.factor();
    if factor > 1.0 {
        format!("{} times as many requests", number(factor))
    } else {
        format!("{} fewer requests", percent(1.0 - factor))
    }
}

/// `The mix of operations differs: web export is 50 % of the requests, up from 5 %.`
fn mix<'a>(fact: &Mix<'a>, change_ms: f64, precision: Precision) -> FindingWords<'a> {
    if let Some(new) = fact.new {
        let time = format!(", which takes {} of the time of all requests", percent(new.time_share));
        let clause = Clause::of_service(
            fact.operation.service,
            phrase!["has the new operation ", operation(fact.operation), time],
        );
        let numbers =
            format!("{} of them, of {} each", percent(fact.share.now), precision.time(new.ms_per_request));
        return FindingWords {
            summary: phrase![clause.clone(), ": it is ", numbers, "."],
            figure: precision.signed_time(change_ms),
            detail: None,
            clause,
        };
    }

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
