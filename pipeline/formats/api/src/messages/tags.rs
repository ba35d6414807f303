//! The responses of tag lookups, in both versions of Tempo's API.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::value::{Number, is_default};

/// The names of attributes.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct TagNamesV1 {
    /// The names, without their scopes.
    pub tag_names: Vec<String>,
    /// What the lookup has read.
    pub metrics: JobMetrics,
}

/// The names of attributes, by scope.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct TagNamesV2 {
    /// The scopes.
    pub scopes: Vec<TagScope>,
    /// What the lookup has read.
    pub metrics: JobMetrics,
}

/// The names of the attributes of one scope.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct TagScope {
    /// Such as `span` or `resource`.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(!skip_serializing_if)]
    pub name: String,
    /// The names.
    pub tags: Vec<String>,
}

/// The values of an attribute.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct TagValuesV1 {
    /// The values, as strings.
    pub tag_values: Vec<String>,
    /// What the lookup has read.
    pub metrics: JobMetrics,
}

/// The values of an attribute, with their types.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct TagValuesV2 {
    /// The values.
    pub tag_values: Vec<TagValue>,
    /// What the lookup has read.
    pub metrics: JobMetrics,
}

/// A value of an attribute.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct TagValue {
    /// Such as `string` or `int`.
    pub r#type: String,
    /// The value as a string, unless that is empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub value: String,
}

/// What the jobs of a query have read, and their progress.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct JobMetrics {
    /// The bytes that were read.
    #[serde(skip_serializing_if = "is_default")]
    pub inspected_bytes: Number<u64>,
    /// The number of jobs.
    #[serde(skip_serializing_if = "is_default")]
    pub total_jobs: u32,
    /// The jobs that are done. A query may end before all of them are.
    #[serde(skip_serializing_if = "is_default")]
    pub completed_jobs: u32,
    /// The blocks that the jobs are for.
    #[serde(skip_serializing_if = "is_default")]
    pub total_blocks: u32,
    /// The size of these blocks.
    #[serde(skip_serializing_if = "is_default")]
    pub total_block_bytes: Number<u64>,
}
