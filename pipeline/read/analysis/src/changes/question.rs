//! The parameters with which `/api/explain` explains a change.

use std::ops::Range;

use vivace_api::changes::{ChangeKind, ExplainParameters};
use vivace_model::time_units::SECOND;
use vivace_traceql::ast::Pipeline;

/// Asks how requests differ between two times, to explain a kind of change.
pub(super) fn question(
    about: ChangeKind,
    requests: &Pipeline,
    window: &Range<u64>,
    baseline: &Range<u64>,
) -> ExplainParameters {
    let seconds = |nanos: u64| nanos.div_ceil(SECOND).to_string();
    ExplainParameters::from([
        ("q".to_owned(), requests.to_string()),
        ("about".to_owned(), serde_json::json!(about).as_str().unwrap_or_default().to_owned()),
        ("start".to_owned(), seconds(window.start)),
        ("end".to_owned(), seconds(window.end)),
        ("baselineStart".to_owned(), seconds(baseline.start)),
        ("baselineEnd".to_owned(), seconds(baseline.end)),
    ])
}
