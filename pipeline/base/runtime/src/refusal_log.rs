//! Limits log lines about refused requests.
//! Guarantee: a client that retries again and again causes one line a minute.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;
use tracing::{info, warn};

use crate::LogThrottle;

/// Most reasons that a line names; requests with others are only counted.
const REASONS_MAX: usize = 5;

/// Refused requests of one kind by their HTTP status: the first one is logged with its reason, later ones are counted
/// by reason until the next line is due.
#[derive(Debug)]
pub struct RefusalLog {
    message: &'static str,
    /// Whether refused data is lost, which makes each line a warning.
    loses_data: bool,
    /// By status, which is `None` for refusals without one.
    lines: LogThrottle<Option<u16>>,
    /// The requests that were refused since the last line about their status.
    unlogged: Mutex<BTreeMap<Option<u16>, Refused>>,
}

/// Refused requests by reason.
#[derive(Debug, Default)]
struct Refused {
    requests: u64,
    /// The first reasons, and how many requests had each.
    reasons: Vec<(String, u64)>,
}

impl RefusalLog {
    /// Creates a log whose lines have this message. A line is a warning if the status is the fault of this process.
    #[must_use]
    pub const fn new(message: &'static str) -> Self {
        Self {
            message,
            loses_data: false,
            lines: LogThrottle::every_minute(),
            unlogged: Mutex::new(BTreeMap::new()),
        }
    }

    /// As [`Self::new`], for data of this process that a peer refuses. It is not retried, so every line is a warning.
    #[must_use]
    pub const fn of_lost_data(message: &'static str) -> Self {
        Self {
            message,
            loses_data: true,
            lines: LogThrottle::every_minute(),
            unlogged: Mutex::new(BTreeMap::new()),
        }
    }

    fn is_warning(&self, status: Option<u16>) -> bool {
        self.loses_data || status.is_none_or(|status| status >= 500)
    }

    /// Records a refused request.
    pub fn note(&self, status: u16, reason: &str) {
        self.log(Some(status), reason);
    }

    /// Records what was refused in another way than by a status, or what operators should notice. Its lines are
    /// warnings.
    pub(crate) fn warn(&self, reason: &str) {
        self.log(None, reason);
    }

    fn log(&self, status: Option<u16>, reason: &str) {
        let Some(refused) = self.due(status, reason) else { return };
        let (message, requests, reasons) = (self.message, refused.requests, refused.to_string());
        if self.is_warning(status) {
            warn!(status, requests, reasons, "{message}");
        } else {
            info!(status, requests, reasons, "{message}");
        }
    }

    /// The requests that a line stands for; `None` if no line is due.
    fn due(&self, status: Option<u16>, reason: &str) -> Option<Refused> {
        let mut unlogged = self.unlogged.lock();
        let refused = unlogged.entry(status).or_default();
        refused.add(reason);

        self.lines.is_due(status).then(|| std::mem::take(refused))
    }
}

impl Refused {
    fn add(&mut self, reason: &str) {
        self.requests += 1;
        if let Some((_, requests)) = self.reasons.iter_mut().find(|(known, _)| known == reason) {
            *requests += 1;
        } else if self.reasons.len() < REASONS_MAX {
            self.reasons.push((reason.to_owned(), 1));
        }
    }
}

/// The reasons, each with its number of requests if there are several.
impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [(reason, requests)] = self.reasons.as_slice()
            && *requests == self.requests
        {
            return f.write_str(reason);
        }
        for (index, (reason, requests)) in self.reasons.iter().enumerate() {
            write!(f, "{}{requests} x {reason}", if index == 0 { "" } else { "; " })?;
        }
        match self.requests - self.reasons.iter().map(|(_, requests)| requests).sum::<u64>() {
            0 => Ok(()),
            others => write!(f, "; {others} x others"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_status_has_a_line_a_minute_that_counts_each_reason() {
        let refusals = RefusalLog::new("requests refused");
        let due = |status, reason: &str| {
            refusals.due(Some(status), reason).map(|refused| (refused.requests, refused.to_string()))
        };
        assert_eq!(due(400, "no limit"), Some((1, "no limit".into())));
        assert_eq!(due(400, "no limit"), None);
        assert_eq!(due(429, "too many"), Some((1, "too many".into())));
        assert_eq!(due(400, "no query"), None);
        tokio::time::sleep(Duration::from_mins(1)).await;
        assert_eq!(due(400, "no query"), Some((3, "1 x no limit; 2 x no query".into())));
        assert_eq!(due(429, "too many"), Some((1, "too many".into())));
        for number in 0..REASONS_MAX + 2 {
            assert_eq!(due(400, &number.to_string()), None);
        }
        tokio::time::sleep(Duration::from_mins(1)).await;
        assert_eq!(due(400, "0"), Some((8, "2 x 0; 1 x 1; 1 x 2; 1 x 3; 1 x 4; 2 x others".into())));
    }

    #[test]
    fn lost_data_and_own_faults_are_warnings() {
        let (senders, receiver) = (RefusalLog::new("refused"), RefusalLog::of_lost_data("refused"));
        assert_eq!(
            [Some(400), Some(429), Some(503), None].map(|status| senders.is_warning(status)),
            [false, false, true, true]
        );
        assert!([400, 503].iter().all(|status| receiver.is_warning(Some(*status))));
    }
}
