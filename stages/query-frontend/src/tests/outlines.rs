//! Tests of the routes.

/// Requests to a route of these tests for the test of access, and whether answers have the texts of spans.
pub(super) fn examples(_path: &str) -> Option<(bool, Vec<String>)> {
    None
}
