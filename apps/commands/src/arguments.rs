//! Reads the arguments that several commands have.

use std::time::Duration;

use anyhow::{Context, Result};
use vivace_model::{Clock, SystemClock, TenantId, UnixNanos};

pub(crate) fn ago(since: Duration) -> UnixNanos {
    let nanos = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
    UnixNanos(SystemClock.now().0.saturating_sub(nanos))
}

pub(crate) fn tenant(text: Option<&String>) -> Result<Option<TenantId>> {
    text.map(|text| text.parse().with_context(|| format!("{text} is not a valid tenant name"))).transpose()
}
