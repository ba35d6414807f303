//! Hides the secrets of URLs and requests, for the log, the status and the list of settings.
//! Owns: which parts of a URL may be shown. Does not own: settings that are secret as a whole (`Secret`).

use std::borrow::Cow;
use std::cmp::Reverse;
use std::sync::LazyLock;

use axum::http::HeaderValue;
use percent_encoding::percent_decode_str;
use regex::{Captures, Regex};

/// What stands for a secret.
pub const HIDDEN: &str = "***";

/// The path segments of well-known APIs. Any other segment may be a token, as those of webhooks are.
const API_WORDS: &str = "\
    .well-known alerts api certs insert jwks jwks.json keys metrics oauth oauth2 openid-configuration openid-connect \
    prom prometheus protocol push realms receive remote_write tempo token v1 v2 write";

/// Minimum length in bytes of a secret that is looked for in a server's answer. Shorter ones are in every other word.
const ECHO_BYTES_MIN: usize = 4;

/// A character of a URL in a line of text or JSON, or an escape sequence. The escape character begins a colour.
const CHARACTER: &str = r#"(?:[^\s"\\\x1b]|\\[^\s"])"#;
/// The same without the punctuation that may follow a URL in a sentence.
const LAST_CHARACTER: &str = r#"[^\s"\\\x1b).,:;'”]"#;
/// A user and the start of a password, which differs from a host and its port.
const USER_AND_NO_PORT: &str = r#"[^\s"\\\x1b/?#:@\[]*:(?:[0-9]*[^0-9\s"\\\x1b/?#]|[/#])"#;

static PARAMETERS: LazyLock<Regex> = LazyLock::new(|| {
    let of_url = r#"(://[^\s"\\\x1b?]*\?)"#;
    let named = r"([?#])[A-Za-z0-9_.%\[\]-]+=";
    compiled(&format!("(?:{of_url}|{named}){CHARACTER}*{LAST_CHARACTER}"))
});

/// People forget to encode the `/` or `@` in a password. A text that was cut, or has lost its parameters, may lack the
/// `@` that ends it.
static LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    let whole = format!(r#"{USER_AND_NO_PORT}{CHARACTER}*@|[^\s"\\\x1b/?#]*@"#);
    let cut = format!(r"{USER_AND_NO_PORT}{CHARACTER}*(?:…|[?#]\*\*\*)");
    compiled(&format!("://(?:{whole}|{cut})"))
});

/// As in `user:password@tcp(db:3306)/shop`.
static LOGIN_WITHOUT_SCHEME: LazyLock<Regex> =
    LazyLock::new(|| compiled(&format!(r#"(^|[\s"'`“=(\[,])[A-Za-z0-9_.%-]+:{CHARACTER}+@"#)));

fn compiled(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests compile each pattern")
}

/// The text without the users, passwords and parameters of its URLs. JSON stays valid.
#[must_use]
pub fn without_url_secrets(text: &str) -> Cow<'_, str> {
    if !text.contains(['@', '?', '#', '…']) {
        return text.into();
    }

    let text = PARAMETERS.replace_all(text, format!("$1$2{HIDDEN}"));
    let text = LOGIN.replace_all(&text, format!("://{HIDDEN}@"));
    let hide = |login: &Captures<'_>| match login[0].contains("://") {
        true => login[0].to_owned(),
        false => format!("{}{HIDDEN}@", &login[1]),
    };
    LOGIN_WITHOUT_SCHEME.replace_all(&text, hide).into_owned().into()
}

/// The value of a setting as it may be shown. An HTTP URL also loses the unknown segments of its path.
#[must_use]
pub fn shown_setting(value: &str) -> String {
    let is_http = |scheme: &str| ["http", "https"].contains(&scheme.trim().to_ascii_lowercase().as_str());
    let value = without_url_secrets(value);
    let Some((scheme, rest)) = value.split_once("://").filter(|(scheme, _)| is_http(scheme)) else {
        return value.into_owned();
    };

    let (address, parameters) = rest.split_at(rest.find(['?', '#']).unwrap_or(rest.len()));
    let mut segments: Vec<_> = address.split('/').collect();
    for segment in segments.iter_mut().skip(1).filter(|segment| !is_public(segment)) {
        *segment = HIDDEN;
    }

    let parameters = parameters.get(..1).map(|sign| format!("{sign}{HIDDEN}")).unwrap_or_default();
    format!("{scheme}://{}{parameters}", segments.join("/"))
}

fn is_public(segment: &str) -> bool {
    segment.is_empty() || API_WORDS.split(' ').any(|word| word == segment)
}

/// A server's answer without what it repeats of the request's URL and sensitive headers, as error pages do.
#[must_use]
pub fn without_echoes<'a>(
    answer: &str,
    url: &'a str,
    headers: impl IntoIterator<Item = &'a HeaderValue>,
) -> String {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    let (authority, target) = address.split_at(address.find(['/', '?']).unwrap_or(address.len()));
    let (path, parameters) = target.split_once('?').unwrap_or((target, ""));

    let login = authority.rsplit_once('@').into_iter().flat_map(|(login, _)| login.split(':'));
    let segments = path.split('/').filter(|segment| !is_public(segment));
    let values = parameters.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value));
    let of_url = login.chain(segments).chain(values);
    let of_url = of_url.flat_map(|secret| [secret.into(), percent_decode_str(secret).decode_utf8_lossy()]);

    let sensitive = headers.into_iter().filter(|value| value.is_sensitive());
    let words = sensitive.flat_map(|value| value.as_bytes().split(u8::is_ascii_whitespace));
    let mut secrets: Vec<_> = of_url.chain(words.map(String::from_utf8_lossy)).collect();

    // One secret may be a part of another.
    secrets.retain(|secret| secret.len() >= ECHO_BYTES_MIN);
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.iter().fold(answer.to_owned(), |answer, secret| answer.replace(secret.as_ref(), HIDDEN))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::configured_header;

    #[test]
    fn urls_in_a_text_lose_their_logins_and_parameters() {
        for (text, expected) in [
            ("to postgres://shop:hunter2@db/shop failed", "to postgres://***@db/shop failed"),
            ("for url (http://a:80/b?u=c&p=hunter2): refused", "for url (http://a:80/b?***): refused"),
            ("https://hunter2@a/b?hunter2", "https://***@a/b?***"),
            ("redis://:hun/t@er#2@a:1", "redis://***@a:1"),
            ("x://a:hun?ter2@b/c", "x://***@"),
            ("https://a:b@c/d?mail=e@f&key=hunter2", "https://***@c/d?***"),
            ("amqp://shop:hunt…", "amqp://***@"),
            ("jdbc:mysql://a:hunter2@b", "jdbc:mysql://***@b"),
            ("dial shop:hunter2@tcp(db:3306)/shop", "dial ***@tcp(db:3306)/shop"),
            ("GET /a?key=hunter2 and /b#access_token=hunter2", "GET /a?*** and /b#***"),
            (r#"{"error":"\"http://a:b\\c@d?e=f\" fails"}"#, r#"{"error":"\"http://***@d?***\" fails"}"#),
        ] {
            assert_eq!(without_url_secrets(text), expected);
        }
    }

    #[test]
    fn other_text_stays() {
        for text in [
            "must be http://host:port. Is it?",
            "https://a/@keys http://a:80/b@c http://[::1]:80/@a",
            "help/alerts#lost, GET /users/:id?",
            r#"{"at":"12:00:00","caller":"ann@example.com"}"#,
        ] {
            assert_eq!(without_url_secrets(text), text);
        }
    }

    #[test]
    fn a_setting_shows_only_the_known_segments_of_an_http_path() {
        for (value, expected) in [
            ("http://prometheus:9090/api/v1/write", "http://prometheus:9090/api/v1/write"),
            ("https://a:b@c/hunter2/api/?p=hun ter2", "https://***@c/***/api/?***"),
            (" HTTPS://a/hunter2#hunter2", " HTTPS://a/***#***"),
            ("s3://bucket/prefix", "s3://bucket/prefix"),
            ("/etc/vivace/keys.json", "/etc/vivace/keys.json"),
        ] {
            assert_eq!(shown_setting(value), expected);
        }
    }

    #[test]
    fn an_answer_repeats_nothing_secret_of_its_request() {
        let url = "http://user:first@host/api/second?u=a&p=thi%2Frd";
        let (_, token) = configured_header("authorization", "Key fourth").unwrap();
        let headers = [token, HeaderValue::from_static("shop")];

        let answer = "a host has no /api/second?p=thi%2Frd for shop: first, thi/rd and fourth are wrong";
        let expected = "a host has no /api/***?p=*** for shop: ***, *** and *** are wrong";
        assert_eq!(without_echoes(answer, url, &headers), expected);
    }
}
