//! The largest record that a topic takes, and how to raise that.

use vivace_model::ByteSize;

/// Bytes of a record besides its value, at most: headers, its frame, and that of its batch.
pub(crate) const RECORD_OVERHEAD: u64 = 4096;

/// The size of the largest value of a record, by what limits it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordLimit {
    /// The setting of this name.
    Setting(ByteSize, &'static str),
    /// `max.message.bytes` of the topic on Kafka.
    Topic(ByteSize),
}

impl RecordLimit {
    /// The largest value that distributors write unless settings say otherwise: a prompt of 16 MiB, and its answer.
    /// Every stage that reads the topic holds a few copies of it for a moment.
    pub const SUPPORTED: ByteSize = ByteSize::mib(20);

    /// The limit of a topic with this `max.message.bytes`.
    pub(crate) const fn of_topic(batch_bytes_max: u64) -> Self {
        Self::Topic(ByteSize(batch_bytes_max.saturating_sub(RECORD_OVERHEAD)))
    }

    /// The limit by a setting for whole records.
    pub(crate) const fn of_setting(record_bytes_max: ByteSize, variable: &'static str) -> Self {
        Self::Setting(ByteSize(record_bytes_max.0.saturating_sub(RECORD_OVERHEAD)), variable)
    }

    /// The largest value, up to [`Self::SUPPORTED`].
    #[must_use]
    pub fn bytes(self) -> ByteSize {
        let (Self::Setting(bytes, _) | Self::Topic(bytes)) = self;
        bytes.min(Self::SUPPORTED)
    }

    /// What an operator can do so that the topic takes [`Self::SUPPORTED`]; none if it does.
    #[must_use]
    pub fn advice(self, topic: &str) -> Option<String> {
        let needed = Self::SUPPORTED.0 + RECORD_OVERHEAD;
        match self {
            _ if self.bytes() == Self::SUPPORTED => None,
            Self::Setting(_, variable) => Some(format!("for larger spans, raise or unset {variable}")),
            Self::Topic(_) => Some(format!(
                "for larger spans, run kafka-configs.sh --bootstrap-server BROKER --alter --topic {topic} --add-config \
                 max.message.bytes={needed}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_raises_a_topic_to_what_is_supported() {
        let advice = RecordLimit::of_topic(1_048_588).advice("spans").unwrap();
        let (_, needed) = advice.split_once("--topic spans --add-config max.message.bytes=").unwrap();
        let raised = RecordLimit::of_topic(needed.parse().unwrap());
        assert_eq!((raised.bytes(), raised.advice("spans")), (RecordLimit::SUPPORTED, None));
        assert_eq!(RecordLimit::of_topic(u64::MAX).bytes(), RecordLimit::SUPPORTED);
    }
}
