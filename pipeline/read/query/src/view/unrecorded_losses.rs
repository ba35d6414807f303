//! Finds records that the log has deleted before any ingester stored them.
//! An ingester records such a loss in the ledger when it starts. Until one does, queries have to skip the offsets.
//! Owns: telling a loss from a View that is too old. Does not own: which answers warn (`missing_spans`).

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{debug, warn};
use vivace_ledger::{LedgerError, PartitionState, ViewKeeper};
use vivace_log::SharedLog;
use vivace_model::scan::TimeRange;
use vivace_model::{Clock, OffsetRange, Partition, UnixNanos};

/// The losses that queries have met, at most one for each partition.
#[derive(Debug)]
pub(crate) struct UnrecordedLosses {
    log: SharedLog,
    clock: Arc<dyn Clock>,
    found: Mutex<BTreeMap<Partition, UnrecordedLoss>>,
}

/// The records between the end of a partition's ledger and the start of its log.
#[derive(Clone, Debug)]
pub(crate) struct UnrecordedLoss {
    incarnation: u32,
    pub(crate) offsets: OffsetRange,
    /// From the last stored record until the loss was found, as in the ledger.
    pub(crate) arrival: TimeRange,
    /// When it was first found. Kafka deletes further records all the time, and each time `arrival` grows.
    pub(crate) first_found: UnixNanos,
}

impl UnrecordedLosses {
    pub(crate) fn new(log: SharedLog, clock: Arc<dyn Clock>) -> Self {
        Self { log, clock, found: Mutex::default() }
    }

    /// The loss that follows the blocks of this state. It ends when an ingester moves the end of the ledger.
    pub(crate) fn after(&self, state: &PartitionState) -> Option<UnrecordedLoss> {
        let found = self.found.lock();
        let loss = found.get(&state.partition())?;
        (loss.incarnation == state.incarnation() && loss.offsets.start == state.end()).then(|| loss.clone())
    }

    /// Compares the start of the log with the end of the ledger, and remembers a gap between them.
    pub(super) async fn check(&self, keeper: &ViewKeeper, known: &PartitionState) -> Result<(), LedgerError> {
        let partition = known.partition();
        let log_start = match self.log.watermarks(known.topic(), partition).await {
            Ok(offsets) if offsets.start > known.end() => offsets.start,
            Ok(_) => return Ok(()),
            // The next job asks the log, too, and fails the query if it is down.
            Err(error) => {
                debug!(%partition, %error, "failed to read the start of the log");
                return Ok(());
            }
        };

        // The log may delete records as soon as they are stored. So only a later read of the ledger proves a loss.
        let state = keeper.refresh(partition).await?;
        let is_known = self.after(&state).is_some_and(|loss| loss.offsets.end >= log_start);
        if state.incarnation() != known.incarnation() || state.end() >= log_start || is_known {
            return Ok(());
        }

        let offsets = OffsetRange::new(state.end(), log_start);
        warn!(%partition, %offsets, "records were deleted from the topic before they were stored; queries answer without them");

        let now = self.clock.now();
        let last_stored = state.last().map_or(UnixNanos(0), |record| record.timestamp.min(now));
        let first_found = self.after(&state).map_or(now, |earlier| earlier.first_found);
        let loss = UnrecordedLoss {
            incarnation: state.incarnation(),
            offsets,
            arrival: last_stored..now,
            first_found,
        };
        self.found.lock().insert(partition, loss);
        Ok(())
    }
}
