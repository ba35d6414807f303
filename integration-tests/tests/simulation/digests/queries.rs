//! Random queries of each kind: most of them of the sort that digests answer, and some that only look so.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use axum::http::Request;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::Value;
use vivace_access::Mask;
use vivace_model::TenantId;
use vivace_traceql_evaluation::VisibleSpans;

use super::history::History;
use super::traces::{ODD_EVERY, one_of};
use crate::reader::QueryPath;

// The first of each list is what a plain query has. `#` stands for the number of a trace, `$ID` for its id.
const MASKS: &[&str] = &["{ resource.service.name != `b` }", "{ kind = server }", "{ span.team = `red` }"];
const LOOKUPS: &[&str] = &[
    "/api/v2/traces/$ID?",
    "/api/v2/traces/$ID?crop=true",
    "/api/v2/traces/7e7e7e?",
    "/api/search?q={ trace:id = `$ID` }",
];
const SEARCHES: &[&str] = &[
    "{ span.order = `o#-1` }",
    "{ .order = `o#-1` }",
    "{ event.order = `o#-1` || link.order = `o#-1` || resource.order = `o#-1` }",
    "{ span.user = #1 }",
    "{ span.user = #1.0 || span.user = `#1` }",
    "{ span.order = `o#-2` && span.team = `red` }",
    "{ span.order = `o#-2` || status = ok }",
    "{ span.order =~ `o#-(1|2)` }",
    "{ span.order != `o#-1` && span.user = #2 }",
    "{ span.team = `guest#` || span.flag# = true || name = `get /orders/#` }",
    "{ span.order = `o#-1` } >> { }",
    "{ span.order = `o#-2` } && { kind = server } | count() > 1",
    "{ span.order = `o#-1` } !> { status = ok }",
    "{ span.order = `o#-2` && trace:duration > 1s }",
];
const FILTERS: &[&str] = &[
    "{ }",
    "{ status = error }",
    "{ resource.service.name = `b` && kind != client }",
    "{ nestedSetParent < 0 }",
    "{ name =~ `get.*` || resource.service.version = `1.1` }",
    "{ resource.service.version != nil }",
    "{ resource.deployment.environment.name = nil }",
    "{ .service.name = `b` }",
    "{ duration > 100ms }",
    "{ span.order = `o#-1` }",
];
const FUNCTIONS: &[&str] = &[
    "rate()",
    "count_over_time()",
    "quantile_over_time(duration, 0.5, 0.95)",
    "histogram_over_time(duration)",
    "min_over_time(duration)",
    "max_over_time(duration)",
    "avg_over_time(duration)",
    "sum_over_time(duration)",
];
const GROUPS: &[&str] = &[
    "by (resource.service.name)",
    "",
    "by (name, kind)",
    "by (status, resource.service.version)",
    "by (resource.deployment.environment.name)",
];
const SERIES: &[&str] = &["query_range?step=1h&", "query_range?step=$STEP&", "query_range?", "query?"];
const ROLES: &[&str] = &["span:request", "span:origin", "span:call"];
const SUMMARIES: &[&str] = &[
    "/api/metrics/services?",
    "/api/metrics/services?step=1h&extrapolate=true",
    "/api/metrics/services?points=7",
    "/api/metrics/peers?service=b&name=put&duration=50ms",
    "/jaeger/api/operations?service=a",
];
const CALLS: &[&str] = &[
    "/api/metrics/service-map?",
    "/api/metrics/service-map?extrapolate=true",
    "/api/metrics/query?q={ } | count_over_time() by (parent.resource.service.name, resource.service.name)",
    "/api/metrics/query_range?step=$STEP&q={ parent.resource.service.name = `a` } | rate() by (name)",
];
const ERRORS: &[&str] =
    &["/api/metrics/errors?", "/api/metrics/errors?service=b", "/api/metrics/errors?environment=live"];
const SLOWEST: &[&str] = &[
    "{ }",
    "{ resource.service.name = `b` }",
    "{ name = `take` && kind = consumer }",
    "{ status = error && nestedSetParent < 0 }",
    "{ resource.deployment.environment.name = `live` && span.team = `red` }",
    "{ kind = client } >> { status = error }",
];
const NAMES: &[&str] = &[
    "/api/v2/search/tags?",
    "/api/search/tags?",
    "/api/v2/search/tags?scope=event",
    "/api/v2/search/tags?q={ resource.service.name = `b` }",
    "/api/v2/search/tags?q={ span.order = `o#-2` }",
];
const TAGS: &[&str] = &[
    "resource.service.name",
    "resource.service.version",
    ".service.name",
    "span.team",
    "span.user",
    "event.order",
    "name",
    "event:name",
];

/// The kinds of queries, each of which must gain from digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum QueryKind {
    Lookup,
    Search,
    Series,
    /// The sum of a count by role.
    Total,
    Summary,
    Calls,
    Errors,
    Slowest,
    Names,
    Values,
}

/// A request.
pub(super) struct Query {
    kind: QueryKind,
    /// Not yet escaped.
    url: String,
    mask: Option<&'static str>,
}

impl QueryKind {
    pub(super) const ALL: [Self; 10] = [
        Self::Lookup,
        Self::Search,
        Self::Series,
        Self::Total,
        Self::Summary,
        Self::Calls,
        Self::Errors,
        Self::Slowest,
        Self::Names,
        Self::Values,
    ];

    /// Whether counts answer it, rather than the digests of partitions.
    pub(super) const fn uses_counts(self) -> bool {
        matches!(
            self,
            Self::Series | Self::Total | Self::Summary | Self::Calls | Self::Errors | Self::Slowest
        )
    }

    /// A plain query is the most common one of its kind, over all days and without a mask.
    pub(super) fn query(self, history: &History, is_plain: bool, dice: &mut ChaCha8Rng) -> Query {
        let mut any = |choices: &[&'static str]| if is_plain { choices[0] } else { one_of(choices, dice) };
        let url = match self {
            Self::Lookup => any(LOOKUPS).into(),
            Self::Search => {
                format!("/api/search?order={}&spss=20&q={}", any(&["newest", "slowest"]), any(SEARCHES))
            }
            Self::Series => {
                // So few spans are not estimated.
                let hints = &["", "with(extrapolate=true)", "with(sample=true)"][..];
                let [route, filter, function, groups, hint] =
                    [SERIES, FILTERS, FUNCTIONS, GROUPS, hints].map(any);
                format!("/api/metrics/{route}q={filter} | {function} {groups} {hint}")
            }
            Self::Total => format!("/api/metrics/query?q={{ }} | count_over_time() by ({})", any(ROLES)),
            Self::Summary => any(SUMMARIES).into(),
            Self::Calls => any(CALLS).into(),
            Self::Errors => any(ERRORS).into(),
            Self::Slowest => {
                format!("/api/search?order=slowest&spss=20&limit={}&q={}", any(&["1", "5"]), any(SLOWEST))
            }
            Self::Names => any(NAMES).into(),
            Self::Values => {
                let filter = any(&["", "", "&q={ resource.service.name = `a` }"]);
                format!("/api/v2/search/tag/{}/values?limit=10000{filter}", any(TAGS))
            }
        };
        let number = match (dice.random_range(0..4), dice.random_range(0..history.traces.len())) {
            (0, _) if !history.redacted.is_empty() => one_of(&history.redacted, dice),
            (0 | 1, number) => number,
            (_, number) => number - number % ODD_EVERY,
        };
        let (id, time) = history.traces[number];
        let Range { start, end } = if is_plain { history.range() } else { range_around(time, history, dice) };
        let unit = one_of(&[45, 60, 60, 300], dice);
        let step = format!("{}s", (end - start).div_ceil(200 * unit) * unit);
        let url =
            url.replace('#', &number.to_string()).replace("$ID", &id.to_string()).replace("$STEP", &step);
        // A caller with a mask may not read parents.
        let has_mask = !is_plain && dice.random_bool(0.3) && !url.contains("parent.");
        Query {
            kind: self,
            url: format!("{url}&start={start}&end={end}"),
            mask: has_mask.then(|| one_of(MASKS, dice)),
        }
    }
}

/// Its ends are whole seconds, minutes or hours, and mostly lie among spans.
fn range_around(time: u64, history: &History, dice: &mut ChaCha8Rng) -> Range<u64> {
    let times = [time, one_of(&history.traces, dice).1, one_of(&history.traces, dice).1];
    let (first, last) = (times.into_iter().fold(time, u64::min), times.into_iter().fold(time, u64::max));
    let unit = one_of(&[1, 1, 60, 3600], dice);
    first / unit * unit..(last / unit + 1) * unit
}

impl Query {
    pub(super) async fn ask(&self, path: &QueryPath) -> Result<Value, String> {
        let escape = |c: char| if " {}|`<>".contains(c) { format!("%{:02x}", c as u8) } else { c.into() };
        let mut request =
            Request::get(self.url.replace("&&", "%26%26").chars().map(escape).collect::<String>());
        if let Some(mask) = self.mask {
            request = request.extension(Mask(Arc::new(VisibleSpans::parse(mask).expect("it is a mask"))));
        }

        let answer = path.json(&TenantId::default(), request).await?;
        if self.kind != QueryKind::Total {
            return Ok(answer);
        }
        let all_series = answer["series"].as_array().into_iter().flatten();
        Ok(all_series.map(|series| series["value"].as_f64().unwrap_or_default()).sum::<f64>().into())
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, mask: {}", self.url, self.mask.unwrap_or("none"))
    }
}
