//! Where Google differs from other providers.

use serde_json::{Map, Value};

pub(crate) const ISSUER: &str = "https://accounts.google.com";
/// Google's ID tokens may have either.
const SPELLINGS: [&str; 2] = [ISSUER, "accounts.google.com"];

/// The values that `iss` may have in the ID tokens of an issuer.
pub(crate) fn spellings(issuer: &str) -> Vec<String> {
    if issuer == ISSUER { SPELLINGS.map(String::from).into() } else { vec![issuer.to_owned()] }
}

/// Whether this is a Google account outside Gmail and Workspace. Google has verified its address only once, so the
/// account keeps a company's address after the employment.
pub(crate) fn has_foreign_address(claims: &Map<String, Value>) -> bool {
    let is_of_google = claims.get("iss").is_some_and(|issuer| SPELLINGS.iter().any(|known| issuer == known));
    let address = claims.get("email").and_then(Value::as_str).unwrap_or_default();
    is_of_google && !address.ends_with("@gmail.com") && !claims.contains_key("hd")
}
