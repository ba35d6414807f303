//! The name of a receiver in metrics, log lines and the folder of its checkpoints.
//! Guarantee: it has nothing of a URL that may be secret, and URLs that differ there have different names.

use std::num::NonZeroU32;

use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA256, derive};
use vivace_runtime::shown_setting;

/// The path of most receivers, which their names leave out.
const USUAL_PATH: &str = "/api/v1/write";
/// Length of the digest that stands for the secret parts of a URL, in bytes.
const DIGEST_BYTES: usize = 6;
/// Iterations of PBKDF2. With a fast hash, everyone who reads a metric could try out passwords.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not zero");

/// `prometheus-9090`, or `influx-8086-5d41402abc4b` if the URL has parameters or an unknown path.
pub(crate) fn name_of(url: &str) -> String {
    if shown_setting(url) == url {
        return spelled_out(url);
    }

    let address = address_of(url);
    let host = address.split(['/', '?', '#']).next().unwrap_or_default();
    let mut digest = [0; DIGEST_BYTES];
    derive(PBKDF2_HMAC_SHA256, ITERATIONS, host.as_bytes(), address.as_bytes(), &mut digest);
    format!("{}-{}", spelled_out(host), hex::encode(digest))
}

/// All of the URL as the name of a folder. Releases up to 0.7 gave every receiver this name.
pub(crate) fn spelled_out(url: &str) -> String {
    let address = address_of(url);
    let address = address.strip_suffix(USUAL_PATH).unwrap_or(address);
    address.replace(|character: char| !character.is_ascii_alphanumeric() && character != '.', "-")
}

fn address_of(url: &str) -> &str {
    url.split_once("://").map_or(url, |(_, address)| address)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A name that changes would reset all counters.
    #[test]
    fn a_name_has_the_public_parts_of_a_url_and_a_digest_of_the_others() {
        for (url, name) in [
            ("http://prometheus:9090/api/v1/write", "prometheus-9090"),
            ("https://mimir.example/api/v1/push", "mimir.example-api-v1-push"),
            ("http://influx:8086/api/v1/prom/write?db=a&p=hunter2", "influx-8086-e8f6dde3f9b4"),
            ("http://influx:8086/api/v1/prom/write?db=b&p=hunter2", "influx-8086-75b95c9c6455"),
            ("https://metrics.example/receive/hunter2", "metrics.example-d5c836e42a33"),
        ] {
            assert_eq!(name_of(url), name);
        }
    }
}
