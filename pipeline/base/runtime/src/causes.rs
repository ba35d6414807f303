//! The causes of an error, one by one and in one line.

use std::error::Error;
use std::iter::successors;

/// An error, its cause, the cause of that, and so on.
pub(crate) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    successors(Some(error), |&error| error.source())
}

/// An error with its causes in one line, without repetitions.
pub(crate) fn text_of(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for cause in causes(error).map(ToString::to_string) {
        if !text.contains(&cause) {
            text.push_str(": ");
            text.push_str(&cause);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("request failed")]
    struct Failed(#[source] io::Error);

    #[test]
    fn causes_are_said_once() {
        let outer = io::Error::other(Failed(io::Error::other("broken")));
        assert_eq!(text_of(&outer), "request failed: broken");
    }
}
