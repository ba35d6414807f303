//! The authorization code flow with PKCE at one provider. Does not own: what its ID tokens permit (`policy`).

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::Request;
use oauth2::basic::{
    BasicErrorResponse, BasicErrorResponseType, BasicRevocationErrorResponse,
    BasicTokenIntrospectionResponse, BasicTokenType,
};
use oauth2::{
    AccessToken, AuthType, AuthUrl, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointNotSet,
    EndpointSet, ExtraTokenFields, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, RefreshToken,
    RequestTokenError, Scope, StandardRevocableToken, StandardTokenResponse, TokenResponse, TokenUrl,
};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Semaphore;
use vivace_model::causes;

use super::google;
use super::http::{Http, HttpError, is_secure};
use super::user_info::{ADDRESS_CLAIMS, UserInfo};
use crate::Config;
use crate::claims::{Claims, account_name, claim_at, words};
use crate::config::DISCOVERY_PATH;
use crate::jwt::Tokens;
use crate::permissions::{Permissions, Reason, Refusal};
use crate::policy::{Policy, TokenUse};

/// Requests for tokens at the same time. Anybody can cause one.
const EXCHANGES_MAX: usize = 64;

type Response = StandardTokenResponse<IdToken, BasicTokenType>;
type Client = oauth2::Client<
    BasicErrorResponse,
    Response,
    BasicTokenIntrospectionResponse,
    StandardRevocableToken,
    BasicRevocationErrorResponse,
    EndpointSet,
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
    policy: Policy,
    user_info: Option<UserInfo>,
    multitenancy_enabled: bool,
    exchanges: Semaphore,
}

/// What a provider publishes about itself.
#[derive(Debug, Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: AuthUrl,
    token_endpoint: TokenUrl,
    jwks_uri: Url,
    userinfo_endpoint: Option<Url>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
    scopes_supported: Option<Vec<String>>,
    claims_parameter_supported: Option<bool>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct IdToken {
    id_token: Option<String>,
}

impl ExtraTokenFields for IdToken {}

/// What must be known again when a person comes back from the provider.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    state: String,
    nonce: String,
    verifier: PkceCodeVerifier,
    redirect_uri: RedirectUrl,
}

/// The parameters with which they come back.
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
    pub(crate) name: String,
    pub(crate) identity: Identity,
    pub(crate) refresh_token: Option<RefreshToken>,
}

/// Why a sign-in has failed. The person is told, as they have to ask an operator for help.
pub(crate) struct SignInError {
    pub(crate) reason: Reason,
    pub(crate) detail: String,
}

impl Provider {
    pub(super) async fn discover(config: &Config, multitenancy_enabled: bool) -> Result<Self, String> {
        let http = Http::new().map_err(|error| causes(&error))?;
        let metadata = Metadata::fetch(config.provider_url(), &http).await?;
        let issuers = google::spellings(&metadata.issuer);
        let tokens = Tokens::of_provider(config, metadata.jwks_uri.as_str(), issuers).await;

        let mut client = oauth2::Client::new(ClientId::new(config.oidc_client_id.clone()))
            .set_auth_uri(metadata.authorization_endpoint.clone())
            .set_token_uri(metadata.token_endpoint.clone());
        if !config.oidc_client_secret.is_empty() {
            client =
                client.set_client_secret(ClientSecret::new(config.oidc_client_secret.reveal().to_owned()));
        }
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        if methods.is_some_and(|methods| methods.iter().all(|method| method != "client_secret_basic")) {
            client = client.set_auth_type(AuthType::RequestBody);
        }

        Ok(Self {
            tokens: tokens.map_err(|error| causes(&error))?,
            config: config.clone(),
            user_info: metadata.userinfo_endpoint.clone().filter(is_secure).map(UserInfo::new),
            metadata,
            client,
            http,
            policy: Policy::new(config, multitenancy_enabled)?,
            multitenancy_enabled,
            exchanges: Semaphore::new(EXCHANGES_MAX),
        })
    }

    /// The URL at which a person signs in. With `asks_again`, they can use another account than last time.
    pub(crate) fn begin(&self, redirect_uri: RedirectUrl, asks_again: bool) -> (Url, Attempt) {
        let config = &self.config;
        let of_permissions = [config.tenants_claim(), config.verbs_claim(), config.jwt_mask_claim.as_str()];
        let mut claims: BTreeSet<_> =
            self.policy.admission.claims().chain(of_permissions).filter(|name| !name.is_empty()).collect();

        // A provider knows `realm_access.roles` as `realm_access`. The dots of a URL nest nothing.
        let outer_claims: Vec<_> = claims.iter().copied().filter_map(|name| name.split('.').next()).collect();
        claims.extend(outer_claims.into_iter().filter(|name| !name.contains("://")));

        // Many providers give a claim such as `groups` only for the scope of that name.
        let of_claims =
            self.metadata.scopes_supported.iter().flatten().filter(|scope| claims.contains(scope.as_str()));
        let scopes: BTreeSet<_> = of_claims
            .chain(&config.oidc_scopes)
            .flat_map(|scopes| scopes.split_whitespace())
            .chain(["openid"])
            .collect();

        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let nonce = CsrfToken::new_random().into_secret();
        let client = self.client.clone().set_redirect_uri(redirect_uri.clone());
        let mut request = client
            .authorize_url(CsrfToken::new_random)
            .add_scopes(scopes.into_iter().map(|scope| Scope::new(scope.to_owned())))
            .set_pkce_challenge(challenge)
            .add_extra_param("nonce", &nonce);
        if self.metadata.claims_parameter_supported == Some(true) {
            let claims: Map<_, _> = claims.into_iter().map(|name| (name.to_owned(), Value::Null)).collect();
            request = request.add_extra_param("claims", json!({"id_token": claims}).to_string());
        }
        if asks_again {
            let prompt = if self.metadata.issuer == google::ISSUER { "select_account" } else { "login" };
            request = request.add_extra_param("prompt", prompt);
        }

        let (url, state) = request.url();
        (url, Attempt { state: state.into_secret(), nonce, verifier, redirect_uri })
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
        let response = request.request_async(&self.http).await?;
        self.grant(response, Some(&attempt.nonce)).await
    }

    pub(crate) async fn renew(&self, refresh_token: RefreshToken) -> Result<Grant, SignInError> {
        let _permit = self.exchanges.try_acquire().map_err(|_| Refusal::from(Reason::Provider))?;
        let response = self.client.exchange_refresh_token(&refresh_token).request_async(&self.http).await?;

        let grant = self.grant(response, None).await?;
        Ok(Grant { refresh_token: grant.refresh_token.or(Some(refresh_token)), ..grant })
    }

    /// Each request is judged again, so a change of the rules also holds for those who have signed in.
    pub(crate) async fn permissions(&self, identity: &Identity) -> Result<Arc<Permissions>, Refusal> {
        let mut claims = self.tokens.claims(&identity.id_token).await?;
        self.add_address(&mut claims, identity).await?;
        self.permissions_of(&claims)
    }

    /// The standard lets a provider leave the mail address out of the ID token.
    fn needs_address(&self, claims: &Claims) -> bool {
        let is_lacking = |name: &str| ADDRESS_CLAIMS.contains(&name) && !claims.contains_key(name);
        !self.policy.admission.admits(claims) && self.policy.admission.claims().any(is_lacking)
    }

    async fn add_address(&self, claims: &mut Claims, identity: &Identity) -> Result<(), Refusal> {
        match (&self.user_info, &identity.access_token) {
            (Some(user_info), Some(access_token)) if self.needs_address(claims) => {
                Box::pin(user_info.complete(claims, &identity.id_token, access_token, &self.http)).await
            }
            _ => Ok(()),
        }
    }

    async fn grant(&self, response: Response, nonce: Option<&str>) -> Result<Grant, SignInError> {
        let id_token = response.extra_fields().id_token.clone();
        let id_token = id_token.ok_or_else(|| SignInError::invalid("the provider has sent no ID token"))?;
        let mut claims = self.tokens.claims(&id_token).await?;
        if nonce.is_some() && claims.get("nonce").and_then(Value::as_str) != nonce {
            return Err(SignInError::invalid("the token belongs to another sign-in (nonce)"));
        }

        let access_token = self.needs_address(&claims).then(|| response.access_token().clone());
        let identity = Identity { id_token, access_token };
        self.add_address(&mut claims, &identity).await?;

        let name = account_name(&claims);
        self.permissions_of(&claims)
            .and_then(|permissions| permissions.check_for_page(self.multitenancy_enabled))
            .map_err(|refusal| self.explain(refusal, &claims, &name))?;
        Ok(Grant { name, identity, refresh_token: response.refresh_token().cloned() })
    }

    /// Tells a refused person which claim is the cause.
    fn explain(&self, refusal: Refusal, claims: &Claims, name: &str) -> SignInError {
        let verbs_claim = self.config.verbs_claim();
        let tenants_claim = self.config.tenants_claim();
        let tenants = words(claim_at(claims, tenants_claim));

        let detail = match (refusal.reason, tenants.first()) {
            (Reason::NotAllowed, _) => match self.policy.admission.lacking_claim(claims) {
                Some(claim) if ADDRESS_CLAIMS.contains(&claim) => {
                    format!("you are {name}, whose account lacks {claim}")
                }
                Some(claim) => format!("you are {name}, whose ID token lacks {claim}"),
                None => format!("you are {name}"),
            },
            (Reason::NoTenant, Some(tenant)) => format!("{tenant:?} is not a valid name for a tenant"),
            (Reason::ForeignTenant, _) => format!("the claim {tenants_claim} has {}", json!(tenants)),
            (Reason::NoTenant, None) if !self.multitenancy_enabled => missing_claim_advice(tenants_claim),
            (Reason::Verb, _) if claim_at(claims, verbs_claim).is_none() => missing_claim_advice(verbs_claim),
            (Reason::Verb, _) => format!("the claim {verbs_claim} does not have it"),
            _ => return refusal.into(),
        };
        SignInError { reason: refusal.reason, detail }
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
         tokens; if only machines need the claim, see VIVACE_ACCESS_OIDC_CLAIMS_OPTIONAL"
    )
}

impl Metadata {
    async fn fetch(issuer: &str, http: &Http) -> Result<Self, String> {
        let url = format!("{issuer}{DISCOVERY_PATH}");
        let request = Request::get(&url).body(Vec::new()).map_err(|error| causes(&error))?;

        let response = http.send(request).await.map_err(|error| causes(&error))?;
        if !response.status().is_success() {
            return Err(format!("{url} answers {}", response.status()));
        }

        let metadata: Self = serde_json::from_slice(response.body())
            .map_err(|error| format!("{url} describes no provider: {error}"))?;
        if metadata.issuer.trim_end_matches('/') != issuer {
            return Err(format!("{url} names another issuer, {:?}", metadata.issuer));
        }
        if ![metadata.authorization_endpoint.url(), metadata.token_endpoint.url(), &metadata.jwks_uri]
            .into_iter()
            .all(is_secure)
        {
            return Err(format!("{url} names an endpoint without TLS"));
        }
        Ok(metadata)
    }
}

impl SignInError {
    pub(crate) fn invalid(detail: &str) -> Self {
        Self { reason: Reason::Unknown, detail: detail.to_owned() }
    }

    pub(crate) const fn unavailable(detail: String) -> Self {
        Self { reason: Reason::Provider, detail }
    }
}

impl From<Refusal> for SignInError {
    fn from(Refusal { reason, detail }: Refusal) -> Self {
        Self { reason, detail: detail.unwrap_or_default().to_owned() }
    }
}

impl From<RequestTokenError<HttpError, BasicErrorResponse>> for SignInError {
    fn from(error: RequestTokenError<HttpError, BasicErrorResponse>) -> Self {
        match error {
            RequestTokenError::ServerResponse(refusal)
                if matches!(
                    refusal.error(),
                    BasicErrorResponseType::InvalidClient | BasicErrorResponseType::UnauthorizedClient
                ) =>
            {
                Self::unavailable(format!("it refuses VIVACE_ACCESS_OIDC_CLIENT_ID or its secret: {refusal}"))
            }
            RequestTokenError::ServerResponse(refusal) => {
                Self::invalid(&format!("the provider says {refusal}"))
            }
            error => Self::unavailable(causes(&error)),
        }
    }
}
