//! Ingests rejected records again after a fix, for `vivace replay --rejected`.
//! Owns: which records of the topic of rejected records are appended again, and the marks that note them.
//! Does not own: why they were quarantined, and ingesting them (the ingester).
//! Guarantee: a record is marked only once it is durable on the topic of spans. If the process stops between the two
//! appends, the record is appended again next time; merges drop the duplicate spans.

use std::collections::HashSet;

use bytes::Bytes;
use futures::future::BoxFuture;
use tracing::info;
use vivace_block_builder::{BlockBuilder, REJECTED_PARTITION, RangeReader};
use vivace_log::{NewRecord, Record};
use vivace_model::{Offset, Partition, TenantId};

use crate::replay::{ReplayError, Replayer};

/// Header of a mark: identifies the record that was ingested again.
pub(crate) const MARK_HEADER: &str = "readmitted";

/// Result for the records of the topic of rejected records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readmitted {
    /// Partition and offset of the records that were appended again, or would be.
    pub readmitted: Vec<(Partition, Offset)>,
    /// Records that were ingested again earlier.
    pub before: u64,
    /// Records that were too large for the topic of rejected records: only the topic of spans may still have them.
    pub without_value: Vec<(Partition, Offset)>,
}

impl Replayer {
    /// Appends the rejected records of a partition, or of all, to the topic of spans again, each once.
    ///
    /// # Errors
    /// [`ReplayError::Log`]; records appended before the error are marked.
    pub fn readmit(
        &self,
        partition: Option<Partition>,
        dry_run: bool,
    ) -> BoxFuture<'_, Result<Readmitted, ReplayError>> {
        Box::pin(async move {
            let (builder, bytes_max) = (&*self.builder, self.limits.fetch_bytes_max.as_usize());
            let mut marks = HashSet::new();
            let mut records = Rejections::open(builder, bytes_max).await?;
            while let Some(record) = records.next().await? {
                marks.extend(record.header(MARK_HEADER).map(<[u8]>::to_vec));
            }
            let mut done = Readmitted::default();
            let mut seen = HashSet::new();
            let mut records = Rejections::open(builder, bytes_max).await?;
            while let Some(record) = records.next().await? {
                let Some(origin) = origin(&builder.topics.spans, &record) else { continue };
                if partition.is_some_and(|only| only != origin.partition) || !seen.insert(origin.mark.clone())
                {
                    continue;
                }
                let place = (origin.partition, origin.offset);
                if marks.contains(origin.mark.as_bytes()) {
                    done.before += 1;
                } else if record.value.is_empty() {
                    done.without_value.push(place);
                } else {
                    if !dry_run {
                        append(builder, &origin, &record).await?;
                    }
                    done.readmitted.push(place);
                }
            }
            Ok(done)
        })
    }
}

/// Origin of a rejected record.
pub(crate) struct Origin {
    partition: Partition,
    offset: Offset,
    pub(crate) mark: String,
}

/// The origin of a record, unless it is a mark. The checksum distinguishes records of a recreated topic, whose offsets
/// repeat.
pub(crate) fn origin(spans_topic: &str, record: &Record) -> Option<Origin> {
    let text = |name| record.header(name).and_then(|value| std::str::from_utf8(value).ok());
    if text("topic")? != spans_topic {
        return None;
    }
    let partition = Partition(text("partition")?.parse().ok()?);
    let offset = Offset(text("offset")?.parse().ok()?);
    let mark = format!("{partition}/{offset}/{:08x}", crc32c::crc32c(&record.value));
    Some(Origin { partition, offset, mark })
}

async fn append(builder: &BlockBuilder, origin: &Origin, record: &Record) -> Result<(), ReplayError> {
    let failed = |action| move |source| ReplayError::Log { action, source };
    let tenant = record.header(TenantId::HEADER).filter(|tenant| !tenant.is_empty());
    let tenant = tenant.map(|tenant| (TenantId::HEADER.to_owned(), Bytes::copy_from_slice(tenant)));
    // The sharding of the record is unknown, so its traces are searched in all partitions.
    let again = NewRecord {
        partition: origin.partition,
        key: None,
        headers: tenant.into_iter().collect(),
        value: record.value.clone(),
    };
    let offsets = builder.log().append(&builder.topics.spans, vec![again]).await;
    let offsets = offsets.map_err(failed("append a rejected record to the topic of spans"))?;
    let mark = NewRecord {
        partition: REJECTED_PARTITION,
        key: None,
        headers: vec![(MARK_HEADER.to_owned(), Bytes::from(origin.mark.clone().into_bytes()))],
        value: Bytes::new(),
    };
    let marked = builder.log().append(&builder.topics.rejected, vec![mark]).await;
    marked.map_err(failed("mark a rejected record as ingested again"))?;
    let Origin { partition, offset, .. } = origin;
    info!(%partition, %offset, now = ?offsets, "rejected record ingested again");
    Ok(())
}

/// Reads the records that the topic of rejected records has now.
struct Rejections {
    reader: RangeReader,
    bytes_max: usize,
    records: std::vec::IntoIter<Record>,
}

impl Rejections {
    async fn open(builder: &BlockBuilder, bytes_max: usize) -> Result<Self, ReplayError> {
        let failed = |action| move |source| ReplayError::Log { action, source };
        let topic = &builder.topics.rejected;
        let held = builder.log().watermarks(topic, REJECTED_PARTITION).await;
        let held = held.map_err(failed("ask for the rejected records"))?;
        let reader = RangeReader::open(builder.log(), topic, REJECTED_PARTITION, held).await;
        let reader = reader.map_err(failed("read the rejected records"))?;
        Ok(Self { reader, bytes_max, records: Vec::new().into_iter() })
    }

    /// The next record, in order, up to the end at the time of opening.
    async fn next(&mut self) -> Result<Option<Record>, ReplayError> {
        let failed = |source| ReplayError::Log { action: "read the rejected records", source };
        if self.records.as_slice().is_empty() {
            self.records =
                self.reader.next(self.bytes_max).await.map_err(failed)?.unwrap_or_default().into_iter();
        }
        Ok(self.records.next())
    }
}
