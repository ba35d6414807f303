//! Finds the incidents that ignored errors account for, so that they are muted.
//!
//! Does not own: storing the answers (`watcher`), and when their effect ends (`answers`).
//! Guarantee: an incident is marked only if exact counts show that nothing else is wrong, and never for a caller
//! with a mask.

mod failures;
mod level;

use std::collections::BTreeSet;
use std::ops::Range;

use vivace_api::answers::{AnswerScope, ErrorLevel, IncidentAnswer};
use vivace_detector::{Callee, Incident, Minute, Part, Service, Signal, Symptom};
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_summaries::timeline::millis;

use self::failures::{Failures, Place, environments_of};
use self::level::{NOISE_DEVIATIONS, STRAY_ERRORS, has_outgrown, level_of};
use super::counting::{minute_of, nanos_of};
use crate::answers::ignores_in;

/// The last minutes of an incident, or of an error, by which it is judged. More would dilute an outage that begins.
const WINDOW: Minute = 5;
/// Number of the periods before an incident that tell how frequent other errors usually are.
const BASELINE_PERIODS: Minute = 3;
/// The length of each, in minutes.
const BASELINE_PERIOD: Minute = 15;
/// Share of a symptom's requests that other errors may add. It is half of what the detector never finds urgent.
const SHARE_TOLERATED: f64 = 0.01;
/// An error of more than half of a service's requests is an outage. As a level, it would excuse all later ones.
const LEVEL_PPM_MAX: u32 = 500_000;

/// How frequent a kind of error was in its last minutes within the range, in each environment that an answer is for.
pub async fn error_levels(scope: Scope, of: &AnswerScope, kind: &str) -> Result<Vec<ErrorLevel>, QueryError> {
    let service = service_of(of);
    let environments = match &of.environment {
        Some(name) => vec![Some(name.clone())],
        None => Box::pin(environments_of(&scope, &service)).await?,
    };

    let mut levels = Vec::new();
    for environment in environments {
        let place = Place { environment, services: [service.clone()].into() };
        let Some(last) = Box::pin(place.last_error(&scope, kind)).await? else { continue };

        let end = minute_of(last) + 1;
        let failures = Box::pin(place.failures(&scope, &(end.saturating_sub(WINDOW)..end))).await?;
        levels.push(ErrorLevel { environment: place.environment, ..level_of(&failures, &service, kind) });
    }
    levels.retain(|level| level.service_ppm <= LEVEL_PPM_MAX);
    Ok(levels)
}

/// Gives each incident the answers whose errors account for it, as long as there is time.
pub(super) async fn mark(scope: &Scope, incidents: &mut [Incident], answers: &[IncidentAnswer]) {
    if scope.caller.is_masked() {
        return;
    }

    // Only stored spans are evidence, whatever they stand for.
    let scope = &scope.without_remote().extrapolating(false).estimating(false);
    let mark_all = async {
        // The counts of one incident may be too large, and those of the next are not.
        let mut outcome = Ok(());
        for incident in incidents {
            match Box::pin(accounting_for(scope, incident, answers)).await {
                Ok(ids) => incident.ignored_by = ids,
                // No later error or timeout may hide this one, because it fails the whole round.
                Err(error @ QueryError::OtherVersion) => return Err(error),
                Err(error) => outcome = Err(error),
            }
        }
        outcome
    };
    scope.optional("some incidents are not muted, although their errors may be ignored", mark_all).await;
}

/// The ids of the answers that ignore the errors of an incident's last minutes; none if it has further trouble.
async fn accounting_for(
    scope: &Scope,
    incident: &Incident,
    answers: &[IncidentAnswer],
) -> Result<Vec<u64>, QueryError> {
    let window = incident.since.max(incident.until.saturating_sub(WINDOW))..incident.until;
    let present =
        incident.symptoms().filter(|symptom| symptom.ending.is_none() || symptom.until > window.start);
    let (symptoms, other_harms): (Vec<_>, Vec<_>) =
        present.partition(|symptom| symptom.signal == Signal::Errors);
    if window.is_empty()
        || symptoms.is_empty()
        || other_harms.iter().any(|symptom| symptom.urgent_at.is_some())
    {
        return Ok(Vec::new());
    }

    let place = Place { environment: incident.environment.clone(), services: services_of(incident) };
    let at_ms = incident.ending.map_or(scope.engine.now().as_millis(), |_| millis(nanos_of(incident.until)));
    let mut ignores = ignores_in(answers, incident.environment.as_deref(), at_ms);
    ignores
        .retain(|answer| place.services.iter().any(|own| answer.scope.service.as_ref() == Some(&own.name)));
    if ignores.is_empty() {
        return Ok(Vec::new());
    }

    let failures = Box::pin(place.failures(scope, &window)).await?;
    ignores.retain(|answer| is_tolerated(answer, &place, &failures));
    if ignores.is_empty() {
        return Ok(Vec::new());
    }

    let baselines = Box::pin(baselines(scope, &place, incident.since)).await?;
    let ignored: BTreeSet<_> = ignores.iter().filter_map(|answer| answer.error_kind()).collect();
    if !symptoms.iter().all(|symptom| is_explained(symptom, &window, &failures, &baselines, &ignored)) {
        return Ok(Vec::new());
    }
    Ok(ignores.iter().map(|answer| answer.id).collect())
}

fn service_of(scope: &AnswerScope) -> Service {
    Service { name: scope.service.clone().unwrap_or_default(), namespace: scope.namespace.clone() }
}

/// The services in which the failures of an incident may begin.
fn services_of(incident: &Incident) -> BTreeSet<Service> {
    let mut services: BTreeSet<_> =
        incident.cause.culprits.iter().map(|culprit| culprit.service().clone()).collect();
    for symptom in incident.symptoms() {
        services.insert(symptom.key.service.clone());
        if let Part::Link(Callee::Service(callee)) = &symptom.key.part {
            services.insert(callee.clone());
        }
    }
    services
}

/// Whether the error of an answer occurs, and is about as frequent as when it was ignored, or less.
fn is_tolerated(answer: &IncidentAnswer, place: &Place, failures: &Failures) -> bool {
    let Some(error) = answer.error.as_ref().filter(|error| failures.origins.contains_key(&error.kind)) else {
        return false;
    };
    let level = error.levels.iter().find(|level| level.environment == place.environment);
    level.is_some_and(|level| !has_outgrown(level, failures, &service_of(&answer.scope), &error.kind))
}

/// The periods before an incident that have requests.
async fn baselines(scope: &Scope, place: &Place, since: Minute) -> Result<Vec<Failures>, QueryError> {
    let mut baselines = Vec::new();
    for period in 0..BASELINE_PERIODS {
        let end = since.saturating_sub(period * BASELINE_PERIOD);
        baselines.push(place.failures(scope, &(end.saturating_sub(BASELINE_PERIOD)..end)).await?);
    }
    baselines.retain(|baseline| baseline.all_requests() > 0.0);
    Ok(baselines)
}

/// Whether the ignored kinds are all that is unusual about the failures of a symptom.
fn is_explained(
    symptom: &Symptom,
    window: &Range<Minute>,
    failures: &Failures,
    baselines: &[Failures],
    ignored: &BTreeSet<&str>,
) -> bool {
    // Calls, steps and deliveries also fail where their requests succeed.
    let of_series = failures.requests_of_series(&symptom.key);
    let with_healed = of_series.is_none();

    let mut ignored_errors = 0.0;
    let mut unusual_errors = 0.0;
    let mut all_errors = 0.0;
    for kind in failures.origins.keys() {
        let errors = failures.errors_of(kind, with_healed);
        all_errors += errors;
        if ignored.contains(kind.as_str()) {
            ignored_errors += errors;
            continue;
        }

        // The calmest period counts, so that an outage just before excuses nothing.
        let shares =
            baselines.iter().map(|baseline| baseline.errors_of(kind, with_healed) / baseline.all_requests());
        let usual = shares.reduce(f64::min).unwrap_or_default() * failures.all_requests();
        unusual_errors += (errors - usual - NOISE_DEVIATIONS * usual.sqrt()).max(0.0);
    }

    let without_origin = of_series.map_or(0.0, |requests| (requests.failed - all_errors).max(0.0));
    let size = of_series
        .map_or_else(|| calls_of(symptom, window).min(failures.all_requests()), |requests| requests.all);
    let unexplained = unusual_errors + without_origin;
    unexplained < ignored_errors && unexplained <= STRAY_ERRORS + SHARE_TOLERATED * size
}

/// About how many calls, steps or deliveries the series of a symptom has in some minutes.
fn calls_of(symptom: &Symptom, window: &Range<Minute>) -> f64 {
    let failures_a_minute = symptom.harmed / f64::from(symptom.until.saturating_sub(symptom.since).max(1));
    failures_a_minute * window.len() as f64 / symptom.observed.max(SHARE_TOLERATED)
}
