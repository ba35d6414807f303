//! Searches from before TraceQL: attributes, their values, and the duration of the trace.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vivace_traceql::ast::Target;

use super::invalid;
use crate::QueryError;
use crate::api::common::duration::go_duration;

/// The TraceQL filters for traces that have all these attributes and took from `least` to `most`. They are to be joined
/// by `&&`, so each attribute may be on another span. A text matches if it contains the value. Zero is no limit, as in
/// the messages of gRPC.
pub(crate) fn filters_of_tags(
    tags: &BTreeMap<String, String>,
    least: Option<Duration>,
    most: Option<Duration>,
) -> Result<Vec<String>, QueryError> {
    let most = most.filter(|most| !most.is_zero());
    if least.zip(most).is_some_and(|(least, most)| most < least) {
        return Err(invalid("maxDuration must not be less than minDuration"));
    }
    let mut of_tags = tags.iter().map(|(key, value)| condition(key, value));
    let mut conditions = Vec::from_iter(of_tags.next());
    conditions.extend(least.map(|least| format!("traceDuration >= {}", go_duration(least))));
    conditions.extend(most.map(|most| format!("traceDuration <= {}", go_duration(most))));
    Ok([conditions.join(" && ")].into_iter().chain(of_tags).map(|filter| format!("{{ {filter} }}")).collect())
}

fn condition(key: &str, value: &str) -> String {
    let pattern = quoted(&containing(value));
    match (key, value) {
        ("name", _) => return format!("name =~ {pattern}"),
        ("root.name", _) => return format!("rootName =~ {pattern}"),
        ("root.service.name", _) => return format!("rootServiceName =~ {pattern}"),
        ("status.code", "ok" | "error" | "unset") => return format!("status = {value}"),
        ("error", "true") => return "status = error".to_owned(),
        _ => {}
    }
    let attribute = Target::Unscoped(Arc::from(key)).to_string();
    let text = format!("{attribute} =~ {pattern}");
    // Such searches have only text values, whatever type the spans have.
    if is_literal(value) { format!("({text} || {attribute} = {value})") } else { text }
}

/// The pattern for texts that contain this one, in upper or lower case.
pub(crate) fn containing(text: &str) -> String {
    format!("(?i).*{}.*", escaped(text))
}

/// The pattern for this very text.
pub(crate) fn escaped(text: &str) -> String {
    let escape = |char| r"\.+*?()|[]{}^$".contains(char).then_some('\\').into_iter().chain([char]);
    text.chars().flat_map(escape).collect()
}

/// Whether TraceQL reads the text as a number or a truth value. Ids that look like `12e34` or have 30 digits are none.
fn is_literal(text: &str) -> bool {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.strip_prefix('-').unwrap_or(text);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_number = is_digits(whole) && is_digits(fraction) && whole.parse::<i64>().is_ok();
    is_number || matches!(text, "true" | "false")
}

fn quoted(text: &str) -> String {
    let mut quoted = String::from("\"");
    for char in text.chars() {
        match char {
            '"' => quoted.push_str("\\\""),
            '\\' => quoted.push_str("\\\\"),
            '\n' => quoted.push_str("\\n"),
            char => quoted.push(char),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(tags: &[(&str, &str)], least: Option<u64>, most: Option<u64>) -> Result<String, String> {
        let tags = tags.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let query = filters_of_tags(&tags, least.map(Duration::from_millis), most.map(Duration::from_millis));
        query.map(|filters| filters.join(" && ")).map_err(|error| error.to_string())
    }

    #[test]
    fn tags_become_a_query_that_parses() {
        for (tags, least, most, expected) in [
            (&[][..], None, None, "{  }"),
            (&[("service.name", "shop")], None, None, r#"{ .service.name =~ "(?i).*shop.*" }"#),
            (
                &[("error", "true"), ("http.status_code", "500")],
                Some(100),
                Some(2500),
                r#"{ status = error && traceDuration >= 100ms && traceDuration <= 2.5s } && { (.http.status_code =~ "(?i).*500.*" || .http.status_code = 500) }"#,
            ),
            (&[("name", "a \"b\"")], None, None, r#"{ name =~ "(?i).*a \"b\".*" }"#),
            (&[("root.name", "a.b(")], None, None, r#"{ rootName =~ "(?i).*a\\.b\\(.*" }"#),
            (&[("a", "-1.5")], None, None, r#"{ (.a =~ "(?i).*-1\\.5.*" || .a = -1.5) }"#),
            (&[("a", "12e34")], None, None, r#"{ .a =~ "(?i).*12e34.*" }"#),
            (&[("a", "99999999999999999999")], None, None, r#"{ .a =~ "(?i).*99999999999999999999.*" }"#),
            (&[], Some(5), Some(0), "{ traceDuration >= 5ms }"),
        ] {
            let query = query(tags, least, most).unwrap();
            assert_eq!(query, expected);
            vivace_traceql::parse(&query).unwrap();
        }
        assert!(query(&[], Some(2), Some(1)).is_err());
    }
}
