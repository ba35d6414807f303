//! Words that ask for a table of groups, as in `p95 by customer.id`.
//! Owns: telling them from a message such as `connection reset by peer`.

use std::fmt;
use std::sync::LazyLock;

use regex::{Captures, Regex};
use vivace_model::conventions::spellings::EXCEPTION_TYPE;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Target};

use super::known::Names;
use super::matching::{abbreviated, attribute_like, attribute_named, describes_no_request, key, synonym};
use super::syntax::{KEY, regex};

const PERCENTILE: &str = r"(?<percentile>p(?:50|75|90|95|99)|median)(?:\s+(?:latency|duration))?";
/// Without keys, these need more than their word, which messages have, too: `max retries exceeded`.
const MEAN_OR_MAX: &str =
    r"(?:avg|average|mean)(?:\s+(?:latency|duration)|$)|max(?:imum)?\s+(?:latency|duration$)";
const SEPARATOR: &str = r"\s*,\s*|\s+and\s+";

static SEPARATORS: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i){SEPARATOR}")));

/// A table of groups.
#[derive(Clone, Debug, Default)]
pub struct GroupBy {
    /// Without any, all spans are one group.
    pub keys: Vec<GroupKey>,
    /// What orders the groups, if the words say it.
    pub measure: Option<Measure>,
    /// Whether the words ask for all spans, as opposed to requests.
    pub of_all_spans: bool,
}

/// What divides spans into groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupKey {
    /// An attribute.
    Attribute(Attribute),
    /// A name that the table resolves, because several attributes may have its value.
    Named(&'static str),
}

impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attribute(attribute) => attribute.fmt(f),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// A figure of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Measure {
    /// The number of spans.
    Count,
    /// Their failures.
    Errors,
    /// The share of them that has failed.
    ErrorRate,
    /// Their mean duration.
    Mean,
    /// Their median duration.
    P50,
    /// The 90th percentile of their durations.
    P90,
    /// The 95th percentile of their durations.
    P95,
    /// The 99th percentile of their durations.
    P99,
    /// Their longest duration.
    Max,
    /// The sum of their durations.
    TotalTime,
    /// The sum of a numeric attribute.
    Sum(Attribute),
    /// The cost of calls to language models.
    Cost,
    /// Their tokens.
    Tokens,
}

/// What one rule has read of a table.
#[derive(Clone, Default)]
pub(super) struct GroupTerm {
    pub(super) groups: GroupBy,
    pub(super) notes: Vec<String>,
}

impl GroupBy {
    /// Adds later words, as in `p95 of checkout by version`. The table has all figures, and the first orders it.
    pub(super) fn merge(&mut self, later: Self) {
        for key in later.keys {
            if !self.keys.contains(&key) {
                self.keys.push(key);
            }
        }
        self.measure = self.measure.take().or(later.measure);
        self.of_all_spans |= later.of_all_spans;
    }
}

/// The patterns for [`read`]: with several keys, with one, and with none.
pub(super) fn patterns() -> [String; 3] {
    let figure = r"(?<figure>count|rate|cost|tokens|total\s+time|duration|avg|average|mean|max|maximum)(?:\s+(?:latency|duration))?";
    let noun = r"(?<noun>errors|error\s+rate|failures|requests|spans|time)";
    let sum = format!(r"sum\s+(?:of\s+)?(?<sum>{KEY})");
    let by = format!(r"(?:(?:{PERCENTILE}|{figure}|{sum}|{noun})\s+)?(?<verb>group(?:ed)?\s+)?(?:by|per)\s+");

    let key = format!(r"{KEY}(?:\s+(?:id|code|name))?");
    [
        format!("{by}(?<keys>{key}(?:(?:{SEPARATOR}){key})+)"),
        format!("{by}(?<keys>{key})"),
        format!("{PERCENTILE}|(?<figure>{MEAN_OR_MAX})"),
    ]
}

/// None if the words are no table after all. `continues_message` says whether plain text comes before them.
pub(super) fn read(
    words: &Captures<'_>,
    names: &Names<'_>,
    continues_message: impl FnOnce() -> bool,
) -> Option<GroupTerm> {
    let part = |name: &str| words.name(name).map(|found| found.as_str());
    let figure = part("percentile").or(part("figure"));
    let is_certain = part("keys").is_some() && figure.or(part("sum")).or(part("verb")).is_some();
    if !is_certain && continues_message() {
        return None;
    }

    let mut term = GroupTerm::default();
    for (position, typed) in part("keys").into_iter().flat_map(|keys| SEPARATORS.split(keys)).enumerate() {
        let key = match key_for(typed, names) {
            // `sorted by duration` asks for no groups.
            Some(GroupKey::Attribute(attribute)) if attribute.is_duration() => return None,
            Some(key) => key,
            None if (is_certain && position == 0) || (typed.contains('.') && part("noun").is_some()) => {
                GroupKey::Attribute(term.unknown_attribute(typed))
            }
            None => return None,
        };
        if let GroupKey::Attribute(attribute) = &key {
            term.notes.extend(ambiguity_note(typed, attribute, names));
        }
        term.groups.keys.push(key);
    }

    if let Some(typed) = part("sum") {
        let attribute = attribute_for(typed, names).unwrap_or_else(|| term.unknown_attribute(typed));
        let is_duration = attribute.target == Target::Intrinsic(Intrinsic::Duration);
        term.groups.measure = Some(if is_duration { Measure::TotalTime } else { Measure::Sum(attribute) });
    } else if let Some(word) = figure.or(part("noun")) {
        term.order_by(&word.split_whitespace().next()?.to_lowercase());
    }

    term.groups.of_all_spans |= term.groups.keys.iter().any(is_beyond_requests);
    Some(term)
}

/// How a word was read, if the user may have meant another attribute.
fn ambiguity_note(typed: &str, attribute: &Attribute, names: &Names<'_>) -> Option<String> {
    if typed.contains('.') {
        return None;
    }

    match synonym(typed, names) {
        Some(other) if key(other) != key(attribute) => {
            Some(format!("\"{typed}\" was read as {attribute}, not as {other}"))
        }
        _ => describes_no_request(attribute)
            .then(|| format!("\"{typed}\" was read as {attribute}, as no attribute of requests fits")),
    }
}

/// Whether most values of the key are on spans that are no requests.
fn is_beyond_requests(key: &GroupKey) -> bool {
    match key {
        GroupKey::Attribute(attribute) => {
            matches!(
                attribute.target,
                Target::Intrinsic(Intrinsic::Name | Intrinsic::Kind) | Target::Event(_)
            )
        }
        GroupKey::Named(name) => ["statement", "model"].contains(name),
    }
}

impl GroupTerm {
    fn order_by(&mut self, word: &str) {
        self.groups.of_all_spans = ["spans", "cost", "tokens"].contains(&word);
        self.groups.measure = match word {
            // `slow requests by version` has its order already.
            "requests" | "spans" => None,
            "count" | "rate" => Some(Measure::Count),
            "errors" | "failures" => Some(Measure::Errors),
            // The first word of `error rate`.
            "error" => Some(Measure::ErrorRate),
            "total" | "time" => Some(Measure::TotalTime),
            "cost" => Some(Measure::Cost),
            "tokens" => Some(Measure::Tokens),
            "p50" | "median" => Some(Measure::P50),
            "avg" | "average" | "mean" => Some(Measure::Mean),
            "max" | "maximum" => Some(Measure::Max),
            "p90" => Some(Measure::P90),
            "p95" | "duration" => Some(Measure::P95),
            "p99" => Some(Measure::P99),
            _ => {
                self.notes.push(format!("groups have no \"{word}\", so they are sorted by p95"));
                Some(Measure::P95)
            }
        };
    }

    fn unknown_attribute(&mut self, typed: &str) -> Attribute {
        self.notes.push(format!("no attribute \"{typed}\" is known in this time range"));
        Attribute::parse(typed).unwrap_or_else(|_| Attribute::new(Target::Unscoped(typed.into())))
    }
}

fn key_for(typed: &str, names: &Names<'_>) -> Option<GroupKey> {
    // `customer id` or `status code`.
    if let Some((owner, part)) = typed.split_once(char::is_whitespace) {
        let joined = ["_", "."].map(|separator| format!("{owner}{separator}{}", part.trim()));
        return joined.iter().map(String::as_str).chain([owner]).find_map(|key| key_for(key, names));
    }

    Some(match typed.to_lowercase().trim_end_matches('s') {
        "operation" | "endpoint" => GroupKey::Attribute(Intrinsic::Operation.into()),
        "caller" => GroupKey::Named("caller"),
        "env" | "environment" if abbreviated("env", names).len() > 1 => GroupKey::Named("environment"),
        "namespace" if abbreviated("namespace", names).len() > 1 => GroupKey::Named("namespace"),
        "pod" => GroupKey::Named("pod"),
        "statement" | "sql" | "query" => GroupKey::Named("statement"),
        "model" => GroupKey::Named("model"),
        "exception" => GroupKey::Attribute(exception_type(names)),
        _ => GroupKey::Attribute(attribute_for(typed, names)?),
    })
}

/// Spring's requests have the attribute `exception`. Elsewhere, only events know the exceptions.
fn exception_type(names: &Names<'_>) -> Attribute {
    let known = attribute_named("exception", names).or_else(|| synonym("exception", names).cloned());
    known.unwrap_or_else(|| Attribute::new(Target::Event(EXCEPTION_TYPE[0].into())))
}

fn attribute_for(typed: &str, names: &Names<'_>) -> Option<Attribute> {
    if typed.starts_with("root.") || typed.starts_with("parent.") {
        return attribute_named(typed, names).or_else(|| Attribute::parse(typed).ok());
    }

    // An id tells users apart, even if spans also have their names.
    let find = |word: &str| {
        let id = Attribute::span("user.id");
        let has_id = word.eq_ignore_ascii_case("user")
            && attribute_named(word, names).is_none()
            && names.attributes().contains(&id);
        if has_id { Some(id) } else { attribute_like(word, names) }
    };
    let attribute = find(typed).or_else(|| find(typed.strip_suffix('s')?))?;

    // Some services may have the key on their spans, and others on their resource.
    let in_scopes = [Attribute::span(key(&attribute)), Attribute::resource(key(&attribute))];
    let is_in_both = in_scopes.iter().all(|scoped| names.attributes().contains(scoped));
    if is_in_both && attribute == in_scopes[0] && *attribute.written != *typed {
        return Some(Attribute::new(Target::Unscoped(key(&attribute).into())));
    }
    Some(attribute)
}
