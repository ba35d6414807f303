//! Keeps what an analysis has learned from the spans of a caller. Memos share the cache of results, so any may be gone.
//! Guarantee: a caller gets only the memos of callers with the same tenants and the same mask.

use bytes::Bytes;

use crate::cache::CacheKey;
use crate::{Caller, Engine, QueryError};

impl Engine {
    /// What [`Self::keep_memo`] has got under this name.
    pub async fn memo(&self, caller: &Caller, name: &str) -> Result<Option<Bytes>, QueryError> {
        Ok(self.cache.memo(&key(caller, name)?).await)
    }

    /// Memos never expire, so the name of one that may get stale must contain the time.
    pub async fn keep_memo(&self, caller: &Caller, name: &str, memo: Bytes) -> Result<(), QueryError> {
        self.cache.insert_memo(&key(caller, name)?, memo).await;
        Ok(())
    }
}

fn key(caller: &Caller, name: &str) -> Result<CacheKey, QueryError> {
    let mask = caller.restrict_filter(None)?.text;
    Ok(CacheKey::of_memo(&format!("{:?} {mask:?} {name}", caller.tenants())))
}
