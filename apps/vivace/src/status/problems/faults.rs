//! Turns the failing checks of all processes into problems.
//! Owns: which of them are the same fault, and the remedies of checks that only quote an error.

use std::collections::{BTreeSet, HashMap};

use super::lists::{list, partition_list};
use crate::status::process_report::{CLOCK, Fault, ProcessReport};

/// One fault, with all that report it.
struct Group<'a> {
    first: &'a Fault,
    /// None stands for this process.
    processes: BTreeSet<Option<&'a str>>,
    partitions: BTreeSet<u32>,
}

/// The check and the message of each distinct fault.
pub(super) fn describe(processes: &[ProcessReport]) -> impl Iterator<Item = (&str, String)> {
    let mut groups = Vec::new();
    let mut positions = HashMap::new();

    for process in processes {
        for fault in &process.faults {
            let position = *positions.entry(identity(fault)).or_insert_with(|| {
                groups.push(Group { first: fault, processes: BTreeSet::new(), partitions: BTreeSet::new() });
                groups.len() - 1
            });

            let group = &mut groups[position];
            group.processes.insert(process.name.as_deref());
            group.partitions.extend(fault.partition.as_ref().map(|(number, _)| *number));
        }
    }
    groups.into_iter().map(|group| (group.first.check.as_str(), group.into_message()))
}

/// Reports of one fault differ only in numbers: partitions, addresses, durations. Those of a dependency say how it
/// fails, and then quote the last error, which differs by chance.
fn identity(fault: &Fault) -> (&str, String) {
    let text = match (fault.check.as_str(), fault.detail.split_once(": ")) {
        ("store" | "log", Some((how, _last_error))) => how,
        _ => &fault.detail,
    };
    (&fault.check, text.replace(|character: char| character.is_ascii_digit(), ""))
}

impl Group<'_> {
    fn into_message(mut self) -> String {
        let Fault { partition, detail, .. } = self.first;
        let mut sentences = Vec::new();

        if let Some((number, state)) = partition {
            sentences.push(format!("partition {number} ({state}): {detail}"));
            self.partitions.remove(number);
        } else {
            sentences.push(detail.clone());
        }
        sentences.extend(partition_list(self.partitions).map(|others| format!("The same goes for {others}")));
        sentences.extend(remedy(self.first).map(str::to_owned));

        if self.processes.iter().any(Option::is_some) {
            let names = self.processes.iter().map(|name| name.unwrap_or("this process"));
            sentences.extend(list(names).map(|names| format!("Reported by {names}")));
        }

        let sentences: Vec<_> = sentences.iter().map(|sentence| sentence.trim_end_matches('.')).collect();
        format!("{}.", sentences.join(". "))
    }
}

/// What to do about a fault; none if its check says that itself.
fn remedy(fault: &Fault) -> Option<&'static str> {
    let state = fault.partition.as_ref().map(|(_, state)| state.as_str());

    Some(match (fault.check.as_str(), state) {
        (CLOCK, _) => {
            "Otherwise, fix the machine's time synchronisation. Until then, the stored data only grows"
        }
        (_, Some("refused")) => "`vivace audit` shows the state of the ledger",
        ("compactor", Some("working")) => "`vivace audit --deep` says what is wrong with the blocks",
        ("ingester" | "compactor" | "metrics-generator", Some(_)) => {
            "Fix the cause of that error, and the work goes on by itself"
        }
        ("store", _) => {
            "Check the bucket or data folder, the network, and the credentials with their permissions. New spans wait \
             in the log meanwhile"
        }
        ("log" | "intake" | "zone", _) => {
            "Check Kafka's brokers and the network, or the disk of a single server. Senders are told to retry meanwhile"
        }
        ("query-frontend", _) if fault.detail == "no querier found" => {
            "Start a querier, or correct VIVACE_QUERY_FRONTEND_QUERIERS"
        }
        ("metrics-generator", _) => "Read its log, and run `vivace metrics-generator status`",
        ("start" | "distributor" | "ingester" | "querier" | "query-frontend" | "compactor", _) => {
            "Read the log of the process, which names the cause"
        }
        ("overrides" | "credentials", _) => "Correct the file, which needs no restart",
        ("topics", _) if fault.detail.contains(" replicas=") => {
            "Add replicas with Kafka's `kafka-reassign-partitions.sh`. Then set `min.insync.replicas` to one less, and \
             any other named setting, with `kafka-configs.sh`"
        }
        ("topics", _) => "Change the settings of a topic with Kafka's `kafka-configs.sh`",
        ("own_traces", _) => "Check the receiver at VIVACE_TRACING_ENDPOINT",
        (check, _) if check.starts_with("topic ") => {
            "Check that the topic exists, and that its brokers answer"
        }
        _ => return None,
    })
}
