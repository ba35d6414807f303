//! The phrases for numbers, times and call sites that the sentences of several findings share.

use vivace_api::explain::NodeKind;
pub(super) use vivace_incidents::phrase::listed;
use vivace_incidents::phrase::{Phrase, phrase};
use vivace_model::UnixNanos;
use vivace_model::quantity::{duration, estimated_duration};
use vivace_model::time_units::MILLISECOND;
use vivace_query::Sample;

use crate::call_site::CallSite;
use crate::dependency::Dependency;
use crate::fact::{DependencyCalls, Onset};
use crate::statistics::Delta;

/// A sentence speaks of all runs or requests from about this share on.
pub(super) const NEARLY_ALL: f64 = 0.95;
/// A statement of at most so many characters is its own name.
const STATEMENT_CHARS_MAX: usize = 32;

/// A finding in words.
pub(crate) struct FindingWords<'a> {
    /// One sentence with numbers.
    pub(crate) summary: Phrase,
    /// Its size in a few characters.
    pub(crate) figure: String,
    /// A statement or an error message, which is too long for a sentence.
    pub(crate) detail: Option<String>,
    /// The same in short, for the headline.
    pub(super) clause: Clause<'a>,
}

/// A statement without a full stop. If it begins with a service, the headline can put a version after that.
#[derive(Clone)]
pub(crate) struct Clause<'a> {
    pub(super) service: Option<&'a str>,
    /// The words after the service, or all of them.
    pub(super) rest: Phrase,
}

/// Where a clause stands. The name of a service keeps its case in both places.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Position {
    StartOfSentence,
    WithinSentence,
}

impl<'a> Clause<'a> {
    pub(super) const fn of_service(service: &'a str, predicate: Phrase) -> Self {
        Self { service: Some(service), rest: predicate }
    }

    pub(super) const fn without_service(words: Phrase) -> Self {
        Self { service: None, rest: words }
    }

    /// The clause with more words at its end.
    pub(super) fn and(self, words: impl Into<Phrase>) -> Self {
        Self { service: self.service, rest: self.rest.and(words) }
    }
}

impl From<Clause<'_>> for Phrase {
    fn from(clause: Clause<'_>) -> Self {
        match clause.service {
            Some(service) => phrase![service, " ", clause.rest],
            None => clause.rest,
        }
    }
}

/// How many digits the times of an explanation have.
#[derive(Clone, Copy)]
pub(crate) enum Precision {
    /// All matching traces were read: `118 ms`.
    Exact,
    /// Some of them were: `120 ms`.
    Estimated,
}

impl Precision {
    pub(crate) fn of(samples: &[Sample], is_sampled_by_senders: bool) -> Self {
        let has_all = !is_sampled_by_senders && samples.iter().all(|sample| sample.complete);
        if has_all { Self::Exact } else { Self::Estimated }
    }

    /// Milliseconds, without their sign.
    pub(super) fn time(self, ms: f64) -> String {
        let nanos = (ms.abs() * MILLISECOND as f64) as u64;
        match self {
            Self::Exact => duration(nanos),
            Self::Estimated => estimated_duration(nanos),
        }
    }

    /// Milliseconds, with their sign: `+118 ms`.
    pub(super) fn signed_time(self, ms: f64) -> String {
        let sign = if ms < 0.0 { '−' } else { '+' };
        format!("{sign}{}", self.time(ms))
    }

    /// `up from 3 ms`.
    pub(super) fn time_before(self, delta: Delta) -> String {
        from_before(delta, |ms| self.time(ms))
    }
}

/// `up from 3 ms`. `write` writes a number with its unit.
pub(super) fn up_or_down_from(now: f64, before: f64, write: impl Fn(f64) -> String) -> String {
    let direction = if now < before { "down" } else { "up" };
    format!("{direction} from {}", write(before))
}

/// The same for a tested change.
pub(super) fn from_before(delta: Delta, write: impl Fn(f64) -> String) -> String {
    up_or_down_from(delta.now, delta.before, write)
}

/// `since 14:40:02 UTC or earlier`.
pub(super) fn since(onset: Onset) -> Phrase {
    since_as(onset, "%H:%M:%S UTC")
}

/// The same with the date, for what may be days ago.
pub(super) fn since_date(onset: Onset) -> Phrase {
    since_as(onset, "%Y-%m-%d %H:%M UTC")
}

fn since_as(onset: Onset, format: &str) -> Phrase {
    let utc = jiff::Timestamp::from_nanosecond(onset.nanos.into()).expect("64 bits end in the year 2554");
    let clock = Phrase::time(utc.strftime(format).to_string(), UnixNanos(onset.nanos).as_millis());
    phrase!["since ", clock, onset.may_be_earlier.then_some(" or earlier")]
}

/// The name of a call site's operation.
pub(super) fn operation(site: CallSite<'_>) -> Phrase {
    Phrase::operation(site.name)
}

/// A statement as people call it: `SELECT … FROM fares`. The detail of a finding has all of it.
pub(super) fn query(site: CallSite<'_>) -> Phrase {
    Phrase::excerpt(site.name, short_statement(site.name))
}

fn short_statement(statement: &str) -> String {
    let Some((end, _)) = statement.char_indices().nth(STATEMENT_CHARS_MAX) else {
        return statement.to_owned();
    };

    let words: Vec<_> = statement.split([' ', '(']).collect();
    let is_keyword =
        |word: &str| ["FROM", "INTO", "UPDATE"].iter().any(|keyword| keyword.eq_ignore_ascii_case(word));
    let table_position = words.windows(2).position(|pair| is_keyword(pair[0]) && !pair[1].is_empty());

    match table_position {
        Some(keyword @ (0 | 1)) => words[..keyword + 2].join(" "),
        Some(keyword) => format!("{} … {}", words[0], words[keyword..keyword + 2].join(" ")),
        None => format!("{}…", &statement[..end]),
    }
}

/// ` on pg.test`, after the name of a statement. The name of any other call has its host.
pub(super) fn on_host(dependency: Option<Dependency<'_>>) -> Option<String> {
    let database =
        dependency.filter(|dependency| dependency.system.is_some_and(|system| system != dependency.name));
    database.map(|database| format!(" on {}", database.name))
}

/// `statements to pg.test from booking and pricing`.
pub(super) fn calls_to(calls: &DependencyCalls<'_>) -> String {
    let what = if calls.dependency.system.is_some() { "statements" } else { "calls" };
    format!("{what} to {} from {}", calls.dependency.name, listed(&calls.callers))
}

/// That an amount of time is spent at a call site: `payments spends 310 ms more in POST /charge`.
pub(super) fn spends<'a>(site: CallSite<'a>, amount: &str, position: Position) -> Clause<'a> {
    let is_capital = position == Position::StartOfSentence;
    match site.kind {
        NodeKind::Between => {
            let calls = if is_capital { "Calls" } else { "calls" };
            Clause::without_service(phrase![
                calls,
                " spend ",
                amount,
                " between ",
                site.service,
                " and ",
                site.peer
            ])
        }
        NodeKind::Queue => {
            let messages = if is_capital { "Messages" } else { "messages" };
            let name = site.queue.map(|name| format!(" {name}"));
            Clause::without_service(phrase![messages, " wait ", amount, " in the queue", name])
        }
        NodeKind::Statement => {
            Clause::of_service(site.service, phrase!["waits ", amount, " for the query ", query(site)])
        }
        _ if !site.may_work() => {
            Clause::of_service(site.service, phrase!["waits ", amount, " for ", operation(site)])
        }
        _ => Clause::of_service(site.service, phrase!["spends ", amount, " in ", operation(site)]),
    }
}

/// The word after [`spends`] that rules out a wait.
pub(super) fn itself(is_own_work: bool) -> Option<&'static str> {
    is_own_work.then_some(" itself")
}

/// What a caller does to reach a callee: `calls payments POST /charge`.
pub(super) fn reaches(caller: CallSite<'_>, callee: CallSite<'_>) -> Phrase {
    match callee.kind {
        NodeKind::Between => phrase!["calls ", callee.peer, " ", operation(callee)],
        NodeKind::Statement => phrase!["runs the query ", query(callee)],
        _ if callee.is_external() => phrase!["calls ", operation(callee)],
        _ if callee.service != caller.service => phrase!["reaches ", callee.service, " ", operation(callee)],
        _ => phrase!["runs ", operation(callee)],
    }
}

/// The calls of a call site, as what fails: `the calls from checkout to payments POST /charge`.
pub(super) fn calls_of(site: CallSite<'_>) -> Phrase {
    match site.kind {
        NodeKind::Between => {
            phrase!["the calls from ", site.service, " to ", site.peer, " ", operation(site)]
        }
        NodeKind::Statement => phrase!["the runs of the query ", query(site), " in ", site.service],
        _ if site.is_external() => phrase!["the calls from ", site.service, " to ", operation(site)],
        _ => phrase![site.service, " ", operation(site)],
    }
}
