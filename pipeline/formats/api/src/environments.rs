//! The messages of `/api/metrics/environments`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The environments of a time range.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Environments {
    /// Those with most spans come first.
    pub environments: Vec<Environment>,
    /// What `environment` and `scope` leave out, if one of them is given.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hidden: Option<HiddenByScope>,
}

/// What a scope leaves out.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
pub struct HiddenByScope {
    /// The number of services that have spans only outside it.
    pub services: usize,
    /// Those of them that are left out only because they lack one of its attributes.
    pub unlabelled: Vec<String>,
    /// The number of health checks of its own services that it leaves out.
    pub health_checks: u64,
}

/// A value of `deployment.environment.name` or `deployment.environment`.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct Environment {
    /// The value.
    pub name: String,
    /// The number of its spans.
    pub spans: u64,
    /// Its condition in TraceQL. It has parentheses, so that clients can join it with other conditions.
    pub condition: String,
}
