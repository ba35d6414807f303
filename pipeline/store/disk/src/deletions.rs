//! Records whose traces the limit has deleted since the start, for the log and the status.

use std::collections::BTreeMap;

use tracing::{info, warn};
use vivace_api::status::{Deletions, TenantDeletions};
use vivace_model::{TenantId, UnixNanos};

use crate::eviction::{Stored, end_of};

/// Most tenants that the status names: those that have lost traces last.
const TENANTS_MAX: usize = 20;

/// Logs and counts blocks that have left the ledger.
pub(crate) fn add(deletions: &mut Deletions, expired: &[Stored], now: UnixNanos) {
    let mut by_tenant: BTreeMap<&TenantId, Vec<&Stored>> = BTreeMap::new();
    for stored in expired {
        by_tenant.entry(&stored.block.tenant).or_default().push(stored);
    }

    for (tenant, blocks) in by_tenant {
        let spans: u64 = blocks.iter().map(|stored| stored.block.rows).sum();
        let imports = blocks.iter().filter(|stored| stored.is_new_import);
        let imported_spans: u64 = imports.map(|stored| stored.block.rows).sum();
        let newest = blocks.iter().map(|stored| end_of(&stored.block)).max().unwrap_or_default();

        if imported_spans > 0 {
            warn!(%tenant, spans = imported_spans, "deleted old spans on their arrival: VIVACE_DISK_LIMIT has room only for newer ones");
        }
        if spans > imported_spans {
            info!(%tenant, spans = spans - imported_spans, "deleted the oldest traces of the largest tenant, to stay within VIVACE_DISK_LIMIT");
        }

        let mut total = TenantDeletions {
            tenant: tenant.to_string(),
            spans,
            imported_spans,
            newest_unix_ms: newest.as_millis(),
            at_unix_ms: now.as_millis(),
        };
        for earlier in deletions.0.extract_if(.., |earlier| earlier.tenant == tenant.as_str()) {
            total.spans += earlier.spans;
            total.imported_spans += earlier.imported_spans;
            total.newest_unix_ms = total.newest_unix_ms.max(earlier.newest_unix_ms);
        }
        deletions.0.insert(0, total);
        deletions.0.truncate(TENANTS_MAX);
    }
}
