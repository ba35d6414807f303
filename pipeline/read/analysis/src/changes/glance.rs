//! A fingerprint of what is wrong now, which tells the watcher when all ten days are worth a look.

use std::hash::{DefaultHasher, Hash, Hasher};

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::MINUTE;
use vivace_query::{QueryError, compute};

use super::counts::{Wanted, unless_given_up};
use super::history::History;
use super::operations::Costs;
use super::survey::{Survey, Symptom};
use crate::Scope;

/// Glances use the same preparation for so long. Each pass over the recent data is a fifth of their cost.
const PREPARATION_KEPT: u64 = 5 * MINUTE;

/// It judges by the last hour or two alone, and changes when a sudden incident opens, becomes urgent or ends.
pub async fn glance(scope: Scope) -> Result<u64, QueryError> {
    let question = format!("glance {} {:?}", scope.now().0 / PREPARATION_KEPT, scope.environment_name);
    let all_operations_fit = scope.remembering(&question, do_all_operations_fit).await?;

    let history = History::of_last_minutes(&scope);
    let survey = if all_operations_fit
        && let Some(survey) =
            unless_given_up(Box::pin(Survey::of_wanted(&history, Wanted::All(None)))).await?
    {
        survey
    } else {
        Box::pin(Survey::of(&history, None)).await?
    };

    compute(move || {
        let mut hasher = DefaultHasher::new();
        for Symptom { service, operation, shift, .. } in survey.symptoms() {
            if shift.is_open() && shift.kind != ChangeKind::MoreTraffic {
                (service.text, operation, shift.kind as u8, shift.is_urgent).hash(&mut hasher);
            }
        }
        Ok(hasher.finish())
    })
    .await
}

async fn do_all_operations_fit(scope: Scope) -> Result<bool, QueryError> {
    let costs = unless_given_up(Box::pin(Costs::of(&History::of_last_minutes(&scope)))).await?;
    Ok(costs.is_some_and(|costs| costs.all_fit()))
}
