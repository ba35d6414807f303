//! The response of `/status/metrics-generator` on the admin port: a list of [`SlotStatus`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use vivace_model::TenantId;

/// The status of one slot for one receiver.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SlotStatus {
    /// The slot's number.
    pub slot: u32,
    /// The receiver's name.
    pub target: String,
    /// Age of the last tick that the receiver accepted.
    pub lag_seconds: u64,
    /// That age in ticks.
    pub ticks_behind: u64,
    /// The receiver's errors.
    #[serde(flatten)]
    pub failures: Option<Failures>,
    /// The slot's progress.
    #[serde(flatten)]
    pub tick: TickStatus,
    /// The tenants, as of the last minute.
    pub tenants: BTreeMap<TenantId, TenantStatus>,
}

/// How far a slot is.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TickStatus {
    /// Time of the last tick whose samples were taken, in seconds since 1970.
    pub tick: u64,
    /// Records that waited when the last tick was counted.
    pub waiting_records: i64,
    /// Tenants whose samples the receiver does not take, although it takes those of others.
    pub tenants_behind: BTreeSet<TenantId>,
}

/// What went wrong with a receiver since the process started, for people.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failures {
    /// Why it takes nothing at the moment; none if it does.
    pub problem: Option<String>,
    /// Samples that it will never take.
    pub refused_samples: u64,
    /// What it said to the last of them.
    pub refusal: Option<String>,
}

/// What a tenant's metrics consist of, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TenantStatus {
    /// Series, counted as the limits do.
    pub series: u32,
    /// How many there would be without limits, estimated.
    pub series_demand: u64,
    /// Combinations of label values.
    pub entities: u32,
    /// Spans since the process started that were counted in the series for what exceeds the limits.
    pub overflowed: u64,
    /// The same of values that were replaced because their labels have too many.
    pub values_replaced: u64,
    /// Spans since the process started that were left out because of their time.
    pub outside_slack: u64,
    /// Spans since the process started that are missing in the service graph: the other side of their request neither
    /// came nor has a name.
    pub unpaired_spans: u64,
    /// Spans since the process started that did not wait for the other side as long as set, because too many waited.
    pub hurried_spans: u64,
    /// How many span names there are, or would be, without their changing parts.
    pub span_name_patterns: usize,
    /// The labels with the most values.
    pub labels: Vec<LabelStatus>,
}

/// How many values a label has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelStatus {
    /// The label.
    pub name: String,
    /// The number of its distinct values.
    pub values: usize,
}
