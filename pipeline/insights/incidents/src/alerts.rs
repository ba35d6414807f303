//! Alert rules: thresholds on a sliding window of spans. See docs/design/alert-rules.md.
//!
//! ```text
//! rule ─► windows: one aggregate by the minute ─► state: opens and ends incidents ─► wording
//! ```
//!
//! Does not own: storing rules (vivace-saved); when they are evaluated, and sending (`watcher`).
//! Guarantee: the preview and the watcher run the same function.

mod rule;
mod state;
#[cfg(test)]
mod tests;
mod windows;
mod wording;

use std::ops::Range;
use std::time::Duration;

use vivace_api::alerts::{AlertPreview, PreviewedIncident};
use vivace_api::changes::Change;
use vivace_detector::{DAY, HOUR, Minute};
use vivace_model::UnixNanos;
use vivace_query::{Caller, Engine, Groups, QueryError, Reports, SearchRequest, compute};
use vivace_summaries::Scope;
use vivace_summaries::timeline::millis;
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::{Field, FieldExpr};

pub use self::rule::{Rule, RuleError};
pub use self::state::{Alert, Alerts, FailureCause, GroupDetail, GroupDetails};
use self::windows::Windows;
pub use self::wording::AlertChange;
use crate::changes::counting::{minute_of, nanos_of};

/// Age at which a minute is evaluated. Spans arrive after they end, and SDKs and collectors batch them.
const EVALUATION_DELAY: Duration = Duration::from_mins(1);
/// Maximum number of incidents that a preview lists.
const PREVIEWED_MAX: usize = 20;
/// Number of example traces in a message.
const EXAMPLES: u32 = 3;

/// The end of the newest window that can be evaluated at a time.
#[must_use]
pub fn newest_minute(now: UnixNanos) -> Minute {
    minute_of(now.before(EVALUATION_DELAY).0)
}

/// The same caller, who accepts any answer that has all of the newest window.
#[must_use]
pub fn caller_at(caller: &Caller, now: UnixNanos) -> Caller {
    // The query asks the clock a moment later, so its oldest answer is younger still.
    caller.with_max_age(now.since(UnixNanos(nanos_of(newest_minute(now)))))
}

/// Evaluates the minutes that an alert has not seen yet. Also returns the values of the groups that breach.
pub async fn evaluate(scope: &Scope, mut alert: Alert) -> Result<(Alert, GroupDetails), QueryError> {
    let rule = Rule::parse(&alert.rule)?;
    let now = scope.engine.now();
    let ends = alert.due_ends(&rule, newest_minute(now));

    let read = |scope: Scope| Windows::read(scope, &rule, ends.clone());
    let mut scope = scope.during(time_of(&ends)).listing();
    scope.caller = caller_at(&scope.caller, now);
    let answer = scope.run("alert", read).await?;
    if answer.value.is_partial {
        tracing::warn!(alert = alert.name, warning = answer.warnings.message(), "an alert misses spans");
    }

    compute(move || {
        let _memory = answer.memory;
        let details = alert.advance(&rule, &answer.value, now.as_millis());
        Ok((alert, details))
    })
    .await
}

/// What a rule would have done in the last day, or in the last hour if a day is too expensive.
pub async fn preview(scope: Scope, rule: Rule) -> Result<AlertPreview, QueryError> {
    let newest = newest_minute(scope.engine.now());
    let last = |minutes: Minute| newest.saturating_sub(minutes)..newest + 1;
    let scans = !Windows::suits_rollups(&scope, &rule, last(0)).await?;

    let mut of_day = None;
    if !scans {
        // The preview names its time, so the hour needs no warning.
        let part = scope.part();
        of_day = part.optional("the day", Windows::read(part.clone(), &rule, last(DAY))).await;
        of_day = of_day.filter(|windows| !windows.is_partial);
        if of_day.is_some() {
            scope.note_part(&part);
        }
    }
    let windows = match of_day {
        Some(windows) => windows,
        None => Windows::read(scope, &rule, last(HOUR)).await?,
    };

    compute(move || Ok(AlertPreview { scans, ..replay(&rule, windows) })).await
}

fn replay(rule: &Rule, mut windows: Windows) -> AlertPreview {
    // The time before the first span is no outage.
    let has_matches = windows.skip_to_first_match(rule);

    let mut alert = Alert::default();
    let details = if has_matches { alert.advance(rule, &windows, 0) } else { GroupDetails::new() };
    let newest = &alert.incidents[alert.incidents.len().saturating_sub(PREVIEWED_MAX)..];
    let incidents = newest.iter().map(|incident| PreviewedIncident {
        since_ms: millis(nanos_of(incident.since)),
        until_ms: incident.ending.map(|_| millis(nanos_of(incident.until))),
        summary: wording::finding(incident, details.get(&incident.id)).text(),
    });

    let time = time_of(&windows.ends);
    AlertPreview {
        condition: rule.condition(),
        since_ms: time.start.as_millis(),
        until_ms: time.end.as_millis(),
        has_matches,
        latest: windows.latest(rule),
        incident_count: alert.incidents.len(),
        incidents: incidents.collect(),
        ..AlertPreview::default()
    }
}

/// Why a rule may be mistyped, by the spans in the range of the scope. A sample decides.
pub async fn doubt(scope: Scope, rule: Rule) -> Result<Option<String>, QueryError> {
    let scope = scope.within(rule.resources.clone()).estimating(true);
    let mut aggregate = scope.aggregate();
    aggregate.by_end = true;
    let all = aggregate.count(rule.spans.clone(), &[]);

    let mut having = Vec::new();
    for column in rule.by {
        let is_present = FieldExpr::any(column.attributes.iter().map(Field::is_present));
        having.push((aggregate.count(rule.spans.clone().and(is_present), &[]), column.name));
    }

    let read = move |groups: &Groups| {
        if groups.total(all).count == 0 {
            return Some("no recent span matches it: check its query and scope".to_owned());
        }
        let (_, name) = having.into_iter().find(|(grouping, _)| groups.total(*grouping).count == 0)?;
        Some(format!("none of its recent spans has {name}, so they are all one group"))
    };
    scope.read(aggregate, read).await
}

/// The ids of the newest traces that account for the incident of an alert, in hex.
pub async fn examples(
    engine: &Engine,
    caller: &Caller,
    incident: &Change,
    range: Range<UnixNanos>,
) -> Result<Vec<String>, QueryError> {
    let query = engine.parse(caller, &incident.query).await?;
    let request =
        SearchRequest { query, order: TraceOrder::Newest, limit: EXAMPLES, spans_max: 1, range: Some(range) };

    let found = engine.search(caller, request, Reports::none()).await?;
    Ok(found.value.iter().map(|trace| hex::encode(&trace.trace_id)).collect())
}

/// The last minutes of the windows with these ends.
const fn time_of(ends: &Range<Minute>) -> Range<UnixNanos> {
    UnixNanos(nanos_of(ends.start.saturating_sub(1)))..UnixNanos(nanos_of(ends.end.saturating_sub(1)))
}
