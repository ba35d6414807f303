//! The answer of a trace job: encoded spans within a byte limit, streamed in parts.

use std::sync::Arc;

use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::{StreamExt, stream};
use tonic::Status;
use vivace_block::BlockError;
use vivace_memory::{Governor, MemoryExhausted, Part, Permit};
use vivace_model::Offset;
use vivace_proto::internal::{JobMetrics, PartStream, TraceJobPart};
use vivace_proto::parts::PART_BYTES_MAX;
use vivace_spans::{Excerpt, ExcerptEncoder};

/// Encoded spans of a trace, within a byte limit.
#[derive(Debug)]
pub(crate) struct TraceAnswer {
    parts: Vec<Bytes>,
    bytes_left: usize,
    encoder: ExcerptEncoder,
    /// For recent data: complete for all records below this offset.
    pub(crate) through: Offset,
    pub(crate) metrics: JobMetrics,
    /// Memory of the parts.
    memory: Permit,
    /// Why reserving memory for the next part failed.
    pub(crate) memory_error: Option<MemoryExhausted>,
}

impl TraceAnswer {
    pub(crate) fn new(excerpt: Excerpt, bytes_max: usize, memory: &Arc<Governor>) -> Self {
        Self {
            parts: Vec::new(),
            bytes_left: bytes_max,
            encoder: ExcerptEncoder::new(excerpt),
            through: Offset::ZERO,
            metrics: JobMetrics::default(),
            memory: memory.empty(Part::Answers),
            memory_error: None,
        }
    }

    pub(crate) const fn excerpt(&self) -> Excerpt {
        self.encoder.excerpt()
    }

    /// Whether it takes no more parts.
    pub(crate) const fn has_ended(&self) -> bool {
        self.metrics.truncated || self.memory_error.is_some()
    }

    /// Encodes rows of the trace, and adds them as [`Self::push`] does. CPU-bound.
    pub(crate) fn push_rows(&mut self, batch: &RecordBatch) -> Result<bool, BlockError> {
        for slice in self.excerpt().slices(batch)? {
            let mut decoded = self.memory.split(0);
            if let Err(error) = decoded.grow(slice.decoded_bytes) {
                self.memory_error = Some(error);
                return Ok(false);
            }

            self.metrics.spans += slice.rows.num_rows() as u64;
            // Parts are no larger than the answer, so that it is truncated close to its limit.
            let parts = self.encoder.encode(slice.rows, PART_BYTES_MAX.min(self.bytes_left))?;
            drop(decoded);

            for part in parts {
                if !self.push(part) {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Adds a part and returns true if it fits. Otherwise the answer is truncated here. If memory is short,
    /// `memory_error` is set and the job fails.
    pub(crate) fn push(&mut self, part: Bytes) -> bool {
        if part.len() > self.bytes_left {
            self.metrics.truncated = true;
        }
        if self.has_ended() {
            return false;
        }

        if let Err(error) = self.memory.grow(part.len()) {
            self.memory_error = Some(error);
            return false;
        }
        self.bytes_left -= part.len();
        if !part.is_empty() {
            self.parts.push(part);
        }
        true
    }

    /// The answer as messages; `permit` is dropped with the stream.
    pub(crate) fn into_stream(self, permit: impl Send + 'static) -> PartStream<TraceJobPart> {
        let Self { mut parts, through, metrics, memory, .. } = self;
        let permits = (permit, memory);

        // The last message has the metrics, so there is one even if no span was found.
        let through_offset = through.0;
        let last = TraceJobPart {
            traces_data: parts.pop().unwrap_or_default(),
            through_offset,
            metrics: Some(metrics),
        };
        let earlier = parts.into_iter().map(move |traces_data| TraceJobPart {
            traces_data,
            through_offset,
            metrics: None,
        });

        let stream = stream::iter(earlier.chain([last])).map(move |part| {
            let _permits = &permits;
            Ok::<_, Status>(part)
        });
        stream.boxed()
    }
}

#[cfg(test)]
mod tests {
    use futures::TryStreamExt;

    use super::*;

    #[tokio::test]
    async fn only_the_last_part_has_metrics() {
        for count in [0_usize, 1, 3] {
            let mut answer = TraceAnswer::new(Excerpt::Full, 100, &Governor::unlimited());
            answer.through = Offset(7);
            for _ in 0..count {
                assert!(answer.push(Bytes::from_static(b"part")));
            }

            let parts: Vec<_> = answer.into_stream(()).try_collect().await.unwrap();
            assert_eq!(parts.len(), count.max(1));
            let (last, others) = parts.split_last().unwrap();
            assert!(last.metrics.is_some() && others.iter().all(|part| part.metrics.is_none()));
            assert!(parts.iter().all(|part| part.through_offset == 7));
        }
    }

    #[test]
    fn an_answer_beyond_the_limit_is_truncated_and_marked() {
        let mut answer = TraceAnswer::new(Excerpt::Full, 5, &Governor::unlimited());
        assert!(answer.push(Bytes::from_static(b"abc")));
        assert!(!answer.push(Bytes::from_static(b"def")));
        assert!(!answer.push(Bytes::from_static(b"g")), "nothing after a gap");
        assert!(answer.metrics.truncated);
        assert_eq!(answer.parts, [Bytes::from_static(b"abc")]);
    }

    #[test]
    fn without_memory_there_is_no_answer_and_its_memory_is_released() {
        let memory = Governor::new(vivace_memory::Shares::exact(5, &[(Part::Answers, 5, 0)]));
        let mut answer = TraceAnswer::new(Excerpt::Full, 100, &memory);
        assert!(answer.push(Bytes::from_static(b"abc")));
        assert!(!answer.push(Bytes::from_static(b"def")));
        assert!(answer.memory_error.is_some() && !answer.metrics.truncated);

        let stream = answer.into_stream(());
        assert_eq!(memory.used(Part::Answers), 3);
        drop(stream);
        assert_eq!(memory.used(Part::Answers), 0);
    }
}
