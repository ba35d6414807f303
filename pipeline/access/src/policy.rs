//! What the claims of a valid token permit, in the web UI, in the terminal, by MCP and in the API alike.
//! Owns: to whom the allow rules apply, and what a missing claim means. Does not own: which tokens are valid (`jwt`).
//! Guarantee: a claim that the operator has named, or with which a person has read, grants nothing when it is missing,
//! unless the operator made it optional. Providers omit the claim of a person who has lost their last role.

mod claims_in_use;
mod machines;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::Value;
use vivace_model::TenantId;
use vivace_traceql_evaluation::VisibleSpans;

use self::claims_in_use::ClaimsInUse;
use self::machines::{CLIENT_CLAIMS, is_machine};
use crate::Config;
use crate::admission::Admission;
use crate::claims::{Claims, account_name, claim_at, describe, words};
use crate::config::{TENANTS_CLAIM, VERBS_CLAIM};
use crate::permissions::{ALL, Mask, Permissions, Reason, Refusal, Tenants, Verb};

/// Turns claims into permissions.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    pub(crate) admission: Admission,
    config: Config,
    pub(crate) multitenancy_enabled: bool,
    pub(crate) claims_in_use: ClaimsInUse,
}

/// How a token is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenUse {
    /// As the ID token of single sign-on.
    SignOn,
    /// As a bearer token, for a request that needs this verb.
    Bearer(Verb),
}

impl Policy {
    /// The error says what is wrong with the allow rules.
    pub(crate) fn new(config: &Config, multitenancy_enabled: bool) -> Result<Self, String> {
        let admission =
            if config.has_oidc() { Admission::parse(&config.oidc_allow)? } else { Admission::default() };
        Ok(Self {
            admission,
            config: config.clone(),
            multitenancy_enabled,
            claims_in_use: ClaimsInUse::new(config.provider_url()),
        })
    }

    /// Judges the claims of any token, at each sign-in, renewal and request.
    pub(crate) fn permissions(
        &self,
        claims: &Claims,
        token_use: TokenUse,
    ) -> Result<Arc<Permissions>, Refusal> {
        let config = &self.config;
        let needs_allow_rule = match token_use {
            TokenUse::SignOn => true,
            // A sender that is mistaken for a person would drop its spans. Only a claim grants `write`.
            TokenUse::Bearer(Verb::Write) => false,
            TokenUse::Bearer(Verb::Read | Verb::Answer | Verb::Save | Verb::Admin) => {
                config.has_oidc() && !is_machine(claims)
            }
        };
        if needs_allow_rule && !self.admission.admits(claims) {
            let detail =
                "no rule matches the claims of the token; for a machine, add the rule sub=ITS_SUBJECT";
            let claims = Some(describe(claims, &self.deciding_claims()));
            return Err(Refusal { reason: Reason::NotAllowed, detail: Some(detail), claims });
        }

        // Most providers know nothing of verbs and tenants, so an allow rule can be enough to read.
        let has_defaults =
            needs_allow_rule && (token_use == TokenUse::SignOn || self.is_of_own_client(claims));

        let verbs = self.verbs(claims, has_defaults);
        let tenants = self.tenants(claims, has_defaults).ok_or(Reason::NoTenant)?;
        let mask = self.mask(claims, &verbs)?;
        let permissions = Permissions { account: account_name(claims), tenants, verbs, mask };

        if has_defaults
            && self.learns_claims()
            && permissions.check_for_page(self.multitenancy_enabled).is_ok()
        {
            self.learn_claims(claims);
        }
        Ok(Arc::new(permissions))
    }

    /// The names of the claims that decide a person's access.
    pub(crate) fn deciding_claims(&self) -> BTreeSet<&str> {
        let config = &self.config;
        let of_permissions = [config.tenants_claim(), config.verbs_claim(), config.jwt_mask_claim.as_str()];
        let claims = self.admission.claims().chain(of_permissions).filter(|name| !name.is_empty());
        with_outer_claims(claims.collect())
    }

    /// The deciding claims that have a default. A person can gain access when one of them is missing.
    pub(crate) fn optional_claims(&self) -> BTreeSet<&str> {
        let mut claims = BTreeSet::new();
        if self.has_default_verb() {
            claims.insert(self.config.verbs_claim());
        }
        if self.has_default_tenant() {
            claims.insert(self.config.tenants_claim());
        }
        with_outer_claims(claims)
    }

    /// Whether a bearer token has the issuer and the client of single sign-on. Other applications hold tokens of the
    /// same people, and must not read just for that.
    fn is_of_own_client(&self, claims: &Claims) -> bool {
        let mut clients = CLIENT_CLAIMS.into_iter().filter_map(|name| claims.get(name));
        self.config.jwt_issuer.trim_end_matches('/') == self.config.provider_url()
            && clients.all(|client| *client == self.config.oidc_client_id)
    }

    fn verbs(&self, claims: &Claims, has_defaults: bool) -> BTreeSet<Verb> {
        let claim = claim_at(claims, self.config.verbs_claim());
        if claim.is_none() && has_defaults && self.has_default_verb() {
            return [Verb::Read].into();
        }

        let names = words(claim);
        Verb::ALL.into_iter().filter(|verb| names.contains(verb.name())).collect()
    }

    fn tenants(&self, claims: &Claims, has_defaults: bool) -> Option<Tenants> {
        match claim_at(claims, self.config.tenants_claim()) {
            None if has_defaults && self.has_default_tenant() => {
                Some(Tenants::Named([TenantId::default()].into()))
            }
            claim => parse_tenants(claim),
        }
    }

    fn has_default_verb(&self) -> bool {
        self.is_optional(&self.config.jwt_verbs_claim, VERBS_CLAIM)
    }

    fn has_default_tenant(&self) -> bool {
        !self.multitenancy_enabled && self.is_optional(&self.config.jwt_tenants_claim, TENANTS_CLAIM)
    }

    /// Whether people may lack a claim, by the value of its setting and its default name.
    fn is_optional(&self, setting: &str, default_name: &str) -> bool {
        self.config.oidc_claims_optional || (setting.is_empty() && !self.claims_in_use.contains(default_name))
    }

    /// Whether the tokens of people decide if a claim is needed, because no setting does.
    pub(crate) const fn learns_claims(&self) -> bool {
        let config = &self.config;
        let has_unnamed_claim = config.jwt_verbs_claim.is_empty() || config.jwt_tenants_claim.is_empty();
        config.has_oidc() && has_unnamed_claim && !config.oidc_claims_optional
    }

    /// Notes the claims of a person who may read. Whoever loses them must not get the defaults in their place.
    fn learn_claims(&self, claims: &Claims) {
        let config = &self.config;
        for (name, default_name) in
            [(config.verbs_claim(), VERBS_CLAIM), (config.tenants_claim(), TENANTS_CLAIM)]
        {
            if name == default_name && claims.contains_key(name) {
                self.claims_in_use.insert(default_name);
            }
        }
    }

    fn mask(&self, claims: &Claims, verbs: &BTreeSet<Verb>) -> Result<Option<Mask>, Refusal> {
        if self.config.jwt_mask_claim.is_empty() {
            return Ok(None);
        }

        let is_reader = verbs.contains(&Verb::Read) && !verbs.contains(&Verb::Admin);
        let mask = match claim_at(claims, &self.config.jwt_mask_claim) {
            // A mistake at the provider must not show more.
            None | Some(Value::Null) if is_reader => {
                return Err(Refusal::of_token("the token lacks the claim of VIVACE_ACCESS_JWT_MASK_CLAIM"));
            }
            None | Some(Value::Null) => None,
            Some(claim) => parse_mask(claim)?,
        };
        if mask.is_some() && verbs.contains(&Verb::Admin) {
            return Err(Refusal::of_token("the token has a mask, but its verb admin would show everything"));
        }
        Ok(mask)
    }
}

/// A provider knows `realm_access.roles` as `realm_access`. The dots of a URL nest nothing.
fn with_outer_claims(mut claims: BTreeSet<&str>) -> BTreeSet<&str> {
    let outer_claims: Vec<_> = claims.iter().copied().filter_map(|name| name.split('.').next()).collect();
    claims.extend(outer_claims.into_iter().filter(|name| !name.contains("://")));
    claims
}

/// The tenants of a claim, if there are any: only the text `all` means every tenant, so that no team of that name sees
/// the others.
fn parse_tenants(claim: Option<&Value>) -> Option<Tenants> {
    if claim.and_then(Value::as_str).is_some_and(|text| text.trim() == ALL) {
        return Some(Tenants::All);
    }
    // No tenant has a name that is not valid.
    let named: BTreeSet<_> = words(claim).into_iter().filter_map(|name| name.parse().ok()).collect();
    (!named.is_empty()).then_some(Tenants::Named(named))
}

/// None for `all`. Some providers write each claim as a list.
fn parse_mask(claim: &Value) -> Result<Option<Mask>, Refusal> {
    let filter = match claim.as_array().map(Vec::as_slice) {
        Some([only]) => only.as_str(),
        _ => claim.as_str(),
    };
    if filter == Some(ALL) {
        return Ok(None);
    }

    let visible = filter.and_then(|filter| VisibleSpans::parse(filter).ok());
    let visible = visible.ok_or(Refusal::of_token("the mask of the token is not valid"))?;
    Ok(Some(Mask(Arc::new(visible))))
}
