//! Tokens of an identity provider (JSON Web Tokens).
//! Owns: which tokens are valid. Does not own: the provider's keys (`keys`), and what claims permit (`policy`).

mod keys;

use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};

use self::keys::{Keys, key_of};
use crate::Config;
use crate::claims::Claims;
use crate::permissions::{Reason, Refusal};

pub(crate) use self::keys::KeysError;

/// The refusals that name a setting.
#[derive(Debug)]
struct Faults {
    issuer: &'static str,
    audience: &'static str,
    key: &'static str,
    unreadable_keys: Reason,
}

const OF_BEARER_TOKENS: Faults = Faults {
    issuer: "the token has another issuer (iss) than VIVACE_ACCESS_JWT_ISSUER",
    audience: "the token has another audience (aud) than VIVACE_ACCESS_JWT_AUDIENCE",
    key: "no key of VIVACE_ACCESS_JWT_KEYS fits the token, or several do (kid)",
    unreadable_keys: Reason::Keys,
};
const OF_ID_TOKENS: Faults = Faults {
    issuer: "the token has another issuer (iss) than VIVACE_ACCESS_OIDC_ISSUER",
    audience: "the token has another audience (aud) than VIVACE_ACCESS_OIDC_CLIENT_ID",
    key: "no key of the provider fits the token, or several do (kid)",
    unreadable_keys: Reason::Provider,
};

/// Checks tokens.
#[derive(Debug)]
pub(crate) struct Tokens {
    pub(crate) keys: Keys,
    /// The spellings of the one issuer.
    issuers: Vec<String>,
    audience: String,
    algorithms: Vec<Algorithm>,
    faults: Faults,
}

impl Tokens {
    /// Reads the keys. A URL that does not answer is asked again later.
    pub(crate) async fn open(config: &Config) -> Result<Self, KeysError> {
        Ok(Self {
            keys: Keys::open(&config.jwt_keys).await?,
            issuers: vec![config.jwt_issuer.clone()],
            audience: config.jwt_audience.clone(),
            algorithms: config.jwt_algorithms.clone(),
            faults: OF_BEARER_TOKENS,
        })
    }

    /// The same for the ID tokens of an OpenID Connect provider.
    pub(crate) async fn of_provider(
        config: &Config,
        keys: &str,
        issuers: Vec<String>,
    ) -> Result<Self, KeysError> {
        let config = Config {
            jwt_keys: keys.to_owned(),
            jwt_audience: config.oidc_client_id.clone(),
            ..config.clone()
        };
        Ok(Self { issuers, faults: OF_ID_TOKENS, ..Self::open(&config).await? })
    }

    /// The claims of a valid token. If its key is not known, it waits until the keys were read again.
    ///
    /// # Errors
    /// Why it is refused: it is not valid, or nobody knows, as the keys cannot be read.
    pub(crate) async fn claims(&self, token: &str) -> Result<Claims, Refusal> {
        let header = decode_header(token).map_err(|error| fault(&error, &self.faults))?;
        if !self.algorithms.contains(&header.alg) {
            return Err(Refusal::of_token("VIVACE_ACCESS_JWT_ALGORITHMS lacks the algorithm of the token"));
        }
        let validation = self.validation(header.alg);
        let claims = self.keys.search(|keys| {
            let key = key_of(keys, header.kid.as_deref(), header.alg.family())?;
            match decode::<Claims>(token, key, &validation) {
                // If keys have no ids, a bad signature is the only sign of a rotated key.
                Err(error) if header.kid.is_none() && *error.kind() == ErrorKind::InvalidSignature => None,
                decoded => Some(decoded.map_err(|error| fault(&error, &self.faults))),
            }
        });
        let found = claims.await.map_err(|_| self.faults.unreadable_keys)?;
        Ok(found.ok_or(Refusal::of_token(self.faults.key))??.claims)
    }

    fn validation(&self, algorithm: Algorithm) -> Validation {
        let mut validation = Validation::new(algorithm);
        validation.validate_nbf = true;
        validation.set_issuer(&self.issuers);
        validation.set_audience(&[&self.audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation
    }
}

/// What is wrong with a token.
fn fault(error: &Error, faults: &Faults) -> Refusal {
    Refusal::of_token(match error.kind() {
        ErrorKind::ExpiredSignature => "the token has expired (exp)",
        ErrorKind::ImmatureSignature => "the token is not valid yet (nbf)",
        ErrorKind::InvalidIssuer => faults.issuer,
        ErrorKind::InvalidAudience => faults.audience,
        ErrorKind::InvalidSignature => "the token is not signed by the key that it names (kid)",
        ErrorKind::MissingRequiredClaim(claim) | ErrorKind::InvalidClaimFormat(claim) => match claim.as_str()
        {
            "exp" => "the token has no time of expiry (exp)",
            "iss" => "the token has no issuer (iss)",
            "aud" => "the token has no audience (aud)",
            _ => "a claim of the token has a wrong form",
        },
        _ => "it cannot be read as a JSON Web Token",
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use aws_lc_rs::rand::SystemRandom;
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use jsonwebtoken::get_current_timestamp;
    use serde_json::{Value, json};

    use super::*;
    use crate::{Access, Mode, Port, Surroundings};

    /// An identity provider with one key.
    struct Provider(EcdsaKeyPair);

    impl Provider {
        fn new() -> Self {
            Self(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap())
        }

        /// Its key set, with this id of the key.
        fn keys(&self, id: &str) -> String {
            let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
            let (x, y) = (URL_SAFE_NO_PAD.encode(x), URL_SAFE_NO_PAD.encode(y));
            json!({"keys": [
                {"kty": "EC", "crv": "P-256", "kid": id, "use": "sig", "alg": "ES256", "x": x, "y": y},
                {"kty": "new", "kid": "two"},
            ]})
            .to_string()
        }

        fn token(&self, header: &Value, claims: &Value) -> String {
            let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
            let message = format!("{}.{}", part(header), part(claims));
            let signature = self.0.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
            format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
        }
    }

    fn claims() -> Value {
        json!({
            "iss": "https://login.example",
            "aud": ["vivace", "other"],
            "exp": get_current_timestamp() + 600,
            "tenants": ["shop", "a/b"],
            "verbs": "openid read write",
        })
    }

    fn config(keys: &Path) -> Config {
        Config {
            modes: vec![Mode::Jwt],
            jwt_keys: keys.display().to_string(),
            jwt_issuer: "https://login.example".into(),
            jwt_audience: "vivace".into(),
            ..Config::default()
        }
    }

    async fn open(keys: &Path) -> Tokens {
        Tokens::open(&config(keys)).await.unwrap()
    }

    #[tokio::test]
    async fn the_guard_applies_the_allow_rules_to_bearer_tokens() {
        let provider = Provider::new();
        let keys = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(keys.path(), provider.keys("one")).unwrap();
        let config = Config {
            oidc_issuer: "https://login.example".into(),
            oidc_allow: vec!["groups=sre".into()],
            ..config(keys.path())
        };
        let surroundings = Surroundings { multitenancy_enabled: true, ..Surroundings::default() };
        let guard = Access::open(config, surroundings).await.unwrap().guard(Port::Http).unwrap();

        for (group, expected) in [("sre", Ok(())), ("sales", Err(403))] {
            let mut claims = claims();
            claims["groups"] = json!([group]);
            let token = provider.token(&json!({"alg": "ES256"}), &claims);
            let request =
                axum::http::Request::get("/api/search").header("authorization", format!("Bearer {token}"));
            let (mut request, ()) = request.body(()).unwrap().into_parts();

            let admitted = guard.admit(&mut request).await;
            assert_eq!(admitted.map_err(|response| response.status().as_u16()), expected, "{group}");
        }
    }

    /// Runs a test while the keys are read again, as in a process.
    async fn following(tokens: &Tokens, test: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = test => {}
            () = tokens.keys.follow() => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_what_the_provider_signed_for_us_is_valid() {
        let (provider, stranger) = (Provider::new(), Provider::new());
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.json");
        std::fs::write(&path, provider.keys("one")).unwrap();
        let tokens = open(&path).await;
        following(&tokens, check_tokens(&tokens, &provider, &stranger)).await;
    }

    async fn check_tokens(tokens: &Tokens, provider: &Provider, stranger: &Provider) {
        // Callers learn only that the token is not valid, the log says why.
        let refusal = async |token: &str| {
            let refusal = tokens.claims(token).await.err()?;
            assert_eq!(refusal.reason, Reason::Unknown);
            refusal.detail
        };
        let header = json!({"alg": "ES256", "kid": "one"});
        let signed = claims();
        let valid = tokens.claims(&provider.token(&header, &signed)).await.unwrap();
        assert_eq!(Value::from(valid), signed);
        assert_eq!(refusal(&provider.token(&json!({"alg": "ES256"}), &claims())).await, None);
        let with = |name: &str, value: Value| {
            let mut claims = claims();
            claims[name] = value;
            claims
        };
        for (wrong, why) in [
            (with("iss", json!("https://other.example")), "another issuer"),
            (with("aud", json!("other")), "another audience"),
            (with("exp", json!(get_current_timestamp() - 600)), "has expired"),
            (with("exp", Value::Null), "no time of expiry"),
            (with("nbf", json!(get_current_timestamp() + 600)), "not valid yet"),
        ] {
            let refused = refusal(&provider.token(&header, &wrong)).await.unwrap();
            assert!(refused.contains(why), "{wrong}: {refused}");
        }
        assert!(refusal(&stranger.token(&header, &claims())).await.unwrap().contains("not signed by"));
        for (header, why) in [
            (json!({"alg": "ES256", "kid": "two"}), "no key"),
            (json!({"alg": "ES384", "kid": "one"}), "algorithm"),
            (json!({"alg": "HS256", "kid": "one"}), "algorithm"),
            (json!({"alg": "none"}), "cannot be read"),
        ] {
            let refused = refusal(&provider.token(&header, &claims())).await.unwrap();
            assert!(refused.contains(why), "{header}: {refused}");
        }
        assert!(refusal("a.b.c").await.unwrap().contains("cannot be read"));
    }

    #[tokio::test(start_paused = true)]
    async fn an_id_token_of_google_may_name_its_issuer_without_the_scheme() {
        let provider = Provider::new();
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.json");
        std::fs::write(&path, provider.keys("one")).unwrap();
        let config = Config { oidc_client_id: "vivace".into(), ..Config::default() };

        for (issuer, in_token, is_valid) in [
            ("https://accounts.google.com", "https://accounts.google.com", true),
            ("https://accounts.google.com", "accounts.google.com", true),
            ("https://login.example", "login.example", false),
            ("https://login.example", "accounts.google.com", false),
        ] {
            let issuers = crate::google::spellings(issuer);
            let tokens = Tokens::of_provider(&config, path.to_str().unwrap(), issuers).await.unwrap();
            let mut claims = claims();
            claims["iss"] = in_token.into();
            let token = provider.token(&json!({"alg": "ES256", "kid": "one"}), &claims);

            assert_eq!(tokens.claims(&token).await.is_ok(), is_valid, "{in_token} at {issuer}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_key_counts_as_soon_as_a_token_has_it() {
        let (old, new) = (Provider::new(), Provider::new());
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys.json");
        std::fs::write(&path, old.keys("old")).unwrap();
        let tokens = open(&path).await;
        let token = |provider: &Provider, id: Option<&str>| {
            let header = id.map_or_else(|| json!({"alg": "ES256"}), |id| json!({"alg": "ES256", "kid": id}));
            provider.token(&header, &claims())
        };
        following(&tokens, async {
            std::fs::write(&path, new.keys("new")).unwrap();
            let token_of_new = token(&new, Some("new"));
            let check = || tokens.claims(&token_of_new);
            let (first, second, third) = tokio::join!(check(), check(), check());
            assert!(first.is_ok() && second.is_ok() && third.is_ok());
            assert_eq!(tokens.keys.reads(), 1, "one for all who wait");
            std::fs::write(&path, old.keys("newest")).unwrap();
            assert!(tokens.claims(&token(&old, None)).await.is_ok(), "only its signature tells");
            std::fs::write(&path, "{").unwrap();
            let unknown = tokens.claims(&token(&new, Some("new"))).await;
            assert_eq!(
                unknown.err(),
                Some(Reason::Keys.into()),
                "nobody knows, so it is not refused for good"
            );
            assert!(tokens.claims(&token(&old, Some("newest"))).await.is_ok());
            assert_eq!(tokens.keys.reads(), 3);
        })
        .await;
    }
}
