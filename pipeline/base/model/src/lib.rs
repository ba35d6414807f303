//! The shared data model: ids, offsets, tenants and their limits, the clock, partitioning, columns of spans.
//! Owns: types that all crates share, and the rules that make their values valid.
//! Does not own: any I/O, anything async, any message format.

pub mod backoff;
pub mod block;
mod byte_size;
pub mod checked_json;
mod clock;
pub mod conventions;
mod count;
pub mod duration_text;
mod error;
mod generator_settings;
mod ids;
pub mod indexed_keys;
mod indirect_sort;
mod labels;
mod metrics;
mod named_enum;
mod offset;
mod overridable;
mod overrides;
pub mod quantity;
mod random;
pub mod reach;
pub mod scan;
pub mod schema;
mod sealing;
mod secret;
mod settings;
mod sharding;
pub mod span_time;
mod tenant;
mod tenant_limits;
mod text;
pub mod time_units;
mod weight;

pub use block::BlockId;
pub use byte_size::{ByteSize, ByteSizeError};
pub use clock::{Clock, ManualClock, SystemClock, UnixNanos, nanos};
pub use error::{ErrorCode, ErrorKind, TooNew};
pub use generator_settings::{
    DimensionMapping, FilterPolicy, GeneratorOverrides, GeneratorSettings, HistogramKind, HostInfoOverrides,
    HostInfoSettings, IntrinsicDimensionOverrides, IntrinsicDimensions, MatchType, PolicyAttribute,
    PolicyMatch, PolicyValue, Processor, ProcessorOverrides, ProcessorSettings, RecordingRule,
    ServiceGraphOverrides, ServiceGraphSettings, SpanMetricsOverrides, SpanMetricsSettings,
    SpanNameSanitization,
};
pub use ids::{IdError, SpanId, TraceId};
pub use indirect_sort::IndirectSort;
pub use labels::{PartitionLabel, ReasonLabel, TenantLabel, TopicLabel};
pub use metrics::{NamedTenants, histogram, register_metric};
pub use offset::{Offset, OffsetRange, Partition};
pub use overridable::Key;
pub use overrides::{CompactionOverrides, GlobalOverrides, Overrides, TenantOverrides};
pub use random::Random;
pub use sealing::{BUSY_SPANS_PER_MINUTE, since_sealing};
pub use secret::{Secret, has_credentials};
pub use sharding::{RESEND_WINDOW, Sharding, TOO_YOUNG_TO_EXPIRE, TenantShard, partition_of};
pub use tenant::{TenantError, TenantId};
pub use tenant_limits::{
    CostAttribution, CostAttributionOverrides, IngestionLimits, IngestionOverrides, Limits, LongAttributes,
    MatchingTraces, QueryLimits, QueryOverrides, RateStrategy, RetentionLimits, RetentionOverrides,
    SlowTraces, TenantLimits,
};
pub use text::{counted, go_duration};
pub use vivace_compute::{
    CancelOnDrop, NoScratch, ScratchMemory, SettingError, TenantContext, WorkBudget, WorkEnd, WorkMeter,
    causes, reserve_scratch,
};
pub use weight::Weight;

/// Used by the expansion of [`named_enum!`] in other crates.
#[doc(hidden)]
pub use prometheus_client::encoding;

/// [`settings!`] refers to this crate by name, also in its own tests.
#[cfg(test)]
extern crate self as vivace_model;
