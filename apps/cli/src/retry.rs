//! Repeats the requests of a long import or export while the server is busy or restarts.

use std::cell::Cell;
use std::time::Duration;

use backon::BackoffBuilder;
use tokio::time::{Instant, sleep};
use vivace_api::{ApiError, Response};
use vivace_model::backoff;

use crate::progress::Progress;

/// How long one request is repeated.
const RETRY_MAX: Duration = Duration::from_mins(5);

pub(super) struct Retry<'a> {
    progress: &'a Progress,
    /// The status of the last warning; 0 for no response.
    warned: Cell<Option<u16>>,
}

impl<'a> Retry<'a> {
    pub(super) const fn new(progress: &'a Progress) -> Self {
        Self { progress, warned: Cell::new(None) }
    }

    /// The first response that is no temporary refusal, or else the last.
    pub(super) async fn send(
        &self,
        send: impl AsyncFn() -> Result<Response, ApiError>,
    ) -> Result<Response, ApiError> {
        let started = Instant::now();
        let mut delays = backoff::UNTIL_SUCCESS.build();
        loop {
            let result = send().await;
            let response = result.as_ref().ok();
            let status = response.map_or(0, |response| response.status.as_u16());
            let reason = match status {
                _ if started.elapsed() >= RETRY_MAX => return result,
                _ if matches!(result, Err(ApiError::TooLarge { .. } | ApiError::Login(_))) => return result,
                429 => "the server limits the rate (429): slowing down",
                0 | 502..=504 => "the server is unavailable: retrying for up to 5 minutes",
                _ => return result,
            };
            if self.warned.replace(Some(status)) != Some(status) {
                self.progress.warn(reason);
            }
            let asked = response.and_then(|response| response.header("retry-after")?.parse().ok());
            sleep(asked.map(Duration::from_secs).max(delays.next()).unwrap_or_default().min(RETRY_MAX)).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_temporary_refusals_are_repeated_and_not_for_ever() {
        for (statuses, last) in [([429, 503, 200], 200), ([502, 400, 200], 400), ([503_u16; 3], 503)] {
            let attempt = Cell::new(0);
            let send = async || {
                let mut response = Response::default();
                response.status = statuses[attempt.replace(attempt.get() + 1) % 3].try_into().unwrap();
                Ok(response)
            };
            assert_eq!(Retry::new(&Progress::of_traces("")).send(send).await.unwrap().status, last);
        }
    }
}
