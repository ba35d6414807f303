//! Reads the claims of a token.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

pub(crate) type Claims = Map<String, Value>;

/// The claim with this name, or at this path, such as Keycloak's `realm_access.roles`.
pub(crate) fn claim_at<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        let (outer, rest) = name.split_once('.')?;
        claim_at(claims.get(outer)?.as_object()?, rest)
    })
}

/// The words of a claim: a list, or one text.
pub(crate) fn words(claim: Option<&Value>) -> BTreeSet<&str> {
    match claim {
        Some(Value::String(text)) => text.split([' ', ',']).filter(|word| !word.is_empty()).collect(),
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
        _ => BTreeSet::new(),
    }
}
