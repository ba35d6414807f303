//! Tenant ids.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Why a tenant id was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TenantError {
    /// No id at all.
    #[error("no org id: the header X-Scope-OrgID is missing")]
    Missing,
    /// Longer than [`TenantId::LENGTH_MAX`].
    #[error("tenant id is too long: max {} characters", TenantId::LENGTH_MAX)]
    TooLong,
    /// A character that would be unsafe in a path.
    #[error("tenant id contains unsupported character '{0}'")]
    Character(char),
    /// `.` or `..`.
    #[error("tenant id is '.' or '..'")]
    Unsafe,
    /// Headers that contradict each other.
    #[error("X-Scope-OrgID is given more than once, with different values")]
    Ambiguous,
}

/// The id of a tenant. Letters, digits and `!-_.*'()`, at most 150 of them, never `.` or `..`: what Tempo accepts, and
/// safe in an object path.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct TenantId(Arc<str>);

impl TenantId {
    /// Longest id, in characters.
    pub const LENGTH_MAX: usize = 150;
    /// The tenant of all spans without multi-tenancy, and of records without a tenant header.
    pub const DEFAULT: &'static str = "single-tenant";

    /// Name of the header of requests and records that has the id.
    pub const HEADER: &'static str = "x-scope-orgid";

    /// The tenant of a record, by its header: without one the default.
    ///
    /// # Errors
    /// As for any text; what is not UTF-8 has an invalid character.
    pub fn of_record(header: Option<&[u8]>) -> Result<Self, TenantError> {
        header.map_or_else(|| Ok(Self::default()), |id| String::from_utf8_lossy(id).parse())
    }

    /// The tenant that a part of an object's path names. Paths escape no other character of an id than `*`.
    #[must_use]
    pub fn of_path_part(part: &str) -> Option<Self> {
        part.replace("%2A", "*").parse().ok()
    }

    /// The tenant of a request, by the values of its header. A proxy may repeat the header, but not change it.
    ///
    /// # Errors
    /// [`TenantError`].
    pub fn of_request<V: AsRef<[u8]>>(values: impl IntoIterator<Item = V>) -> Result<Self, TenantError> {
        let mut values = values.into_iter();
        let first = values.next().ok_or(TenantError::Missing)?;
        if values.any(|other| other.as_ref() != first.as_ref()) {
            return Err(TenantError::Ambiguous);
        }
        String::from_utf8_lossy(first.as_ref()).parse()
    }

    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Default for TenantId {
    fn default() -> Self {
        Self(Self::DEFAULT.into())
    }
}

impl FromStr for TenantId {
    type Err = TenantError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.is_empty() {
            return Err(TenantError::Missing);
        }
        if text.len() > Self::LENGTH_MAX {
            return Err(TenantError::TooLong);
        }
        let allowed = |c: char| c.is_ascii_alphanumeric() || "!-_.*'()".contains(c);
        if let Some(c) = text.chars().find(|&c| !allowed(c)) {
            return Err(TenantError::Character(c));
        }
        if text == "." || text == ".." {
            return Err(TenantError::Unsafe);
        }
        Ok(Self(text.into()))
    }
}

impl TryFrom<String> for TenantId {
    type Error = TenantError;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl From<TenantId> for String {
    fn from(id: TenantId) -> Self {
        id.0.as_ref().into()
    }
}

impl fmt::Display for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TenantId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TenantId({})", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_checked() {
        assert_eq!("team-a_(1)!*'.x".parse::<TenantId>().unwrap().as_str(), "team-a_(1)!*'.x");
        assert_eq!("".parse::<TenantId>(), Err(TenantError::Missing));
        assert_eq!("a/b".parse::<TenantId>(), Err(TenantError::Character('/')));
        assert_eq!("..".parse::<TenantId>(), Err(TenantError::Unsafe));
        assert_eq!("a".repeat(151).parse::<TenantId>(), Err(TenantError::TooLong));
    }

    #[test]
    fn requests_name_one_tenant() {
        assert_eq!(TenantId::of_request(["a", "a"]), "a".parse());
        assert_eq!(TenantId::of_request(["a", "b"]), Err(TenantError::Ambiguous));
        assert_eq!(TenantId::of_request([""]), Err(TenantError::Missing));
        assert_eq!(TenantId::of_request([[0xff]]), Err(TenantError::Character('\u{fffd}')));
        assert_eq!(TenantId::of_request::<&str>([]), Err(TenantError::Missing));
    }

    #[test]
    fn records_without_a_header_are_of_the_default_tenant() {
        assert_eq!(TenantId::of_record(None), Ok(TenantId::default()));
        assert_eq!(TenantId::of_record(Some(b"a")), "a".parse());
        assert_eq!(TenantId::of_record(Some(b"")), Err(TenantError::Missing));
        assert_eq!(TenantId::of_record(Some(&[0xff])), Err(TenantError::Character('\u{fffd}')));
    }
}
