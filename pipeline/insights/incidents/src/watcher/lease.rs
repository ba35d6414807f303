//! Which query-frontend watches a tenant: a lease in the tenant's state, with the recipients of its holder. Pure.
//! Guarantee: of two processes, at most one finds the other's lease preemptible, so they never take turns.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::UnixNanos;
use xxhash_rust::xxh3::xxh3_64;

use super::config::IncidentsConfig;

/// Maximum length of a lease. One that seems longer comes from a wrong clock, and is ignored.
const LEASE_MAX: Duration = Duration::from_mins(15);

/// Who watches the tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Lease {
    /// A random number of the process.
    pub(super) holder: u64,
    pub(super) until_ms: u64,
    pub(super) recipients: Recipients,
}

/// Whom a process notifies, and of what.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Recipients {
    /// The format of each, with a hash of its URL. The URL itself may be a secret.
    destinations: BTreeSet<String>,
    /// Empty: all.
    environments: BTreeSet<String>,
}

/// This process, as leases name it.
#[derive(Debug)]
pub(super) struct Candidate {
    pub(super) holder: u64,
    pub(super) recipients: Recipients,
}

/// What a lease means to a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Own,
    /// It has run out.
    Free,
    /// Its holder notifies only some of this process's recipients.
    Preemptible,
    /// Its holder notifies all of them.
    Foreign,
    /// Each of the two has recipients that the other lacks.
    Conflicting,
}

impl Candidate {
    /// A lease of this length, or of the longest.
    pub(super) fn lease(&self, now: UnixNanos, length: Duration) -> Lease {
        let until_ms = now.after(length.min(LEASE_MAX)).as_millis();
        Lease { holder: self.holder, until_ms, recipients: self.recipients.clone() }
    }

    pub(super) fn standing(&self, lease: &Lease, now: UnixNanos) -> Standing {
        let left = UnixNanos::from_millis(lease.until_ms).since(now);
        if left.is_zero() || left > LEASE_MAX {
            Standing::Free
        } else if lease.holder == self.holder {
            Standing::Own
        } else if lease.recipients.include(&self.recipients) {
            Standing::Foreign
        } else if self.recipients.include(&lease.recipients) {
            Standing::Preemptible
        } else {
            Standing::Conflicting
        }
    }
}

impl Recipients {
    /// # Errors
    /// If a URL of the settings is invalid.
    pub(super) fn of(config: &IncidentsConfig) -> Result<Self, String> {
        let mut destinations = BTreeSet::new();
        for (format, url) in config.destination_urls()? {
            // Without the login, a new password is no other destination, and the hash cannot confirm a guess of it.
            let place = format!("{}{}", url.origin().ascii_serialization(), url.path());
            destinations.insert(format!("{} {:08x}", format.name(), xxh3_64(place.as_bytes()) as u32));
        }

        let environments = config.environments.iter().map(|name| name.trim().to_owned()).collect();
        Ok(Self { destinations, environments })
    }

    /// Whether they get every message that the others would.
    pub(super) fn include(&self, others: &Self) -> bool {
        let has_environments = self.environments.is_empty()
            || (!others.environments.is_empty() && others.environments.is_subset(&self.environments));
        others.destinations.is_empty()
            || (others.destinations.is_subset(&self.destinations) && has_environments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixNanos = UnixNanos::from_secs(1_780_000_000);

    fn candidate(holder: u64, webhook: &str, slack: &str, environments: &[&str]) -> Candidate {
        let config = IncidentsConfig {
            webhook_url: webhook.to_owned().into(),
            slack_url: slack.to_owned().into(),
            environments: environments.iter().map(|name| (*name).to_owned()).collect(),
            ..IncidentsConfig::default()
        };
        Candidate { holder, recipients: Recipients::of(&config).unwrap() }
    }

    #[test]
    fn only_a_process_with_more_recipients_preempts() {
        let holder = candidate(1, "http://user:old@hook/a", "", &["production"]);
        let lease = holder.lease(NOW, Duration::from_secs(90));

        for (other, standing) in [
            (candidate(1, "", "", &[]), Standing::Own),
            (candidate(2, "", "", &[]), Standing::Foreign),
            (candidate(2, "http://user:new@hook/a", "", &["production"]), Standing::Foreign),
            (candidate(2, "http://hook/a", "", &[]), Standing::Preemptible),
            (candidate(2, "http://hook/a", "http://chat/", &["production"]), Standing::Preemptible),
            (candidate(2, "http://hook/b", "", &["production"]), Standing::Conflicting),
            (candidate(2, "http://hook/a", "", &["staging"]), Standing::Conflicting),
        ] {
            assert_eq!(other.standing(&lease, NOW), standing, "{other:?}");
            assert_eq!(other.standing(&lease, NOW.after(Duration::from_secs(90))), Standing::Free);
        }
    }
}
