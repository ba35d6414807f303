//! The guards of the ports: middleware that authenticates and authorises each request.
//! Owns: finding out who calls, and whether the caller may do that.

use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use axum::Router;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use object_store::ObjectStore;
use prometheus_client::registry::Registry;
use tokio_util::sync::CancellationToken;
use vivace_model::ErrorCode;
use vivace_runtime::{
    Anonymous, ClientCertificate, Dependency, Guard, Readiness, ReadinessCheck, WatchedError,
};

use crate::jwt::{KeysError, Tokens};
use crate::oidc::Oidc;
use crate::permissions::{Account, Permissions, Reason, Refusal, Tenants, Verb};
use crate::policy::{Policy, TokenUse};
use crate::refusal::Refusals;
use crate::reload::CurrentCredentials;
use crate::routes::Routes;
use crate::rules::{Need, Port};
use crate::seal::{BrowserKey, Content};
use crate::secret_hash::SecretHash;
use crate::{Config, Mode};

/// The answer to requests for routes that are not there yet.
pub const STARTING: (StatusCode, [(&str, &str); 1], &str) =
    (StatusCode::SERVICE_UNAVAILABLE, ErrorCode::Unavailable.header(), "starting, see /ready\n");

/// Carries what `/api/login` has sealed. `Authorization` stays free for the basic authentication of a proxy.
const LOGIN: HeaderName = HeaderName::from_static("x-vivace-login");

/// Why access control cannot start.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The credentials file is wrong.
    #[error("VIVACE_ACCESS_CREDENTIALS_FILE")]
    Credentials(#[from] WatchedError),
    /// The keys of tokens cannot be used.
    #[error("VIVACE_ACCESS_JWT_KEYS")]
    Keys(#[from] KeysError),
    /// An allow rule is wrong.
    #[error("VIVACE_ACCESS_OIDC_ALLOW {0}")]
    Allow(String),
}

/// What access control must know of the process.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// Whether requests name tenants.
    pub multitenancy_enabled: bool,
    /// The path before `/api` of the query API.
    pub api_prefix: String,
    /// A DNS name in the certificates of all stages, if they show certificates to each other.
    pub stage_name: Option<String>,
}

/// Access control of a process. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Access(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) config: Config,
    pub(crate) surroundings: Surroundings,
    credentials: CurrentCredentials,
    /// What the mode `jwt` checks bearer tokens with.
    jwt: Option<Tokens>,
    policy: Arc<Policy>,
    /// Hash of the secret that stages share.
    internal: Option<SecretHash>,
    pub(crate) oidc: Oidc,
    pub(crate) refusals: Refusals,
    /// The permission that each route of the HTTP port needs; set once the stages have started.
    needs: OnceLock<matchit::Router<Need>>,
}

/// An extension of requests whose need is up to a route, and that came before the routes were known.
#[derive(Clone, Copy)]
struct Early;

/// An extension of requests that a login of the web UI has authenticated.
#[derive(Clone, Copy)]
struct ByLogin;

impl Access {
    /// Reads the credentials file, and the keys of tokens.
    ///
    /// # Errors
    /// [`AccessError`] names the setting whose file is wrong.
    pub async fn open(config: Config, surroundings: Surroundings) -> Result<Self, AccessError> {
        let credentials = if config.needs_file() {
            CurrentCredentials::open(config.credentials_file.clone())?
        } else {
            CurrentCredentials::default()
        };
        let policy = Policy::new(&config, surroundings.multitenancy_enabled).map_err(AccessError::Allow)?;
        let jwt = if config.has(Mode::Jwt) { Some(Tokens::open(&config).await?) } else { None };
        Ok(Self::new(config, surroundings, credentials, jwt, policy))
    }

    fn new(
        config: Config,
        surroundings: Surroundings,
        credentials: CurrentCredentials,
        jwt: Option<Tokens>,
        policy: Policy,
    ) -> Self {
        let secret = &config.internal_token;
        let internal = (!secret.is_empty()).then(|| SecretHash::of(secret.reveal()));
        let refusals = Refusals::new(&config);
        Self(Arc::new(Inner {
            config,
            surroundings,
            credentials,
            jwt,
            policy: Arc::new(policy),
            internal,
            oidc: Oidc::default(),
            refusals,
            needs: OnceLock::new(),
        }))
    }

    /// Registers the metrics.
    pub fn register(&self, registry: &mut Registry) {
        self.0.refusals.metrics.register(registry);
        self.0.credentials.register(registry);
    }

    /// Shows in the report of readiness what is wrong with the credentials file.
    pub fn report_to(&self, check: ReadinessCheck) {
        self.0.credentials.report_to(check);
    }

    /// Shows in the report of readiness and in a metric whether the identity provider answers, if there is one.
    pub fn report_provider_to(&self, readiness: &Readiness, registry: &mut Registry) {
        if self.0.config.has_oidc() {
            let check = readiness.dependency("single-sign-on");
            self.0.oidc.health.get_or_init(|| {
                Dependency::new("the identity provider", "identity_provider", check, registry)
            });
        }
    }

    /// Reloads the credentials file and the keys of tokens, until shutdown.
    ///
    /// # Errors
    /// None: what cannot be read is logged and tried again.
    pub async fn follow(self, shutdown: CancellationToken) -> Result<(), Infallible> {
        let keys = async {
            match &self.0.jwt {
                Some(jwt) => jwt.keys.follow().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = shutdown.cancelled() => Ok(()),
            never = self.0.credentials.follow(self.0.config.reload) => match never {},
            () = keys => Ok(()),
            () = self.0.oidc.follow(&self.0.config, &self.0.policy) => Ok(()),
        }
    }

    /// Reads from the store which claims people need. Returns the endless task that keeps both up to date; none if the
    /// settings leave no doubt.
    pub async fn share_claims(
        &self,
        store: Arc<dyn ObjectStore>,
    ) -> Option<impl Future<Output = ()> + use<>> {
        let policy = Arc::clone(&self.0.policy);
        if !policy.learns_claims() {
            return None;
        }

        policy.claims_in_use.sync(&*store).await;
        Some(async move { policy.claims_in_use.follow(&*store).await })
    }

    /// The guard of a port; none if everybody may do everything.
    #[must_use]
    pub fn guard(&self, port: Port) -> Option<Arc<dyn Guard>> {
        let Inner { config, surroundings, internal, .. } = &*self.0;
        let is_needed = config.is_on() || internal.is_some() || surroundings.stage_name.is_some();
        is_needed.then(|| Arc::new(PortGuard { access: self.clone(), port }) as Arc<dyn Guard>)
    }

    /// Registers the permissions of these routes with the guard of the HTTP port, and returns their router.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn serve(&self, routes: Routes) -> Router {
        assert!(self.0.needs.set(routes.needs()).is_ok(), "a process starts once");
        Router::from(routes).layer(from_fn(answer_admitted))
    }
}

async fn answer_admitted(request: Request, route: Next) -> Response {
    // A request that came before the routes were known may have been admitted with too weak a check.
    if request.extensions().get::<Early>().is_some() {
        return STARTING.into_response();
    }

    let is_by_login = request.extensions().get::<ByLogin>().is_some();
    let mut response = route.run(request).await;
    if is_by_login {
        // A shared cache tells callers apart only by `Authorization`, and the browser's cache outlasts signing out.
        response.headers_mut().entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    }
    response
}

impl Default for Access {
    /// Everybody may do everything.
    fn default() -> Self {
        Self::new(
            Config::default(),
            Surroundings::default(),
            CurrentCredentials::default(),
            None,
            Policy::default(),
        )
    }
}

impl Inner {
    fn need(&self, port: Port, request: &mut Parts) -> Need {
        if let Some(need) = Need::by_rule(port, request) {
            return need;
        }
        let needs = self.needs.get();
        if needs.is_none() {
            request.extensions.insert(Early);
        }
        let of_route = needs.and_then(|needs| Some(*needs.at(request.uri.path()).ok()?.value));
        of_route.unwrap_or_else(|| Need::without_route(&self.surroundings.api_prefix, request))
    }

    /// Whether the caller is a stage of this installation.
    fn is_stage(&self, request: &Parts) -> bool {
        let Surroundings { stage_name, .. } = &self.surroundings;
        let certificate = request.extensions.get::<ClientCertificate>();
        let by_certificate =
            certificate.zip(stage_name.as_ref()).is_some_and(|(it, name)| it.names.contains(name));
        let token = scheme_and_secret(authorization(request))
            .and_then(|(scheme, token)| (scheme == Scheme::Bearer).then_some(token));
        let by_token = token.zip(self.internal).is_some_and(|(token, known)| SecretHash::of(token) == known);
        by_certificate || by_token
    }

    /// Authenticates the caller, and returns its permissions for a request that needs `verb`.
    async fn identify(&self, request: &Parts, verb: Verb) -> Result<Arc<Permissions>, Refusal> {
        if let Some(sealed) = request.headers.get(LOGIN) {
            return self.identify_by_login(request, sealed.to_str().unwrap_or_default(), verb).await;
        }
        if request.headers.contains_key(AUTHORIZATION) {
            return self.identify_by(authorization(request), verb).await;
        }

        let certificate =
            request.extensions.get::<ClientCertificate>().filter(|_| self.config.has(Mode::Mtls));
        let certificate = certificate.ok_or(Reason::Missing)?;
        let names = certificate.names.iter().map(String::as_str);
        let names = std::iter::once(&*certificate.subject).chain(names);
        self.credentials.current().of_certificate(names).ok_or_else(|| Reason::Unknown.into())
    }

    /// The same by a login of the web UI or the terminal.
    async fn identify_by_login(
        &self,
        request: &Parts,
        sealed: &str,
        verb: Verb,
    ) -> Result<Arc<Permissions>, Refusal> {
        match BrowserKey::unseal(&request.headers, sealed) {
            Some(Content::Authorization(header)) => self.identify_by(&header, verb).await,
            Some(Content::Identity(identity)) if self.config.has_oidc() => {
                // A distributor needs the provider only once a person imports spans.
                if verb == Verb::Write {
                    self.oidc.start();
                }
                self.oidc.provider().await.map_err(|_| Reason::Provider)?.permissions(&identity).await
            }
            _ => Err(Reason::Unknown.into()),
        }
    }

    /// The same by a secret or a JWT, as the header `Authorization` has it.
    pub(crate) async fn identify_by(&self, header: &str, verb: Verb) -> Result<Arc<Permissions>, Refusal> {
        let config = &self.config;
        let credentials = self.credentials.current();
        let found = match scheme_and_secret(header) {
            Some((Scheme::Bearer, token)) => {
                let known = config.has(Mode::Tokens).then(|| credentials.of_token(token)).flatten();
                match &self.jwt {
                    Some(jwt) if known.is_none() && jwt.keys.are_missing() => {
                        return Err(Reason::Keys.into());
                    }
                    Some(jwt) if known.is_none() => {
                        let claims = jwt.claims(token).await?;
                        return self.policy.permissions(&claims, TokenUse::Bearer(verb));
                    }
                    _ => known,
                }
            }
            Some((Scheme::Basic, encoded)) if config.has(Mode::Basic) => {
                let text = STANDARD.decode(encoded).ok().and_then(|bytes| String::from_utf8(bytes).ok());
                text.as_deref()
                    .and_then(|text| text.split_once(':'))
                    .and_then(|(name, secret)| credentials.of_name(name, secret))
            }
            _ => None,
        };
        found.ok_or_else(|| Reason::Unknown.into())
    }
}

/// How a secret is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scheme {
    Bearer,
    Basic,
}

/// The content of the header `Authorization`.
fn authorization(request: &Parts) -> &str {
    request.headers.get(AUTHORIZATION).and_then(|header| header.to_str().ok()).unwrap_or_default()
}

fn scheme_and_secret(header: &str) -> Option<(Scheme, &str)> {
    let (scheme, secret) = header.split_once(' ')?;
    let schemes = [("bearer", Scheme::Bearer), ("basic", Scheme::Basic)];
    let (_, scheme) = schemes.into_iter().find(|(name, _)| scheme.eq_ignore_ascii_case(name))?;
    Some((scheme, secret.trim()))
}

/// The guard of one port.
#[derive(Debug)]
struct PortGuard {
    access: Access,
    port: Port,
}

impl PortGuard {
    async fn check(&self, need: Need, request: &mut Parts) -> Result<(), Refusal> {
        let access = &*self.access.0;
        if need == Need::Stage {
            return if access.is_stage(request) { Ok(()) } else { Err(Reason::Stage.into()) };
        }
        if !access.config.is_on() {
            return Ok(());
        }
        if need == Need::OperatorOrStage && access.is_stage(request) {
            return Ok(());
        }
        let Some(verb) = need.verb() else {
            request.extensions.insert(Anonymous);
            return Ok(());
        };
        let permissions = access.identify(request, verb).await.map_err(|refusal| {
            // The mistake may be in this sender's entry.
            let may_be_listed = refusal.reason == Reason::Unknown && access.credentials.has_problem();
            if may_be_listed && verb == Verb::Write { Reason::CredentialsFile.into() } else { refusal }
        })?;
        if !permissions.permits(verb) {
            return Err(Reason::Verb.into());
        }
        let multitenancy_enabled = access.surroundings.multitenancy_enabled;
        if need.is_for_operators() && multitenancy_enabled && permissions.tenants != Tenants::All {
            return Err(Reason::Tenant.into());
        }
        permissions.tenants.choose(&mut request.headers, multitenancy_enabled)?;
        if let Some(mask) = &permissions.mask {
            request.extensions.insert(mask.clone());
        }
        if verb != Verb::Write {
            request.extensions.insert(Account::of(&permissions));
        }
        // No route needs the credential; without it, none can leak it.
        request.headers.remove(AUTHORIZATION);
        if request.headers.remove(LOGIN).is_some() {
            request.extensions.insert(ByLogin);
        }
        Ok(())
    }
}

#[async_trait]
impl Guard for PortGuard {
    async fn admit(&self, request: &mut Parts) -> Result<(), Response> {
        let access = &self.access.0;
        let need = access.need(self.port, request);
        let checked = self.check(need, request).await;
        checked.map_err(|refusal| match request.extensions.get() {
            // The routes are not known yet, and the request may be for one that the caller may use.
            Some(Early) if need == Need::Operator => STARTING.into_response(),
            _ => access.refusals.refuse(self.port, request, need, refusal),
        })
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::routing::get;
    use tower::ServiceExt;
    use vivace_model::{Secret, TenantId};

    use super::*;
    use crate::{Mask, new_entry};

    const INTERNAL: &str = "0123456789abcdef0123456789abcdef";

    /// Access with a caller `shop` of one tenant, who may read some spans, and its secret.
    async fn access(modes: &[Mode]) -> (Access, String) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("credentials.yaml");
        let shop: TenantId = "shop".parse().unwrap();
        let (secret, mut file) = new_entry("shop", &[shop], &[Verb::Read], Some("{ name = \"a\" }")).unwrap();
        file.push_str("  certificates: [shop.example]\n");
        std::fs::write(&path, file).unwrap();
        let internal_token = Secret::from(INTERNAL.to_owned());
        let config =
            Config { modes: modes.to_vec(), credentials_file: path, internal_token, ..Config::default() };
        let surroundings = Surroundings { multitenancy_enabled: true, ..Surroundings::default() };
        (Access::open(config, surroundings).await.unwrap(), secret)
    }

    fn request(path: &str, headers: &[(&str, &str)]) -> Parts {
        let mut request = Request::builder().uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        request.body(()).unwrap().into_parts().0
    }

    async fn admitted(access: &Access, mut request: Parts) -> Result<Parts, (u16, Vec<String>)> {
        match access.guard(Port::Http).unwrap().admit(&mut request).await {
            Ok(()) => Ok(request),
            Err(response) => {
                let schemes = response.headers().get_all("www-authenticate").iter();
                let schemes =
                    schemes.map(|value| value.to_str().unwrap().split(' ').next().unwrap().to_owned());
                Err((response.status().as_u16(), schemes.collect()))
            }
        }
    }

    #[tokio::test]
    async fn modes_hold_together() {
        let (access, secret) = access(&[Mode::Tokens, Mode::Basic]).await;
        let basic =
            |name: &str, secret: &str| format!("Basic {}", STANDARD.encode(format!("{name}:{secret}")));
        for right in [format!("Bearer {secret}"), format!("bearer {secret}"), basic("shop", &secret)] {
            let passed =
                admitted(&access, request("/api/search", &[("authorization", &right)])).await.unwrap();
            assert_eq!(passed.headers[TenantId::HEADER], "shop", "the only tenant");
            let Mask(mask) = passed.extensions.get().unwrap();
            assert_eq!(mask.to_string(), "{ name = \"a\" }");
            assert!(!passed.headers.contains_key(AUTHORIZATION));
        }
        let schemes = vec!["Basic".to_owned(), "Bearer".to_owned()];
        for wrong in ["Bearer x".to_owned(), secret.clone(), basic("other", &secret), basic("shop", "x")] {
            let refused = admitted(&access, request("/api/search", &[("authorization", &wrong)])).await;
            assert_eq!(refused.unwrap_err(), (401, schemes.clone()), "{wrong}");
        }
        assert_eq!(admitted(&access, request("/api/search", &[])).await.unwrap_err().0, 401);
        let token = format!("Bearer {secret}");
        let other_tenant = [("authorization", token.as_str()), ("x-scope-orgid", "bank")];
        assert_eq!(admitted(&access, request("/api/search", &other_tenant)).await.unwrap_err().0, 403);
        let metrics = request("/metrics", &[("authorization", &token)]);
        assert_eq!(admitted(&access, metrics).await.unwrap_err().0, 403);
        let probe = admitted(&access, request("/ready", &[])).await.unwrap();
        assert!(probe.extensions.get::<Anonymous>().is_some());
    }

    #[tokio::test]
    async fn a_route_gets_only_requests_that_were_admitted_for_its_need() {
        let (access, secret) = access(&[Mode::Tokens]).await;
        let token = format!("Bearer {secret}");
        let of_reader = |path: &str| admitted(&access, request(path, &[("authorization", &token)]));
        let early = of_reader("/api/all").await.unwrap();
        assert_eq!(admitted(&access, request("/page/1", &[])).await.unwrap_err().0, 503);
        let page = Routes::default().route("/page/{id}", Need::Nothing, get(""));
        let router = access.serve(page.route("/api/all", Need::Operator, get("")));
        let status = async |head: Parts| {
            router.clone().oneshot(Request::from_parts(head, Body::empty())).await.unwrap().status()
        };
        assert_eq!(status(early).await, 503);
        assert_eq!(of_reader("/api/all").await.unwrap_err().0, 403);
        assert_eq!(status(of_reader("/api/unknown").await.unwrap()).await, 404);
        assert_eq!(status(admitted(&access, request("/page/1", &[])).await.unwrap()).await, 200);
        assert_eq!(admitted(&access, request("/page/1/more", &[])).await.unwrap_err().0, 401);
    }

    #[tokio::test]
    async fn who_sees_all_tenants_must_be_for_all() {
        let folder = tempfile::tempdir().unwrap();
        let credentials_file = folder.path().join("credentials.yaml");
        let shop: TenantId = "shop".parse().unwrap();
        let (of_shop, mut file) = new_entry("shop", &[shop], &[Verb::Admin], None).unwrap();
        let (of_all, entry) = new_entry("all", &["all".parse().unwrap()], &[Verb::Admin], None).unwrap();
        file.push_str(&entry);
        std::fs::write(&credentials_file, file).unwrap();
        let config = Config { modes: vec![Mode::Tokens], credentials_file, ..Config::default() };
        let surroundings = Surroundings { multitenancy_enabled: true, ..Surroundings::default() };
        let access = Access::open(config, surroundings).await.unwrap();
        drop(access.serve(Routes::default().route("/api/overrides", Need::Caller(Verb::Admin), get(""))));
        for (secret, path, status) in [
            (&of_shop, "/api/overrides", 200),
            (&of_shop, "/metrics", 403),
            (&of_all, "/api/overrides", 200),
            (&of_all, "/metrics", 200),
        ] {
            let request = request(path, &[("authorization", &format!("Bearer {secret}"))]);
            let found = admitted(&access, request).await.map_or_else(|(status, _)| status, |_| 200);
            assert_eq!(found, status, "{path}");
        }
    }

    #[tokio::test]
    async fn tokens_are_not_refused_for_good_while_their_keys_are_missing() {
        let config = Config {
            modes: vec![Mode::Jwt],
            // Nothing listens there.
            jwt_keys: "http://127.0.0.1:1/keys".into(),
            jwt_issuer: "https://login.example".into(),
            jwt_audience: "vivace".into(),
            ..Config::default()
        };
        let access = Access::open(config, Surroundings::default()).await.unwrap();
        let with_token = request("/api/search", &[("authorization", "Bearer a.b.c")]);
        assert_eq!(admitted(&access, with_token).await.unwrap_err().0, 503);
        assert_eq!(admitted(&access, request("/api/search", &[])).await.unwrap_err().0, 401);
    }

    #[tokio::test]
    async fn a_certificate_counts_where_the_mode_is_on() {
        let certificate = |name: &str| ClientCertificate {
            der: Arc::new([]),
            subject: "CN=someone".into(),
            names: Arc::new([name.to_owned()]),
        };
        let with = |name: &str| {
            let mut request = request("/api/search", &[]);
            request.extensions.insert(certificate(name));
            request
        };
        let (mtls, _) = access(&[Mode::Mtls]).await;
        assert!(admitted(&mtls, with("shop.example")).await.is_ok());
        assert_eq!(admitted(&mtls, with("bank.example")).await.unwrap_err().0, 401);
        let (tokens, _) = access(&[Mode::Tokens]).await;
        assert_eq!(admitted(&tokens, with("shop.example")).await.unwrap_err().0, 401);
    }

    #[tokio::test]
    async fn stages_read_metrics_and_checks_and_no_other_page() {
        let (access, _) = access(&[Mode::Tokens]).await;
        drop(access.serve(Routes::default()));
        let with = |path: &str| request(path, &[("authorization", &format!("Bearer {INTERNAL}"))]);
        assert!(admitted(&access, with("/metrics")).await.is_ok());
        assert!(admitted(&access, with("/ready?detail")).await.is_ok());
        for path in ["/status/config", "/api/search"] {
            assert_eq!(admitted(&access, with(path)).await.unwrap_err().0, 401, "{path}");
        }
    }

    #[tokio::test]
    async fn stages_have_a_credential_of_their_own() {
        const CALL: &str = "/vivace.internal.v1.Querier/Search";
        for modes in [&[Mode::Tokens][..], &[Mode::None]] {
            let (access, secret) = access(modes).await;
            let with = |secret: &str| request(CALL, &[("authorization", &format!("Bearer {secret}"))]);
            assert!(admitted(&access, with(INTERNAL)).await.is_ok());
            assert_eq!(admitted(&access, with(&secret)).await.unwrap_err().0, 401);
            assert_eq!(admitted(&access, request(CALL, &[])).await.unwrap_err().0, 401);
        }
    }
}
