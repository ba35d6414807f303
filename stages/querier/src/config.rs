//! Settings of the querier.

use std::time::Duration;

use vivace_model::{ByteSize, settings};

settings! {
    /// Settings of the querier.
    pub struct Config: "VIVACE_QUERIER_" {
        /// Jobs that run at the same time; of several tenants there may be twice as many.
        #[unit = "jobs"]
        jobs_max: usize = 64,
        /// Jobs that wait for their turn; more are refused, first those of the tenant with most.
        #[unit = "jobs"]
        jobs_waiting_max: usize = 512,
        /// Spans in the answer of one job, as OTLP bytes. A larger answer is truncated and marked as such.
        job_bytes_max: ByteSize = ByteSize::mib(128),
        /// Blocks that one job reads at the same time. A search of a bucket opens four times as many.
        #[unit = "blocks"]
        blocks_concurrent_max: usize = 8,
        /// Row groups that all searches together read at the same time, with 16 MiB for each. Up to 32 smaller reads
        /// of a bucket share that memory. Of several tenants there may be twice as many.
        #[unit = "row groups"]
        search_pieces_max: usize = 8,
        /// Row groups that one job reads of a folder at the same time. Of a bucket it reads up to eight times as many.
        #[unit = "row groups"]
        search_job_pieces_max: usize = 4,
        /// For searches that need full traces: rows of fragmented traces that are assembled at once. A trace that alone
        /// has more rows is assembled nevertheless.
        #[unit = "rows"]
        search_rows_max: usize = 250_000,
        /// Processor time that one job may use, all threads together; one that needs more ends (422).
        job_cpu_max: Duration = Duration::from_secs(20),
        /// Memory for the recent data of one search. Searches for metrics and tags need none. A search of full traces
        /// that needs more takes them in parts.
        search_recent_bytes_max: ByteSize = ByteSize::mib(256),
        /// Memory for the result of one job: series with their labels and steps, names and values, traces. A job that
        /// needs more is refused (422).
        search_group_bytes_max: ByteSize = ByteSize::mib(64),
        /// How long a job tries to read the end of a partition from the log. An answer must have all spans acknowledged
        /// before the query, so without that end the query fails (503).
        log_end_wait: Duration = Duration::from_secs(5),
        /// While the end of the log cannot be read, answer from blocks and owners instead of failing. Such an answer
        /// may lack the newest spans without saying so: use it only during outages of the log.
        answer_without_log: bool = false,
        /// How long to wait for a new owner of a partition without one, before reading the log.
        owner_wait: Duration = Duration::from_secs(2),
        /// Timeout until a partition's owner accepts a request; then the owner counts as gone.
        owner_timeout: Duration = Duration::from_secs(5),
        /// How long an owner that is behind the log is asked again, before the missing records are read from the log.
        catch_up_wait: Duration = Duration::from_millis(250),
    }
}

impl Config {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Says which setting is wrong and why.
    pub fn validate(&self) -> Result<(), String> {
        let check = |right: bool, field: &str, rule: &str| {
            if right { Ok(()) } else { Err(format!("{}{field} {rule}", Self::PREFIX)) }
        };
        check(self.jobs_max > 0, "JOBS_MAX", "must be at least 1")?;
        check(
            self.jobs_max.saturating_add(self.jobs_waiting_max) < 1 << 20,
            "JOBS_WAITING_MAX",
            "is too large",
        )?;
        check(self.job_bytes_max.0 > 0, "JOB_BYTES_MAX", "must be more than 0")?;
        check(self.blocks_concurrent_max > 0, "BLOCKS_CONCURRENT_MAX", "must be at least 1")?;
        check(
            (1..1 << 16).contains(&self.search_pieces_max),
            "SEARCH_PIECES_MAX",
            "must be from 1 to 65535",
        )?;
        check(self.search_job_pieces_max > 0, "SEARCH_JOB_PIECES_MAX", "must be at least 1")?;
        check(self.search_rows_max > 0, "SEARCH_ROWS_MAX", "must be at least 1")?;
        check(self.search_recent_bytes_max.0 > 0, "SEARCH_RECENT_BYTES_MAX", "must be more than 0")?;
        check(self.search_group_bytes_max.0 > 0, "SEARCH_GROUP_BYTES_MAX", "must be more than 0")?;
        check(!self.job_cpu_max.is_zero(), "JOB_CPU_MAX", "must be more than 0")?;
        check(!self.log_end_wait.is_zero(), "LOG_END_WAIT", "must be more than 0")?;
        check(!self.owner_timeout.is_zero(), "OWNER_TIMEOUT", "must be more than 0")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_is_valid_and_wrong_settings_are_named() {
        assert_eq!(Config::default().validate(), Ok(()));
        let wrong = Config { jobs_max: 0, ..Config::default() };
        assert_eq!(wrong.validate(), Err("VIVACE_QUERIER_JOBS_MAX must be at least 1".into()));
    }
}
