//! The limits that users expect as settings. The defaults of an overrides file have all others.

use vivace_model::{ByteSize, SettingError, settings};

settings! {
    /// Limits of tenants without overrides.
    pub struct LimitsConfig: "VIVACE_LIMITS_" {
        /// Uncompressed OTLP bytes per second and tenant; 0: no limit.
        ingestion_bytes_rate: ByteSize = ByteSize(0),
        /// Burst per tenant, which also limits a request; 0: one second's rate, at least 64 MiB.
        ingestion_bytes_burst: ByteSize = ByteSize(0),
        /// Longest key or value of an attribute; 0: no limit.
        attribute_bytes_max: ByteSize = ByteSize(0),
        /// Largest trace; 0: no limit. Later spans are not stored.
        trace_bytes_max: ByteSize = ByteSize(0),
        /// Concurrent queries per tenant; 0: no limit.
        #[unit = "queries"]
        queries_concurrent_max: usize = 0,
    }
}

impl LimitsConfig {
    /// Checks rules that types do not express.
    ///
    /// # Errors
    /// Says which setting is wrong and why.
    pub(crate) fn validate(&self) -> Result<(), SettingError> {
        if self.ingestion_bytes_rate.0 == 0 && self.ingestion_bytes_burst.0 > 0 {
            return Err("VIVACE_LIMITS_INGESTION_BYTES_BURST needs VIVACE_LIMITS_INGESTION_BYTES_RATE".into());
        }
        Ok(())
    }
}
