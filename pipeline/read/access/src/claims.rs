//! Reads the claims of a token.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

pub(crate) type Claims = Map<String, Value>;

/// The claim with this name, or at this path, such as Keycloak's `realm_access.roles`. A step of the path may
/// have dots itself, as a client id that is a host name does.
pub(crate) fn claim_at<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    claims.get(name).or_else(|| {
        name.match_indices('.').find_map(|(dot, _)| {
            let outer = claims.get(&name[..dot])?.as_object()?;
            claim_at(outer, &name[dot + 1..])
        })
    })
}

/// The name by which colleagues know the owner of a token.
pub(crate) fn account_name(claims: &Claims) -> String {
    let name =
        ["email", "preferred_username", "sub"].into_iter().find_map(|claim| claims.get(claim)?.as_str());
    name.unwrap_or_default().to_owned()
}

/// The words of a claim: a list, or one text.
pub(crate) fn words(claim: Option<&Value>) -> BTreeSet<&str> {
    match claim {
        Some(Value::String(text)) => text.split([' ', ',']).filter(|word| !word.is_empty()).collect(),
        Some(Value::Array(items)) => items.iter().filter_map(Value::as_str).collect(),
        _ => BTreeSet::new(),
    }
}
