//! What can be wrong with a valid query, as data, and the sentences for it.
//! Owns: all wording of reasons. The checks make a [`Reason`], and `findings` words it when they are done.

use std::fmt::{self, Display, Formatter};

use jiff::Timestamp;
use vivace_model::{UnixNanos, counted};
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, FieldExpr, Intrinsic, Literal, SpansetOp, Stage, Target,
};

use super::conditions::Condition;
use super::names::{is_service_name, key};

/// The units of an age, each with its seconds. An age has the first of which it is at least two.
const UNITS: [(&str, u64); 3] = [("day", 86_400), ("hour", 3600), ("minute", 60)];

/// Why a query has found nothing, or is hardly meant. It displays as whole sentences.
#[derive(Debug)]
pub(super) enum Reason {
    /// The time range has no spans that the caller may see.
    EmptyRange { is_masked: bool, newest_trace: Option<Age> },
    /// The caller's mask hides the spans of all times.
    AllHidden,
    /// These tenants have no spans at any time.
    EmptyTenants(Vec<String>),
    /// An installation without tenants has no spans at any time.
    NoSpansYet,
    /// The query finds a trace outside of its time range.
    MatchesAtOtherTime(Age),
    /// The query finds spans, but none in the scope. If it asks for this service, the scope has no span of that.
    OutsideScope { service: Option<Literal> },
    /// The scope has matching spans, but hides them as health checks.
    OnlyHealthChecks,

    /// A hint such as `sample` has a value that the engine ignores.
    IgnoredSample { hint: String, value: Literal },
    /// `status = 500`
    HttpCodeAsStatus,
    /// `duration > 500`
    DurationWithoutUnit(Literal),

    /// A comparison misses the spans that have its attribute in another type.
    OtherType { attribute: Attribute, lacks_strings: bool },
    /// A metrics function skips the spans that have its attribute as a string.
    SkipsStrings { attribute: Attribute, function: &'static str },
    /// `by (event.key)`, where spans have several values.
    GroupsByFirst(Attribute),

    /// No span has a word that was searched as text.
    Unmentioned(String),
    /// No span has the attribute.
    UnknownAttribute { attribute: Attribute, meant: Option<Attribute> },
    /// `{ span.key }`
    BareAttribute(Attribute),
    /// No span meets the condition.
    Unmatched(FieldExpr),
    /// A string is compared with something else.
    NeedsQuotes(Attribute),
    /// A number is compared with a string.
    IsNumber(Attribute),
    /// A boolean is compared with a string.
    IsBoolean(Attribute),
    /// `name = "GET*"`
    WildcardInEquality,
    /// `=` has a part of a value.
    PartialText,
    /// `=~` matches a part of a value.
    PartialPattern,
    /// `=~` matches a part of a value in another case.
    PartialPatternInOtherCase,
    /// The attribute has many numbers, between these two.
    RecentRange { lowest: Literal, highest: Literal },
    /// The attribute has these values.
    RecentValues { attribute: Attribute, values: Vec<Literal>, has_more: bool },

    /// Each of these conditions of a filter matches, but never on the same span.
    NeverOnOneSpan { conditions: Vec<FieldExpr>, match_in_one_trace: bool },
    /// The stages before this one find spans.
    StageKeepsNothing(Stage),
    /// The spans are related, but further apart than parent and child.
    NotDirectlyRelated,
    /// The ancestors are descendants.
    RelatedInReverse,
    /// No trace has the spans of both sides as the operator asks.
    Unrelated(SpansetOp),
    /// A metrics function measures a string.
    MeasuresString { attribute: Attribute, function: &'static str },
    /// A comparison after a metrics function drops all values.
    ComparisonKeepsNothing { op: BinaryOp, value: Literal },

    /// Two reasons that belong together, and so count as one suggestion.
    Both(Box<Self>, Box<Self>),
}

/// A time as it is seen from now. It displays as `3 hours ago, at 2026-01-31T12:00:00Z`.
#[derive(Debug)]
pub(super) struct Age {
    pub(super) time: UnixNanos,
    pub(super) now: UnixNanos,
}

impl Reason {
    /// This reason, followed by another.
    pub(super) fn and(self, next: Self) -> Self {
        Self::Both(Box::new(self), Box::new(next))
    }
}

impl Display for Reason {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::EmptyRange { is_masked, newest_trace } => {
                write_empty_range(f, *is_masked, newest_trace.as_ref())
            }
            Self::AllHidden => {
                f.write_str("This credential sees some spans only, and there are none of these.")
            }
            Self::EmptyTenants(tenants) => {
                let names = tenants.join("|");
                write!(
                    f,
                    "The tenant \"{names}\" has no spans. Do senders name another one in X-Scope-OrgID?"
                )
            }
            Self::NoSpansYet => {
                f.write_str("Vivace has no spans yet: its start page shows how to send some.")
            }
            Self::MatchesAtOtherTime(age) => {
                write!(f, "It matches outside of this time range: the newest such trace began {age}.")
            }
            Self::OutsideScope { service } => write_outside_scope(f, service.as_ref()),
            Self::OnlyHealthChecks => f.write_str("Only health checks match, and your scope hides them."),

            Self::IgnoredSample { hint, value } => {
                write!(f, "`{hint}={value}` is ignored: a sample is `true`, or a share between 0 and 1.")
            }
            Self::HttpCodeAsStatus => {
                f.write_str("`status` is error, ok or unset, not the code of an HTTP response.")
            }
            Self::DurationWithoutUnit(value) => {
                write!(f, "A duration without a unit is in nanoseconds: {value} means {value}ns.")
            }

            Self::OtherType { attribute, lacks_strings } => write_other_type(f, attribute, *lacks_strings),
            Self::SkipsStrings { attribute, function } => {
                write!(f, "`{attribute}` is a string in some spans, which {function}() leaves out.")
            }
            Self::GroupsByFirst(attribute) => write_groups_by_first(f, attribute),

            Self::Unmentioned(text) => write!(
                f,
                "No span mentions \"{text}\" in its name or a message. A value must be whole, and in its own case."
            ),
            Self::UnknownAttribute { attribute, meant } => {
                write_unknown_attribute(f, attribute, meant.as_ref())
            }
            Self::BareAttribute(attribute) => {
                write!(f, "`{attribute}` alone asks whether its value is true.")
            }
            Self::Unmatched(condition) => write_unmatched(f, condition),
            Self::NeedsQuotes(attribute) => {
                write!(f, "`{attribute}` is a string, so its value needs quotes.")
            }
            Self::IsNumber(attribute) => write!(f, "`{attribute}` is a number, not a string."),
            Self::IsBoolean(attribute) => write!(f, "`{attribute}` is true or false, not a string."),
            Self::WildcardInEquality => {
                f.write_str("`=` knows no wildcards; `=~` takes a regular expression.")
            }
            Self::PartialText => f.write_str("`=` compares the whole text."),
            Self::PartialPattern => f.write_str("`=~` must match the whole text, not a part of it."),
            Self::PartialPatternInOtherCase => {
                f.write_str("`=~` must match the whole text, and tells upper from lower case.")
            }
            Self::RecentRange { lowest, highest } => {
                write!(f, "Recent values are from {lowest} to {highest}.")
            }
            Self::RecentValues { attribute, values, has_more } => {
                write_recent_values(f, attribute, values, *has_more)
            }

            Self::NeverOnOneSpan { conditions, match_in_one_trace } => {
                write_never_on_one_span(f, conditions, *match_in_one_trace)
            }
            Self::StageKeepsNothing(stage) => write!(f, "Spans match, but `{stage}` keeps none of them."),
            Self::NotDirectlyRelated => f.write_str("`>` and `<` look one level away only."),
            Self::RelatedInReverse => f.write_str("The spans are related the other way round."),
            Self::Unrelated(op) => write!(f, "Spans match, but no trace has them as `{op}` asks."),
            Self::MeasuresString { attribute, function } => {
                write!(f, "`{attribute}` is a string, and {function}() needs a number.")
            }
            Self::ComparisonKeepsNothing { op, value } => {
                write!(f, "Spans match, but `{op} {value}` keeps no value of their series.")
            }

            Self::Both(first, second) => write!(f, "{first} {second}"),
        }
    }
}

fn write_empty_range(f: &mut Formatter<'_>, is_masked: bool, newest_trace: Option<&Age>) -> fmt::Result {
    if is_masked {
        f.write_str("This credential sees no span of this time range.")?;
    } else {
        f.write_str("This time range has no spans.")?;
    }

    match newest_trace {
        Some(age) => write!(f, " The newest trace began {age}."),
        None => Ok(()),
    }
}

fn write_outside_scope(f: &mut Formatter<'_>, service: Option<&Literal>) -> fmt::Result {
    match service {
        Some(service) => write!(f, "The service {service} is outside your scope."),
        None => f.write_str("All matching spans are outside your scope."),
    }
}

fn write_never_on_one_span(
    f: &mut Formatter<'_>,
    conditions: &[FieldExpr],
    match_in_one_trace: bool,
) -> fmt::Result {
    let filter = FieldExpr::all(conditions.iter().cloned());
    let all = if conditions.len() == 2 { "both" } else { "all of them" };
    write!(f, "Each condition of `{{ {filter} }}` matches some spans, but no span matches {all}.")?;

    if match_in_one_trace {
        f.write_str(" Different spans of one trace do.")?;
    }
    Ok(())
}

fn write_other_type(f: &mut Formatter<'_>, attribute: &Attribute, lacks_strings: bool) -> fmt::Result {
    let negation = if lacks_strings { "" } else { "not " };
    write!(f, "`{attribute}` is {negation}a string in some spans, which this query leaves out.")
}

fn write_groups_by_first(f: &mut Formatter<'_>, attribute: &Attribute) -> fmt::Result {
    write!(f, "Some spans have several values of `{attribute}`, and count only for the first. ")?;
    f.write_str("Filter by a value to count all its spans.")
}

fn write_unknown_attribute(
    f: &mut Formatter<'_>,
    attribute: &Attribute,
    meant: Option<&Attribute>,
) -> fmt::Result {
    match meant {
        Some(meant) if matches!(meant.target, Target::Intrinsic(_)) => {
            write!(f, "No span has an attribute `{attribute}`; `{meant}` is built in.")
        }
        Some(meant) if key(meant) == key(attribute) => {
            write!(f, "No span has `{attribute}`; it is in another scope, as `{meant}`.")
        }
        Some(meant) => write!(f, "No span has `{attribute}`, but there is `{meant}`."),
        None => write!(f, "No span has the attribute `{attribute}`."),
    }
}

fn write_unmatched(f: &mut Formatter<'_>, condition: &FieldExpr) -> fmt::Result {
    match Condition::of(condition) {
        Some(Condition { attribute, op: BinaryOp::Equal, value }) if is_service_name(&attribute) => {
            write!(f, "No spans come from the service {value}.")
        }
        _ => write!(f, "No span matches `{condition}`."),
    }
}

fn write_recent_values(
    f: &mut Formatter<'_>,
    attribute: &Attribute,
    values: &[Literal],
    has_more: bool,
) -> fmt::Result {
    let noun = match attribute.target {
        Target::Intrinsic(Intrinsic::Name) => "names",
        Target::Intrinsic(Intrinsic::RootServiceName) => "services",
        _ if is_service_name(attribute) => "services",
        _ => "values",
    };
    let list = values.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let more = if has_more { " and more" } else { "" };

    write!(f, "Recent {noun} are {list}{more}.")
}

impl Display for Age {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let seconds = self.time.as_secs().abs_diff(self.now.as_secs());
        let distance = match UNITS.into_iter().find(|(_, unit_seconds)| seconds >= 2 * unit_seconds) {
            Some((unit, unit_seconds)) => counted(seconds / unit_seconds, unit),
            None => counted(seconds, "second"),
        };
        let direction = if self.time > self.now { "from now" } else { "ago" };

        let timestamp = Timestamp::from_second(self.time.as_secs().cast_signed());
        let timestamp = timestamp.expect("64 bits of nanoseconds end in 2554");
        write!(f, "{distance} {direction}, at {timestamp}")
    }
}
