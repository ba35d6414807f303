//! Validates the generator's overrides, beyond the format of their file.
//! Owns: the rules on single settings. Does not own: those of filter policies and recording rules, which are in their
//! files.

use std::time::Duration;

use vivace_model::{GeneratorOverrides, SettingError};
use vivace_runtime::configured_header;

use crate::labels::is_metric_name;
use crate::ticks::INTERVAL;
use crate::{filter_policies, recording_rules};

/// Longest interval of a tenant's samples. With a much longer one, series could end before they are written.
const INTERVAL_MAX: Duration = Duration::from_mins(5);

/// Checks what is counted for a tenant.
///
/// # Errors
/// What is wrong, in words.
pub fn check_overrides(overrides: &GeneratorOverrides) -> Result<(), SettingError> {
    let overrides = overrides.without_unset();
    let is_usual = |interval: Duration| (INTERVAL..=INTERVAL_MAX).contains(&interval);
    if !overrides.collection_interval.is_none_or(is_usual) {
        return Err("collection_interval must be from 15s to 5m".into());
    }
    if !overrides.native_histogram_bucket_factor.is_none_or(|factor| factor.is_finite() && factor > 1.0) {
        return Err("native_histogram_bucket_factor must be more than 1".into());
    }
    if !overrides.processor.host_info.metric_name.as_deref().is_none_or(is_metric_name) {
        return Err(
            "host_info.metric_name must have letters, digits, _ and :, and begin with no digit".into()
        );
    }
    let mut headers = overrides.remote_write_headers.iter().flatten();
    if headers.any(|(name, value)| configured_header(name, value.reveal()).is_none()) {
        // After a missing space, the name has the secret.
        return Err("remote_write_headers has a header that cannot be sent: write `NAME: VALUE`".into());
    }
    let (spans, graph) = (&overrides.processor.span_metrics, &overrides.processor.service_graphs);
    // Checkpoints are JSON, which has no other numbers.
    let mut bounds = [&spans.histogram_buckets, &graph.histogram_buckets].into_iter().flatten().flatten();
    if !bounds.all(|bound| bound.is_finite()) {
        return Err("histogram_buckets must be finite: the last one without a bound is always there".into());
    }
    for policies in [&spans.filter_policies, &graph.filter_policies] {
        filter_policies::check(policies.as_deref().unwrap_or_default())?;
    }
    Ok(recording_rules::check(overrides.recording_rules.as_deref().unwrap_or_default())?)
}

#[cfg(test)]
mod tests {
    use vivace_model::{FilterPolicy, MatchType, PolicyAttribute, PolicyMatch, PolicyValue, RecordingRule};

    use super::*;

    fn check(change: impl FnOnce(&mut GeneratorOverrides)) -> Result<(), String> {
        let mut overrides = GeneratorOverrides::default();
        change(&mut overrides);
        check_overrides(&overrides).map_err(|error| error.to_string())
    }

    #[test]
    fn wrong_overrides_are_named() {
        let minutes = |minutes: u64| {
            check(|overrides| overrides.collection_interval = Some(Duration::from_secs(60 * minutes)))
        };
        assert_eq!(minutes(5), Ok(()));
        assert!(minutes(60).unwrap_err().starts_with("collection_interval"));
        let factor = |factor| check(|overrides| overrides.native_histogram_bucket_factor = Some(factor));
        assert_eq!(factor(1.5), Ok(()));
        assert!(factor(1.0).unwrap_err().starts_with("native_histogram_bucket_factor"));
        let name = check(|overrides| overrides.processor.host_info.metric_name = Some("a-b".to_owned()));
        assert!(name.unwrap_err().starts_with("host_info.metric_name"));
        let header = |name: &str| {
            let headers = [(name.to_owned(), "x".to_owned().into())].into();
            check(|overrides| overrides.remote_write_headers = Some(headers))
        };
        assert_eq!(header("x-key"), Ok(()));
        assert!(header("bad header").unwrap_err().starts_with("remote_write_headers"));
        let bucket = |bound| {
            check(|overrides| overrides.processor.service_graphs.histogram_buckets = Some(vec![1.0, bound]))
        };
        assert_eq!(bucket(2.0), Ok(()));
        assert!(bucket(f64::INFINITY).unwrap_err().starts_with("histogram_buckets"));
        let attribute = PolicyAttribute { key: "name".to_owned(), value: PolicyValue::Text("(".to_owned()) };
        let exclude = Some(PolicyMatch { match_type: MatchType::Regex, attributes: vec![attribute] });
        let policy = FilterPolicy { exclude, ..FilterPolicy::default() };
        let policy = check(|overrides| overrides.processor.span_metrics.filter_policies = Some(vec![policy]));
        assert!(policy.unwrap_err().starts_with("filter policy"));
        let rule = RecordingRule { record: "1".to_owned(), expr: "{}".to_owned() };
        let rule = check(|overrides| overrides.recording_rules = Some(vec![rule]));
        assert!(rule.unwrap_err().starts_with("recording rule"));
    }
}
