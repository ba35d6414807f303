//! The entry after which a chain has no redaction.
//! Snapshots do not have it, so a state that is read from one assumes the snapshot's own entry.

/// The number of the entry; 0 if the chain has no redaction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastRedaction(pub(super) u64);

/// A state from a snapshot equals the folded one, although it knows only an upper bound.
impl PartialEq for LastRedaction {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::EntryBody;
    use crate::testing::{block, decode, ingested, state_of};

    #[test]
    fn only_a_redaction_moves_it_and_a_snapshot_hides_none() {
        let input = block(1, 0..10);
        let redacted = EntryBody::Redacted {
            inputs: vec![input.id],
            outputs: vec![],
            removed: input.rows,
            duplicates: 0,
            reason: "asked".into(),
        };
        let entries = [ingested(vec![input], 0..10), redacted, ingested(vec![], 10..20)];
        assert_eq!([1, 2, 3].map(|count| state_of(&entries[..count]).last_redaction()), [0, 2, 2]);

        let snapshot = json!({"version": 1, "state": state_of(&entries[..2]).folded()});
        assert_eq!(decode(snapshot.to_string().as_bytes(), 100).unwrap().last_redaction(), 2);
    }
}
