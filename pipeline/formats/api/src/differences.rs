//! The response of `/api/metrics/differences`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::estimate::Estimate;
use crate::suggestion::Suggestion;

/// What distinguishes selected spans from the others.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Comparison {
    /// The first difference in a sentence, and which operations were compared if not all. Empty if there is neither.
    #[serde(default)]
    pub summary: String,
    /// The condition for these operations, in TraceQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub among: Option<String>,
    /// All spans.
    #[serde(flatten)]
    pub spans: Sides,
    /// The likeliest cause first.
    pub differences: Vec<Difference>,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Whether `message` says only that the numbers are from a sample, so that nothing is missing.
    #[serde(rename = "onlySampled", default, skip_serializing_if = "std::ops::Not::not")]
    pub only_sampled: bool,
    /// Marks numbers from a sample.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub estimate: Option<Estimate>,
    /// The suggestions as sentences.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hints: Vec<String>,
    /// Suggestions for the query, if they were requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suggestions: Vec<Suggestion>,
}

impl Comparison {
    /// Adds a suggestion in both of its forms.
    pub fn suggest(&mut self, suggestion: Suggestion) {
        self.hints.push(suggestion.to_string());
        self.suggestions.push(suggestion);
    }
}

/// Numbers of spans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sides {
    /// In the selection.
    pub selected: u64,
    /// In the baseline.
    pub others: u64,
}

/// An attribute whose values differ between the sides.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Difference {
    /// The name, with its scope.
    pub attribute: String,
    /// The values that differ, the largest difference first. Never empty.
    pub values: Vec<ValueCount>,
    /// Whether all spans have the attribute.
    pub everywhere: bool,
    /// Whether rare values were dropped, so that counts may be too low.
    pub truncated: bool,
    /// Other attributes whose first value has the same counts, such as the deployment of a service.
    pub alike: Vec<Self>,
}

/// The spans that have a value.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ValueCount {
    /// The value for display.
    pub text: String,
    /// The value in TraceQL; none stands for any value.
    pub literal: Option<String>,
    /// How many spans have the value.
    #[serde(flatten)]
    pub spans: Sides,
}
