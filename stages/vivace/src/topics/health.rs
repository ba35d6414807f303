//! What the state of the spans topic means for `vivace_log_up` and `/ready`.
//! Does not own: asking for that state; appends that fail ([`crate::monitored_log`]).

use std::io;
use std::time::Duration;

use tokio::time::Instant;
use vivace_log::{LogError, TopicStatus};
use vivace_model::causes;
use vivace_runtime::{Dependency, ReadinessCheck};

/// A distributor stays ready for so long without Kafka: the election of a leader must not stop all ingestion.
const GRACE: Duration = Duration::from_secs(10);

/// The health of the log.
#[derive(Debug)]
pub(super) struct Health {
    answers: Dependency,
    /// The check of a process that is of no use while no partition takes spans.
    intake: Option<ReadinessCheck>,
    usable_at: Instant,
}

impl Health {
    pub(super) fn new(answers: Dependency, intake: Option<ReadinessCheck>) -> Self {
        Self { answers, intake, usable_at: Instant::now() }
    }

    pub(super) fn note(&mut self, topic: &str, status: &Result<TopicStatus, LogError>) {
        let refused = |problem: String| {
            self.answers.refused(&io::Error::other(problem.clone()));
            Some(problem)
        };
        let unusable = match status {
            Ok(TopicStatus { unwritable: 0, .. }) => {
                self.answers.answered();
                None
            }
            Ok(TopicStatus { partitions, unwritable }) => {
                let problem = format!(
                    "{unwritable} of {partitions} partitions of {topic} have no leader, or too few replicas in sync"
                );
                refused(problem).filter(|_| unwritable == partitions)
            }
            Err(LogError::TopicMissing(_)) => {
                refused(format!("topic {topic} does not exist any more, see docs/guides/troubleshooting.md"))
            }
            Err(error) => {
                self.answers.failed(error);
                Some(causes(error))
            }
        };
        let Some(intake) = &self.intake else { return };
        // The embedded log does not recover.
        let is_final = matches!(status, Err(LogError::Storage { .. }));
        match unusable {
            Some(problem) if is_final || self.usable_at.elapsed() >= GRACE => intake.not_ready(problem),
            Some(_) => {}
            None => {
                self.usable_at = Instant::now();
                intake.ready();
            }
        }
    }
}
