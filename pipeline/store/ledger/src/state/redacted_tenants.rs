//! The tenants whose traces were redacted from a partition.
//! Snapshots of earlier releases lack them. Then any tenant may be among them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use vivace_model::TenantId;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct RedactedTenants {
    pub(super) known: BTreeSet<TenantId>,
    /// The tenant of some redaction is not known.
    pub(super) unknown: bool,
}

impl RedactedTenants {
    pub(super) fn is_empty(&self) -> bool {
        !self.unknown && self.known.is_empty()
    }

    pub(super) fn may_contain(&self, tenant: &TenantId) -> bool {
        self.unknown || self.known.contains(tenant)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::EntryBody;
    use crate::testing::{block, decode, ingested, state_of};

    #[test]
    fn a_snapshot_without_the_tenants_of_redactions_stands_for_all_tenants() {
        let input = block(1, 0..10);
        let (inputs, removed, tenants) =
            (vec![input.id], input.rows, [input.tenant.clone(), "other".parse().unwrap()]);
        let redacted =
            EntryBody::Redacted { inputs, outputs: vec![], removed, duplicates: 0, reason: "asked".into() };
        let mut snapshot = json!(state_of(&[ingested(vec![input], 0..10), redacted]).folded());
        let affected = |snapshot: &Value| {
            let state = decode(json!({"version": 1, "state": snapshot}).to_string().as_bytes(), 100).unwrap();
            tenants.each_ref().map(|tenant| state.may_have_redacted(tenant))
        };
        assert_eq!(affected(&snapshot), [true, false]);
        snapshot.as_object_mut().unwrap().remove("redacted_tenants");
        assert_eq!(affected(&snapshot), [true, true]);
    }
}
