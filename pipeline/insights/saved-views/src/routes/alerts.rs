//! The routes of alerts: their preview, and saving and exporting them.
//! Does not own: who may change an alert (`routes`), what a rule means (vivace-incidents), its file (vivace-saved).

mod file;

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use reqwest::Url;
use tokio::time::{Instant, timeout_at};
use tracing::info;
use vivace_api::alerts::{AlertPreview, AlertRule, NewAlert, NewAlerts};
use vivace_api::saved::{AppliedAlerts, SavedView};
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::params::DEFAULT_LOOKBACK;
use vivace_endpoint::request::writing::{Sender, read_body_within};
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_incidents::alerts::Rule;
use vivace_incidents::{IncidentStores, alerts};
use vivace_query::{Caller, QueryError, compute};
use vivace_saved::{ALERTS_MAX, AlertView};
use vivace_summaries::Scope;
use vivace_summaries::routes::window::SCOPE;
use vivace_summaries::routes::{Summary, invalid, respond};
use vivace_summaries::tables::BY_MAX;

use crate::routes::{NEED, URL_BYTES_MAX, alerting_tenant, author, unmasked_tenant};

/// Maximum number of characters of a name. A mute repeats it, with some words around it.
const NAME_CHARS_MAX: usize = 200;
/// Maximum size of a request. It has room for all alerts of a tenant, each with the longest query.
const BODY_BYTES_MAX: usize = 2 << 20;
/// Time for trying all new rules on recent spans.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const YAML: &str = "application/yaml";

const PREVIEW: Operation = Operation {
    path: "/api/saved/alerts/preview",
    summary: "When an alert would have fired",
    description: "It covers the last day, or the last hour if a day is too expensive. Times are Unix milliseconds.",
    ..Operation::GET
};

parameters! {
    struct PreviewParameters {
        query: Option<String> =
            Parameter::text("q", "A search in TraceQL for the spans that are measured.").required(),
        scope: Option<String> = SCOPE,
        by: Vec<String> =
            Parameter::repeated("by", BY_MAX, None, "Each group of these attributes is measured by itself."),
        measure: Option<String> = Parameter::text(
            "measure",
            "`count`, `errors`, `errorRate`, `p50`, `p90`, `p95` or `p99`.",
        ).required(),
        above: Option<String> =
            Parameter::text("above", "It fires above this value, such as `100`, `5%` or `500ms`."),
        below: Option<String> = Parameter::text("below", "It fires below this value, in place of `above`."),
        duration: Option<String> =
            Parameter::text("duration", "The length of the sliding window, from `1m` to `1h`.").required(),
    }
}

const EXPORT: Operation = Operation {
    path: "/api/saved/alerts",
    summary: "All alerts as a file",
    description: "`/api/save/alerts` takes it back. A caller with a mask is refused.",
    response: Some(Content::of::<String>(YAML)),
    headers: &[],
    ..Operation::GET
};

const APPLY: Operation = Operation {
    method: "post",
    path: "/api/save/alerts",
    summary: "Saves alerts, each as a view",
    description: "Each replaces the alert of its name. It also needs the verb `answer`, and no mask.",
    body: Some(Content::json::<NewAlerts>()),
    response: Some(Content::json::<AppliedAlerts>()),
    need: NEED,
    ..EXPORT
};

pub(crate) fn list_endpoints() -> [Endpoint; 2] {
    [Endpoint::json(PREVIEW, preview), Endpoint::new(EXPORT, get(export))]
}

pub(crate) fn writing_endpoint() -> Endpoint {
    Endpoint::new(APPLY, post(apply))
}

async fn preview(request: ApiRequest, params: PreviewParameters) -> Summary<AlertPreview> {
    let ApiRequest { api, caller, .. } = &request;
    let written = AlertRule {
        query: params.query.unwrap_or_default(),
        scope: params.scope.unwrap_or_default(),
        by: params.by,
        measure: params.measure.unwrap_or_default(),
        above: params.above,
        below: params.below,
        duration: params.duration.unwrap_or_default(),
    };
    let rule = compute(move || Rule::parse(&written).map_err(QueryError::from)).await?;

    let warnings = caller
        .tenants()
        .iter()
        .filter_map(|tenant| IncidentStores::of(api).config.unheard(tenant))
        .take(1)
        .collect();
    let now = api.now();
    // As the watcher does, it leaves a Tempo in peace.
    let caller = alerts::caller_at(&caller.without_remote(), now);
    let scope = Scope::of(api, &caller, now.before(DEFAULT_LOOKBACK)..now).listing();

    let analysis =
        |scope| async move { Ok(AlertPreview { warnings, ..alerts::preview(scope, rule).await? }) };
    respond(scope, api, "alert preview", analysis).await
}

async fn export(request: ApiRequest) -> Result<Response, ApiError> {
    unmasked_tenant(&request)?;
    let saved = request.api.engine.saved().views(&request.caller.as_viewer()?).await?;

    // Applied with `prune`, a file without the damaged alert would look complete.
    if let Some(damaged) = saved.views.iter().find(|view| view.damaged) {
        let reason =
            format!("the saved view {} is damaged, and may be an alert: restore or delete it", damaged.id);
        return Err(QueryError::Job(tonic::Status::data_loss(reason)).into());
    }
    Ok(([(CONTENT_TYPE, YAML)], file::write(&saved.views)).into_response())
}

async fn apply(request: ApiRequest, sender: Sender, body: Body) -> Result<Json<AppliedAlerts>, ApiError> {
    let tenant = alerting_tenant(&request, &sender)?;
    let NewAlerts { alerts, file, prune } = read_body_within(&request, body, BODY_BYTES_MAX).await?;

    let check = move || {
        let placed = match (alerts, file) {
            (Some(alerts), None) => alerts.into_iter().map(|alert| (String::new(), alert)).collect(),
            (None, Some(text)) => file::read(&text).map_err(QueryError::Invalid)?,
            _ => return Err(QueryError::Invalid("give either alerts or file".into())),
        };
        views_of(placed).map_err(QueryError::Invalid)
    };
    let views = compute(check).await?;
    if views.is_empty() && !prune {
        return Err(invalid("there is no alert to save".into()));
    }

    let may_read = sender.as_ref().is_none_or(|account| account.may_read);
    let author = author(sender);
    let api = &request.api;
    let applied = api.engine.saved().apply_alerts(&tenant, views, prune, &author, api.now()).await?;
    for (change, views) in
        [("made", &applied.created), ("changed", &applied.changed), ("deleted", &applied.deleted)]
    {
        for view in views {
            info!(%tenant, alert = ?view.name, ?author, "an alert was {change}");
        }
    }

    let mut warnings = Vec::from_iter(IncidentStores::of(api).config.unheard(&tenant));
    if may_read {
        warnings.extend(
            Box::pin(doubts(&request, applied.created.iter().chain(&applied.changed).collect())).await,
        );
    }
    Ok(Json(AppliedAlerts { warnings, ..applied }))
}

/// Says which alerts may be mistyped. They are saved all the same, because their spans may come later.
async fn doubts(request: &ApiRequest, views: Vec<&SavedView>) -> Vec<String> {
    let now = request.api.now();
    let caller = request.caller.without_remote().with_max_age(Caller::AGE_MAX);
    let deadline = Instant::now() + CHECK_TIMEOUT;

    let mut doubts = Vec::new();
    for view in views {
        let Some(Ok(rule)) = view.alert.as_ref().map(Rule::parse) else { continue };
        let scope = Scope::of(&request.api, &caller, now.before(DEFAULT_LOOKBACK)..now).listing();
        let doubt = match timeout_at(deadline, scope.run("alert check", |scope| alerts::doubt(scope, rule)))
            .await
        {
            Ok(Ok(answer)) => answer.value,
            Ok(Err(error)) => Some(format!("it could not be tried: {error}")),
            Err(_) => {
                doubts
                    .push(format!("there was no time to try the alert {:?}, and those after it", view.name));
                break;
            }
        };
        doubts.extend(doubt.map(|doubt| format!("the alert {:?} is saved, but {doubt}", view.name)));
    }
    doubts
}

/// Checks all alerts. Each comes with the words that say where it stands.
fn views_of(placed: Vec<(String, NewAlert)>) -> Result<Vec<AlertView>, String> {
    if placed.len() > ALERTS_MAX {
        return Err(format!("a tenant has at most {ALERTS_MAX} alerts, but these are {}", placed.len()));
    }

    let mut names = BTreeSet::new();
    let mut views = Vec::new();
    for (place, alert) in placed {
        let view = view_of(alert).map_err(|mistake| format!("{place}{mistake}"))?;
        if !names.insert(view.name.clone()) {
            return Err(format!("{place}another alert has the name {:?}", view.name));
        }
        views.push(view);
    }
    Ok(views)
}

fn view_of(alert: NewAlert) -> Result<AlertView, String> {
    let (name, written) = alert.into_parts();
    let name = name.trim().replace(char::is_control, " ");
    if !(1..=NAME_CHARS_MAX).contains(&name.chars().count()) {
        return Err(format!("an alert needs a name of up to {NAME_CHARS_MAX} characters"));
    }

    let rule = Rule::parse(&written).map_err(|error| error.to_string())?;
    let mut address = Url::parse("view:search").expect("it is a valid URL");
    address.query_pairs_mut().extend_pairs(rule.view_parameters());
    let url = format!("{}?{}", address.path(), address.query().unwrap_or_default());

    let text_bytes =
        [&written.query, &written.scope].into_iter().chain(&written.by).map(String::len).sum::<usize>();
    if url.len().max(text_bytes) > URL_BYTES_MAX {
        return Err(format!(
            "the query is too long: the URL of a view may have at most {URL_BYTES_MAX} bytes"
        ));
    }
    Ok(AlertView { name, url, rule: written })
}
