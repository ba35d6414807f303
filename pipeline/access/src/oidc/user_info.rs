//! Asks the provider's UserInfo endpoint for claims that an ID token lacks.
//! Guarantee: it takes only the mail address, unless the ID token names the access token. A caller can present the
//! access token of another client, whose roles and groups may differ.

use std::collections::{BTreeSet, HashMap};
use std::io;

use aws_lc_rs::digest::{SHA256, SHA384, SHA512, digest};
use axum::http::header::AUTHORIZATION;
use axum::http::{Request, StatusCode};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use oauth2::{AccessToken, HttpRequest};
use reqwest::Url;
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};
use tracing::warn;
use vivace_model::causes;
use vivace_runtime::Dependency;

use super::http::Http;
use crate::claims::Claims;
use crate::permissions::{Reason, Refusal};

pub(super) const ADDRESS_CLAIMS: [&str; 2] = ["email", "email_verified"];
/// A full cache is emptied, which costs each person one more request.
const CACHED_MAX: usize = 4096;
const REQUESTS_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct UserInfo {
    endpoint: Url,
    /// By the hash of both tokens, so an answer is used no longer than the ID token.
    answers: Mutex<HashMap<Vec<u8>, Claims>>,
    requests: Semaphore,
    health: Option<Dependency>,
}

impl UserInfo {
    pub(super) fn new(endpoint: Url, health: Option<Dependency>) -> Self {
        Self { endpoint, answers: Mutex::default(), requests: Semaphore::new(REQUESTS_MAX), health }
    }

    /// Notices the end of an outage while nobody signs in: refusing a made-up token shows that the endpoint is back.
    pub(super) async fn check(&self, http: &Http) {
        if self.health.as_ref().is_some_and(Dependency::is_failing) {
            drop(self.fetch(&AccessToken::new("health-check".to_owned()), http).await);
        }
    }

    /// Adds the `deciding` claims that the `claims` of a valid ID token lack.
    pub(super) async fn complete(
        &self,
        claims: &mut Claims,
        deciding: &BTreeSet<&str>,
        id_token: &str,
        access_token: &AccessToken,
        http: &Http,
    ) -> Result<(), Refusal> {
        let missing = obtainable_claims(claims, deciding, access_token);
        if missing.is_empty() {
            return Ok(());
        }

        let key =
            digest(&SHA256, format!("{id_token} {}", access_token.secret()).as_bytes()).as_ref().to_vec();
        let cached = self.answers.lock().await.get(&key).cloned();
        let answer = match cached {
            Some(answer) => answer,
            None => {
                let answer = select(self.fetch(access_token, http).await?, claims, &missing)?;
                self.remember(key, answer.clone()).await;
                answer
            }
        };

        merge(claims, answer);
        Ok(())
    }

    async fn remember(&self, key: Vec<u8>, answer: Claims) {
        let mut answers = self.answers.lock().await;
        if answers.len() >= CACHED_MAX {
            answers.clear();
        }
        answers.insert(key, answer);
    }

    /// Asks the endpoint, and records whether it works.
    async fn fetch(&self, access_token: &AccessToken, http: &Http) -> Result<Claims, Refusal> {
        let refused = || Refusal::of_token("the UserInfo endpoint refuses the access token");

        let _permit = self.requests.try_acquire().map_err(|_| Reason::Provider)?;
        let request = Request::get(self.endpoint.as_str())
            .header(AUTHORIZATION, format!("Bearer {}", access_token.secret()))
            .body(Vec::new())
            .map_err(|_| refused())?;

        match send(request, http).await {
            Ok(claims) => {
                if let Some(health) = &self.health {
                    health.answered();
                }
                claims.ok_or_else(refused)
            }
            Err(error) => {
                warn!(error, "the identity provider's UserInfo endpoint cannot be read");
                if let Some(health) = &self.health {
                    health.failed(&io::Error::other(error));
                }
                Err(Reason::Provider.into())
            }
        }
    }
}

/// None if the endpoint refuses the access token.
async fn send(request: HttpRequest, http: &Http) -> Result<Option<Claims>, String> {
    let response = http.send(request).await.map_err(|error| causes(&error))?;
    match response.status() {
        StatusCode::OK => serde_json::from_slice(response.body()).map(Some).map_err(|error| causes(&error)),
        StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Ok(None),
        status => Err(format!("it answers {status}")),
    }
}

/// The deciding claims that the ID token lacks, and that UserInfo may supply.
fn obtainable_claims<'a>(
    claims: &Claims,
    deciding: &BTreeSet<&'a str>,
    access_token: &AccessToken,
) -> Vec<&'a str> {
    let mut missing: Vec<_> = deciding.iter().copied().filter(|name| !claims.contains_key(*name)).collect();
    let lacks_address = missing.iter().any(|name| ADDRESS_CLAIMS.contains(name));

    if !names_access_token(claims, access_token) {
        missing.clear();
    }
    if lacks_address {
        missing.extend(ADDRESS_CLAIMS);
    }
    missing
}

/// Whether the ID token was issued with this access token: its `at_hash` is then the first half of that token's hash.
fn names_access_token(claims: &Claims, access_token: &AccessToken) -> bool {
    let Some(named) = claims.get("at_hash").and_then(Value::as_str) else { return false };
    [&SHA256, &SHA384, &SHA512].into_iter().any(|algorithm| {
        let hash = digest(algorithm, access_token.secret().as_bytes());
        URL_SAFE_NO_PAD.encode(&hash.as_ref()[..algorithm.output_len() / 2]) == named
    })
}

fn select(mut user_info: Claims, of_id_token: &Claims, names: &[&str]) -> Result<Claims, Refusal> {
    if user_info.get("sub").is_none_or(|subject| of_id_token.get("sub") != Some(subject)) {
        return Err(Refusal::of_token("the UserInfo endpoint describes another person (sub)"));
    }

    user_info.retain(|name, _| names.contains(&name.as_str()));
    Ok(user_info)
}

/// Both claims of the address come from one source, so that `email_verified` never vouches for another address.
fn merge(claims: &mut Claims, mut user_info: Claims) {
    if user_info.contains_key("email") {
        claims.remove("email_verified");
    } else {
        user_info.remove("email_verified");
    }
    claims.extend(user_info);
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    fn completed(of_id_token: Value, user_info: Value) -> Option<Value> {
        let mut claims = from_value(of_id_token).unwrap();
        let deciding = ["email", "email_verified", "groups", "verbs"].into();
        let missing = obtainable_claims(&claims, &deciding, &AccessToken::new("abc".into()));
        let answer = select(from_value(user_info).unwrap(), &claims, &missing).ok()?;
        merge(&mut claims, answer);
        Some(claims.into())
    }

    #[test]
    fn groups_are_taken_only_for_the_access_token_that_the_id_token_names() {
        let user_info = json!({"sub": "1", "groups": ["sre"], "verbs": "admin"});

        for (hash, groups) in [("ungWv48Bz-pBQUDeXa4iIw", json!(["sre"])), ("another", Value::Null)] {
            let claims =
                completed(json!({"sub": "1", "at_hash": hash, "verbs": "read"}), user_info.clone()).unwrap();
            assert_eq!(claims["groups"], groups);
            assert_eq!(claims["verbs"], "read");
        }
    }

    #[test]
    fn only_the_address_of_the_same_person_is_taken() {
        let user_info = json!({"sub": "1", "email": "dev@shop.example", "verbs": "admin"});

        assert_eq!(completed(json!({"sub": "2"}), user_info.clone()), None);
        assert_eq!(completed(json!({}), json!({"email": "dev@shop.example"})), None);
        assert_eq!(
            completed(json!({"sub": "1"}), user_info),
            Some(json!({"sub": "1", "email": "dev@shop.example"}))
        );
    }

    #[test]
    fn one_source_does_not_verify_the_address_of_the_other() {
        let address = json!({"sub": "1", "email": "dev@shop.example"});
        let verified = json!({"sub": "1", "email_verified": true});

        assert_eq!(completed(address.clone(), verified.clone()).unwrap(), address);
        assert_eq!(completed(verified, address.clone()).unwrap(), address);
    }
}
