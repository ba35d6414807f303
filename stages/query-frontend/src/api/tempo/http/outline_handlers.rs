//! Parts of a trace: its outline, single spans, its events.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
