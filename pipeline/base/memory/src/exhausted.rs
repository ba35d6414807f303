//! The error for a refused reservation. Its text says what to do.

use vivace_model::{ErrorKind, quantity};

use crate::Part;

/// Memory is exhausted, so nothing was reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.text())]
pub struct MemoryExhausted {
    /// The part that needed the memory.
    pub part: Part,
    /// Requested bytes.
    pub bytes: usize,
    /// Limit of the part in bytes.
    pub limit: usize,
    /// The setting that raises the limit.
    pub setting: &'static str,
    /// Whether the request would not fit even if its query were alone, so that retrying cannot help.
    pub never: bool,
}

impl MemoryExhausted {
    /// What the caller should do: [`ErrorKind::Invalid`] if retrying cannot help.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        if self.never { ErrorKind::Invalid } else { ErrorKind::Unavailable }
    }

    fn text(&self) -> String {
        let Self { part, bytes, limit, setting, never } = *self;
        let bytes = quantity::bytes(bytes as u64);
        let limit = quantity::bytes(limit as u64);

        if never {
            format!(
                "{bytes} more are needed for {part} than its limit of {limit} allows, ask for less or raise {setting}"
            )
        } else {
            format!(
                "no memory is free for {bytes} of {part}, which is limited to {limit}, try again later or raise {setting}"
            )
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_names_the_limit_and_the_setting() {
        let exhausted = MemoryExhausted {
            part: Part::Groups,
            bytes: 3 << 20,
            limit: 64 << 20,
            setting: "VIVACE_MEMORY_LIMIT",
            never: false,
        };
        assert_eq!(exhausted.kind(), ErrorKind::Unavailable);
        let text = "no memory is free for 3.0 MiB of groups, which is limited to 64.0 MiB, try again later or raise VIVACE_MEMORY_LIMIT";
        assert_eq!(exhausted.to_string(), text);
        let never = MemoryExhausted { never: true, ..exhausted };
        assert_eq!(never.kind(), ErrorKind::Invalid);
        assert!(never.to_string().ends_with("ask for less or raise VIVACE_MEMORY_LIMIT"));
    }
}
