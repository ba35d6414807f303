//! Authentication and authorisation at the ports of a process: who may do what.
//! Owns: the credentials of callers, what each of them permits, and refusing all others before any route sees them.
//! Does not own: listening and TLS (vivace-runtime), applying a mask to a query (vivace-query).
//! Guarantee: a request that passes names only tenants that its caller may use. A route cannot be added without
//! saying what it needs.

mod admission;
mod claims;
mod config;
mod credentials;
mod credentials_file;
mod edit_error;
mod entries;
mod google;
mod guard;
mod jwt;
mod login;
mod oidc;
mod permissions;
mod policy;
mod random;
mod refusal;
mod reload;
mod routes;
mod rules;
mod seal;
mod secret_hash;
mod sections;

pub use config::{Config, Mode};
pub use credentials::new_entry;
pub use credentials_file::CredentialsFile;
pub use edit_error::EditError;
pub use entries::{Entry, WrittenTenants};
pub use guard::{Access, AccessError, STARTING, Surroundings};
pub use permissions::{Account, Mask, UnknownVerb, Verb};
pub use routes::Routes;
pub use rules::{Need, Port};

/// Names Vivace in its requests. Firewalls refuse those without a `User-Agent`.
const USER_AGENT: &str = concat!("vivace/", env!("CARGO_PKG_VERSION"));
