//! Parses the rule of an alert, and writes it as words and as the URL of its view.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_api::alerts::AlertRule;
use vivace_detector::{HOUR, Minute};
use vivace_input::{ENVIRONMENT_KEYS, ResourceScope};
use vivace_model::duration_text::read_duration;
use vivace_model::nanos;
use vivace_model::quantity::{duration, exact_duration, percent, significant};
use vivace_model::time_units::MINUTE;
use vivace_query::QueryError;
use vivace_summaries::By;
use vivace_summaries::outcome::has_outcome;
use vivace_summaries::tables::{BY_MAX, parse_columns};
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, Body, Field, FieldExpr, Intrinsic, Literal, Pipeline, SpansetExpr, Stage,
};

use crate::changes::counting::nanos_of;

/// Maximum length of a window, in minutes. Each evaluation reads all of it.
const WINDOW_MAX: Minute = HOUR;
/// The percentiles that the table of groups has, so that the view can show what its alert measures.
const PERCENTILES: [u8; 4] = [50, 90, 95, 99];

/// A rule that is valid.
#[derive(Clone, Debug)]
pub struct Rule {
    written: AlertRule,
    pub(super) spans: Pipeline,
    pub(super) resources: ResourceScope,
    pub(super) by: Vec<By>,
    pub(super) measure: Measure,
    pub(super) direction: Direction,
    /// A number of spans, a share, or nanoseconds.
    pub(super) threshold: f64,
    /// The length of a window.
    pub(super) minutes: Minute,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Count,
    Errors,
    ErrorRate,
    Percentile(u8),
}

/// Where spans come from, as far as that is known. Mutes and labels go by it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Sender {
    pub(super) service: Option<String>,
    pub(super) environment: Option<String>,
}

/// On which side of the threshold a rule fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Above,
    Below,
}

/// What is wrong with a rule, for its author.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct RuleError(String);

impl From<RuleError> for QueryError {
    fn from(error: RuleError) -> Self {
        Self::Invalid(error.0)
    }
}

impl Rule {
    /// Validates a rule as it is written.
    ///
    /// # Errors
    /// Its first mistake.
    pub fn parse(written: &AlertRule) -> Result<Self, RuleError> {
        Self::read(written).map_err(RuleError)
    }

    fn read(written: &AlertRule) -> Result<Self, String> {
        let query =
            vivace_traceql_syntax::parse(&written.query).map_err(|error| format!("query: {error}"))?;
        let Body::Spans(spans) = query.body else {
            return Err(
                "query must be a search without a metrics function: measure says what to compute".into()
            );
        };
        let resources =
            ResourceScope::parse(None, Some(&written.scope)).map_err(|error| error.to_string())?;

        let by = parse_columns(written.by.iter().map(String::as_str)).map_err(|error| error.to_string())?;
        if by.len() > BY_MAX as usize {
            return Err(format!("by takes at most {BY_MAX} attributes"));
        }

        let measure = Measure::parse(&written.measure)?;
        let (direction, text) = match (&written.above, &written.below) {
            (Some(text), None) => (Direction::Above, text),
            (None, Some(text)) => (Direction::Below, text),
            _ => return Err("an alert needs either above or below".into()),
        };
        let threshold = measure.threshold(text)?;
        let can_fire = match direction {
            Direction::Above => measure != Measure::ErrorRate || threshold < 1.0,
            Direction::Below => threshold > 0.0,
        };
        if !can_fire {
            return Err(format!("{} is never {} {text}", measure.words(), direction.word()));
        }

        let minutes = window_minutes(&written.duration)?;
        Ok(Self { written: written.clone(), spans, resources, by, measure, direction, threshold, minutes })
    }

    /// Such as `p95 above 500 ms over 5 min`.
    #[must_use]
    pub fn condition(&self) -> String {
        let threshold = match self.measure {
            Measure::Count | Measure::Errors => self.threshold.to_string(),
            Measure::ErrorRate => format!("{} %", significant(100.0 * self.threshold, 6)),
            Measure::Percentile(_) => exact_duration(self.threshold as u64),
        };
        let window = exact_duration(nanos_of(self.minutes));
        format!("{} {} {threshold} over {window}", self.measure.words(), self.direction.word())
    }

    /// The parameters of the view of Explore that shows what it measures.
    #[must_use]
    pub fn view_parameters(&self) -> Vec<(&'static str, String)> {
        let names: Vec<_> = self.by.iter().map(|column| column.name.as_str()).collect();
        let mut parameters = vec![
            ("view", "groups".to_owned()),
            ("q", self.written.query.trim().to_owned()),
            ("sort", self.measure.key()),
            ("last", "1h".to_owned()),
        ];
        parameters.extend((!names.is_empty()).then(|| ("by", names.join(","))));

        // The page hides health checks unless its URL shows them.
        let mut resources = self.resources.clone();
        if !std::mem::take(&mut resources.hides_health_checks) {
            parameters.push(("healthChecks", "true".to_owned()));
        }
        parameters.extend(resources.parameters());
        parameters
    }

    /// The attributes of all columns that it groups by.
    pub(super) fn attributes(&self) -> Vec<Attribute> {
        self.by.iter().flat_map(|column| column.attributes.clone()).collect()
    }

    /// Whether a group breaches it by having no spans.
    pub(super) fn finds_absence(&self) -> bool {
        self.measure.is_count() && self.direction == Direction::Below
    }

    /// Those of a group's spans that account for a breach.
    pub(super) fn offending(&self, spans: Pipeline) -> Pipeline {
        match (self.measure, self.direction) {
            (Measure::Errors | Measure::ErrorRate, Direction::Above) => {
                spans.and(has_outcome(Outcome::Failed))
            }
            (Measure::Percentile(_), Direction::Above) => {
                spans.and(Intrinsic::Duration.op(BinaryOp::Greater, Literal::Duration(self.threshold as i64)))
            }
            _ => spans,
        }
    }

    /// The service and the environment that all its spans belong to, as far as it names them.
    pub(super) fn sender(&self) -> Sender {
        let spans = self.resources.narrow(self.spans.clone());
        let filters = spans.stages.iter().filter_map(|stage| match stage {
            Stage::Spansets(SpansetExpr::Filter(filter)) => Some(filter),
            _ => None,
        });
        let conditions: Vec<_> = filters.flat_map(FieldExpr::conjuncts).collect();

        let value_of = |attributes: &[Attribute]| {
            conditions.iter().find_map(|condition| only_value(condition, attributes))
        };
        Sender {
            service: value_of(&[Attribute::service()]),
            environment: value_of(&ENVIRONMENT_KEYS.map(Attribute::resource)),
        }
    }
}

/// The one string that a condition allows, in any of these spellings of an attribute.
fn only_value(condition: &FieldExpr, attributes: &[Attribute]) -> Option<String> {
    let values =
        condition.operands(BinaryOp::Or).into_iter().map(|operand| match operand.as_comparison()? {
            (attribute, BinaryOp::Equal, value) if attributes.contains(attribute) => {
                Some(value.plain().into_owned())
            }
            _ => None,
        });
    values.reduce(|first, other| first.filter(|first| Some(first) == other.as_ref()))?
}

impl Measure {
    fn parse(text: &str) -> Result<Self, String> {
        let all =
            [Self::Count, Self::Errors, Self::ErrorRate].into_iter().chain(PERCENTILES.map(Self::Percentile));
        let letters = text.replace([' ', '_', '-'], "");

        all.clone().find(|measure| measure.key().eq_ignore_ascii_case(&letters)).ok_or_else(|| {
            let keys: Vec<_> = all.map(Self::key).collect();
            format!("measure must be one of {}, not {text:?}", keys.join(", "))
        })
    }

    /// Its column in the table of groups.
    fn key(self) -> String {
        match self {
            Self::Count => "count".to_owned(),
            Self::Errors => "errors".to_owned(),
            Self::ErrorRate => "errorRate".to_owned(),
            Self::Percentile(percent) => format!("p{percent}"),
        }
    }

    pub(super) fn words(self) -> String {
        match self {
            Self::Errors => "error count".to_owned(),
            Self::ErrorRate => "error rate".to_owned(),
            Self::Count | Self::Percentile(_) => self.key(),
        }
    }

    /// Whether it is zero without spans, and not unknown.
    pub(super) const fn is_count(self) -> bool {
        matches!(self, Self::Count | Self::Errors)
    }

    /// A value with its unit.
    pub(super) fn figure(self, value: f64) -> String {
        match self {
            Self::Count | Self::Errors => value.to_string(),
            Self::ErrorRate => percent(value),
            Self::Percentile(_) => duration(value as u64),
        }
    }

    /// A share and a duration need their unit: a bare 0.5 or 500 has two meanings.
    fn threshold(self, text: &str) -> Result<f64, String> {
        let text = text.trim();
        let (value, expected) = match self {
            Self::Count | Self::Errors => {
                (text.parse::<u64>().ok().map(|count| count as f64), "a whole number such as 100")
            }
            Self::ErrorRate => {
                let number = text.strip_suffix('%').map(|number| number.trim().replace(',', "."));
                let share = number.and_then(|number| number.parse::<f64>().ok()).map(|number| number / 100.0);
                (share.filter(|share| (0.0..=1.0).contains(share)), "a percentage such as 5%")
            }
            Self::Percentile(_) => {
                (read_duration(text).ok().map(|length| nanos(length) as f64), "a duration such as 500ms")
            }
        };
        value.ok_or_else(|| format!("the threshold of {} must be {expected}, not {text:?}", self.words()))
    }
}

impl Direction {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Above => "above",
            Self::Below => "below",
        }
    }
}

fn window_minutes(text: &str) -> Result<Minute, String> {
    let is_whole = |length: &Duration| nanos(*length).is_multiple_of(MINUTE);
    let minutes = read_duration(text).ok().filter(is_whole).map(|length| nanos(length) / MINUTE);

    let minutes = minutes.and_then(|minutes| Minute::try_from(minutes).ok());
    minutes
        .filter(|minutes| (1..=WINDOW_MAX).contains(minutes))
        .ok_or_else(|| format!("duration must be whole minutes from 1m to 1h, not {text:?}"))
}
