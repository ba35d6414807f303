//! Reads the stages after a filter, with the names that functions have in other languages.

use vivace_keyword_parser::read_constant;
use vivace_traceql_syntax::ast::{Intrinsic, Literal};
use vivace_traceql_syntax::parse;

use super::tokens::{Token, bracketed, cut, source, split};
use super::vocabulary::Vocabulary;
use crate::names::similar;

/// Each function of TraceQL, and what it is called in any language.
const FUNCTIONS: [(&str, &[&str]); 11] = [
    ("rate", &["rate"]),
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
const MEDIAN: f64 = 0.5;
/// A quantile from this number on is a percentage. `1.5` is more likely a slip than 1.5 %.
const PERCENTAGE_MIN: f64 = 2.0;

/// The function that a word stands for.
pub(super) fn function(token: &Token<'_>) -> Option<&'static str> {
    let word = token.written.to_lowercase();
    // `name` is no typo for `mean`.
    if Intrinsic::from_name(&word).is_some() {
        return None;
    }
    if percentile(&word).is_some() {
        return Some("quantile");
    }

    let all_names: Vec<_> = FUNCTIONS.iter().flat_map(|(_, names)| *names).copied().collect();
    let name = similar(&word, &all_names)?;
    let (function, _) = FUNCTIONS.iter().find(|(_, names)| names.contains(&name))?;
    Some(function)
}

/// 95 for `p95`.
fn percentile(word: &str) -> Option<f64> {
    let number = word.strip_prefix('p')?;
    // `pinf` would be a number, too.
    if !number.starts_with(|first: char| first.is_ascii_digit()) {
        return None;
    }
    number.parse().ok()
}

/// The quantile that an argument of the function `name` stands for.
fn quantile(name: &Token<'_>, argument: &str) -> Option<f64> {
    let number: f64 = argument.trim_end_matches('%').parse().ok()?;
    let is_percentage =
        argument.ends_with('%') || number >= PERCENTAGE_MIN || (name.is(&["percentile"]) && number >= 1.0);
    Some(if is_percentage { share(number) } else { number })
}

/// It is rounded to six places, as 99.9 / 100 is not 0.999.
fn share(percentage: f64) -> f64 {
    (percentage * 1e4).round() / 1e6
}

/// Whether the arguments of `count` or `rate` leave out no span.
fn counts_all(arguments: &[Token<'_>]) -> bool {
    arguments.iter().all(|token| token.is(&["*"]))
}

impl Vocabulary {
    /// Translates a stage, without its `|`.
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
            return self.comparison(rest);
        }
        if let Some(function) = function(first) {
            return self.call(function, first, rest);
        }

        let condition = if first.is(&["where", "filter"]) { rest } else { tokens };
        Some(format!("{{ {} }}", self.filter(condition)?))
    }

    /// Translates what follows `compare`. Its selection may lack its braces.
    fn comparison(&self, tokens: &[Token<'_>]) -> Option<String> {
        if let Some((arguments, [])) = bracketed(tokens)
            && tokens.get(1).is_some_and(|token| token.is(&["{"]))
            && let Some((selection, other_arguments)) = bracketed(arguments)
        {
            return Some(format!("compare({{ {} }}{})", self.filter(selection)?, source(other_arguments)));
        }
        Some(format!("compare({{ {} }})", self.filter(tokens)?))
    }

    /// Translates a stage that begins with `name`, which stands for `function`. `rest` has the other tokens.
    fn call(&self, function: &str, name: &Token<'_>, rest: &[Token<'_>]) -> Option<String> {
        let (call, after) = cut(rest, &[&BY[..], &COMPARISONS].concat());
        let (arguments, []) = bracketed(call).unwrap_or((call, &[])) else { return None };
        let is_over_time = name.written.contains('_');

        match (function, after) {
            ("select", []) => Some(format!("select({})", self.attributes(arguments)?)),
            ("topk" | "bottomk", []) => Some(format!("{function}({})", source(arguments))),
            ("count" | "avg" | "min" | "max" | "sum", [op, value @ ..])
                if op.is(&COMPARISONS) && !is_over_time =>
            {
                self.scalar_filter(function, arguments, op.written, &source(value))
            }
            _ => Some(format!("{} {}", self.metrics(name, arguments)?, self.grouping(after)?)),
        }
    }

    /// Translates a stage such as `avg(duration) > 1s`.
    fn scalar_filter(
        &self,
        function: &str,
        arguments: &[Token<'_>],
        op: &str,
        value: &str,
    ) -> Option<String> {
        if function == "count" {
            return counts_all(arguments).then(|| format!("count() {op} {value}"));
        }

        let attribute = self.attribute(arguments)?;
        if attribute.is_duration() {
            let length = read_constant(value).filter(Literal::is_number)?;
            return Some(format!("{function}({attribute}) {op} {length}"));
        }
        Some(format!("{function}({attribute}) {op} {value}"))
    }

    /// Translates the function that makes series.
    pub(super) fn metrics(&self, name: &Token<'_>, arguments: &[Token<'_>]) -> Option<String> {
        // Series are summed already: `sum(rate())`.
        if let [inner_name, rest @ ..] = arguments
            && function(name) == Some("sum")
            && matches!(function(inner_name), Some("rate" | "count" | "sum"))
            && let Some((inner_arguments, [])) = bracketed(rest)
        {
            return self.metrics(inner_name, inner_arguments);
        }

        match function(name)? {
            "rate" => counts_all(arguments).then(|| "rate()".to_owned()),
            "count" => counts_all(arguments).then(|| "count_over_time()".to_owned()),
            "quantile" => self.quantiles(name, arguments),
            other => Some(format!("{other}_over_time({})", self.attribute(arguments)?)),
        }
    }

    /// Translates `p99(duration)`, or a function with one attribute and its quantiles in any order.
    fn quantiles(&self, name: &Token<'_>, arguments: &[Token<'_>]) -> Option<String> {
        let mut quantiles = Vec::from_iter(percentile(&name.written.to_lowercase()).map(share));
        if name.is(&["median"]) {
            quantiles.push(MEDIAN);
        }

        let mut attributes = Vec::new();
        for argument in split(arguments, &[","]) {
            match quantile(name, &source(argument)) {
                Some(number) => quantiles.push(number),
                None => attributes.push(self.attribute(argument)?),
            }
        }

        let ([attribute], [_, ..]) = (&attributes[..], &quantiles[..]) else { return None };
        let quantiles: Vec<_> = quantiles.iter().map(f64::to_string).collect();
        Some(format!("quantile_over_time({attribute}, {})", quantiles.join(", ")))
    }

    /// Translates `by (a, b)` and what follows it, or what follows a function that has none.
    pub(super) fn grouping(&self, tokens: &[Token<'_>]) -> Option<String> {
        // `group by` has two words.
        let keywords = tokens.iter().take_while(|token| token.is(&BY)).count();
        if keywords == 0 {
            return Some(source(tokens));
        }

        let rest = &tokens[keywords..];
        let (list, after) = bracketed(rest).unwrap_or_else(|| cut(rest, &COMPARISONS));
        Some(format!("by ({}) {}", self.attributes(list)?, source(after)))
    }

    /// Translates a list of attributes with commas between them.
    pub(super) fn attributes(&self, list: &[Token<'_>]) -> Option<String> {
        let mut names = Vec::new();
        for name in split(list, &[","]) {
            names.push(self.attribute(name)?.to_string());
        }
        Some(names.join(", "))
    }
}
