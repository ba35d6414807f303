//! The problems of an installation, as a pure function of what the status has found out.
//! Owns: what counts as a problem, and its wording.
//! Does not own: the faults that a process reports by its checks. A new check has the remedy in its message.
//! Guarantee: a problem says what to do, and a fault that many processes or partitions share is one problem.

mod faults;
mod lists;
#[cfg(test)]
mod tests;

use std::time::Duration;

use vivace_api::status::Problem;
use vivace_ledger::{Loss, PartitionState};
use vivace_model::{UnixNanos, counted, go_duration};
use vivace_query::rfc_3339;

use self::lists::{list, partition_list};
use super::LOSS_SHOWN_FOR;
use super::inputs::Inputs;
use super::log_state::LogState;
use super::process_report::ProcessReport;
use super::sources::{SETTING, Unreachable};

/// All problems. Likely causes come before their effects.
pub(super) fn find(inputs: &Inputs) -> Vec<Problem> {
    let mut problems = Vec::new();
    problems.extend(unreachable_processes(&inputs.unreachable));
    problems.extend(unreachable_queriers(&inputs.unreachable_queriers, inputs.queriers));
    problems.extend(faults::describe(&inputs.processes).map(|(check, message)| Problem::new(check, message)));
    problems.extend(unowned_partitions(&inputs.log, &inputs.processes));
    problems.extend(stalled_partitions(&inputs.log));
    problems.extend(passed_partitions(&inputs.log, &inputs.states));
    problems.extend(lost_spans(&inputs.states, inputs.now));
    problems.extend(quarantined_records(&inputs.states, inputs.now));
    problems.extend(inputs.holds.iter().map(|hold| Problem::new("retention", hold.clone())));
    problems
}

fn unreachable_processes(unreachable: &[Unreachable]) -> Option<Problem> {
    let message = format!(
        "No answer from {}. Check that each runs, can be reached, and has the same settings of TLS and access. If one \
         was removed on purpose, take it out of {SETTING}.",
        list(unreachable)?
    );
    Some(Problem::new("process", message))
}

fn unreachable_queriers(unreachable: &[Unreachable], queriers: usize) -> Option<Problem> {
    let names = list(unreachable)?;
    let effect = if unreachable.len() == queriers {
        "Queries fail".to_owned()
    } else {
        format!("Queries have only {} of {queriers} queriers", queriers - unreachable.len())
    };

    let message = format!(
        "{effect}. No answer from {names}. Start the queriers, or correct VIVACE_QUERY_FRONTEND_QUERIERS."
    );
    Some(Problem::new("queriers", message))
}

fn unowned_partitions(log: &LogState, processes: &[ProcessReport]) -> Option<Problem> {
    if processes.iter().any(|process| process.has_new_ingester) {
        return None;
    }

    let partitions = 0..log.watermarks.len() as u32;
    let Some(owners) = &log.owners else {
        let message =
            "The log does not say who owns the partitions. Check that it is up, and that ingesters run.";
        let is_explained =
            processes.iter().flat_map(|process| &process.faults).any(|fault| fault.check == "log");
        return (!is_explained).then(|| Problem::new("partitions", message.to_owned()));
    };
    let unowned = partitions.filter(|partition| !owners.contains_key(partition)).count();

    let message = format!(
        "No ingester is known for {}. Spans wait in the log, and are lost when its retention ends. Start an ingester, \
         or see in its log why it does not join its group.",
        counted(unowned, "partition")
    );
    (unowned > 0).then(|| Problem::new("partitions", message))
}

fn stalled_partitions(log: &LogState) -> Option<Problem> {
    let longest_wait = log.overdue.values().max()?;
    let message = format!(
        "Spans of {} have waited in the log for up to {} without being stored. Unless ingesters have just \
         returned, they are gone, stuck or too slow: read their logs, or add some. Raise the topic's retention if the \
         spans may outlast it.",
        partition_list(log.overdue.keys().copied().collect())?,
        go_duration(Duration::from_secs(longest_wait.as_secs()))
    );
    Some(Problem::new("partitions", message))
}

/// Losses that no ingester has recorded yet. With an owner, the ledger may only be newer than the one that was read.
fn passed_partitions(log: &LogState, states: &[PartitionState]) -> Option<Problem> {
    let owners = log.owners.as_ref()?;
    let passed = states.iter().filter(|state| {
        let in_log = log.watermarks.get(state.partition().0 as usize).copied().flatten();
        !owners.contains_key(&state.partition().0)
            && in_log.is_some_and(|offsets| offsets.start > state.end())
    });

    let message = format!(
        "Acknowledged spans of {} are lost: the log dropped them while no ingester ran. Start an ingester before more \
         are lost.",
        partition_list(passed.map(|state| state.partition().0).collect())?
    );
    Some(Problem::new("losses", message))
}

fn lost_spans(states: &[PartitionState], now: UnixNanos) -> Option<Problem> {
    let losses = RecentLosses::find(states, now, |loss| !loss.is_quarantine())?;
    let message = format!(
        "Acknowledged spans of {} that arrived {} are lost: the log dropped or damaged them before they were stored, or \
         the bucket was emptied. `vivace audit` and the ingester's log say which. If the bucket was emptied, restore a backup. \
         Otherwise, check the topic's retention and replicas, or the disk. A loss is shown for a day.",
        losses.partitions, losses.arrival
    );
    Some(Problem::new("losses", message))
}

fn quarantined_records(states: &[PartitionState], now: UnixNanos) -> Option<Problem> {
    let losses = RecentLosses::find(states, now, Loss::is_quarantine)?;
    let message = format!(
        "Records of {} that arrived {} could not be stored, and are quarantined. `vivace audit` names them. Once the \
         cause is fixed, run `vivace replay --rejected --partition all`.",
        losses.partitions, losses.arrival
    );
    Some(Problem::new("losses", message))
}

/// The recent losses of one kind, in words.
struct RecentLosses {
    partitions: String,
    arrival: String,
}

impl RecentLosses {
    fn find(states: &[PartitionState], now: UnixNanos, is_of_kind: fn(&Loss) -> bool) -> Option<Self> {
        let losses: Vec<_> = states
            .iter()
            .flat_map(|state| state.losses().iter().map(|loss| (state.partition().0, loss)))
            .filter(|(_, loss)| is_of_kind(loss) && now.since(loss.noticed()) < LOSS_SHOWN_FOR)
            .collect();

        let start = losses.iter().map(|(_, loss)| loss.arrival.start).min()?;
        let end = losses.iter().map(|(_, loss)| loss.arrival.end).max()?.after(Duration::from_secs(1));

        let arrival = match start.as_secs() {
            0 => format!("before {}", whole_seconds(end)),
            _ => format!("between {} and {}", whole_seconds(start), whole_seconds(end)),
        };
        Some(Self {
            partitions: partition_list(losses.iter().map(|(partition, _)| *partition).collect())?,
            arrival,
        })
    }
}

fn whole_seconds(time: UnixNanos) -> String {
    rfc_3339(UnixNanos::from_secs(time.as_secs()))
}
