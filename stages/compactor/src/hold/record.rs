//! The two files of holds in the store. Compactors write the record, and operators the confirmation.
//! Both are in `compactor/`.
//! Guarantee: a damaged file can begin a hold, but never ends one early.

use std::collections::BTreeMap;

use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_disk::HOLD_TIME;
use vivace_ledger::{RETENTION_CONFIRMATION_FILE, RETENTION_FILE};
use vivace_model::duration_text::format_duration;
use vivace_model::{Limits, RetentionLimits, TenantId, UnixNanos, checked_json, counted};

/// The retentions that compactors have last seen, and those of them that they do not apply yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) retentions: Retentions,
    /// The holds in which spans wait. Operators are told of these.
    pub(super) holds: BTreeMap<TenantId, Hold>,
    /// The holds in which no span is known to wait yet. Such spans may still be in the log, or be imported later.
    #[serde(default)]
    pub(super) empty_holds: ByTenant<Option<Hold>>,
    /// It stands in for a damaged file, which must be replaced.
    #[serde(skip)]
    pub(super) is_damaged: bool,
}

/// A value for every tenant.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct ByTenant<T> {
    pub(super) others: T,
    /// The tenants whose value differs.
    pub(super) tenants: BTreeMap<TenantId, T>,
}

/// The retentions of all tenants.
pub(super) type Retentions = ByTenant<RetentionLimits>;

/// A tenant. `None` stands for all tenants that are not named.
pub(super) type Scope<'a> = Option<&'a TenantId>;

/// The wait of one tenant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Hold {
    /// The retention that stays in force. If none is known, as after a restore, nothing expires.
    pub(super) previous: Option<RetentionLimits>,
    pub(super) until: UnixNanos,
    /// The spans that waited when it was first reported.
    pub(super) spans: u64,
}

/// The retentions that an operator has confirmed.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Confirmation {
    pub(super) at: UnixNanos,
    pub(super) retentions: Retentions,
}

impl Record {
    pub(super) async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        // The damaged file may have kept traces for ever, so every other retention counts as shorter.
        let for_ever = Self { is_damaged: true, ..Self::default() };
        read(store, RETENTION_FILE, Some(for_ever)).await
    }

    pub(super) async fn write(&self, store: &dyn ObjectStore) -> Result<()> {
        store.put(&Path::from(RETENTION_FILE), encode(self).into()).await.map(drop)
    }

    /// The retention that a tenant's blocks have been under so far, if that is known.
    pub(super) fn applied(&self, scope: Scope<'_>) -> Option<&RetentionLimits> {
        match self.hold(scope) {
            Some(hold) => hold.previous.as_ref(),
            None => Some(self.retentions.get(scope)),
        }
    }

    pub(super) fn hold(&self, scope: Scope<'_>) -> Option<&Hold> {
        scope.and_then(|tenant| self.holds.get(tenant)).or(self.empty_holds.get(scope).as_ref())
    }

    pub(super) fn has_holds(&self) -> bool {
        !self.holds.is_empty() || self.has_empty_holds()
    }

    pub(super) fn has_empty_holds(&self) -> bool {
        self.empty_holds != ByTenant::default()
    }
}

impl<T> ByTenant<T> {
    pub(super) fn of(&self, tenant: &TenantId) -> &T {
        self.get(Some(tenant))
    }

    pub(super) fn get(&self, scope: Scope<'_>) -> &T {
        scope.and_then(|tenant| self.tenants.get(tenant)).unwrap_or(&self.others)
    }
}

impl Retentions {
    pub(super) fn new(limits: &Limits) -> Self {
        let others = limits.others().retention.clone();
        let differing = limits.tenants().iter().filter(|(_, own)| own.retention != others);
        let tenants = differing.map(|(tenant, own)| (tenant.clone(), own.retention.clone())).collect();
        Self { others, tenants }
    }
}

impl Hold {
    /// The message of the log and the status.
    pub(super) fn describe(&self, tenant: &TenantId, retention: &RetentionLimits) -> String {
        let keep = format_duration(retention.keep);
        let (cause, undo) = match self.previous.as_ref().filter(|previous| !previous.keep.is_zero()) {
            None => (format!("The retention of {keep}"), "raise the retention".to_owned()),
            Some(previous) if previous.keep <= retention.keep => {
                ("The new retention of errors, slow or matching traces".to_owned(), "set it back".to_owned())
            }
            Some(previous) => (
                format!("The new retention of {keep}"),
                format!("set it back to {}", format_duration(previous.keep)),
            ),
        };

        let spans = counted(self.spans, "span");
        let seconds = self.until.as_secs().cast_signed();
        let until = jiff::Timestamp::from_second(seconds).unwrap_or(jiff::Timestamp::MAX);
        format!(
            "{cause} expires traces of tenant {tenant}, up to {spans}. Their deletion is held until {until}. \
             To keep them, {undo}. To delete them now, run `vivace retention --confirm`."
        )
    }
}

impl Confirmation {
    pub(super) async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        read(store, RETENTION_CONFIRMATION_FILE, None).await
    }

    pub(super) async fn write(&self, store: &dyn ObjectStore) -> Result<()> {
        store.put(&Path::from(RETENTION_CONFIRMATION_FILE), encode(self).into()).await.map(drop)
    }

    pub(super) async fn delete(store: &dyn ObjectStore) -> Result<()> {
        store.delete(&Path::from(RETENTION_CONFIRMATION_FILE)).await
    }

    /// Whether it is recent, and names the tenant's retention in `retentions`.
    pub(super) fn covers(&self, scope: Scope<'_>, retentions: &Retentions, now: UnixNanos) -> bool {
        now.since(self.at) < HOLD_TIME && self.retentions.get(scope) == retentions.get(scope)
    }
}

async fn read<T: DeserializeOwned>(
    store: &dyn ObjectStore,
    path: &str,
    if_damaged: Option<T>,
) -> Result<Option<T>> {
    let json = match store.get(&Path::from(path)).await {
        Ok(found) => found.bytes().await?,
        Err(Error::NotFound { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let content = checked_json::from_slice(&json);
    Ok(content.inspect_err(|error| warn!(path, %error, "a damaged file is ignored")).ok().or(if_damaged))
}

fn encode(content: &impl Serialize) -> Vec<u8> {
    checked_json::to_vec(content).expect("it has only plain values")
}
