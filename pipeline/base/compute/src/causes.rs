//! The text of an error with all its causes. It is in the lowest crate, because the runtime and the model both need it.

use std::error::Error;

/// An error and its causes in one line, the outermost first. Many libraries repeat the cause in the text of an error:
/// what was said is left out.
#[must_use]
pub fn causes(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let added = error.to_string();
        if !text.contains(&added) {
            text.push_str(": ");
            text.push_str(&added);
        }
        cause = error.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("failed to {action}")]
    struct Failed {
        action: &'static str,
        source: Box<dyn Error>,
    }

    #[test]
    fn each_cause_follows_the_error_that_it_caused() {
        let inner = Failed { action: "connect", source: io::Error::other("refused").into() };
        assert_eq!(causes(&inner), "failed to connect: refused");
        let outer = Failed { action: "read a block", source: inner.into() };
        assert_eq!(causes(&outer), "failed to read a block: failed to connect: refused");
        let repeated = Failed { action: "connect: refused", source: io::Error::other("refused").into() };
        assert_eq!(causes(&repeated), "failed to connect: refused");
    }
}
