//! The symptoms that an answer is about, and the calls between them.
//! Owns: which symptoms of a history are still worth telling.

use std::cmp::Reverse;

use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_query::{QueryError, compute};

use super::calls::{Calls, NOT_TRACED};
use super::history::History;
use super::shifts::{Shift, State};
use super::survey::{Survey, Symptom};
use super::{consumers, queues};
use crate::Scope;

/// What an answer says if it has left out the least important changes.
pub(super) const NOT_ALL_LISTED: &str = "only the most important changes are listed";
/// The worst so many symptoms are traced to their sources.
const SYMPTOMS_MAX: usize = 150;
/// The queues of so many consumers without messages are counted.
const DEAD_CONSUMERS_MAX: usize = 6;
/// More traffic is no incident. It is told if it began in the range, or at most so long before it.
const MORE_TRAFFIC_LOOKBACK: u64 = 45 * MINUTE;

pub(super) struct Findings {
    pub(super) survey: Survey,
    /// The worst first. Other things name them by their position.
    pub(super) symptoms: Vec<Symptom>,
    pub(super) calls: Calls,
}

impl Findings {
    /// Those of all services, or of one. Of the incidents before the range, it has those that ended within `lookback`
    /// nanoseconds of its end.
    pub(super) async fn of(scope: &Scope, service: Option<&str>, lookback: u64) -> Result<Self, QueryError> {
        let history = History::of(scope).await?;
        let mut survey = Box::pin(Survey::of(&history, service)).await?;
        if let Some(young) = history.of_young_data(&survey.frame) {
            survey = Box::pin(Survey::of(&young, service)).await?;
        }

        let backlogs = Box::pin(queues::backlogs(scope, &survey));
        let mut symptoms =
            scope.optional("waits in queues are not compared", backlogs).await.unwrap_or_default();
        let search = move || {
            let range_start = survey.frame.range.start;
            let ended_since = survey.frame.steps.end().saturating_sub(lookback);

            symptoms.extend(survey.symptoms());
            symptoms.retain(|symptom| {
                is_told(&symptom.shift, range_start, ended_since)
                    || (may_be_dead_consumer(symptom, &survey) && symptom.shift.time.end >= ended_since)
            });
            sort_worst_first(&mut symptoms);
            Ok((symptoms, survey))
        };
        let (mut symptoms, survey) = compute(search).await?;

        if symptoms.len() > SYMPTOMS_MAX {
            symptoms.truncate(SYMPTOMS_MAX);
            scope.note_omission(NOT_ALL_LISTED, format!("over {SYMPTOMS_MAX} operations have changed"));
        }
        let calls = scope
            .optional(NOT_TRACED, Box::pin(Calls::of(scope, &symptoms, &survey.counts.namesakes)))
            .await
            .unwrap_or_default();

        let suspects = calls.consumers.iter().filter(|position| {
            symptoms[**position].has_lost_operation && !symptoms[**position].shift.is_urgent
        });
        for &position in suspects.take(DEAD_CONSUMERS_MAX).collect::<Vec<_>>() {
            let is_dead = Box::pin(consumers::do_messages_pile_up(scope, &symptoms[position]));
            let is_dead = scope.optional("a dead consumer may not be urgent", is_dead).await;
            symptoms[position].shift.is_urgent = is_dead == Some(true);
        }
        Ok(Self { survey, symptoms, calls })
    }
}

fn may_be_dead_consumer(symptom: &Symptom, survey: &Survey) -> bool {
    symptom.has_lost_operation && survey.counts.consumers.contains(&symptom.service.name)
}

fn is_told(shift: &Shift, range_start: u64, ended_since: u64) -> bool {
    let is_in_range = shift.time.end > range_start;
    match (shift.kind, shift.state) {
        (ChangeKind::MoreTraffic, _) => {
            is_in_range && shift.time.start + MORE_TRAFFIC_LOOKBACK >= range_start
        }
        (_, State::Open) => true,
        (ChangeKind::LessTraffic, State::Ended) if !shift.is_urgent => is_in_range,
        _ => is_in_range || shift.time.end >= ended_since,
    }
}

/// Those that are open come first, then the worse kinds, then the larger ones.
fn sort_worst_first(symptoms: &mut [Symptom]) {
    symptoms.indirect_sort_by(|left, right| right.shift.excess.total_cmp(&left.shift.excess));
    symptoms.indirect_sort_by_key(|Symptom { shift, .. }| (Reverse(shift.is_open()), shift.kind));
}
