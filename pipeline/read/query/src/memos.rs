//! Keeps what an analysis has learned from the spans of a caller. It is a cache, so any memo may be gone.
//! Guarantee: a caller gets only the memos of callers with the same tenants and the same mask.

use std::sync::Arc;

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
}

fn key(caller: &Caller, name: &str) -> Result<String, QueryError> {
    let mask = caller.restrict_filter(None)?.text;
    Ok(format!("{:?} {mask:?} {name}", caller.tenants()))
}
