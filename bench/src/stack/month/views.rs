//! What the views of `stages/web/app` ask when they open, for a short range and for a long one.

use std::ops::Range;

use anyhow::Result;

use crate::stack::queries::Queries;
use crate::stack::requests::Query;

const HOUR: u64 = 3600;
/// Of a longer range, the page reads the errors of only this many seconds.
const ERRORS_SECONDS_MAX: u64 = 6 * HOUR;

const EXPLANATION: &[&str] = &["/api/explain?baseline=before"];
const START_PAGE: &[&str] = &[
    "/api/changes?extrapolate=true",
    "/api/metrics/environments",
    "/api/metrics/errors",
    "/api/metrics/breakdown?q=%7BnestedSetParent%3C0%7D&by=service&by=operation&extrapolate=true",
    "/api/explain",
];
const SERVICE_PAGE: &[&str] = &[
    "/api/changes?service=checkout&extrapolate=true",
    "/api/metrics/heatmap?service=checkout",
    "/api/metrics/breakdown?service=checkout&extrapolate=true",
    "/api/metrics/errors?service=checkout",
    "/api/metrics/service-map?extrapolate=true",
];

/// Adds a row for each view and range.
pub(super) async fn measure(reader: &mut Queries<'_>, Range { start, end }: Range<u64>) -> Result<()> {
    for (name, paths, seconds) in [
        ("an explanation, 5 minutes", EXPLANATION, 300),
        ("an explanation, half of the days", EXPLANATION, (end - start) / 2),
        ("the start page, an hour", START_PAGE, HOUR),
        ("the start page, all days", START_PAGE, end - start),
        ("a service's page, an hour", SERVICE_PAGE, HOUR),
        ("a service's page, all days", SERVICE_PAGE, end - start),
    ] {
        let requests = paths.iter().map(|path| {
            let seconds = if path.contains("/errors") { seconds.min(ERRORS_SECONDS_MAX) } else { seconds };
            (Query::of_view(path), end - seconds..end)
        });
        reader.view(name, requests.collect()).await?;
    }
    Ok(())
}
