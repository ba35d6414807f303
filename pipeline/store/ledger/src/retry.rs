//! The backoff between attempts.

use std::time::Duration;

use backon::ExponentialBuilder;
use vivace_model::backoff;

/// The pauses between the six attempts of a request.
pub(crate) const PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_millis(50), Duration::from_secs(2)).with_max_times(5);

/// Sleeps for the backoff and returns true; false if there is no pause, as the retries are used up.
pub async fn retry_after(pause: Option<Duration>) -> bool {
    if let Some(pause) = pause {
        tokio::time::sleep(pause).await;
    }
    pause.is_some()
}
