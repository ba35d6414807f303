//! Reads the stages after a filter, with the names that functions have in other languages.

use vivace_traceql::ast::{Attribute, Intrinsic};
use vivace_traceql::parse;

use super::Known;
use super::tokens::{Token, bracketed, cut, source, split};
use crate::suggestions::names::similar;
use crate::suggestions::written::duration;

/// What functions are called, and the ones of TraceQL that they stand for.
const FUNCTIONS: [(&str, &[&str]); 11] = [
    ("rate", &["rate", "irate"]),
    ("count", &["count", "count_over_time", "increase"]),
    ("avg", &["avg", "avg_over_time", "average", "mean"]),
    ("min", &["min", "min_over_time"]),
    ("max", &["max", "max_over_time"]),
    ("sum", &["sum", "sum_over_time"]),
    ("histogram", &["histogram", "histogram_over_time"]),
    ("quantile", &["quantile", "quantile_over_time", "histogram_quantile", "percentile", "median"]),
    ("select", &["select", "fields", "project"]),
    ("topk", &["topk", "top"]),
    ("bottomk", &["bottomk"]),
];
/// The first words of a grouping.
pub(super) const BY: [&str; 3] = ["by", "group", "groupby"];
const COMPARISONS: [&str; 6] = [">", ">=", "<", "<=", "=", "!="];

/// The function that a word stands for.
pub(super) fn function(token: &Token<'_>) -> Option<&'static str> {
    let names: Vec<_> = FUNCTIONS.iter().flat_map(|(_, names)| *names).copied().collect();
    // `name` is no typo for `mean`.
    let word = Some(token.written.to_lowercase()).filter(|word| Intrinsic::from_name(word).is_none())?;
    let name = if percent(&word).is_some() { "quantile" } else { similar(&word, &names)? };
    FUNCTIONS.iter().find(|(_, names)| names.contains(&name)).map(|(function, _)| *function)
}

/// 95 for `p95`.
fn percent(word: &str) -> Option<f64> {
    word.strip_prefix('p').filter(|digits| digits.starts_with(|it: char| it.is_ascii_digit()))?.parse().ok()
}

impl Known {
    /// A stage, without its `|`.
    pub(super) fn stage(&self, tokens: &[Token<'_>]) -> Option<String> {
        let written = source(tokens);
        if parse(&format!("{{ }} | {written}")).is_ok() {
            return Some(written);
        }
        let (first, rest) = tokens.split_first()?;
        if first.is(&BY) {
            return self.grouping(tokens);
        }
        if first.is(&["stats"]) {
            return self.stage(rest);
        }
        if first.is(&["compare"]) {
            let braces = bracketed(rest).filter(|_| rest.get(1).is_some_and(|it| it.is(&["{"])));
            let (filter, more) = braces.and_then(|(inside, _)| bracketed(inside)).unwrap_or((rest, &[]));
            return Some(format!("compare({{ {} }}{})", self.filter(filter)?, source(more)));
        }
        let Some(function) = function(first) else {
            // `| where …`, and LogQL's `|= "error"`.
            let condition = if first.is(&["where", "filter", "=", "~"]) { rest } else { tokens };
            return Some(format!("{{ {} }}", self.filter(condition)?));
        };
        let (call, after) = cut(rest, &[&BY[..], &COMPARISONS].concat());
        let arguments = bracketed(call).map_or(call, |(inside, _)| inside);
        match (function, after) {
            ("select", []) => Some(format!("select({})", self.attributes(arguments)?)),
            ("topk" | "bottomk", []) => Some(format!("{function}({})", source(arguments))),
            ("count" | "avg" | "min" | "max" | "sum", [op, value @ ..])
                if op.is(&COMPARISONS) && !first.written.contains('_') =>
            {
                let (of, value) = (self.measured(arguments), source(value));
                Some(match function {
                    "count" => format!("count() {} {value}", op.written),
                    _ if of.is_duration() => format!("{function}({of}) {} {}", op.written, duration(&value)?),
                    _ => format!("{function}({of}) {} {value}", op.written),
                })
            }
            _ => Some(format!("{} {}", self.metrics(first, arguments)?, self.grouping(after)?)),
        }
    }

    /// The function that makes series.
    pub(super) fn metrics(&self, name: &Token<'_>, arguments: &[Token<'_>]) -> Option<String> {
        // Series are summed already: `sum(rate())`.
        if let [inner, rest @ ..] = arguments
            && function(inner).is_some()
            && let Some((arguments, _)) = bracketed(rest)
        {
            return self.metrics(inner, arguments);
        }
        let of = self.measured(arguments);
        Some(match function(name)? {
            "rate" => "rate()".to_owned(),
            "count" => "count_over_time()".to_owned(),
            "quantile" => {
                let numbers =
                    arguments.iter().filter_map(|token| token.written.trim_end_matches('%').parse().ok());
                let numbers: Vec<f64> =
                    percent(&name.written.to_lowercase()).into_iter().chain(numbers).collect();
                let default = if name.is(&["median"]) { [0.5] } else { [0.95] };
                let numbers = if numbers.is_empty() { &default[..] } else { &numbers };
                // Rounded, as 99.9 / 100 is not 0.999.
                let share = |number: &f64| if *number > 1.0 { (number * 1e4).round() / 1e6 } else { *number };
                let shares: Vec<_> = numbers.iter().map(|number| share(number).to_string()).collect();
                format!("quantile_over_time({of}, {})", shares.join(", "))
            }
            other => format!("{other}_over_time({of})"),
        })
    }

    /// The attribute among the arguments of a function; by default the duration.
    fn measured(&self, arguments: &[Token<'_>]) -> Attribute {
        let named = split(arguments, &[","]).into_iter().find_map(|argument| self.attribute(argument));
        named.unwrap_or_else(|| Attribute::from(Intrinsic::Duration))
    }

    /// `by (a, b)` and what follows it, or what follows a function that has none.
    pub(super) fn grouping(&self, tokens: &[Token<'_>]) -> Option<String> {
        let start = tokens.iter().take_while(|token| token.is(&BY)).count();
        if start == 0 {
            return Some(source(tokens));
        }
        let (list, after) =
            bracketed(&tokens[start..]).unwrap_or_else(|| cut(&tokens[start..], &COMPARISONS));
        Some(format!("by ({}) {}", self.attributes(list)?, source(after)))
    }

    pub(super) fn attributes(&self, list: &[Token<'_>]) -> Option<String> {
        let names = split(list, &[","]).into_iter().map(|name| Some(self.attribute(name)?.to_string()));
        Some(names.collect::<Option<Vec<_>>>()?.join(", "))
    }
}
