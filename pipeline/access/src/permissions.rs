//! What a credential permits.

use std::collections::BTreeSet;
use std::str::FromStr;
use std::sync::Arc;

use axum::http::{HeaderMap, HeaderValue};
use prometheus_client::encoding::EncodeLabelValue;
use serde::{Deserialize, Serialize};
use vivace_model::{TenantId, named_enum};
use vivace_traceql_evaluation::VisibleSpans;

/// In place of a list of tenants: every tenant. In a list it is the name of one.
pub(crate) const ALL: &str = "all";

named_enum! {
    /// What a caller does.
    #[derive(PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    pub enum Verb {
        /// Sends spans.
        Write = "write",
        /// Queries spans.
        Read = "read",
        /// Acknowledges and mutes incidents, or marks them as normal.
        Answer = "answer",
        /// Saves and pins views, and keeps traces beyond their retention.
        Save = "save",
        /// Changes limits of tenants. For all tenants also: looks at metrics, settings and other pages of the process.
        Admin = "admin",
    }
}

/// A string is not the name of a [`Verb`].
#[derive(Debug, thiserror::Error)]
#[error("a verb is write, read, answer, save or admin")]
pub struct UnknownVerb;

impl FromStr for Verb {
    type Err = UnknownVerb;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::from_name(text).ok_or(UnknownVerb)
    }
}

/// A TraceQL filter: of spans that do not match, the caller sees ids, times, service and structure only. An extension
/// of each request of such a caller.
#[derive(Clone, Debug, PartialEq)]
pub struct Mask(pub Arc<VisibleSpans>);

/// Who has sent a request. An extension of each request with a credential, except those that send spans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The name of the credential, or the mail address, user name or subject of a token.
    pub name: String,
    /// Whether its verbs permit reading spans.
    pub may_read: bool,
    /// Whether they permit answering incidents.
    pub may_answer: bool,
    /// Whether they permit saving views and keeping traces.
    pub may_save: bool,
}

impl Account {
    pub(crate) fn of(permissions: &Permissions) -> Self {
        Self {
            name: permissions.account.clone(),
            may_read: permissions.permits(Verb::Read),
            may_answer: permissions.permits(Verb::Answer),
            may_save: permissions.permits(Verb::Save),
        }
    }
}

/// What a credential permits.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Permissions {
    pub(crate) account: String,
    pub(crate) tenants: Tenants,
    pub(crate) verbs: BTreeSet<Verb>,
    pub(crate) mask: Option<Mask>,
}

impl Permissions {
    /// Whether the caller may do this. `admin` includes `answer` and `save`, but neither `read` nor `write`.
    pub(crate) fn permits(&self, verb: Verb) -> bool {
        self.verbs.contains(&verb)
            || (matches!(verb, Verb::Answer | Verb::Save) && self.verbs.contains(&Verb::Admin))
    }

    /// Refuses a sign-in after which the web UI could show nothing.
    pub(crate) fn check_for_page(&self, multitenancy_enabled: bool) -> Result<(), Refusal> {
        if !self.verbs.contains(&Verb::Read) && !self.verbs.contains(&Verb::Admin) {
            return Err(Reason::Verb.into());
        }

        match &self.tenants {
            Tenants::Named(tenants) if !multitenancy_enabled && !tenants.contains(&TenantId::default()) => {
                Err(Reason::ForeignTenant.into())
            }
            _ => Ok(()),
        }
    }
}

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum Reason {
    /// The caller sent no credentials.
    Missing,
    /// The caller's credentials are not valid.
    Unknown,
    /// The caller may do other things.
    Verb,
    /// The caller may do this for other tenants.
    Tenant,
    /// The caller's token names no tenant.
    NoTenant,
    /// A person signs in for tenants that a server without multi-tenancy does not have.
    ForeignTenant,
    /// The caller is no stage of this installation.
    Stage,
    /// The keys of tokens cannot be read.
    Keys,
    /// A sender is unknown while the credentials file has a mistake.
    CredentialsFile,
    /// A person has signed in at the provider, but may not enter.
    NotAllowed,
    /// The provider of OpenID Connect cannot be asked.
    Provider,
    /// A page of another site has tried to sign in or out.
    OtherSite,
}

/// A refused request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) reason: Reason,
    /// A detail for the log only, as it would help an attacker.
    pub(crate) detail: Option<&'static str>,
    /// The claims of a valid token, one on each line. They are personal, so only the caller gets them, not the log.
    pub(crate) claims: Option<String>,
}

impl Refusal {
    /// The refusal of an invalid token.
    pub(crate) const fn of_token(detail: &'static str) -> Self {
        Self { reason: Reason::Unknown, detail: Some(detail), claims: None }
    }
}

impl From<Reason> for Refusal {
    fn from(reason: Reason) -> Self {
        Self { reason, detail: None, claims: None }
    }
}

/// The tenants that a credential may use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Tenants {
    All,
    Named(BTreeSet<TenantId>),
}

impl Tenants {
    /// Checks the tenants that a request names. One that names none gets the only tenant that it may use.
    pub(crate) fn choose(&self, headers: &mut HeaderMap, multitenancy_enabled: bool) -> Result<(), Reason> {
        let Self::Named(allowed) = self else {
            return Ok(());
        };
        if !multitenancy_enabled {
            // The header means nothing: all spans are those of this tenant.
            return if allowed.contains(&TenantId::default()) { Ok(()) } else { Err(Reason::Tenant) };
        }
        let is_allowed = |name: &str| name.parse::<TenantId>().is_ok_and(|tenant| allowed.contains(&tenant));
        let mut named = headers.get_all(TenantId::HEADER).iter().filter(|value| !value.is_empty()).peekable();
        if named.peek().is_some() {
            let right =
                |value: &HeaderValue| value.to_str().is_ok_and(|names| names.split('|').all(is_allowed));
            return if named.all(right) { Ok(()) } else { Err(Reason::Tenant) };
        }
        // If several tenants are allowed, the route answers that the request must name one.
        if let (Some(only), 1) = (allowed.first(), allowed.len()) {
            let value = HeaderValue::from_str(only.as_str()).expect("ids of tenants are ASCII");
            headers.insert(TenantId::HEADER, value);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Tenants {
        Tenants::Named(names.iter().map(|name| name.parse().unwrap()).collect())
    }

    /// The header after the check.
    fn chosen(tenants: &Tenants, given: &[&str]) -> Result<Vec<String>, Reason> {
        let mut headers = HeaderMap::new();
        for value in given {
            headers.append(TenantId::HEADER, HeaderValue::from_str(value).unwrap());
        }
        tenants.choose(&mut headers, true)?;
        Ok(headers.get_all(TenantId::HEADER).iter().map(|value| value.to_str().unwrap().to_owned()).collect())
    }

    #[test]
    fn the_header_chooses_among_the_allowed_tenants() {
        let both = named(&["a", "b"]);
        assert_eq!(chosen(&both, &["a"]), Ok(vec!["a".into()]));
        assert_eq!(chosen(&both, &["b|a"]), Ok(vec!["b|a".into()]));
        for wrong in [&["c"][..], &["a|c"], &["a", "c"], &["a|"], &["A"], &["a "], &["", "c"]] {
            assert_eq!(chosen(&both, wrong), Err(Reason::Tenant), "{wrong:?}");
        }
        assert_eq!(chosen(&both, &[]), Ok(vec![]), "the route asks for a name");
        assert_eq!(chosen(&named(&["a"]), &[]), Ok(vec!["a".into()]));
        assert_eq!(chosen(&named(&["a"]), &["", ""]), Ok(vec!["a".into()]));
        assert_eq!(chosen(&Tenants::All, &["c"]), Ok(vec!["c".into()]));
        assert_eq!(chosen(&named(&[]), &["a"]), Err(Reason::Tenant));
    }

    #[test]
    fn a_sign_in_needs_something_to_show() {
        let refusal = |tenants: &[&str], verb: Verb, multitenancy_enabled: bool| {
            let permissions = Permissions {
                account: String::new(),
                tenants: named(tenants),
                verbs: [verb].into(),
                mask: None,
            };
            permissions.check_for_page(multitenancy_enabled).err().map(|refusal| refusal.reason)
        };

        assert_eq!(refusal(&["a"], Verb::Read, true), None);
        assert_eq!(refusal(&["a", TenantId::DEFAULT], Verb::Admin, false), None);
        assert_eq!(refusal(&["a"], Verb::Read, false), Some(Reason::ForeignTenant));
        assert_eq!(refusal(&["a"], Verb::Write, true), Some(Reason::Verb));
    }

    #[test]
    fn without_multi_tenancy_there_is_one_tenant() {
        let choose = |tenants: Tenants| tenants.choose(&mut HeaderMap::new(), false);
        assert_eq!(choose(Tenants::All), Ok(()));
        assert_eq!(choose(named(&[TenantId::DEFAULT])), Ok(()));
        assert_eq!(choose(named(&["a"])), Err(Reason::Tenant));
    }
}
