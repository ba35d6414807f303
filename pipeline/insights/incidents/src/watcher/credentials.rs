//! Hides credentials and mail addresses in text from spans, by patterns, as the scrubbers of error trackers do.
//! It would rather hide a harmless word than miss a secret. Does not own: which text leaves (`disclosure`).

use std::sync::LazyLock;

use regex::{Captures, Regex};
use vivace_runtime::{HIDDEN, without_url_secrets};
use vivace_trace::roles::without_ids;

/// The endings of names whose value is a secret, even after a colon in a sentence.
const SECRET_NAMES: &str =
    "password|passwd|pwd|passphrase|secret|token|credentials?|(?:api|access|private|secret)[ _-]?key";
/// The same for words that are common in sentences, so they count only in connection strings and JSON.
const AMBIGUOUS_NAMES: &str =
    "key|pass|auth|sig|signature|session(?:[_-]?id)?|user(?:[ _-]?(?:name|id))?|uid";
/// How the tokens of Stripe, OpenAI, GitHub, GitLab, Slack and Vault begin.
const TOKEN_PREFIXES: &str = r"[sr]k[_-]|gh[opsur]_|github_pat_|glpat-|xox[a-z]-|hvs\.";
/// A value in quotes, which JSON in JSON escapes, or in the braces of ODBC. A text that was cut lacks their end.
const QUOTED: &str = r#"\\"(?:[^\\]|\\[^"])*(?:\\")?|"(?:[^"\\]|\\.)*"?|'[^']*'?|\{[^}]*\}?"#;

/// Minimum length in bytes of a word that is taken for a random token.
const TOKEN_BYTES_MIN: usize = 20;
/// A random token has a capital in at least one of this many letters. A name in camel case has fewer.
const TOKEN_CAPITAL_ONE_IN: usize = 4;

/// The first group of each pattern stays, and the rest of its match is hidden.
static CREDENTIALS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let any_name = format!("(?:{SECRET_NAMES}|{AMBIGUOUS_NAMES})");
    let patterns = [
        // Keys in PEM, JWTs, and the tokens that their issuers mark with a prefix.
        r"()-----BEGIN(?s:.*)".to_owned(),
        r"()eyJ[A-Za-z0-9_=-]{4,}(?:\.[A-Za-z0-9_=+/-]*)*".to_owned(),
        format!(r"(^|[^A-Za-z0-9])(?:{TOKEN_PREFIXES})[A-Za-z0-9_-]*[A-Za-z0-9]{{16}}[A-Za-z0-9_-]*"),
        // Headers, whose values have spaces.
        format!(r#"(?i)((?:authorization|cookie)\\?["']?\s*(?:=>|[=:])\s*)(?:{QUOTED}|[^\n]+)"#),
        r#"((?i:bearer)(?:\s+(?i:token))?(?::?\s+|%20)|Basic(?:\s+|%20))["']?[^\s,;)"']+"#.to_owned(),
        // JSON, connection strings, and sentences.
        format!(r#"(?i)({any_name}\\?["']\s*(?:=>|[=:])\s*)(?:{QUOTED}|[^\s,}}]+)"#),
        r#"(?i)((?:password|pwd)=)[^;"'{\n]+;"#.to_owned(),
        format!(r"(?i)({any_name}\s*(?:=>?|%3D)\s*)(?:{QUOTED}|[^\s;]+)"),
        format!(r"(?i)((?:{SECRET_NAMES})\s*[:>]\s*)(?:{QUOTED}|\S+)"),
        format!(r"(?i)((?:{SECRET_NAMES}|identified by)\s+(?:is\s+)?)(?:{QUOTED}|\S*[0-9_]\S*)"),
        // The login of Redis.
        r"((?:^|\s)AUTH\s+)\S+(?: \S+)?".to_owned(),
    ];
    patterns.iter().map(|pattern| compiled(pattern)).collect()
});

/// A text that was cut may end within the domain.
static MAIL_ADDRESS: LazyLock<Regex> =
    LazyLock::new(|| compiled(r#"[^\s"'<>()\[\],;:/=“]+(?:@|%40)[\p{L}0-9.-]*(?:\.\p{L}{2,}|…)"#));
static WORD: LazyLock<Regex> = LazyLock::new(|| compiled("[A-Za-z0-9]+"));
/// A word of the length of a token, or a UUID.
static LONG_WORD: LazyLock<Regex> = LazyLock::new(|| {
    compiled(&format!("[A-Za-z0-9]{{{TOKEN_BYTES_MIN},}}|[[:xdigit:]]{{8}}-[[:xdigit:]-]{{27}}"))
});

fn compiled(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the tests compile each pattern")
}

/// A text without its credentials, mail addresses and random tokens.
pub(super) fn scrubbed(text: &str) -> String {
    // The host of a URL with a login looks like the domain of a mail address.
    let hide_address = |address: &Captures<'_>| match address[0].starts_with(HIDDEN) {
        true => address[0].to_owned(),
        false => HIDDEN.to_owned(),
    };
    let hide_token = |word: &Captures<'_>| if is_random(&word[0]) { HIDDEN } else { &word[0] }.to_owned();

    let text = without_credentials(text);
    let text = MAIL_ADDRESS.replace_all(&text, hide_address);
    WORD.replace_all(&text, hide_token).into_owned()
}

/// The same for an error message or a statement. It also loses its long ids, since many API keys are hexadecimal
/// numbers or UUIDs. Names keep theirs, which are those of commits and instances.
pub(super) fn scrubbed_message(message: &str) -> String {
    let hide_id =
        |word: &Captures<'_>| if without_ids(&word[0]) == word[0] { &word[0] } else { HIDDEN }.to_owned();
    LONG_WORD.replace_all(&scrubbed(message), hide_id).into_owned()
}

/// The same for a value that the operator has asked for. It may be a mail address or an id as a whole.
pub(super) fn scrubbed_value(value: &str) -> String {
    if value.contains([' ', '/']) { scrubbed(value) } else { without_credentials(value) }
}

fn without_credentials(text: &str) -> String {
    let replacement = format!("${{1}}{HIDDEN}");
    let hide = |text: String, pattern: &Regex| pattern.replace_all(&text, &replacement).into_owned();
    CREDENTIALS.iter().fold(without_url_secrets(text).into_owned(), hide)
}

fn is_random(word: &str) -> bool {
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
    word.len() >= TOKEN_BYTES_MIN && has_digit && capitals * TOKEN_CAPITAL_ONE_IN >= word.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_kind_of_credential_stays() {
        for text in [
            "no connection to postgres://shop:hunter@db/shop",
            "GET https://api.example/v1?key=hunter failed",
            "GET /reset?code=hunter",
            "jdbc:oracle:thin:scott/hunter@//db:1521/shop",
            "Bearer hunter has expired",
            "invalid bearer token hunter",
            "sent Basic hunter==",
            "Authorization: Digest a=b, response=hunter",
            "Cookie: a=b; c=hunter",
            "rejected eyJhbGciOiJIUzI1NiJ9.hunter.hunter",
            "Server=db;User Id=hunter;Password=my hunter;Encrypt=true",
            "Driver=x;Pwd={a;hunter};",
            "host=db user=hunter password='a hunter' dbname=shop",
            r#"bad body {"clientSecret": "a \" hunter", "pass":"hunter"}"#,
            r#"bad body "{\"password\":\"a hunter\"}""#,
            "{:api_key=>\"hunter\", 'token': 'hunter'}",
            "wrong password: hunter",
            "X-Api-Key: hunter",
            "invalid API key hunter2",
            "<password>hunter</password>",
            "next=a%26token%3Dhunter",
            "ALTER USER a IDENTIFIED BY 'hunter'",
            "AUTH default hunter",
            "-----BEGIN PRIVATE KEY-----\nhunter",
            "no such key sk_live_hunterhunterhunter",
            "POST https://hooks.example/services/T1/B1/Xq7ZhunterP2LmW9KdVbN4Rt",
            "no account for hunter@example.com or hünter.hunter@bücher.example",
            "GET /users/hunter%40example.com",
            "unknown customer hunter@exam…",
        ] {
            assert!(!scrubbed(text).contains("hunter"), "{}", scrubbed(text));
        }
        assert_eq!(
            scrubbed("no postgres://a:b@db.example/shop here"),
            "no postgres://***@db.example/shop here"
        );
    }

    #[test]
    fn what_helps_to_find_a_fault_stays() {
        for text in [
            "auth GET /users/{id}/token has 60 % errors, because of redis (instance auth-7d9f8b6c5d-x2x4z)",
            "It began with version shop@1.5.0+4bf92f3577b34da6a3ce929d0e0e4736a3ce929d.",
            "dial tcp 10.0.0.7:5432: connect: connection refused",
            "password authentication failed",
            "failed to get session: token expired",
            "Http2ConnectionHandlerException at http://orders:8080/v1/orders",
            "SELECT … FROM users WHERE id = ?",
        ] {
            assert_eq!(scrubbed(text), text);
        }
    }

    #[test]
    fn a_message_loses_its_long_ids_but_not_its_codes() {
        for key in [
            "9f86d081884c7d659a2feaa0c55ad015",
            "4f9a0c7e-1b2d-4c3e-9f8a-7b6c5d4e3f2a",
            "k3j9x0qmz7w2vbn8hgt5lp",
        ] {
            assert_eq!(scrubbed_message(&format!("wrong key provided: {key}.")), "wrong key provided: ***.");
        }

        let message = "X509CertificateParsingException: ORA-12541 at 10.0.0.7:1521";
        assert_eq!(scrubbed_message(message), message);
    }

    #[test]
    fn a_value_that_was_asked_for_loses_only_the_credentials_in_it() {
        for value in ["payments@example.com", "01ARZ3NDEKTSV4RRFFQ69G5FAV", "sk-payments-gateway-prod"] {
            assert_eq!(scrubbed_value(value), value);
        }
        assert_eq!(scrubbed_value("https://a:b@c/ann@example.com?d=e"), "https://***@example.com?***");
        assert_eq!(scrubbed_value("Bearer hunter"), "Bearer ***");
    }
}
