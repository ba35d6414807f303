//! Memoises what an analysis has learned from the spans of a caller. It is a cache, so any memo may be gone.
//! Guarantee: a caller gets only the memos of callers with the same tenants and the same mask.

use std::sync::Arc;

use tokio::sync::MutexGuard;
use vivace_compute::TenantContext;
use xxhash_rust::xxh3::xxh3_64;

use crate::view::repairs::repairs;
use crate::{Caller, Engine, QueryError};

impl Engine {
    /// What [`Self::keep_memo`] has got under this name.
    pub async fn memo(&self, caller: &Caller, name: &str) -> Result<Option<Arc<str>>, QueryError> {
        Ok(self.memos.get(&key(caller, name)?).await)
    }

    /// Memos never expire, so the name of one that may get stale must contain the time.
    pub async fn keep_memo(&self, caller: &Caller, name: &str, memo: &str) -> Result<(), QueryError> {
        self.memos.insert(key(caller, name)?, memo.into()).await;
        Ok(())
    }

    /// Waits until no other caller works on the memos of this name. Never take a second turn while holding one.
    /// Work with priority does not wait, and gets none.
    pub async fn memo_turn(
        &self,
        caller: &Caller,
        name: &str,
    ) -> Result<Option<MutexGuard<'_, ()>>, QueryError> {
        if TenantContext::current().has_priority() {
            return Ok(None);
        }

        let hash = xxh3_64(key(caller, name)?.as_bytes()) as usize;
        Ok(Some(self.memo_turns[hash % self.memo_turns.len()].lock().await))
    }

    /// A number for the names of memos, which changes when some of the caller's spans are redacted or replayed.
    pub fn repairs_fingerprint(&self, caller: &Caller) -> Result<u64, QueryError> {
        let view = self.views.current()?;
        let all: Vec<_> = caller.tenants().iter().map(|tenant| repairs(&view, tenant)).collect();
        Ok(xxh3_64(format!("{all:?}").as_bytes()))
    }
}

fn key(caller: &Caller, name: &str) -> Result<String, QueryError> {
    let mask = caller.restrict_filter(None)?.text;
    Ok(format!("{:?} {mask:?} {name}", caller.tenants()))
}
