//! Settings of the ingester.

use std::time::Duration;

use vivace_model::{ByteSize, SettingError, settings};

const BLOCK_AGE_MAX: Duration = Duration::from_mins(2);

settings! {
    /// Settings of the ingester.
    pub struct Config: "VIVACE_INGESTER_" {
        /// Consumer group whose members share the partitions.
        group: String = "vivace-ingester".into(),
        /// Name of this ingester in ownership records and logs. Empty: a random name at each start.
        instance: String = String::new(),
        /// Seal a partition's open blocks at this size. After a crash, they take about a second to read again.
        #[unit = "spans"]
        rows_max: usize = 150_000,
        /// Seal a partition's open blocks at this age. Unless it is raised, busy tenants are sealed each minute.
        block_age_max: Duration = BLOCK_AGE_MAX,
        /// Memory for the spans of all partitions. Near the limit, blocks are sealed early; at it, fetching pauses.
        /// Unless it is set, it grows to a third of the container's limit or of `VIVACE_MEMORY_LIMIT`.
        memory_bytes_max: ByteSize = ByteSize::mib(384),
        /// Sets of sealed blocks per partition that may await storage.
        #[unit = "sets"]
        sealing_max: usize = 2,
        /// Bytes to fetch from a partition at once, approximately.
        fetch_bytes_max: ByteSize = ByteSize::mib(1),
        /// How long stored spans stay in memory for running queries, if memory allows.
        recent_retention: Duration = Duration::from_secs(30),
        /// CPU time per query and partition. A query that needs more fails with status 422.
        answer_cpu_max: Duration = Duration::from_secs(20),
        /// Timeout at shutdown for storing and listing the open blocks.
        drain_max: Duration = Duration::from_secs(20),
    }
}

impl Config {
    /// Whoever has raised the age wants fewer blocks, also of busy tenants.
    pub(crate) fn seals_by_minute(&self) -> bool {
        self.block_age_max <= BLOCK_AGE_MAX
    }

    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Names the wrong setting and the reason.
    pub fn validate(&self) -> Result<(), SettingError> {
        let check = |right: bool, field: &str, rule: &str| {
            if right { Ok(()) } else { Err(SettingError::new(Self::PREFIX, field, rule)) }
        };
        check(!self.group.is_empty(), "GROUP", "must not be empty")?;
        check(self.rows_max > 0, "ROWS_MAX", "must be at least 1")?;
        check(!self.block_age_max.is_zero(), "BLOCK_AGE_MAX", "must be more than 0")?;
        check(!self.answer_cpu_max.is_zero(), "ANSWER_CPU_MAX", "must be more than 0")?;
        check((1..=16).contains(&self.sealing_max), "SEALING_MAX", "must be from 1 to 16")?;
        check(self.fetch_bytes_max.0 > 0, "FETCH_BYTES_MAX", "must be more than 0")?;
        let room = 4 * self.fetch_bytes_max.0;
        check(
            self.memory_bytes_max.0 >= room,
            "MEMORY_BYTES_MAX",
            "must be at least four times FETCH_BYTES_MAX",
        )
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
        let wrong = Config { rows_max: 0, ..Config::default() };
        assert_eq!(wrong.validate(), Err("VIVACE_INGESTER_ROWS_MAX must be at least 1".into()));
        let wrong = Config { memory_bytes_max: ByteSize::mib(1), ..Config::default() };
        assert!(wrong.validate().unwrap_err().to_string().starts_with("VIVACE_INGESTER_MEMORY_BYTES_MAX"));
    }
}
