//! `vivace why`: finds what changed and explains it, or explains one comparison.
//! Does not own: changes, findings and their order, which are the server's.

mod explanation;
mod judgement;
mod question;

use anyhow::{Result, bail};
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;
use vivace_api::changes::{ChangeKind, ExplainParameters, Overview};
use vivace_api::explain::Explanation;
use vivace_model::{Clock, SystemClock};
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline};

use self::explanation::Layout;
use self::judgement::Judgement;
pub(super) use self::question::WhyOptions;
use super::api::Api;
use super::changes::{self, Subject};
use super::period::parameters;
use super::series::partial;
use super::terminal::{Line, Style, Terminal};
use super::{filter, response, suggestions};

/// A rendered answer.
pub(super) struct Answer {
    pub(super) text: String,
    /// The same in the web UI.
    pub(super) page: Option<Url>,
    /// Set if the exit code is to tell whether the requests are worse.
    pub(super) judgement: Option<Judgement>,
}

pub(super) async fn run(api: &Api, options: &WhyOptions, terminal: Terminal) -> Result<Answer> {
    let (now, layout) = (SystemClock.now(), Layout { terminal, indent: 0, details: options.details });
    // Spans of a sender with a wrong clock may lie there, so the question is still asked.
    if let Some(note) = options.period.future_note(now)? {
        crate::print_error(&note);
    }
    let options = options.disambiguated(api, now).await?;

    if let Some(subject) = options.subject(now)? {
        let (view, parameters) = subject.view();
        let text = what_changed(api, &subject, options.limit, layout).await?;
        return Ok(Answer { text, page: api.page(&[view], &parameters), judgement: None });
    }

    let question = options.comparison(api, now).await?;
    let answer = explain(api, &question).await?;

    let explanation = Explanation::deserialize(&answer)?;
    let judgement = options.fail_if_worse.then(|| Judgement::of(&explanation)).transpose()?;
    if api.json {
        return Ok(Answer { text: response::json(&answer), page: None, judgement });
    }

    let page = api.page(&["explain"], &question::for_page(question, &explanation));
    Ok(Answer { text: layout.draw(&explanation), page, judgement })
}

async fn explain(api: &Api, question: &[(&str, String)]) -> Result<Value> {
    api.json(&["api", "explain"], question).await
}

/// A deploy is explained by whatever has changed since, which must not read as its fault.
fn elsewhere(kind: ChangeKind, service: &str, service_of_finding: &str) -> Option<String> {
    (kind == ChangeKind::Version && service != service_of_finding).then(|| {
        format!(
            "The largest difference since then lies in {service_of_finding}, and may have another reason:"
        )
    })
}

/// All changes, and the explanations of the first `limit`.
async fn what_changed(api: &Api, subject: &Subject<'_>, limit: usize, layout: Layout) -> Result<String> {
    let mut answer: Value = api.json(&changes::PATH, &subject.parameters()).await?;
    let (overview, terminal, mut out) = (Overview::deserialize(&answer)?, layout.terminal, String::new());

    // A name that resembles no other may be that of a silent service.
    if overview.services.is_empty()
        && overview.changes.is_empty()
        && let Some(name) = subject.service
        && let Some(meant) = suggestions::service_meant(api, name, &subject.range).await
    {
        bail!("there is no service {name:?}. Did you mean {meant:?}?");
    }

    for (at, change) in overview.changes.iter().enumerate() {
        changes::headline(change, terminal).wrap(2, terminal, &mut out);
        if !change.detail.is_empty() {
            Line::new("  ").add(Style::Plain, &changes::facts(change)).wrap(2, terminal, &mut out);
        }
        out.push('\n');
        if at >= limit || change.explain.is_empty() {
            continue;
        }
        match explain(api, &pairs(&change.explain)).await {
            Ok(found) => {
                let explanation = Explanation::deserialize(&found)?;
                let first = explanation.findings.first().filter(|first| first.significant);
                if let Some(note) =
                    first.and_then(|first| elsewhere(change.kind, &change.service, &first.service))
                {
                    Line::new("  ").add(Style::Plain, &note).wrap(2, terminal, &mut out);
                }
                out += &Layout { indent: 2, ..layout }.draw(&explanation);
                answer["changes"][at]["explanation"] = found;
            }
            // The other changes are still worth knowing.
            Err(error) => {
                api.note_partial();
                Line::styled(Style::Red, &format!("  The explanation failed: {error}"))
                    .wrap(2, terminal, &mut out);
                answer["changes"][at]["error"] = error.to_string().into();
            }
        }
        out.push('\n');
    }
    if let Some(fields) = answer.as_object_mut().filter(|_| api.json) {
        fields.remove("services");
        return Ok(response::json(&answer));
    }
    match overview.changes.len() {
        0 => out += &unchanged(api, subject, &overview, layout).await?,
        all if all > limit => out += &terminal.note(&format!("--limit {all} explains all changes.")),
        _ => {}
    }
    out += &changes::trailing(overview.trails_since_ms(), terminal);
    Ok(out + &partial(&overview.message.unwrap_or_default(), terminal))
}

fn pairs(question: &ExplainParameters) -> Vec<(&str, String)> {
    question.iter().map(|(name, value)| (name.as_str(), value.clone())).collect()
}

/// A service may always have been slow, so this says where it spends its time.
async fn unchanged(api: &Api, subject: &Subject<'_>, overview: &Overview, layout: Layout) -> Result<String> {
    let mut out = String::new();
    Line::styled(Style::Bold, &subject.without_changes(overview)).wrap(0, layout.terminal, &mut out);
    if overview.services.is_empty() {
        return Ok(out);
    }
    let Some(service) = subject.service else {
        let advice = "--since 7d looks further back, --baseline yesterday finds small changes, and \
                      --errors explains the usual failures.";
        Line::styled(Style::Dim, advice).wrap(0, layout.terminal, &mut out);
        return Ok(out);
    };
    let scope = filter::scope(api, &subject.scope, &subject.range).await?;
    let requests = Pipeline::filter([Attribute::service().equals(service)].into_iter().chain(scope));
    let question = [parameters(Some(&subject.range)), vec![("q", requests.to_string())]].concat();
    Ok(out + "\n" + &layout.draw(&Explanation::deserialize(explain(api, &question).await?)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deploy_is_set_apart_from_the_fault_of_another_service() {
        assert!(elsewhere(ChangeKind::Version, "web", "worker").unwrap().contains("lies in worker"));
        assert_eq!(elsewhere(ChangeKind::Version, "web", "web"), None);
        assert_eq!(elsewhere(ChangeKind::Errors, "web", "worker"), None);
    }
}
