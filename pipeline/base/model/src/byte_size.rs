//! Sizes in settings, such as `64MiB`. `bytesize` reads them. Its own type would round what it prints, so that a
//! setting would not read back equal, and it refuses the floats that Helm writes.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A number of bytes in a setting: `1048576`, `64MiB`, `1.5 GiB`, `500MB`, and Kubernetes' `64Mi`.
/// Shown in the largest unit that divides it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ByteSize(pub u64);

/// The error for text that is not a valid [`ByteSize`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a number of bytes, such as 1048576, 64MiB or 1GiB")]
pub struct ByteSizeError;

/// Units by size, largest first.
const UNITS: [(&str, u64); 7] = [
    ("TiB", 1 << 40),
    ("TB", 1000_u64.pow(4)),
    ("GiB", 1 << 30),
    ("GB", 1000_u64.pow(3)),
    ("MiB", 1 << 20),
    ("MB", 1000_u64.pow(2)),
    ("KiB", 1 << 10),
];

impl ByteSize {
    /// `count` times 1024 bytes.
    #[must_use]
    pub const fn kib(count: u64) -> Self {
        Self(count << 10)
    }

    /// `count` times 1024² bytes.
    #[must_use]
    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }

    /// `count` times 1024³ bytes.
    #[must_use]
    pub const fn gib(count: u64) -> Self {
        Self(count << 30)
    }

    /// The number of bytes.
    #[must_use]
    pub const fn as_u64(self) -> u64 {
        self.0
    }

    /// The number of bytes as a length in memory, saturating.
    #[must_use]
    pub fn as_usize(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (unit, bytes) in UNITS {
            if self.0 != 0 && self.0.is_multiple_of(bytes) {
                return write!(f, "{}{unit}", self.0 / bytes);
            }
        }
        write!(f, "{}", self.0)
    }
}

impl FromStr for ByteSize {
    type Err = ByteSizeError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let size: bytesize::ByteSize = text.trim().parse().map_err(|_| ByteSizeError)?;
        Ok(Self(size.as_u64()))
    }
}

impl Serialize for ByteSize {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = ByteSize;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "a number of bytes, such as 1048576, 64MiB or 1GiB")
            }
            fn visit_u64<E: de::Error>(self, bytes: u64) -> Result<ByteSize, E> {
                Ok(ByteSize(bytes))
            }
            fn visit_i64<E: de::Error>(self, bytes: i64) -> Result<ByteSize, E> {
                u64::try_from(bytes).map(ByteSize).map_err(|_| E::custom(ByteSizeError))
            }
            /// `30e6` is a float in YAML.
            fn visit_f64<E: de::Error>(self, bytes: f64) -> Result<ByteSize, E> {
                crate::count::of_float(bytes).map(ByteSize).ok_or_else(|| E::custom(ByteSizeError))
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<ByteSize, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_in_every_spelling() {
        for (text, bytes) in [
            ("0", 0),
            ("1048576", 1 << 20),
            ("64MiB", 64 << 20),
            ("64Mi", 64 << 20),
            (" 1 GiB ", 1 << 30),
            ("1Gi", 1 << 30),
            ("1Ti", 1 << 40),
            ("512KiB", 512 << 10),
            ("1.5KiB", 1536),
            ("50GB", 50_000_000_000),
            ("500MB", 500_000_000),
            ("2k", 2000),
            ("7B", 7),
            ("18446744073709551615", u64::MAX),
            ("99999999999GiB", u64::MAX),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
    }

    #[test]
    fn what_is_no_size_is_refused() {
        for text in ["", "MiB", "-1", "1.2.3MiB", "1 furlong", "1e3", "∞"] {
            assert_eq!(text.parse::<ByteSize>(), Err(ByteSizeError), "{text}");
        }
    }

    #[test]
    fn numbers_may_be_whole_floats() {
        let read = |json: &str| serde_json::from_str::<ByteSize>(json).ok();
        assert_eq!(read("30e6"), Some(ByteSize(30_000_000)));
        assert_eq!((read("1.5"), read("-1.0"), read("1e300")), (None, None, None));
    }

    #[test]
    fn shown_text_reads_back_equal() {
        for (bytes, text) in [
            (0, "0"),
            (1000, "1000"),
            (1536, "1536"),
            (64 << 20, "64MiB"),
            (3 << 40, "3TiB"),
            (1_000_000, "1MB"),
            (16_000_000, "16MB"),
            (50_000_000, "50MB"),
            (500_000_000, "500MB"),
            (50_000_000_000, "50GB"),
        ] {
            assert_eq!(ByteSize(bytes).to_string(), text);
            assert_eq!(text.parse(), Ok(ByteSize(bytes)));
        }
    }
}
