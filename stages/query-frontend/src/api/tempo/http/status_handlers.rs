//! The state of the installation, for operators.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
