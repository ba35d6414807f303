//! Opens the object store for the dry run of a stage.

use std::sync::Arc;

use anyhow::Result;
use object_store::ObjectStore;
use object_store::memory::InMemory;
use tracing::warn;
use vivace_model::causes;

use crate::settings::ProcessConfig;

/// The store for a dry run. That also checks settings before the first start, so a missing folder counts as empty.
pub(super) fn open_for_dry_run(process: &ProcessConfig) -> Result<Arc<dyn ObjectStore>> {
    let ProcessConfig { storage_url, data_dir, .. } = process;
    if let Err(error) = vivace_storage::base(storage_url, data_dir) {
        warn!(error = causes(&error), "the dry run takes the store as empty");
        return Ok(Arc::new(InMemory::new()));
    }
    Ok(vivace_storage::open(storage_url, data_dir)?)
}
