//! Summaries of many spans: facets, peers, services and their map.

use super::Route;

pub(super) fn routes() -> Vec<Route> {
    Vec::new()
}
