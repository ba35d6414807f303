//! Finds out whether new settings delete traces that the old ones keep.
//! Does not own: what retention and disk limit delete. `vivace retention` counts that.

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::settings::Variables;
use crate::unit::Unit;

pub(crate) const RETENTION: &str = "VIVACE_COMPACTOR_RETENTION";
const DISK_LIMIT: &str = "VIVACE_DISK_LIMIT";

/// The settings that decide which traces are deleted.
pub(crate) const DELETING_SETTINGS: [&str; 8] = [
    RETENTION,
    "VIVACE_COMPACTOR_RETENTION_ERRORS",
    "VIVACE_COMPACTOR_RETENTION_SLOW",
    "VIVACE_COMPACTOR_RETENTION_MATCHING",
    "VIVACE_COMPACTOR_SLOW_MIN",
    "VIVACE_COMPACTOR_MATCHING",
    "VIVACE_OVERRIDES_FILE",
    DISK_LIMIT,
];

/// What some settings delete of the stored spans, as `vivace retention --json` prints it.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Count {
    spans: u64,
    expired_spans: u64,
    over_limit_spans: u64,
    /// Those of both kinds whose deletion waits a day.
    held_spans: u64,
}

/// What new settings delete, by the rules that delete more than before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    pub(crate) stored_spans: u64,
    pub(crate) expired_spans: u64,
    pub(crate) over_limit_spans: u64,
    /// Spans whose deletion waits a day.
    pub(crate) held_spans: u64,
    /// Spans that the disk limit deletes before anybody could undo the change, as on a full volume.
    pub(crate) immediate_spans: u64,
    /// The wait includes the deletion of an earlier change, which a confirmation would end, too.
    pub(crate) has_earlier_hold: bool,
}

impl Loss {
    /// What the new variables delete and the old ones keep. The `confirmed` settings count as new although they may not
    /// have changed: their deletion may still be held.
    pub(crate) fn find(
        unit: &Unit,
        old: &Variables,
        new: &Variables,
        confirmed: &[&str],
    ) -> Result<Option<Self>> {
        let confirms_limit = confirmed.contains(&DISK_LIMIT);
        let confirms_retention =
            confirmed.iter().any(|name| *name != DISK_LIMIT && DELETING_SETTINGS.contains(name));

        let new_settings = unit.settings(new)?;
        let is_harmless = unit
            .settings(old)
            .is_ok_and(|old_settings| new_settings.deletion.keep_as_much_as(&old_settings.deletion));
        if is_harmless && !confirms_limit && !confirms_retention {
            return Ok(None);
        }

        // In this order, a block that expires between the two counts is not taken for a loss.
        let after = Count::of(unit, new)?;
        if after.expired_spans + after.over_limit_spans == 0 {
            return Ok(None);
        }

        // Old settings that do not work delete nothing.
        let mut before = Count::of(unit, old).unwrap_or_default();

        if confirms_retention {
            before.expired_spans = 0;
        }
        if confirms_limit {
            before.over_limit_spans = 0;
        }
        Ok(Self::between(before, after))
    }

    fn between(before: Count, after: Count) -> Option<Self> {
        let if_more = |new: u64, old: u64| if new > old { new } else { 0 };
        let expired_spans = if_more(after.expired_spans, before.expired_spans);
        let over_limit_spans = if_more(after.over_limit_spans, before.over_limit_spans);

        let lost_spans = expired_spans + over_limit_spans;
        let deleted_spans = after.expired_spans + after.over_limit_spans;
        (lost_spans > 0).then_some(Self {
            stored_spans: after.spans,
            expired_spans,
            over_limit_spans,
            held_spans: after.held_spans,
            immediate_spans: after.unheld_spans().saturating_sub(before.unheld_spans()).min(over_limit_spans),
            has_earlier_hold: before.held_spans > 0 && deleted_spans > lost_spans,
        })
    }
}

impl Count {
    const fn unheld_spans(self) -> u64 {
        (self.expired_spans + self.over_limit_spans).saturating_sub(self.held_spans)
    }

    fn of(unit: &Unit, variables: &Variables) -> Result<Self> {
        // The service has never run, and the command would lack its working folder.
        if !unit.home.exists() {
            return Ok(Self::default());
        }

        let json = unit.output_of(&["retention", "--json"], variables)?;
        serde_json::from_str(&json).context("failed to read the output of `vivace retention`")
    }
}

/// Whether a deletion waits with these variables.
pub(crate) fn has_held_spans(unit: &Unit, variables: &Variables) -> Result<bool> {
    Ok(Count::of(unit, variables)?.held_spans > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undoing_one_loss_does_not_hide_another() {
        let mistyped = Count { spans: 1000, expired_spans: 900, over_limit_spans: 0, held_spans: 900 };
        assert_eq!(Loss::between(Count::default(), mistyped).unwrap().immediate_spans, 0);
        assert_eq!(Loss::between(mistyped, mistyped), None);

        let limited = Count { spans: 1000, over_limit_spans: 50, ..Count::default() };
        let loss = Loss::between(mistyped, limited).unwrap();
        assert_eq!((loss.immediate_spans, loss.has_earlier_hold), (50, false));

        let loss = Loss::between(mistyped, Count { over_limit_spans: 50, ..mistyped }).unwrap();
        assert_eq!((loss.expired_spans, loss.over_limit_spans, loss.immediate_spans), (0, 50, 50));
        assert!(loss.has_earlier_hold, "confirming the limit must not confirm the retention");
    }

    #[test]
    fn spans_that_expire_either_way_do_not_stop_a_script() {
        let before = Count { spans: 1000, expired_spans: 20, ..Count::default() };
        for (over_limit_spans, held_spans, expected) in [(1, 0, 1), (900, 900, 0)] {
            let after = Count { over_limit_spans, held_spans, ..before };
            assert_eq!(Loss::between(before, after).unwrap().immediate_spans, expected);
        }
    }
}
