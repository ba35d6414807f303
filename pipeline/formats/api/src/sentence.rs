//! The parts of a sentence, for clients that show its names and times in their own way.
//! Guarantee: the texts of the parts, joined in their order, are the sentence.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Some words of a sentence, and what they stand for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct SentencePart {
    /// What the words stand for.
    pub kind: PartKind,
    /// The words as the sentence has them.
    pub text: String,
    /// The time that the words name, in milliseconds since the epoch. Only the kind `time` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_ms: Option<u64>,
    /// What the words quote, by which a notification decides whether they may leave. Only the server knows it.
    #[serde(skip)]
    pub quotation: Option<Quotation>,
}

/// What a part of a sentence quotes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Quotation {
    /// An attribute with its value.
    Value {
        /// Its key, without a scope.
        attribute: String,
        /// Its value as the words have it.
        value: String,
    },
    /// An error message or a statement, which the words may shorten.
    Excerpt {
        /// All of it.
        whole: String,
    },
    /// What the author of an alert has chosen: its name, or the values of a group.
    Chosen,
}

/// What a part of a sentence stands for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum PartKind {
    /// The name of an operation. A client may leave out the package of an RPC method.
    Operation,
    /// What a change is about: a service, and its operation if the change has one.
    Subject,
    /// How much has changed, such as `5.2 times slower`.
    Figure,
    /// A time of day. Its text is in UTC.
    Time,
    /// The id of a trace, in hex. A client may shorten it, and link to the trace.
    Trace,
    /// Any other words.
    #[default]
    #[serde(other)]
    Text,
}
