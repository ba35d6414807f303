//! The routes at which people answer incidents.
//! Guarantee: neither a caller with a mask nor a page of another site changes an answer.

mod ignore;

use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json};
use tracing::info;
use vivace_access::{Need, Verb};
use vivace_api::answers::{Action, AnswerScope, Answers, IncidentAnswer, NewAnswer, StoredAnswer, Undo};
use vivace_api::changes::{Change, ChangeKind, IncidentState};
use vivace_endpoint::error::{ApiError, not_found};
use vivace_endpoint::openapi::{Content, Operation};
use vivace_endpoint::request::writing::{Sender, line, read_body};
use vivace_endpoint::request::{ApiRequest, params};
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_model::duration_text::read_duration;
use vivace_model::{ErrorCode, TenantId, UnixNanos};
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_summaries::routes::invalid;

use super::incidents;
use crate::answers::scope_of;
use crate::mute_check::check;
use crate::watcher::answer_store::{AnswerError, Stored};
use crate::watcher::damage;
use crate::{IncidentStores, changes};

/// What the routes of [`writing_endpoints`] need.
pub const NEED: Need = Need::Caller(Verb::Answer);

/// Maximum number of days until a mute expires, so that a forgotten one does.
const MUTE_DAYS_MAX: u64 = 90;

/// Maximum age of the start of a mute, for clocks and typing. An older one, such as `09:00`, was meant as the next.
const START_AGE_MAX: Duration = Duration::from_mins(2);
/// Time whose spans and incidents the names of a mute are compared with. It includes nightly jobs.
const NAMES_LOOK_BACK: Duration = Duration::from_hours(25);
/// Maximum time that a mute waits for that. People mute when the system is in trouble.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
const NAMES_UNCHECKED: &str = "the names of this mute were not compared with the spans";
const NAMES_HIDDEN: &str =
    "this mute may not cover what its names mean: only a credential that may read is told why";

const FUTURE_TIMES: &str = r#"write "tomorrow 09:00", "now+2h", or a time with its date"#;

const LIST: Operation = Operation {
    path: "/api/incidents/answers",
    summary: "Acknowledgements, mutes, planned maintenance, ignored errors, and what was marked as normal",
    description: "Times are Unix milliseconds. The list is empty for several tenants.",
    response: Some(Content::json::<Answers>()),
    headers: &[],
    ..Operation::GET
};

const GIVE: Operation = Operation {
    method: "post",
    path: "/api/answer",
    summary: "Acknowledges or mutes an incident, marks it as normal, plans maintenance, or ignores an error",
    description: "If somebody has given the same answer already, the response is theirs. A mute whose names match \
                  nothing is stored, with a warning.",
    body: Some(Content::json::<NewAnswer>()),
    response: Some(Content::json::<StoredAnswer>()),
    errors: &[(404, "There is no such incident.")],
    need: NEED,
    ..LIST
};

const UNDO: Operation = Operation {
    path: "/api/answer/undo",
    summary: "Undoes an answer",
    description: "It stays in the list.",
    body: Some(Content::json::<Undo>()),
    errors: &[(404, "There is no such answer.")],
    ..GIVE
};

pub(super) fn list_endpoint() -> Endpoint {
    Endpoint::new(LIST, get(list))
}

/// Their paths are not below that of a query, so CORS never allows them.
pub fn writing_endpoints() -> [Endpoint; 2] {
    [Endpoint::new(GIVE, post(give)), Endpoint::new(UNDO, post(undo))]
}

#[derive(Debug, thiserror::Error)]
enum AnswerRefusal {
    #[error(transparent)]
    Request(#[from] ApiError),
    #[error(transparent)]
    Store(#[from] AnswerError),
    #[error("there is no such incident")]
    NoIncident,
}

impl IntoResponse for AnswerRefusal {
    fn into_response(self) -> Response {
        let text = self.to_string();
        match self {
            Self::Request(error) => error.into_response(),
            Self::NoIncident | Self::Store(AnswerError::Unknown(_)) => not_found(text),
            Self::Store(AnswerError::Full) => ApiError(QueryError::TooLarge(text)).into_response(),
            Self::Store(AnswerError::Unavailable(_) | AnswerError::Contended) => {
                (StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unavailable.header(), text).into_response()
            }
        }
    }
}

async fn list(request: ApiRequest, sender: Sender) -> Result<Json<Answers>, AnswerRefusal> {
    let Ok(tenant) = answering_tenant(&request) else { return Ok(Json(Answers::default())) };

    let answers = IncidentStores::of(&request.api).answers.read(tenant).await?;
    let damage = IncidentStores::of(&request.api).answers.damage(tenant).await;
    Ok(Json(Answers {
        answers: answers.iter().rev().cloned().collect(),
        may_answer: sender.as_ref().is_none_or(|account| account.may_answer),
        author: sender.map(|Extension(account)| account.name),
        message: damage.as_ref().map(damage::of_answers),
    }))
}

async fn give(request: ApiRequest, sender: Sender, body: Body) -> Result<Json<StoredAnswer>, AnswerRefusal> {
    let tenant = answering_tenant(&request)?;
    let new: NewAnswer = read_body(&request, body).await?;
    let now = request.api.now();

    let may_read = sender.as_ref().is_none_or(|account| account.may_read);
    let (since_ms, until_ms) = period(&new, now)?;
    let mut answer = IncidentAnswer {
        action: new.action,
        scope: named_scope(&new)?,
        since_ms,
        until_ms,
        author: author(sender, new.author.as_deref())?,
        comment: line("comment", new.comment.as_deref())?,
        ..IncidentAnswer::default()
    };

    let mut warnings = Vec::new();
    if let Some(id) = &new.incident {
        let incident = Box::pin(incidents::find(&request, id)).await?.ok_or(AnswerRefusal::NoIncident)?;
        Box::pin(require_own_id(&request, &incident)).await?;
        if new.action != Action::Mute && incident.state != Some(IncidentState::Open) {
            return Err(invalid("this incident is no longer open".into()).into());
        }
        if new.action == Action::Normal && incident.kind == ChangeKind::Unwatched {
            return Err(
                invalid("a watcher that does not look cannot become normal: mute it instead".into()).into()
            );
        }
        if new.action == Action::Normal && incident.kind.is_of_alert() {
            return Err(
                invalid("an alert has no usual level: change its threshold, or mute it".into()).into()
            );
        }
        answer.scope = scope_of(&incident);
        check_lengths(&answer.scope)?;
        answer.incident = incident.id;
    } else if let Some(kind) = &new.error_kind {
        warnings = Box::pin(ignore::add_error(&request, kind, may_read, &mut answer)).await?;
    } else if !new.all {
        warnings = Box::pin(check_names(&request, &mut answer)).await;
        // Suggestions would list the services of the tenant.
        if !may_read && !warnings.is_empty() {
            warnings = vec![NAMES_HIDDEN.to_owned()];
        }
    }

    let Stored { mut answer, damage } =
        IncidentStores::of(&request.api).answers.add(tenant, &answer, now.as_millis()).await?;
    info!(%tenant, id = answer.id, action = ?answer.action, author = ?answer.author, "an answer was given");

    // The stored names were completed from the spans.
    if !may_read && new.incident.is_none() {
        answer.scope = named_scope(&new)?;
    }

    warnings.extend(damage.iter().map(damage::superseded));
    Ok(Json(StoredAnswer { answer, warnings }))
}

async fn undo(request: ApiRequest, sender: Sender, body: Body) -> Result<Json<StoredAnswer>, AnswerRefusal> {
    let tenant = answering_tenant(&request)?;
    let undo: Undo = read_body(&request, body).await?;
    let author = author(sender, undo.author.as_deref())?;

    let Stored { answer, damage } = IncidentStores::of(&request.api)
        .answers
        .undo(tenant, undo.id, &author, request.api.now().as_millis())
        .await?;
    info!(%tenant, id = answer.id, ?author, "an answer was undone");
    Ok(Json(StoredAnswer { answer, warnings: damage.iter().map(damage::superseded).collect() }))
}

/// Completes the scope of a mute from the spans, and returns the warnings. A failure of that must not prevent the mute.
async fn check_names(request: &ApiRequest, mute: &mut IncidentAnswer) -> Vec<String> {
    let now = request.api.now();
    let scope = Scope::of(&request.api, &request.caller.without_remote(), now.before(NAMES_LOOK_BACK)..now);
    let typed = mute.clone();
    let checking = scope.run("mute", |scope| check(scope, &typed));

    let cause = match tokio::time::timeout(CHECK_TIMEOUT, checking).await {
        Ok(Ok(checked)) => {
            mute.scope = checked.value.scope;

            // The name may be in what the query has left out.
            let gaps = checked.warnings.message().filter(|_| checked.value.warning.is_some());
            return checked.value.warning.into_iter().chain(gaps).collect();
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => "that took too long".to_owned(),
    };
    vec![format!("{NAMES_UNCHECKED}: {cause}")]
}

/// For an unknown id, a lookup returns a similar incident, with its real id as the last alias. That is good enough for
/// a link, but an answer could hit another environment.
async fn require_own_id(request: &ApiRequest, found: &Change) -> Result<(), ApiError> {
    let Some(alias) = found.aliases.last() else { return Ok(()) };

    let end = found.until_ms.map_or(request.api.now(), UnixNanos::from_millis);
    let scope = Scope::of(&request.api, &request.caller, end.before(params::DEFAULT_LOOKBACK)..end)
        .extrapolating(true);
    let listed = scope.run("incidents", changes::incidents).await?.value.incidents;
    if listed.iter().any(|incident| incident.id == found.id) {
        return Ok(());
    }
    Err(invalid(format!("no incident has this id: did you mean {alias}?")))
}

fn answering_tenant(request: &ApiRequest) -> Result<&TenantId, ApiError> {
    if request.caller.is_masked() {
        let reason = "an answer holds for all spans of the tenant, but this credential sees only some";
        return Err(QueryError::Forbidden(reason.into()).into());
    }
    match request.caller.tenants() {
        [tenant] => Ok(tenant),
        _ => Err(invalid("an answer is for one tenant, not for several".into())),
    }
}

fn author(sender: Sender, claimed: Option<&str>) -> Result<String, ApiError> {
    let name = sender.as_ref().map(|account| account.name.as_str()).or(claimed);
    line("author", name)
}

/// When the answer takes effect and expires, in Unix milliseconds.
fn period(new: &NewAnswer, now: UnixNanos) -> Result<(u64, Option<u64>), ApiError> {
    match new.action {
        Action::Mute => {}
        Action::Other => return Err(invalid("action must be acknowledge, mute, normal or ignore".into())),
        _ if new.start.is_some() || new.end.is_some() || new.duration.is_some() => {
            return Err(invalid("only a mute has a start, an end or a duration".into()));
        }
        Action::Acknowledge | Action::Normal | Action::Ignore => return Ok((now.as_millis(), None)),
    }

    let start = new.start.as_deref().map_or(Ok(now), |text| params::time("start", text, now))?;
    let end = match (&new.end, new.duration.as_deref().map(read_duration)) {
        (Some(text), None) => params::time("end", text, now)?,
        (None, Some(Ok(duration))) => start.after(duration),
        _ => return Err(invalid("a mute needs either an end, or a duration such as 2h".into())),
    };

    if now.since(start) > START_AGE_MAX {
        return Err(invalid(format!("the start is in the past: {FUTURE_TIMES}")));
    }

    // What was sent in the past must not be shown as muted.
    let start = start.max(now);
    if end <= start {
        return Err(invalid(format!("a mute must end in the future, and after its start: {FUTURE_TIMES}")));
    }
    if end.since(now) > Duration::from_hours(24 * MUTE_DAYS_MAX) {
        return Err(invalid(format!("a mute must end within {MUTE_DAYS_MAX} days")));
    }
    Ok((start.as_millis(), Some(end.as_millis())))
}

/// The scope that the request names; an empty one if it names an incident.
fn named_scope(new: &NewAnswer) -> Result<AnswerScope, ApiError> {
    let scope = AnswerScope {
        environment: new.environment.clone(),
        namespace: new.namespace.clone(),
        service: new.service.clone(),
        dependency: new.dependency.clone(),
        only_warnings: false,
    };
    check_lengths(&scope)?;
    ignore::check(new)?;

    let subjects = [new.incident.is_some(), names(&scope).next().is_some(), new.all];
    let mistake = if !new.action.mutes() && new.incident.is_none() {
        "this action needs an incident"
    } else if subjects.into_iter().filter(|is_given| *is_given).count() != 1 {
        "name either an incident, or an environment, service or dependency, or all"
    } else if names(&scope).any(String::is_empty) {
        "a name must not be empty"
    } else if scope.service.is_some() && scope.dependency.is_some() {
        "mute a service and a dependency one by one"
    } else if scope.namespace.is_some() && scope.service.is_none() {
        "a namespace needs a service"
    } else {
        return Ok(scope);
    };
    Err(invalid(mistake.into()))
}

fn names(scope: &AnswerScope) -> impl Iterator<Item = &String> {
    [&scope.environment, &scope.namespace, &scope.service, &scope.dependency].into_iter().flatten()
}

fn check_lengths(scope: &AnswerScope) -> Result<(), ApiError> {
    names(scope).try_for_each(|name| line("a name", Some(name)).map(drop))
}
