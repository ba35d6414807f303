//! Deliberate bugs, to check that the simulation detects them.

use std::sync::Arc;

use async_trait::async_trait;
use vivace_log::{Log, LogError, Reader, Record};
use vivace_model::{Offset, Partition};

/// The bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sabotage {
    /// The log sometimes skips a record.
    LogSkipsRecords,
    /// The store ignores the conditions of ledger entries, but the writers' check does not find that out.
    StoreCheckAlwaysPasses,
    /// Ingesters return no spans.
    IngestersForget,
    /// If the next record of an ingester was deleted from the log, it silently continues with the first existing one.
    IngestersSkipDeleted,
    /// The same for queriers.
    ReadersSkipDeleted,
    /// The log sometimes skips a record, but only for replays, and the operator lets them abandon any block.
    ReplaysSkipRecords,
    /// A redaction reports success without removing the trace.
    RedactionsMiss,
    /// A redaction removes one trace too many.
    RedactionsGoTooFar,
    /// The clocks of compactors are a day ahead and trusted by the operator, and so is the timestamp in the name of a
    /// file: uploads in progress look like orphans.
    TomorrowIsNow,
    /// The store reports every file as new.
    StoreForgetsAge,
    /// Catalogs of counts forget that blocks have spans beyond the watermark.
    CountsSkipSpans,
}

impl Sabotage {
    /// Whether it only matters if the log loses records.
    pub(crate) const fn needs_losses(self) -> bool {
        matches!(self, Self::IngestersSkipDeleted | Self::ReadersSkipDeleted)
    }

    /// Whether it only matters if blocks are rebuilt.
    pub(crate) const fn needs_replays(self) -> bool {
        matches!(self, Self::ReplaysSkipRecords)
    }

    /// Whether it only matters if traces are removed.
    pub(crate) const fn needs_redactions(self) -> bool {
        matches!(self, Self::RedactionsMiss | Self::RedactionsGoTooFar)
    }

    /// Whether it only matters if compactors run.
    pub(crate) const fn needs_compactors(self) -> bool {
        matches!(
            self,
            Self::StoreCheckAlwaysPasses
                | Self::TomorrowIsNow
                | Self::StoreForgetsAge
                | Self::CountsSkipSpans
        )
    }

    /// Whether it affects readers with this purpose.
    pub(crate) const fn strikes(self, reader: Reads) -> bool {
        match self {
            Self::LogSkipsRecords | Self::IngestersSkipDeleted => matches!(reader, Reads::Ingester),
            Self::ReadersSkipDeleted => matches!(reader, Reads::Querier),
            Self::ReplaysSkipRecords => matches!(reader, Reads::Replay),
            Self::StoreCheckAlwaysPasses
            | Self::IngestersForget
            | Self::RedactionsMiss
            | Self::RedactionsGoTooFar
            | Self::TomorrowIsNow
            | Self::StoreForgetsAge
            | Self::CountsSkipSpans => false,
        }
    }
}

/// The purpose of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    /// To ingest.
    Ingester,
    /// To answer a query.
    Querier,
    /// To replay.
    Replay,
}

/// Skips every twentieth record.
#[derive(Debug)]
pub(crate) struct SkippingReader(pub(crate) Box<dyn Reader>);

#[async_trait]
impl Reader for SkippingReader {
    fn position(&self) -> Offset {
        self.0.position()
    }

    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        let mut records = self.0.next(bytes_max).await?;
        records.retain(|record| record.offset.0 % 20 != 19);
        Ok(records)
    }
}

/// Continues with the first existing record if the next one was deleted.
#[derive(Debug)]
pub(crate) struct ResettingReader {
    pub(crate) reader: Box<dyn Reader>,
    pub(crate) log: Arc<dyn Log>,
    pub(crate) topic: String,
    pub(crate) partition: Partition,
}

#[async_trait]
impl Reader for ResettingReader {
    fn position(&self) -> Offset {
        self.reader.position()
    }

    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        match self.reader.next(bytes_max).await {
            Err(LogError::OffsetOutOfRange { watermarks, .. }) => {
                self.reader = self.log.read(&self.topic, self.partition, watermarks.start).await?;
                self.reader.next(bytes_max).await
            }
            read => read,
        }
    }
}
