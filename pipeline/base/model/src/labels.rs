//! The label sets that metrics of several crates have.

use prometheus_client::encoding::EncodeLabelSet;

/// The label `tenant`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TenantLabel {
    /// The tenant, as [`NamedTenants`](crate::NamedTenants) calls it.
    pub tenant: String,
}

/// The label `topic`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TopicLabel {
    /// The name of the topic.
    pub topic: String,
}

/// The label `partition`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PartitionLabel {
    /// The number of the partition.
    pub partition: u32,
}

/// The label `reason`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct ReasonLabel {
    /// One of a closed set of reasons.
    pub reason: &'static str,
}
