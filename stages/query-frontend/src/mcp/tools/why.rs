//! The tool `why`.
//! Does not own: changes, findings and their order (`insights/`). Their sentences have names of spans, so each is
//! marked as data.

use vivace_api::changes::{Change, Culprit};
use vivace_api::explain::{Baseline, Explanation, Finding, Side};
use vivace_explain::{Question, RequestQuery, explain, explain_about, question_of};
use vivace_incidents::Detection;
use vivace_incidents::changes::changes;
use vivace_model::quantity::percent;
use vivace_model::{UnixNanos, counted};
use vivace_query::QueryError;
use vivace_suggestions::QueryOutcome;
use vivace_traceql_syntax::ast::{Attribute, Field};

use crate::mcp::answer::{ToolOutput, refusal};
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, WINDOW};
use crate::mcp::data::{data, sentence};
use crate::mcp::measure::{during, time};
use crate::mcp::tool::Tool;

const SERVICE: Parameter = Parameter::text("service", "Only requests to this service");
const QUERY: Parameter = Parameter::query("query", "Compare the requests of these words or this TraceQL");
const BASELINE: Parameter = Parameter::text(
    "baseline",
    "What to compare with: before, yesterday, lastWeek, version:NAME, usual (against slow), succeeded (against \
     failed); none shows where requests spend their time. Default: what suits query",
);
const BASELINE_QUERY: Parameter =
    Parameter::query("baseline_query", "Compare with the requests of these words or TraceQL");
const START: Parameter = Parameter::text(
    "start",
    "now-15m, 2d or 2026-01-31T12:00:00Z. Default: an hour before end, or 15m to compare",
);

/// The most changes that are explained.
const EXPLAINED_MAX: usize = 3;

pub(super) const WHY: Tool = Tool {
    name: "why",
    description: "Start here, without arguments: finds open incidents and what changed (latency, errors, traffic, \
                  versions, silent services) and since when, with the cause, the version, pod or customer, and example traces.",
    parameters: &[SERVICE, QUERY, BASELINE, BASELINE_QUERY, ENVIRONMENT, SCOPE, START, END],
    run: |call| {
        if [QUERY, BASELINE, BASELINE_QUERY].into_iter().any(|it| call.arguments.text(it).is_some()) {
            Box::pin(comparison(call))
        } else {
            Box::pin(what_changed(call))
        }
    },
};

async fn what_changed(call: Call) -> Result<ToolOutput, QueryError> {
    let (service, range) = (call.arguments.text(SERVICE), call.range()?);
    let found = call.scope()?.extrapolating(true).run("changes", |scope| changes(scope, service)).await?;

    let (all, period) = (&found.value.changes, during(&range));
    let trails_since = found.value.trails_since_ms().map(UnixNanos::from_millis);
    let title = match found.value.compared_since_ms {
        _ if !all.is_empty() => format!("{} {period}, the worst first.", counted(all.len(), "change")),
        // Such an answer may lack its services.
        _ if trails_since.is_some() && !found.warnings.is_empty() => format!("No change was found {period}."),
        _ if found.value.services.is_empty() => format!("There are no such spans {period}."),
        None => format!("There is too little data {period} to find a change."),
        Some(_) if trails_since.is_some() || !found.warnings.is_empty() => {
            format!("No change was found {period}.")
        }
        Some(_) => format!("Nothing changed {period}, and no incident is open."),
    };
    let mut answer = ToolOutput::new(&title, found.warnings.message());
    answer.note_freshness(found.totals.freshness);
    if let Some(until) = trails_since {
        answer.add(&format!("The watcher trails: it has looked for incidents only until {}.", time(until)));
    }
    let explained = all.len().min(EXPLAINED_MAX);
    let mut shown = 0;
    while shown < all.len() && answer.add(&change_line(shown + 1, &all[shown])) {
        if shown < explained && !all[shown].explain.is_empty() {
            // Each change that follows keeps its share of the room.
            let room = answer.room() / (all.len().min(explained + 1) - shown);
            let question = question_of(&all[shown].explain, call.now)?;
            let question = Question { detection: call.api.extension::<Detection>().clone(), ..question };
            let about = Some(all[shown].kind);
            match Box::pin(explain_about(&call.api.engine, &call.caller, question, &[], about)).await {
                Ok(found) => add_explanation(&mut answer, &found.value, room),
                Err(error) => {
                    answer.note_partial(format!("a change is not explained: {}", refusal(&error).1))
                }
            }
        }
        shown += 1;
    }
    if all.len() > explained {
        let (causes, hidden) = (counted(all.len() - explained, "change"), all.len() - shown);
        answer.leave_out(format!("the causes of {causes}, of which {hidden} are not listed; give service"));
    }
    let requests = requests(&call, QUERY).await?;
    if found.value.services.is_empty() && !found.warnings.omitted.is_empty() {
        return Ok(answer);
    }
    if found.value.services.is_empty() {
        answer.suggestions(&call.suggestions(&requests.text(), QueryOutcome::Count(0)).await?);
    } else if all.is_empty() && service.is_some() {
        // It may always have been slow.
        let question = Question { requests, range, ..Question::default() };
        let found = Box::pin(explain(&call.api.engine, &call.caller, question, &[])).await?;
        add_explanation(&mut answer, &found.value, usize::MAX);
    }
    Ok(answer)
}

async fn comparison(call: Call) -> Result<ToolOutput, QueryError> {
    let mut range = call.range()?;
    // The future has no requests, which would look like a silence.
    if range.start < call.now {
        range.end = range.end.min(call.now);
    }
    if call.arguments.text(START).is_none() {
        range.start = range.end.before(WINDOW);
    }

    let baselines = match call.arguments.text(BASELINE) {
        Some(names) => vivace_explain::baselines(names)?,
        None if call.arguments.text(BASELINE_QUERY).is_some() => Vec::new(),
        None => vec![Baseline::by_default(call.resolutions.iter().any(|(_, resolution)| resolution.slowest))],
    };
    let baseline_requests = match call.arguments.text(BASELINE_QUERY) {
        Some(_) => Some(requests(&call, BASELINE_QUERY).await?),
        None => None,
    };
    let question = Question {
        requests: requests(&call, QUERY).await?,
        range: range.clone(),
        baseline_requests,
        detection: call.api.extension::<Detection>().clone(),
        ..Question::default()
    };
    let found = Box::pin(explain(&call.api.engine, &call.caller, question, &baselines)).await?;

    let title =
        format!("The requests {}, with the baseline {}.", during(&range), data(&found.value.baseline_name));
    let mut answer = call.output(&title, None);
    add_explanation(&mut answer, &found.value, usize::MAX);
    if found.value.window.sampled == 0 {
        answer.suggestions(&call.suggestions(&found.value.window.query, QueryOutcome::Count(0)).await?);
    }
    Ok(answer)
}

/// The query of a parameter, within the service and the scope.
async fn requests(call: &Call, parameter: Parameter) -> Result<RequestQuery, QueryError> {
    let service = call.arguments.text(SERVICE).map(|name| Attribute::service().equals(name));

    let query = RequestQuery::of(&call.query(parameter).await?);
    Ok(service.into_iter().chain(call.resources()?.conditions()).fold(query, RequestQuery::and))
}

/// ` Look at «orders» or «pg».` It is empty without culprits.
fn look_at(culprits: &[Culprit]) -> String {
    let names: Vec<_> = culprits.iter().map(|culprit| sentence(&culprit.name)).collect();
    if names.is_empty() { String::new() } else { format!(" Look at {}.", names.join(" or ")) }
}

fn change_line(number: usize, change: &Change) -> String {
    let since = UnixNanos::from_millis(change.since_ms);
    let period = change.until_ms.map_or_else(
        || format!("since {}", time(since)),
        |until_ms| during(&(since..UnixNanos::from_millis(until_ms))),
    );
    let detail =
        if change.detail.is_empty() { String::new() } else { format!(" {}", sentence(&change.detail)) };
    let place = change.environment.as_ref().map(|name| format!(" in {}", data(name))).unwrap_or_default();
    let culprits = look_at(&change.culprits);
    let impact =
        if change.impact.is_empty() { String::new() } else { format!(" {}", sentence(&change.impact)) };
    let incident =
        change.id.as_ref().map(|id| format!("{impact}{culprits} It is incident {id}.")).unwrap_or_default();
    let answer =
        change.answers.last().map(|answer| answer.sentence(|millis| time(UnixNanos::from_millis(millis))));
    let answer = answer.map(|text| format!(" {}", sentence(&text))).unwrap_or_default();
    let spans = change.new_error.as_ref().map(|error| format!(" Its spans: {}", sentence(&error.query)));
    let spans = spans.unwrap_or_default();
    format!(
        "Change {number}: {}{place} {period}.{detail}{spans}{incident}{answer}",
        sentence(&change.summary)
    )
}

/// Adds the first finding, and further ones while it has taken less than `room` bytes.
fn add_explanation(answer: &mut ToolOutput, explanation: &Explanation, room: usize) {
    let Explanation { summary, window, baseline, findings, notes, message, .. } = explanation;
    let reserved = answer.room().saturating_sub(room);
    answer.add(&format!("Answer: {}{}", sentence(summary), look_at(&explanation.culprits)));
    answer.add_all(
        [side("Window", window)].into_iter().chain(baseline.as_ref().map(|it| side("Baseline", it))),
    );
    answer.add_all(notes.iter().map(|note| format!("Note: {}", sentence(note))));
    let mut left = answer.room().saturating_sub(reserved);
    let lines = findings.iter().enumerate().map_while(|(at, it)| {
        let number = findings[..=at].iter().filter(|finding| !finding.same_culprit).count();
        let lines = finding(number, it, baseline.as_ref().is_some_and(|side| side.sampled > 0));
        left = left.saturating_sub(lines.len());
        (at == 0 || left > 0).then_some(lines)
    });
    answer.list(lines, findings.len(), "findings of an answer, the least likely; give service or query");
    if let Some(reason) = message {
        answer.note_partial(reason.clone());
    }
}

fn side(label: &str, side: &Side) -> String {
    let requests = side.requests_in_words();
    let range = UnixNanos::from_millis(side.start_ms)..UnixNanos::from_millis(side.end_ms);
    let mean = side.mean_in_words();
    let failed = percent(side.error_share);

    format!("{label}: {requests} {}, mean {mean}, {failed} failed.", during(&range))
}

fn finding(number: usize, finding: &Finding, is_compared: bool) -> String {
    if finding.same_culprit {
        let who = finding.who.as_ref().map(|who| &who.summary);
        let texts = [&finding.summary].into_iter().chain(&finding.detail).chain(who);
        return format!("  also: {}", texts.map(|text| sentence(text)).collect::<Vec<_>>().join(" "));
    }

    let doubt = if is_compared && !finding.significant { " (minor, or may be chance)" } else { "" };
    let [example, baseline] = [&finding.example, &finding.baseline_example]
        .map(|it| it.as_ref().map(|it| format!("trace {} span {}", it.trace_id, it.span_id)));
    let parts = [
        ("detail", finding.detail.as_deref().map(sentence)),
        ("who", finding.who.as_ref().map(|it| sentence(&it.summary))),
        ("query", Some(sentence(&finding.query))),
        ("example", example),
        ("baseline example", baseline),
    ];
    let mut lines = format!("{number}. {}{doubt}: {}", finding.figure, sentence(&finding.summary));
    lines.extend(parts.into_iter().filter_map(|(label, text)| Some(format!("\n  {label}: {}", text?))));
    lines
}
