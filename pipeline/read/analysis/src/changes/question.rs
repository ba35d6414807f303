//! The parameters with which `/api/explain` explains a change.

use std::ops::Range;

use vivace_api::changes::ExplainParameters;
use vivace_model::time_units::SECOND;
use vivace_traceql::ast::Pipeline;

/// Asks how requests differ between two times.
pub(super) fn question(requests: &Pipeline, window: &Range<u64>, baseline: &Range<u64>) -> ExplainParameters {
    let seconds = |nanos: u64| nanos.div_ceil(SECOND).to_string();
    ExplainParameters::from([
        ("q".to_owned(), requests.to_string()),
        ("start".to_owned(), seconds(window.start)),
        ("end".to_owned(), seconds(window.end)),
        ("baselineStart".to_owned(), seconds(baseline.start)),
        ("baselineEnd".to_owned(), seconds(baseline.end)),
    ])
}
