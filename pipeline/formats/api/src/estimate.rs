//! What a response says of its sample.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Marks numbers that are estimated from a sample of the traces.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Estimate {
    /// The sample has one trace in so many. Rare traces may have had a better chance.
    pub one_in: u64,
    /// If the numbers are also extrapolated: about how many spans each stored one stands for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sender_weight: Option<u64>,
    /// The typical 95 % margin of a point, as a share of its value: 0.04 for 4 %.
    /// It is absent if no point has both bounds, as for minima and maxima.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub margin: Option<f64>,
    /// Whether the numbers may be too low, because the sample has too few of the traces of over a thousand spans.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_large_traces: bool,
}
