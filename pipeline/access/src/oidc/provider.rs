//! The authorization code flow with PKCE at one provider. Does not own: what its ID tokens permit (`policy`).

use std::sync::Arc;

use oauth2::basic::{
    BasicErrorResponse, BasicRevocationErrorResponse, BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AccessToken, AuthType, AuthorizationCode, ClientId, ClientSecret, EndpointNotSet, EndpointSet,
    ExtraTokenFields, RedirectUrl, RefreshToken, RequestTokenError, StandardRevocableToken,
    StandardTokenResponse, TokenResponse,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use vivace_model::causes;
use vivace_runtime::Dependency;

use super::authorization::{Attempt, Authorization, SignInOptions};
use super::http::{Http, HttpError};
use super::metadata::Metadata;
use super::revocation;
use super::token_health::{TokenError, TokenHealth};
use super::user_info::{ADDRESS_CLAIMS, UserInfo};
use crate::claims::{Claims, account_name, claim_at, describe, words};
use crate::config::{Config, is_secure};
use crate::google;
use crate::jwt::Tokens;
use crate::permissions::{Permissions, Reason, Refusal};
use crate::policy::{Policy, TokenUse};

/// Requests to the provider at the same time. Anybody can cause one.
const EXCHANGES_MAX: usize = 64;

type Response = StandardTokenResponse<IdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Response,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointNotSet,
    EndpointSet,
>;

#[derive(Debug)]
pub(crate) struct Provider {
    pub(super) tokens: Tokens,
    config: Config,
    metadata: Metadata,
    client: Client,
    http: Http,
    policy: Arc<Policy>,
    user_info: Option<UserInfo>,
    exchanges: Semaphore,
    token_health: Option<TokenHealth>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

/// The parameters with which a person comes back from the provider.
#[derive(Deserialize)]
pub(crate) struct Callback {
    code: AuthorizationCode,
    state: String,
    iss: Option<String>,
}

/// What proves who a person is, with each request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Identity {
    id_token: String,
    /// It is kept only if the UserInfo endpoint has to be asked.
    access_token: Option<AccessToken>,
}

/// The tokens of a person who may enter.
pub(crate) struct Grant {
    /// None if the tokens could not be checked yet.
    pub(crate) name: Option<String>,
    pub(crate) identity: Identity,
    pub(crate) refresh_token: Option<RefreshToken>,
}

/// Why a sign-in has failed. The person is told, as they have to ask an operator for help.
pub(crate) struct SignInError {
    pub(crate) refusal: Refusal,
    pub(crate) detail: String,
}

impl Provider {
    pub(super) async fn discover(
        config: &Config,
        policy: Arc<Policy>,
        health: Option<&Dependency>,
    ) -> Result<Self, String> {
        let http = Http::new().map_err(|error| causes(&error))?;
        let metadata = Metadata::fetch(config.provider_url(), &http).await?;
        let issuers = google::spellings(&metadata.issuer);
        let tokens = Tokens::of_provider(config, metadata.jwks_uri.as_str(), issuers).await;

        let mut client = oauth2::Client::new(ClientId::new(config.oidc_client_id.clone()))
            .set_token_uri(metadata.token_endpoint.clone());
        if !config.oidc_client_secret.is_empty() {
            client =
                client.set_client_secret(ClientSecret::new(config.oidc_client_secret.reveal().to_owned()));
        }
        if !metadata.accepts_basic() {
            client = client.set_auth_type(AuthType::RequestBody);
        }

        let user_info = metadata.userinfo_endpoint.clone().filter(is_secure);
        let user_info_health = health.map(|health| health.kind("UserInfo"));

        Ok(Self {
            tokens: tokens.map_err(|error| causes(&error))?,
            config: config.clone(),
            user_info: user_info.map(|endpoint| UserInfo::new(endpoint, user_info_health)),
            metadata,
            client,
            http,
            policy,
            exchanges: Semaphore::new(EXCHANGES_MAX),
            token_health: health.map(TokenHealth::new),
        })
    }

    /// Checks that the provider still answers, and that its tokens can be verified.
    pub(super) async fn check(&self) -> Result<(), String> {
        Metadata::fetch(self.config.provider_url(), &self.http).await?;
        if self.tokens.keys.are_missing() {
            return Err(format!("the keys at {} cannot be read", self.metadata.jwks_uri));
        }

        // Nobody may sign in for hours after an outage. Refusing a made-up code shows that the endpoint is back.
        // A refresh token would not do, because the client may lack that grant.
        if let Some(health) = self.token_health.as_ref().filter(|health| health.is_failing()) {
            let code = AuthorizationCode::new("health-check".to_owned());
            // Without a redirect URI, GitLab would refuse the request before it checks the client's secret.
            let redirect_uri = RedirectUrl::from_url(self.metadata.token_endpoint.url().clone());
            let client = self.client.clone().set_redirect_uri(redirect_uri);
            let answer = client.exchange_code(code).request_async(&self.http).await;
            health.record_probe(answer.err().map(TokenError::from).as_ref());
        }
        if let Some(user_info) = &self.user_info {
            user_info.check(&self.http).await;
        }
        Ok(())
    }

    /// The URL at which a person signs in.
    pub(crate) async fn begin(&self, options: SignInOptions) -> Result<(Url, Attempt), SignInError> {
        let _permit = self.exchanges.try_acquire().map_err(|_| Refusal::from(Reason::Provider))?;
        let authorization = Authorization {
            config: &self.config,
            metadata: &self.metadata,
            claims: self.policy.deciding_claims(),
            optional_claims: self.policy.optional_claims(),
            options,
        };
        Ok(authorization.begin(&self.http).await)
    }

    pub(crate) async fn finish(&self, attempt: Attempt, callback: Callback) -> Result<Grant, SignInError> {
        if callback.state != attempt.state {
            return Err(SignInError::invalid("the answer belongs to another sign-in (state)"));
        }
        if callback.iss.is_some_and(|issuer| issuer != self.metadata.issuer) {
            return Err(SignInError::invalid("the answer comes from another issuer (iss)"));
        }

        let _permit = self.exchanges.try_acquire().map_err(|_| Refusal::from(Reason::Provider))?;
        let client = self.client.clone().set_redirect_uri(attempt.redirect_uri);
        let request = client.exchange_code(callback.code).set_pkce_verifier(attempt.verifier);
        let (mut identity, refresh_token) = self.tokens_of(request.request_async(&self.http).await)?;

        let admitted = self.admit(&mut identity, Some(&attempt.nonce)).await;
        let name = admitted.map_err(|error| error.with_omitted_scopes(&attempt.omitted_scopes))?;
        Ok(Grant { name: Some(name), identity, refresh_token })
    }

    pub(crate) async fn renew(&self, refresh_token: RefreshToken) -> Result<Grant, SignInError> {
        let _permit = self.exchanges.try_acquire().map_err(|_| Refusal::from(Reason::Provider))?;
        let answer = self.client.exchange_refresh_token(&refresh_token).request_async(&self.http).await;
        let (mut identity, rotated) = self.tokens_of(answer)?;

        let name = match self.admit(&mut identity, None).await {
            // The old refresh token may be spent, so the new one must not get lost. Each request is judged anyway.
            Err(error) if error.refusal.reason == Reason::Provider => None,
            admitted => Some(admitted?),
        };
        Ok(Grant { name, identity, refresh_token: rotated.or(Some(refresh_token)) })
    }

    /// Returns false if the provider offers no revocation.
    pub(crate) async fn revoke(&self, token: &RefreshToken) -> Result<bool, SignInError> {
        let _permit = self.exchanges.try_acquire().map_err(|_| Refusal::from(Reason::Provider))?;
        revocation::revoke(token, &self.config, &self.metadata, &self.http)
            .await
            .map_err(SignInError::unavailable)
    }

    /// Each request is judged again, so a change of the rules also holds for those who have signed in.
    pub(crate) async fn permissions(&self, identity: &Identity) -> Result<Arc<Permissions>, Refusal> {
        let mut claims = self.tokens.claims(&identity.id_token).await?;
        if let Some(permissions) = self.without_user_info(&claims) {
            return Ok(permissions);
        }

        self.add_user_info(&mut claims, identity).await?;
        self.permissions_of(&claims)
    }

    /// The permissions of an ID token that is enough by itself.
    fn without_user_info(&self, claims: &Claims) -> Option<Arc<Permissions>> {
        self.permissions_of(claims).ok().filter(|permissions| !permissions.verbs.is_empty())
    }

    /// The standard lets a provider leave a person's claims out of the ID token.
    async fn add_user_info(&self, claims: &mut Claims, identity: &Identity) -> Result<(), Refusal> {
        match (&self.user_info, &identity.access_token) {
            (Some(user_info), Some(access_token)) => {
                let deciding = self.policy.deciding_claims();
                Box::pin(user_info.complete(claims, &deciding, &identity.id_token, access_token, &self.http))
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Reads the answer of the token endpoint, and records whether that endpoint works.
    fn tokens_of(
        &self,
        answer: Result<Response, RequestTokenError<HttpError, BasicErrorResponse>>,
    ) -> Result<(Identity, Option<RefreshToken>), SignInError> {
        let answer = answer.map_err(TokenError::from);
        if let Some(health) = &self.token_health {
            health.record(answer.as_ref().err());
        }

        let response = answer?;
        let id_token = response.extra_fields().id_token.clone();
        let id_token = id_token.ok_or_else(|| SignInError::invalid("the provider has sent no ID token"))?;
        let identity = Identity { id_token, access_token: Some(response.access_token().clone()) };
        Ok((identity, response.refresh_token().cloned()))
    }

    /// Returns the name of a person who may enter. Drops the access token if the ID token is enough.
    async fn admit(&self, identity: &mut Identity, nonce: Option<&str>) -> Result<String, SignInError> {
        let mut claims = self.tokens.claims(&identity.id_token).await?;
        if nonce.is_some() && claims.get("nonce").and_then(Value::as_str) != nonce {
            return Err(SignInError::invalid("the token belongs to another sign-in (nonce)"));
        }

        if self.without_user_info(&claims).is_some() {
            identity.access_token = None;
        }
        self.add_user_info(&mut claims, identity).await?;

        let name = account_name(&claims);
        self.permissions_of(&claims)
            .and_then(|permissions| permissions.check_for_page(self.policy.multitenancy_enabled))
            .map_err(|refusal| self.explain(&refusal, &claims, &name))?;
        Ok(name)
    }

    /// Tells a refused person which claim is the cause, and which claims they have.
    fn explain(&self, refusal: &Refusal, claims: &Claims, name: &str) -> SignInError {
        let verbs_claim = self.config.verbs_claim();
        let tenants_claim = self.config.tenants_claim();
        let tenants = words(claim_at(claims, tenants_claim));

        let detail = match (refusal.reason, tenants.first()) {
            (Reason::NotAllowed, _) => match self.policy.admission.lacking_claim(claims) {
                Some(claim) if ADDRESS_CLAIMS.contains(&claim) => {
                    format!("you are {name}, whose account lacks {claim}")
                }
                // Entra ID replaces a long list of groups by a reference to its own API.
                Some(claim) if claim_at(claims, &format!("_claim_names.{claim}")).is_some() => {
                    format!("you are {name}, and have too many {claim} for an ID token")
                }
                Some(claim) => format!("you are {name}, whose ID token lacks {claim}"),
                None => format!("you are {name}"),
            },
            (Reason::NoTenant, Some(tenant)) => format!("{tenant:?} is not a valid name for a tenant"),
            (Reason::ForeignTenant, _) => format!("the claim {tenants_claim} has {}", json!(tenants)),
            (Reason::NoTenant, None) if !self.policy.multitenancy_enabled => {
                missing_claim_advice(tenants_claim)
            }
            (Reason::Verb, _) if claim_at(claims, verbs_claim).is_none() => missing_claim_advice(verbs_claim),
            (Reason::Verb, _) => format!("the claim {verbs_claim} does not have it"),
            _ => refusal.detail.unwrap_or_default().to_owned(),
        };
        let claims = Some(describe(claims, &self.policy.deciding_claims()));
        SignInError { refusal: Refusal { claims, ..refusal.reason.into() }, detail }
    }

    fn permissions_of(&self, claims: &Claims) -> Result<Arc<Permissions>, Refusal> {
        if claims.get("azp").is_some_and(|party| *party != self.config.oidc_client_id) {
            return Err(Refusal::of_token("the token was issued to another client (azp)"));
        }
        self.policy.permissions(claims, TokenUse::SignOn)
    }
}

fn missing_claim_advice(claim: &str) -> String {
    format!(
        "your ID token lacks the claim {claim}. Ask for access. If you have it, the provider must add the claim to ID \
         tokens; if people do not need the claim, see VIVACE_ACCESS_OIDC_CLAIMS_OPTIONAL"
    )
}

impl SignInError {
    pub(crate) fn invalid(detail: &str) -> Self {
        Self { refusal: Reason::Unknown.into(), detail: detail.to_owned() }
    }

    pub(crate) fn unavailable(detail: String) -> Self {
        Self { refusal: Reason::Provider.into(), detail }
    }

    /// Tells a person who is refused for their claims that Vivace has not asked for all of them.
    fn with_omitted_scopes(mut self, scopes: &[String]) -> Self {
        if scopes.is_empty() || self.refusal.claims.is_none() {
            return self;
        }

        if !self.detail.is_empty() {
            self.detail.push_str(". ");
        }
        self.detail.push_str("Your operator may have to add these scopes to VIVACE_ACCESS_OIDC_SCOPES: ");
        self.detail.push_str(&scopes.join(","));
        self
    }
}

impl From<Refusal> for SignInError {
    fn from(mut refusal: Refusal) -> Self {
        let detail = refusal.detail.take().unwrap_or_default().to_owned();
        Self { refusal, detail }
    }
}

impl From<TokenError> for SignInError {
    fn from(error: TokenError) -> Self {
        match error {
            TokenError::Client(detail) | TokenError::Outage(detail) => Self::unavailable(detail),
            TokenError::Grant(detail) => Self::invalid(&detail),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused_for_claims() -> SignInError {
        let refusal = Refusal { reason: Reason::NotAllowed, detail: None, claims: Some(String::new()) };
        SignInError { refusal, detail: "you are ann".to_owned() }
    }

    #[test]
    fn only_a_refusal_for_claims_names_the_omitted_scopes() {
        let omitted = ["groups".to_owned()];

        assert_eq!(
            refused_for_claims().with_omitted_scopes(&omitted).detail,
            "you are ann. Your operator may have to add these scopes to VIVACE_ACCESS_OIDC_SCOPES: groups"
        );
        assert_eq!(refused_for_claims().with_omitted_scopes(&[]).detail, "you are ann");
        assert_eq!(SignInError::invalid("expired").with_omitted_scopes(&omitted).detail, "expired");
    }
}
