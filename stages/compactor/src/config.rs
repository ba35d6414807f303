//! Settings of the compactor.

use std::collections::BTreeSet;
use std::time::Duration;

use vivace_compaction::CompactionLimits;
use vivace_ledger::RETIRED_KEEP;
use vivace_model::{ByteSize, MatchingTraces, RetentionLimits, SettingError, SlowTraces, settings};

use crate::retention::TraceFilter;

settings! {
    /// Settings of the compactor.
    pub struct Config: "VIVACE_COMPACTOR_" {
        /// Consumer group whose members share the partitions.
        group: String = "vivace-compactor".into(),
        /// Merge as soon as there are this many neighbouring blocks of one level.
        #[unit = "blocks"]
        inputs_min: usize = 8,
        /// Most blocks to merge at once.
        #[unit = "blocks"]
        inputs_max: usize = 32,
        /// Target size of merged blocks. Blocks of half this size are not merged again.
        block_bytes_max: ByteSize = ByteSize::mib(256),
        /// How often merges may rewrite a span.
        #[unit = "levels"]
        levels_max: u32 = 4,
        /// Merge a day's remaining blocks, however few, after this time without new ones.
        settle_after: Duration = Duration::from_hours(1),
        /// Concurrent merges, and concurrent digest builds. A partition's small merges count as one.
        #[unit = "merges"]
        merges_max: usize = 1,
        /// Merge traces with more spans than this in parts. Other traces are in memory completely.
        #[unit = "spans"]
        trace_rows_max: usize = 500_000,
        /// Build digests (indexes) and counts. Existing ones expire with their blocks either way.
        digests_enabled: bool = true,
        /// Further resource attributes to count spans by, such as `team`. After a change, all spans are counted again.
        counted_attributes: Vec<String> = Vec::new(),
        /// Polling interval for new blocks, in case notifications are missed.
        look_every: Duration = Duration::from_mins(2),
        /// How long replaced and expired files stay for running queries. At most 45 minutes.
        grace: Duration = Duration::from_mins(15),
        /// Keep traces for this time after their end; 0: for ever.
        retention: Duration = Duration::from_hours(14 * 24),
        /// Longer retention for traces with an error.
        retention_errors: Duration = Duration::ZERO,
        /// Longer retention for traces that take at least VIVACE_COMPACTOR_SLOW_MIN.
        retention_slow: Duration = Duration::ZERO,
        /// Shortest duration of a slow trace.
        slow_min: Duration = Duration::from_secs(1),
        /// Longer retention for traces that VIVACE_COMPACTOR_MATCHING selects.
        retention_matching: Duration = Duration::ZERO,
        /// TraceQL query that selects the traces for VIVACE_COMPACTOR_RETENTION_MATCHING.
        matching: String = String::new(),
        /// Interval of searches for orphaned files, which no ledger names; 0: never.
        orphans_every: Duration = Duration::from_hours(6),
        /// Delete an orphaned file at this age, which must be longer than any upload takes to be listed.
        orphan_age_min: Duration = Duration::from_hours(24),
        /// Trust the machine's clock although it disagrees with the store. Only for one start after an alert: a clock
        /// that is ahead deletes everything.
        clock_trusted: bool = false,
        /// Timeout at shutdown for appends to the ledger.
        drain_max: Duration = Duration::from_secs(5),
    }
}

impl Config {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Names the wrong setting and the reason.
    pub fn validate(&self) -> Result<(), SettingError> {
        let check = |right: bool, field: &str, rule: &str| {
            if right { Ok(()) } else { Err(SettingError::new(Self::PREFIX, field, rule)) }
        };
        check(!self.group.is_empty(), "GROUP", "must not be empty")?;
        check(self.inputs_min >= 2, "INPUTS_MIN", "must be at least 2")?;
        check(self.inputs_max >= self.inputs_min, "INPUTS_MAX", "must not be below INPUTS_MIN")?;
        check(self.inputs_max <= 1000, "INPUTS_MAX", "must be at most 1000")?;
        check(self.block_bytes_max.0 > 0, "BLOCK_BYTES_MAX", "must be more than 0")?;
        check((1..=64).contains(&self.levels_max), "LEVELS_MAX", "must be from 1 to 64")?;
        check((1..=64).contains(&self.merges_max), "MERGES_MAX", "must be from 1 to 64")?;
        check(self.trace_rows_max > 0, "TRACE_ROWS_MAX", "must be at least 1")?;
        check(!self.look_every.is_zero(), "LOOK_EVERY", "must be more than 0")?;
        let keys = self.counted_keys();
        check(keys.len() <= 8, "COUNTED_ATTRIBUTES", "must name at most 8 attributes")?;
        let are_keys = keys
            .iter()
            .all(|key| !key.is_empty() && !key.starts_with("span.") && !key.starts_with(['.', '"']));
        check(are_keys, "COUNTED_ATTRIBUTES", "must name resource attributes, such as team")?;
        // The limit leaves room for clock skew, and for a late check.
        check(self.grace <= RETIRED_KEEP / 4 * 3, "GRACE", "must be at most 45 minutes")?;
        let needs_query = self.retention_matching.is_zero() || !self.matching.trim().is_empty();
        check(needs_query, "MATCHING", "must be set, as RETENTION_MATCHING is")?;
        let hour = Duration::from_hours(1);
        check(self.orphan_age_min >= hour, "ORPHAN_AGE_MIN", "must be at least an hour")?;
        check(
            self.orphans_every.is_zero() || self.orphans_every >= Duration::from_secs(1),
            "ORPHANS_EVERY",
            "must be 0 or at least a second",
        )?;
        match self.matching.trim() {
            "" => Ok(()),
            query => {
                let wrong = |error| SettingError::from(format!("{}MATCHING: {error}", Self::PREFIX));
                TraceFilter::new(query).map(drop).map_err(wrong)
            }
        }
    }

    /// How long traces are kept of tenants without overrides.
    #[must_use]
    pub fn retention_limits(&self) -> RetentionLimits {
        let matching = match self.matching.trim() {
            "" => None,
            query => Some(MatchingTraces { query: query.to_owned(), keep: self.retention_matching }),
        };
        RetentionLimits {
            keep: self.retention,
            errors: self.retention_errors,
            slow: SlowTraces { min: self.slow_min, keep: self.retention_slow },
            matching,
        }
    }

    /// The keys of the counted attributes. Their order and spelling in the setting must not cause a recount.
    pub(crate) fn counted_keys(&self) -> Vec<String> {
        let keys: BTreeSet<&str> = self
            .counted_attributes
            .iter()
            .map(|name| name.trim())
            .map(|name| name.strip_prefix("resource.").unwrap_or(name))
            .collect();
        keys.into_iter().map(str::to_owned).collect()
    }

    pub(crate) const fn limits(&self, group_bytes_max: usize) -> CompactionLimits {
        CompactionLimits {
            trace_rows_max: self.trace_rows_max,
            group_bytes_max,
            file_bytes_max: self.block_bytes_max.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_valid() {
        assert_eq!(Config::default().validate(), Ok(()));
    }

    #[test]
    fn wrong_settings_are_named() {
        let minute = Duration::from_secs(60);
        for (wrong, name) in [
            (Config { inputs_min: 1, ..Config::default() }, "INPUTS_MIN"),
            (Config { inputs_max: 7, ..Config::default() }, "INPUTS_MAX"),
            (
                Config { counted_attributes: vec!["span.team".into()], ..Config::default() },
                "COUNTED_ATTRIBUTES",
            ),
            (Config { grace: minute * 50, ..Config::default() }, "GRACE"),
            (Config { orphan_age_min: minute, ..Config::default() }, "ORPHAN_AGE_MIN"),
            (Config { retention_matching: minute, ..Config::default() }, "MATCHING"),
            (Config { matching: "{ nonsense".into(), ..Config::default() }, "MATCHING"),
            (Config { matching: "{ } | rate()".into(), ..Config::default() }, "MATCHING"),
        ] {
            let said = wrong.validate().unwrap_err().to_string();
            assert!(said.starts_with(&format!("VIVACE_COMPACTOR_{name}")), "{said}");
        }
    }
}
