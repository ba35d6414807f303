//! Parses the HTTP headers that operators configure for outgoing requests.

use axum::http::{HeaderName, HeaderValue};

/// Returns `None` if the header cannot be sent. Its value is marked as sensitive, because it is often a credential.
#[must_use]
pub fn configured_header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    // `from_str` would refuse a value that is not ASCII.
    let mut value = HeaderValue::from_bytes(value.as_bytes()).ok()?;
    value.set_sensitive(true);
    Some((name.parse().ok()?, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_need_not_be_ascii_and_is_not_shown() {
        let (name, value) = configured_header("X-Team", "Zürich").unwrap();
        assert_eq!(name, "x-team");
        assert_eq!(value.as_bytes(), "Zürich".as_bytes());
        assert!(!format!("{value:?}").contains("rich"));
    }

    #[test]
    fn a_header_that_cannot_be_sent_is_refused() {
        for (name, value) in [("", "a"), ("x team", "a"), ("x-team", "two\nlines")] {
            assert_eq!(configured_header(name, value), None, "{name:?}: {value:?}");
        }
    }
}
