//! Metrics that only a log itself can count.
//! Does not own: those of appends and reads, which its user sees, too.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use vivace_model::{TopicLabel, metrics};

metrics! {
    /// Metrics of the log.
    pub struct Metrics: "vivace_log_" {
        /// Consumer groups for which the embedded log no longer keeps records, as they had no member.
        abandoned_groups: Family<TopicLabel, Counter>,
        /// Batches of records sent to Kafka.
        appended_batches: Family<TopicLabel, Counter>,
    }
}

impl Metrics {
    pub(crate) fn group_abandoned(&self, topic: &str) {
        self.abandoned_groups.get_or_create(&TopicLabel { topic: topic.to_owned() }).inc();
    }

    pub(crate) fn count_batches(&self, topic: &str, batches: u64) {
        if batches > 0 {
            self.appended_batches.get_or_create(&TopicLabel { topic: topic.to_owned() }).inc_by(batches);
        }
    }

    #[cfg(test)]
    pub(crate) fn appended_batches(&self, topic: &str) -> u64 {
        self.appended_batches.get_or_create(&TopicLabel { topic: topic.to_owned() }).get()
    }

    #[cfg(test)]
    pub(crate) fn abandoned_groups(&self, topic: &str) -> u64 {
        self.abandoned_groups.get_or_create(&TopicLabel { topic: topic.to_owned() }).get()
    }
}
