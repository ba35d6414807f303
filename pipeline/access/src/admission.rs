//! The allow rules: which people may enter, by the claims of their token.
//! Guarantee: an account at the provider is not enough. A mail address counts only if the provider has verified it.

use serde_json::{Map, Value};

use crate::claims::claim_at;
use crate::google::has_foreign_address;

/// All accounts have the same value in these claims, or can choose their own.
const OPEN_CLAIMS: [&str; 15] = [
    "iss",
    "aud",
    "azp",
    "nonce",
    "typ",
    "ver",
    "acr",
    "amr",
    "email_verified",
    "name",
    "nickname",
    "given_name",
    "family_name",
    "preferred_username",
    "locale",
];
/// Anybody can get an address there.
const PUBLIC_DOMAINS: [&str; 8] = [
    "gmail.com",
    "googlemail.com",
    "outlook.com",
    "hotmail.com",
    "live.com",
    "icloud.com",
    "yahoo.com",
    "proton.me",
];
const EXAMPLES: &str = "such as me@example.com, @example.com or groups=sre";

/// Rules of which a person must meet one. The default admits nobody.
#[derive(Debug, Default)]
pub(crate) struct Admission(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Address(String),
    Domain(String),
    /// The claim has this value, or is a list with it.
    Claim {
        name: String,
        value: String,
    },
}

impl Admission {
    pub(crate) fn parse(rules: &[String]) -> Result<Self, String> {
        let rules: Vec<_> = rules
            .iter()
            .map(|rule| rule.trim())
            .filter(|rule| !rule.is_empty())
            .map(Rule::parse)
            .collect::<Result<_, _>>()?;
        if rules.is_empty() {
            return Err(format!("must say who may sign in, {EXAMPLES}"));
        }
        Ok(Self(rules))
    }

    pub(crate) fn admits(&self, claims: &Map<String, Value>) -> bool {
        // Amazon Cognito writes a string.
        let is_verified = claims.get("email_verified").is_some_and(|value| value == true || value == "true");
        let is_trusted = is_verified && !has_foreign_address(claims);
        let address = claims.get("email").and_then(Value::as_str).filter(|_| is_trusted).unwrap_or_default();

        self.0.iter().any(|rule| match rule {
            Rule::Address(allowed) => address.eq_ignore_ascii_case(allowed),
            Rule::Domain(allowed) => {
                address.split_once('@').is_some_and(|(_, domain)| domain.eq_ignore_ascii_case(allowed))
            }
            Rule::Claim { name, value } => {
                claim_at(claims, name).is_some_and(|claim| has_value(claim, value))
            }
        })
    }

    /// A claim that a rule needs, and that is missing or false.
    pub(crate) fn lacking_claim(&self, claims: &Map<String, Value>) -> Option<&str> {
        if has_foreign_address(claims) && self.claims().any(|name| name == "email") {
            return Some("hd");
        }
        self.claims().find(|name| claim_at(claims, name).is_none_or(|value| value == false))
    }

    /// The claims that it looks at.
    pub(crate) fn claims(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flat_map(|rule| match rule {
            Rule::Address(_) | Rule::Domain(_) => vec!["email", "email_verified"],
            Rule::Claim { name, .. } => vec![name.as_str()],
        })
    }
}

fn has_value(claim: &Value, value: &str) -> bool {
    match claim {
        Value::Array(items) => items.iter().any(|item| has_value(item, value)),
        Value::String(text) => text == value,
        Value::Bool(flag) => value.parse() == Ok(*flag),
        Value::Number(number) => number.to_string() == value,
        // Zitadel's roles are keys, each with an object of the organizations that grant it.
        Value::Object(fields) => fields.get(value).is_some_and(Value::is_object),
        Value::Null => false,
    }
}

impl Rule {
    fn parse(text: &str) -> Result<Self, String> {
        let (name, value) =
            text.split_once('=').map_or(("email", text), |(name, value)| (name.trim(), value.trim()));
        let too_open = || Err(format!("has {text:?}, which would let strangers in"));
        let malformed = || Err(format!("has {text:?}, but takes rules with commas between them, {EXAMPLES}"));

        match (name, value.split_once('@')) {
            _ if OPEN_CLAIMS.contains(&name) => too_open(),
            _ if name.is_empty() || value.is_empty() => malformed(),
            _ if name.contains(['@', ' ']) || text.contains(';') || value.contains(" @") => malformed(),
            _ if value == "*" || text.contains('"') || (value.contains(' ') && value.contains('=')) => {
                malformed()
            }
            ("OU" | "DC" | "dc", _) => {
                Err(format!("has {text:?}, but a value cannot have commas, as an LDAP name does"))
            }
            ("email", None) => malformed(),
            ("email", Some((_, domain))) if domain.is_empty() || domain.contains(['*', '@', ' ']) => {
                malformed()
            }
            ("email", Some(("" | "*", domain)))
                if PUBLIC_DOMAINS.contains(&&*domain.to_ascii_lowercase()) =>
            {
                too_open()
            }
            ("email", Some(("" | "*", domain))) => Ok(Self::Domain(domain.to_owned())),
            ("email", Some(_)) => Ok(Self::Address(value.to_owned())),
            _ => Ok(Self::Claim { name: name.to_owned(), value: value.to_owned() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_verified_address_or_a_whole_value_admits() {
        let admission = Admission::parse(
            &["@Shop.example", " email=guest@other.example", "groups = sre"].map(String::from),
        )
        .unwrap();
        let admits = |claims: Value| admission.admits(claims.as_object().unwrap());

        for address in ["dev@shop.example", "Guest@other.example"] {
            assert!(admits(json!({"email": address, "email_verified": true})));
            assert!(
                !admits(json!({"email": address, "email_verified": false}))
                    && !admits(json!({"email": address}))
            );
        }
        for address in ["dev@myshop.example", "dev@shop.example.org", "dev@other.example@shop.example", ""] {
            assert!(!admits(json!({"email": address, "email_verified": true})), "{address}");
        }
        assert!(admits(json!({"groups": ["dev", "sre"]})) && admits(json!({"groups": "sre"})));
        assert!(!admits(json!({"groups": "not sre"})));
    }

    #[test]
    fn the_claims_of_google_and_keycloak_are_understood() {
        let admission =
            Admission::parse(&["@shop.example", "realm_access.roles=sre", "staff=true"].map(String::from))
                .unwrap();
        let admits = |claims: &Value| admission.admits(claims.as_object().unwrap());

        for issuer in ["https://accounts.google.com", "accounts.google.com"] {
            let mut of_google = json!({"iss": issuer, "email": "dev@shop.example", "email_verified": true});
            assert!(!admits(&of_google));
            assert_eq!(admission.lacking_claim(of_google.as_object().unwrap()), Some("hd"));

            of_google["hd"] = "shop.example".into();
            assert!(admits(&of_google));
        }

        assert!(admits(&json!({"realm_access": {"roles": ["sre"]}})));
        assert!(admits(&json!({"staff": true})) && !admits(&json!({"staff": false})));
    }

    #[test]
    fn google_vouches_for_a_listed_address_only_at_gmail_and_in_a_workspace() {
        let admission = Admission::parse(&["ann@gmail.com", "bob@shop.example"].map(String::from)).unwrap();

        for (address, is_admitted) in [("ann@gmail.com", true), ("bob@shop.example", false)] {
            let claims =
                json!({"iss": "https://accounts.google.com", "email": address, "email_verified": true});
            assert_eq!(admission.admits(claims.as_object().unwrap()), is_admitted, "{address}");
        }
    }

    #[test]
    fn rules_that_are_not_divided_by_commas_are_refused() {
        for rule in ["@a.example;groups=sre", "groups=sre @a.example", "@a.example groups=sre", "DC=corp"] {
            assert!(Admission::parse(&[rule.to_owned()]).is_err(), "{rule}");
        }
    }

    #[test]
    fn rules_that_could_match_nobody_are_refused() {
        for rule in ["groups=*", "groups=a groups=b", "\"@shop.example\""] {
            assert!(Admission::parse(&[rule.to_owned()]).is_err(), "{rule}");
        }
    }

    #[test]
    fn a_role_may_be_the_key_of_an_object() {
        let admission = Admission::parse(&["roles=sre".to_owned()]).unwrap();
        let admits = |claims: Value| admission.admits(claims.as_object().unwrap());

        assert!(admits(json!({"roles": {"sre": {"1": "shop.example"}}})));
        assert!(!admits(json!({"roles": {"sre": false, "dev": {"1": "sre"}}})));
    }

    #[test]
    fn a_claim_may_be_a_number() {
        let admission = Admission::parse(&["org=42".to_owned()]).unwrap();
        let admits = |claims: Value| admission.admits(claims.as_object().unwrap());
        assert!(admits(json!({"org": 42})) && !admits(json!({"org": 421})));
        assert!(admits(json!({"org": [7, 42]})) && !admits(json!({"org": [421]})));
    }

    #[test]
    fn no_rule_lets_every_account_in() {
        for rule in [
            "",
            "*",
            "@",
            "*@*",
            "all",
            "@GMail.com",
            "email_verified=true",
            "aud=vivace",
            "ver=2.0",
            "groups=",
        ] {
            assert!(Admission::parse(&[rule.to_owned()]).is_err(), "{rule}");
        }
    }
}
