//! The tools, from the widest view to the narrowest, and those about language models.

mod attributes;
mod checkup;
mod compare;
mod critical_path;
mod llm;
mod metrics;
mod outline;
mod playbook;
mod saved;
mod search;
mod services;
mod span_details;
mod table;
mod why;

use super::tool::Tool;

pub(super) const TOOLS: &[Tool] = &[
    playbook::PLAYBOOK,
    why::WHY,
    checkup::CHECKUP,
    services::SERVICES,
    services::SERVICE_MAP,
    attributes::NAMES,
    attributes::VALUES,
    table::TABLE,
    metrics::METRICS,
    compare::COMPARE,
    search::SEARCH,
    outline::OUTLINE,
    critical_path::CRITICAL_PATH,
    span_details::SPAN_DETAILS,
    saved::SAVED,
    llm::SESSIONS,
    llm::USAGE,
];
