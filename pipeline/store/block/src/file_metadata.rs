//! Reads a block's description from the metadata of its file.
//! Owns: parsing the key-value metadata into a [`BlockDescription`] and [`BlockStats`]; which versions of the format
//! are read.
//! Does not own: whether they are right (the ledger knows).

use std::collections::HashMap;
use std::str::FromStr;

use object_store::path::Path;
use parquet::file::metadata::KeyValue;
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_model::{Offset, OffsetRange, Partition, Sharding, TooNew, UnixNanos};
use vivace_parquet::{checksum, footer_within};

use crate::BlockError;
use crate::directory::EXTENSION;
use crate::write::FORMAT_VERSION;

/// The prefix of Vivace's metadata keys.
pub(crate) const PREFIX: &str = "vivace.";
const VERSION: &str = "vivace.version";

/// Reads the metadata of a file.
///
/// # Errors
/// Names the first value that is missing or wrong.
pub(crate) fn parse(pairs: &[KeyValue]) -> Result<(BlockDescription, BlockStats), String> {
    let pairs: HashMap<&str, &str> = pairs
        .iter()
        .filter_map(|pair| Some((pair.key.strip_prefix(PREFIX)?, pair.value.as_deref()?)))
        .collect();
    let values = Metadata(pairs);
    let (start, end) = (values.get("offset_start")?, values.get("offset_end")?);
    let description = BlockDescription {
        tenant: values.get("tenant")?,
        partition: Partition(values.get("partition")?),
        sharding: Sharding {
            partition_count: values.get("partition_count")?,
            shard_size: values.get("shard_size")?,
        },
        offsets: OffsetRange { start: Offset(start), end: Offset(end) },
        level: values.get("level")?,
        created: UnixNanos(values.get("created_unix_nano")?),
    };
    let stats = BlockStats {
        rows: values.get("rows")?,
        traces: values.get("traces")?,
        start_min: UnixNanos(values.get("start_min_unix_nano")?),
        end_max: UnixNanos(values.get("end_max_unix_nano")?),
    };
    Ok((description, stats))
}

/// The version of the file format, if the metadata has a valid one.
fn version(pairs: &[KeyValue]) -> Option<u32> {
    let text = pairs.iter().find(|pair| pair.key == VERSION)?.value.as_ref()?;
    text.parse().ok().filter(|version| *version > 0)
}

/// The version of a file. Refuses a file of a newer version: its columns may mean something else.
///
/// # Errors
/// [`BlockError::TooNew`]; [`BlockError::Corrupt`] if the file has no version.
pub(crate) fn check_version(path: &Path, pairs: &[KeyValue]) -> Result<u32, BlockError> {
    let missing = || BlockError::corrupt(path, format!("its metadata has no valid {VERSION}"));
    let version = version(pairs).ok_or_else(missing)?;
    TooNew::check(version, FORMAT_VERSION)
        .map_err(|source| BlockError::TooNew { path: path.clone(), source })?;
    Ok(version)
}

/// For tests: a file as a newer version would write it.
#[doc(hidden)]
#[must_use]
pub fn as_newer_version(file: &[u8]) -> Vec<u8> {
    with_version(file, FORMAT_VERSION + 1)
}

/// For tests: a file with another version of one digit, and without a directory, which version 2 does not have.
///
/// # Panics
/// If the file is no block.
#[doc(hidden)]
#[must_use]
pub fn with_version(file: &[u8], version: u32) -> Vec<u8> {
    let footer = footer_within(file).expect("the file has a footer");
    // The last byte of a footer ends its struct.
    let directory = EXTENSION.find(file).map(|bytes| EXTENSION.footer_end(bytes).expect("it was stored"));
    let mut fields = file[footer.start..footer.end - directory.map_or(1, |bytes| bytes.len())].to_vec();

    // Parquet encodes the value as type, length and text.
    let key = [VERSION.as_bytes(), &[0x18, 1]].concat();
    let start = fields.windows(key.len()).rposition(|bytes| bytes == key).expect("the file has a version");
    fields[start + key.len()] = b'0' + version as u8;
    let (covered, stored) = fields.split_last_chunk_mut().expect("the footer has a checksum");
    *stored = checksum(covered);

    let length = (fields.len() as u32 + 1).to_le_bytes();
    [&file[..footer.start], &fields[..], &[0], &length, b"PAR1"].concat()
}

struct Metadata<'a>(HashMap<&'a str, &'a str>);

impl Metadata<'_> {
    fn get<T: FromStr>(&self, key: &str) -> Result<T, String> {
        let text = self.0.get(key).ok_or_else(|| format!("its metadata lacks vivace.{key}"))?;
        text.parse().map_err(|_| format!("its metadata has vivace.{key} = {text:?}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::key_values;

    #[test]
    fn metadata_round_trips() {
        let description = BlockDescription {
            tenant: "a".parse().unwrap(),
            partition: Partition(3),
            sharding: Sharding { partition_count: 4, shard_size: 1 },
            offsets: OffsetRange::new(Offset(5), Offset(9)),
            level: 2,
            created: UnixNanos(77),
        };
        let stats = BlockStats { rows: 8, traces: 2, start_min: UnixNanos(1), end_max: UnixNanos(6) };
        let mut pairs = key_values(&description, &stats);
        assert_eq!(parse(&pairs), Ok((description, stats)));
        assert_eq!((version(&pairs), version(&[])), (Some(FORMAT_VERSION), None));
        pairs[5].value = Some("x".into());
        assert!(parse(&pairs).unwrap_err().contains("offset_start"));
        assert!(parse(&[]).unwrap_err().contains("vivace.offset_start"));
    }

    #[test]
    fn only_newer_versions_are_too_new() {
        let path = Path::from("a.parquet");
        let check = |version: &str| {
            let pair = KeyValue::new(VERSION.to_owned(), version.to_owned());
            check_version(&path, &[pair])
        };
        assert!(check("1").is_ok() && check(&FORMAT_VERSION.to_string()).is_ok());
        let error = check("4").unwrap_err();
        assert!(
            matches!(error, BlockError::TooNew { source: TooNew { found: 4, known: 3 }, .. }),
            "{error:?}"
        );
        for damaged in [check("0"), check("x"), check_version(&path, &[])] {
            assert!(matches!(damaged, Err(BlockError::Corrupt { .. })), "{damaged:?}");
        }
    }
}
