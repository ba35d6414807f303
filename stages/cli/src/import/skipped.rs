//! Judges a file of a folder in which no span was read: a README loses nothing, an archive may be full of traces.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};

/// Bytes in which a file with traces names a trace id.
const HEAD_BYTES: u64 = 64 << 10;
/// How zip, xz, bzip2, 7z, RAR and LZ4 begin.
const ARCHIVES: [&[u8]; 6] =
    [b"PK\x03\x04", b"\xfd7zXZ\0", b"BZh", b"7z\xbc\xaf", b"Rar!\x1a", b"\x04\x22\x4d\x18"];
/// Where tar has its name.
const TAR_OFFSET: usize = 257;
/// How gzip and zstd begin. The import unpacks these, but only the packed bytes are known here.
const COMPRESSIONS: [&[u8]; 2] = [b"\x1f\x8b", b"\x28\xb5\x2f\xfd"];

/// Why a file was skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Skipped {
    Archive,
    /// It is compressed, or names trace ids.
    UnknownFormat,
    NoTraces,
}

impl Skipped {
    pub(super) fn of_file(path: &Path) -> Result<Self> {
        let mut head = Vec::new();
        let read = File::open(path).and_then(|file| file.take(HEAD_BYTES).read_to_end(&mut head));
        read.with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Self::of_head(&head))
    }

    fn of_head(head: &[u8]) -> Self {
        let is_tar = head.get(TAR_OFFSET..).is_some_and(|rest| rest.starts_with(b"ustar"));
        if is_tar || ARCHIVES.iter().any(|magic| head.starts_with(magic)) {
            return Self::Archive;
        }

        // The letters alone match `traceId`, `trace_id` and `Trace ID`, also in UTF-16.
        let letters: String = head.iter().copied().filter(u8::is_ascii_alphabetic).map(char::from).collect();
        let names_trace_ids = letters.to_ascii_lowercase().contains("traceid");
        let is_compressed = COMPRESSIONS.iter().any(|magic| head.starts_with(magic));

        if names_trace_ids || is_compressed { Self::UnknownFormat } else { Self::NoTraces }
    }

    pub(super) const fn reason(self) -> &'static str {
        match self {
            Self::Archive => "it is an archive: unpack it first",
            Self::UnknownFormat => "it may have traces, but is in no known format",
            Self::NoTraces => "it is not a trace file",
        }
    }

    pub(super) fn may_have_traces(self) -> bool {
        self != Self::NoTraces
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_without_any_sign_of_traces_loses_nothing() {
        let tar = [&[0; TAR_OFFSET][..], b"ustar\0"].concat();
        let cases: [(&[u8], Skipped); 8] = [
            (b"PK\x03\x04traces/b.json", Skipped::Archive),
            (b"\xfd7zXZ\0\0", Skipped::Archive),
            (&tar, Skipped::Archive),
            (b"\x1f\x8b\x08", Skipped::UnknownFormat),
            (b"Span #0\n    Trace ID : 4bf9", Skipped::UnknownFormat),
            (b"t\0r\0a\0c\0e\0_\0i\0d\0", Skipped::UnknownFormat),
            (b"# Traces of the incident", Skipped::NoTraces),
            (b"", Skipped::NoTraces),
        ];

        for (head, expected) in cases {
            assert_eq!(Skipped::of_head(head), expected, "{head:?}");
        }
    }
}
