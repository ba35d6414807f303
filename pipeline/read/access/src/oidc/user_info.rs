//! Asks the provider's UserInfo endpoint for a mail address that an ID token lacks.
//! Guarantee: it takes no other claim. A caller can present the access token of another client, whose roles and groups
//! may differ.

use std::collections::HashMap;

use axum::http::header::AUTHORIZATION;
use axum::http::{Request, StatusCode};
use oauth2::AccessToken;
use reqwest::Url;
use ring::digest::{SHA256, digest};
use tokio::sync::{Mutex, Semaphore};
use tracing::warn;
use vivace_model::causes;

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
    /// By the hash of the ID token, so an address is used no longer than that token.
    addresses: Mutex<HashMap<Vec<u8>, Claims>>,
    requests: Semaphore,
}

impl UserInfo {
    pub(super) fn new(endpoint: Url) -> Self {
        Self { endpoint, addresses: Mutex::default(), requests: Semaphore::new(REQUESTS_MAX) }
    }

    /// Replaces the address among the `claims` of a valid ID token.
    pub(super) async fn complete(
        &self,
        claims: &mut Claims,
        id_token: &str,
        access_token: &AccessToken,
        http: &Http,
    ) -> Result<(), Refusal> {
        let key = digest(&SHA256, id_token.as_bytes()).as_ref().to_vec();
        let cached = self.addresses.lock().await.get(&key).cloned();

        let address = match cached {
            Some(address) => address,
            None => {
                let address = address_in(self.fetch(access_token, http).await?, claims)?;
                self.remember(key, address.clone()).await;
                address
            }
        };

        replace_address(claims, address);
        Ok(())
    }

    async fn remember(&self, key: Vec<u8>, address: Claims) {
        let mut addresses = self.addresses.lock().await;
        if addresses.len() >= CACHED_MAX {
            addresses.clear();
        }
        addresses.insert(key, address);
    }

    async fn fetch(&self, access_token: &AccessToken, http: &Http) -> Result<Claims, Refusal> {
        let unavailable = |error: String| {
            warn!(error, "the identity provider's UserInfo endpoint cannot be read");
            Refusal::from(Reason::Provider)
        };
        let refused = || Refusal::of_token("the UserInfo endpoint refuses the access token");

        let _permit = self.requests.try_acquire().map_err(|_| Reason::Provider)?;
        let request = Request::get(self.endpoint.as_str())
            .header(AUTHORIZATION, format!("Bearer {}", access_token.secret()))
            .body(Vec::new())
            .map_err(|_| refused())?;
        let response = http.send(request).await.map_err(|error| unavailable(causes(&error)))?;

        match response.status() {
            StatusCode::OK => {
                serde_json::from_slice(response.body()).map_err(|error| unavailable(causes(&error)))
            }
            StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(refused()),
            status => Err(unavailable(format!("it answers {status}"))),
        }
    }
}

fn address_in(mut user_info: Claims, of_id_token: &Claims) -> Result<Claims, Refusal> {
    if user_info.get("sub").is_none_or(|subject| of_id_token.get("sub") != Some(subject)) {
        return Err(Refusal::of_token("the UserInfo endpoint describes another person (sub)"));
    }

    user_info.retain(|name, _| ADDRESS_CLAIMS.contains(&name.as_str()));
    Ok(user_info)
}

/// Both claims come from one source, so that `email_verified` never vouches for another address.
fn replace_address(claims: &mut Claims, address: Claims) {
    if address.contains_key("email") {
        claims.remove("email_verified");
        claims.extend(address);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn completed(of_id_token: Value, user_info: Value) -> Option<Value> {
        let mut claims = from_value(of_id_token).unwrap();
        let address = address_in(from_value(user_info).unwrap(), &claims).ok()?;
        replace_address(&mut claims, address);
        Some(claims.into())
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
