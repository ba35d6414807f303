//! The operations of the OpenAPI document: those of the query-frontend, and those that the binary adds.
//! Owns: the descriptions of the document's own route, and of the routes that every process has (vivace-runtime).

use serde_json::{Map, Value};
use vivace_access::Need;
use vivace_query_frontend::openapi::{self, Content, Operation, Parameter};
use vivace_runtime::ReadinessReport;

use crate::{overrides, status};

const DOCUMENT: Operation = Operation {
    path: openapi::PATH,
    summary: "This document",
    response: Some(Content::json::<Map<String, Value>>()),
    has_tenant: false,
    headers: &[],
    ..Operation::GET
};

const OF_PROCESS: Operation = Operation {
    response: Some(Content::TEXT),
    has_tenant: false,
    has_prefix: false,
    headers: &[],
    ..Operation::GET
};

const LIVE: Operation =
    Operation { path: "/live", summary: "Whether the process answers", need: Need::Nothing, ..OF_PROCESS };

const READY: Operation = Operation {
    path: "/ready",
    summary: "Whether the process is ready",
    description: "With `detail`, or if `Accept` names JSON, it reports each check. That needs an admin of all tenants.",
    parameters: &[Parameter::text("detail", "Asks for the report, whatever its value is.")],
    alternatives: &[Content::json::<ReadinessReport>()],
    errors: &[(503, "The process is not ready. A requested report comes in JSON, as for 200.")],
    need: Need::Nothing,
    ..OF_PROCESS
};

const METRICS: Operation = Operation {
    path: "/metrics",
    summary: "The metrics of the process, for Prometheus",
    description: "It needs an admin of all tenants.",
    response: Some(Content::of::<String>("application/openmetrics-text")),
    need: Need::OperatorOrStage,
    ..OF_PROCESS
};

const VERSION: Operation = Operation {
    path: "/status/version",
    summary: "The build of the process",
    description: "It needs an admin of all tenants.",
    need: Need::Operator,
    ..OF_PROCESS
};

/// All operations of the HTTP port that are not the contract of another project.
pub(crate) fn operations() -> Vec<Operation> {
    let mut operations = vivace_query_frontend::operations();
    operations.extend(overrides::OPERATIONS);
    operations.extend([status::OVERVIEW, status::receivers::RECEIVERS, status::senders::REFUSALS]);
    operations.extend([DOCUMENT, LIVE, READY, METRICS, VERSION]);
    operations
}
