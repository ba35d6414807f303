//! Hashes of random secrets.
//! SHA-256 is enough for secrets that nobody can guess, and takes a microsecond. A slow hash, as for passwords that
//! people choose, would let anyone keep the process busy with wrong ones.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use subtle::ConstantTimeEq;

/// Prefix of a hash in the credentials file.
const PREFIX: &str = "sha256:";

/// The SHA-256 of a secret. Comparing two takes the same time, however similar they are.
#[derive(Clone, Copy)]
pub(crate) struct SecretHash([u8; SHA256_OUTPUT_LEN]);

impl SecretHash {
    pub(crate) fn of(secret: &str) -> Self {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        bytes.copy_from_slice(digest(&SHA256, secret.as_bytes()).as_ref());
        Self(bytes)
    }
}

impl PartialEq for SecretHash {
    fn eq(&self, other: &Self) -> bool {
        self.0.ct_eq(&other.0).into()
    }
}

impl Eq for SecretHash {}

impl Hash for SecretHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0);
    }
}

impl FromStr for SecretHash {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut bytes = [0; SHA256_OUTPUT_LEN];
        let digits = text.strip_prefix(PREFIX).unwrap_or_default();
        match hex::decode_to_slice(digits, &mut bytes) {
            Ok(()) => Ok(Self(bytes)),
            // The text is not repeated: it may be the secret itself.
            Err(_) => {
                Err("a secret is written as sha256: and 64 hex digits, as `vivace access new` prints it")
            }
        }
    }
}

impl fmt::Display for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", hex::encode(self.0))
    }
}

impl fmt::Debug for SecretHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretHash")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_are_written_and_read() {
        let hash = SecretHash::of("abc");
        let text = "sha256:ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(hash.to_string(), text);
        assert!(text.parse() == Ok(hash) && hash != SecretHash::of("xyz"));
        for wrong in ["abc", "sha256:", "sha256:1234", &text[7..], &text.replace('b', "g")] {
            assert!(wrong.parse::<SecretHash>().is_err(), "{wrong}");
        }
    }
}
