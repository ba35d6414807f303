//! The one reader of YAML. Owns: the parser's options and limits, and the words of its errors.
//! Guarantee: a file may have any number of anchors, aliases and merge keys. Only its expanded size is limited, which
//! is the defence against a "billion laughs" file.

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_saphyr::budget::BudgetBreach;

/// Most parser events (scalars, and the starts and ends of lists and maps) of a text with its aliases expanded.
/// It lets ten thousand tenants share an anchor that sets every limit. Aliases within anchors, by which a text grows
/// exponentially, meet the library's lower limit on recorded events first.
const EVENTS_MAX: usize = 4_000_000;

/// YAML cannot be read. The text says what is wrong and where, for the author of the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct YamlError(String);

/// Reads YAML that people write: overrides, credentials. Errors have no excerpt of the file, which may have secrets.
///
/// # Errors
/// If the text is no YAML, does not fit the type, or is too large with its aliases expanded.
pub fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    // A first pass keeps no values, so a text that is too large takes little memory.
    let parsed = match parse::<IgnoredAny>(text) {
        Err(error) if is_too_large(&error) => Err(error),
        _ => parse(text),
    };
    parsed.map_err(|error| YamlError(in_plain_words(&error)))
}

fn parse<T: DeserializeOwned>(text: &str) -> Result<T, Box<serde_saphyr::Error>> {
    // Templates put numbers in quotes.
    let options = serde_saphyr::options! {
        with_snippet: false,
        coerce_quoted_scalars: true,
        reject_tagged_field_names: false,
        budget: serde_saphyr::budget! {
            max_events: EVENTS_MAX,
            max_nodes: EVENTS_MAX,
            max_aliases: EVENTS_MAX,
            max_anchors: EVENTS_MAX,
            max_merge_keys: EVENTS_MAX,
            enforce_alias_anchor_ratio: false,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: EVENTS_MAX },
    };
    serde_saphyr::from_str_with_options(text, options).map_err(Box::new)
}

fn in_plain_words(error: &serde_saphyr::Error) -> String {
    match error {
        _ if is_too_large(error) => {
            "it is too large with its aliases expanded: make the values that they repeat smaller".to_owned()
        }
        // The library's message would name its own options.
        serde_saphyr::Error::DuplicateMappingKey { key, location } => {
            let key = key.as_ref().map(|key| format!(" `{key}`")).unwrap_or_default();
            format!("duplicate key{key}, again in line {}: remove one", location.line())
        }
        // The library's message would name Rust's types.
        serde_saphyr::Error::InvalidScalar { ty, location } => {
            let expected = match ty.as_bytes().first() {
                Some(b'u') => "a whole number from 0 on",
                Some(b'i') => "a whole number",
                Some(b'f') => "a number",
                Some(b'b') => "true or false",
                _ => return error.to_string(),
            };
            format!("expected {expected} at line {}, column {}", location.line(), location.column())
        }
        serde_saphyr::Error::NullIntoString { location } => {
            format!(
                "a value is missing at line {}, column {}: write one, or remove its entry",
                location.line(),
                location.column()
            )
        }
        _ => error.to_string(),
    }
}

fn is_too_large(error: &serde_saphyr::Error) -> bool {
    match error {
        serde_saphyr::Error::AliasError { error, .. } => is_too_large(error),
        serde_saphyr::Error::AliasReplayLimitExceeded { .. } => true,
        serde_saphyr::Error::Budget { breach, .. } => matches!(
            breach,
            BudgetBreach::Events { .. }
                | BudgetBreach::Nodes { .. }
                | BudgetBreach::ScalarBytes { .. }
                | BudgetBreach::RecordedAnchorEvents { .. }
                | BudgetBreach::RecordedAnchorBytes { .. }
        ),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_wrong_scalar_is_named_in_plain_words() {
        let error = from_yaml::<BTreeMap<String, u32>>("a: 1\nb: many\n").unwrap_err().to_string();
        assert_eq!(error, "expected a whole number from 0 on at line 2, column 4");
    }

    #[test]
    fn numbers_and_booleans_may_be_in_quotes() {
        let values: (u32, f64, bool) = from_yaml(r#"["16", '0.5', "true"]"#).unwrap();
        assert_eq!(values, (16, 0.5, true));
    }

    #[test]
    fn errors_say_where_and_show_no_secrets() {
        let problem = |text| from_yaml::<BTreeMap<String, u8>>(text).unwrap_err().to_string();
        assert_eq!(problem("a: 1\nb: 2\na: 3"), "duplicate key `a`, again in line 3: remove one");
        let problem = problem("a: 1\nb: hunter2 # hunter3");
        assert!(problem.contains("line 2") && !problem.contains("hunter3"), "{problem}");
    }

    fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
        (1..=count).map(line).collect()
    }

    #[test]
    fn aliases_anchors_and_merge_keys_are_not_counted() {
        let merging = lines(60_000, |number| format!("t{number}: &t{number} {{<<: *base, own: {number}}}\n"));
        let text = format!("base: &base {{shared: 7, own: 0}}\n{merging}");

        let tenants: BTreeMap<String, BTreeMap<String, u32>> = from_yaml(&text).unwrap();

        assert_eq!(tenants.len(), 60_001);
        assert_eq!((tenants["t60000"]["shared"], tenants["t60000"]["own"]), (7, 60_000));
    }

    #[test]
    fn ten_thousand_tenants_may_share_a_large_anchor() {
        let limits = lines(60, |number| format!("  limit{number}: {number}\n"));
        let text = format!("t0: &base\n{limits}{}", lines(10_000, |number| format!("t{number}: *base\n")));

        let tenants: BTreeMap<String, BTreeMap<String, u32>> = from_yaml(&text).unwrap();

        assert_eq!(tenants["t10000"].len(), 60);
    }

    #[test]
    fn a_billion_laughs_are_refused() {
        let nine_of = |level: usize| vec![format!("*l{}", level - 1); 9].join(", ");
        let lists = lines(12, |level| format!("l{level}: &l{level} [{}]\n", nine_of(level)));
        let merges = lines(12, |level| format!("l{level}: &l{level} {{<<: [{}]}}\n", nine_of(level)));
        let long_strings = format!("l1: &l1 {}\nl2: [{}]\n", "a".repeat(1 << 20), "*l1, ".repeat(1000));

        for bomb in [lists, merges, long_strings] {
            let text = format!("l0: &l0 {{laugh: ha}}\n{bomb}");
            let error = from_yaml::<BTreeMap<String, IgnoredAny>>(&text).unwrap_err().to_string();
            assert!(error.starts_with("it is too large with its aliases expanded"), "{error}");
        }
    }
}
