//! Names topics that are less safe than they should be: in the log, on `/ready?detail` and by a metric.
//! Does not own: which settings of Kafka are weak (`vivace_log`).

use std::collections::{BTreeMap, BTreeSet};

use tracing::warn;
use vivace_log::{Log, TopicSpec, TopicsConfig, Weakness};
use vivace_model::causes;
use vivace_runtime::ReadinessCheck;

use super::metrics::TopicMetrics;
use super::partitions::Counts;

const PARTITIONS: &str = "partitions";

/// The weaknesses of the topics.
#[derive(Debug, Default)]
pub(super) struct WeakTopics {
    /// By topic and setting.
    known: BTreeMap<(String, &'static str), Weakness>,
    /// Topics whose settings could not be read the last time.
    unread: BTreeSet<String>,
}

/// Logs the weaknesses of the topics.
pub(crate) async fn warn_of_weaknesses(log: &dyn Log, topics: &TopicsConfig, counts: Counts) {
    WeakTopics::default().look(log, topics, counts, &TopicMetrics::default()).await;
}

impl WeakTopics {
    /// Looks at the topics again, and logs what is new.
    pub(super) async fn look(
        &mut self,
        log: &dyn Log,
        topics: &TopicsConfig,
        counts: Counts,
        metrics: &TopicMetrics,
    ) {
        let [spans, ledger, owners, rejected, usage] = topics.specs();
        let mut now = BTreeMap::new();
        for spec in [&spans, &rejected] {
            let found = self.settings(log, spec).await;
            now.extend(found.into_iter().map(|weak| ((spec.name.clone(), weak.setting), weak)));
        }
        // These have no spans, and what they lose is written again. But the stages need them while a broker is down.
        for spec in [&ledger, &owners, &usage] {
            let found =
                self.settings(log, spec).await.into_iter().find(|weak| weak.setting == Weakness::REPLICAS);
            now.extend(found.map(|weak| ((spec.name.clone(), weak.setting), weak)));
        }
        for (topic, found, expected) in
            [(spans.name, counts.spans, spans.partitions), (ledger.name, counts.ledger, counts.spans)]
        {
            if found < expected {
                let risk =
                    "only these are written to; VIVACE_TOPICS_GROW=true adds the partitions that are lacking";
                let weak = Weakness {
                    setting: PARTITIONS,
                    found: found.to_string(),
                    expected: expected.to_string(),
                    risk,
                };
                now.insert((topic, PARTITIONS), weak);
            }
        }
        let labels = |(topic, setting): &(String, &str)| {
            [("topic", topic.clone()), ("setting", (*setting).to_owned())]
        };
        for mended in self.known.keys().filter(|key| !now.contains_key(key)) {
            metrics.weak.remove(&labels(mended));
        }
        for (key, weak) in now.iter().filter(|(key, _)| !self.known.contains_key(key)) {
            warn!(topic = key.0, "the topic has {weak}; see docs/reference/kafka.md");
            metrics.weak.get_or_create(&labels(key)).set(1);
        }
        self.known = now;
    }

    /// The weak settings of a topic. If they cannot be read, those that are known.
    async fn settings(&mut self, log: &dyn Log, spec: &TopicSpec) -> Vec<Weakness> {
        match log.weaknesses(spec).await {
            Ok(found) => {
                self.unread.remove(&spec.name);
                found
            }
            Err(error) => {
                if self.unread.insert(spec.name.clone()) {
                    warn!(
                        topic = spec.name,
                        error = causes(&error),
                        "the settings of the topic were not checked"
                    );
                }
                // Too few replicas would have been reported without the settings.
                let known = self.known.iter().filter(|((topic, setting), _)| {
                    *topic == spec.name && ![PARTITIONS, Weakness::REPLICAS].contains(setting)
                });
                known.map(|(_, weak)| weak.clone()).collect()
            }
        }
    }

    pub(super) fn report_to(&self, check: &ReadinessCheck) {
        let mut topics_by_weakness = BTreeMap::<_, Vec<_>>::new();
        for ((topic, _), weak) in &self.known {
            topics_by_weakness.entry(weak.to_string()).or_default().push(topic.as_str());
        }

        let sentences = topics_by_weakness.iter().map(|(weak, topics)| match topics[..] {
            [topic] => format!("{topic} has {weak}"),
            _ => format!("{} have {weak}", topics.join(", ")),
        });
        let lines: Vec<_> = sentences.collect();
        if lines.is_empty() { check.ready() } else { check.not_ready(lines.join("; ")) }
    }
}
