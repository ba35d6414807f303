//! The value of `VIVACE_DISK_LIMIT`: a size, or a share of the volume.

use serde::{Deserialize, Serialize};
use vivace_model::ByteSize;

use crate::usage::Volume;

/// The most that Vivace's files in the data folder may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum DiskLimit {
    /// A size.
    Size(ByteSize),
    /// A share of the volume, in hundredths of a percent.
    Share(u16),
}

impl DiskLimit {
    /// The smallest limit. It also keeps a forgotten unit, as in `50`, from deleting all traces.
    pub const MIN: ByteSize = ByteSize::mib(256);

    /// The limit in bytes, at most what the volume can hold. A keeper passes its [largest size](crate::largest_volume).
    #[must_use]
    pub fn bytes(self, volume: Volume) -> u64 {
        let bytes = match self {
            Self::Size(size) => size.0,
            Self::Share(share) => (u128::from(volume.size) * u128::from(share) / 10_000) as u64,
        };
        bytes.min(volume.size - volume.reserve())
    }
}

impl TryFrom<String> for DiskLimit {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let limit = match text.trim().strip_suffix('%') {
            Some(percent) => {
                let percent = percent.trim().parse::<f64>().ok().filter(|it| (1.0..=100.0).contains(it));
                percent.map(|percent| Self::Share((percent * 100.0).round() as u16))
            }
            None => text.parse().ok().filter(|size| *size >= Self::MIN).map(Self::Size),
        };
        limit.ok_or_else(|| {
            format!(
                "expected a size of at least {}, such as 50GB, or a share of the volume from 1% to 100%",
                Self::MIN
            )
        })
    }
}

impl From<DiskLimit> for String {
    fn from(limit: DiskLimit) -> Self {
        match limit {
            DiskLimit::Size(size) => size.to_string(),
            DiskLimit::Share(share) => format!("{}%", f64::from(share) / 100.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_read_as_people_type_them() {
        let volume = Volume { size: 200 << 30, available: 0 };
        for (text, bytes) in [
            ("50GB", 50_000_000_000),
            ("50g", 50_000_000_000),
            ("50 GiB", 50 << 30),
            ("50Gi", 50 << 30),
            ("80%", 160 << 30),
            (" 12.5 % ", 25 << 30),
            ("100%", 199 << 30),
            ("1.5TB", 199 << 30),
        ] {
            let limit = DiskLimit::try_from(text.to_owned()).unwrap();
            assert_eq!(limit.bytes(volume), bytes, "{text}");
            assert_eq!(DiskLimit::try_from(String::from(limit)), Ok(limit));
        }
        for wrong in ["50", "0", "0.8", "0.8%", "101%", "NaN%", "-5GB", "50MB", "1,5GB", "%"] {
            assert!(DiskLimit::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }
}
