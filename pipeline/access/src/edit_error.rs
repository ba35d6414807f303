//! Why a login cannot be made or changed.

use crate::permissions::ALL;

/// Why a login cannot be made, or the credentials file cannot be edited.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each message says what it means")]
pub enum EditError {
    #[error("a name begins with a letter, followed by letters, digits and -_.")]
    InvalidName,
    #[error("{ALL} means every tenant, so name no others")]
    TenantsBesideAll,
    #[error("there are several tenants, so name those of the login: --tenants shop,bank, or --tenants {ALL}")]
    TenantsMissing,
    /// A server would refuse the new entry, for example because its mask is no filter.
    #[error("{0}")]
    InvalidEntry(String),
    #[error("{0} exists already: `vivace access reset {0}` gives it a new secret")]
    Exists(String),
    #[error("there is no login {0}: `vivace access list` shows all")]
    NotFound(String),
    #[error("the entry of {0} has a mistake: correct it first")]
    HasMistake(String),
    #[error("{0} has no secret: it authenticates by certificate")]
    NoSecret(String),
    #[error("this would change the login {0}, too: edit the file by hand")]
    ChangesOther(String),
    #[error("the entry of {0} cannot be written in this file's style: edit the file by hand")]
    UnsupportedStyle(String),
}
