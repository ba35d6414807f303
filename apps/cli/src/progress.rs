//! The progress of a long command: one line on standard error, which `indicatif` draws only in a terminal.

use indicatif::{ProgressBar, ProgressStyle};

use crate::output::print_error;
use crate::terminal::printable;

/// Its line disappears when it is dropped.
#[derive(Debug)]
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub(super) fn of_bytes(doing: &'static str, total: Option<u64>) -> Self {
        match total {
            Some(total) => {
                Self::new(ProgressBar::new(total), doing, "{msg}: {percent} % of {total_bytes}, {eta} left")
            }
            None => Self::new(ProgressBar::no_length(), doing, "{msg}: {bytes}"),
        }
    }

    pub(super) fn of_traces(doing: &'static str) -> Self {
        Self::new(ProgressBar::no_length(), doing, "{msg} traces: {human_pos}")
    }

    /// Has only the text of [`Self::show`].
    pub(super) fn of_text() -> Self {
        Self(ProgressBar::no_length())
    }

    fn new(bar: ProgressBar, doing: &'static str, template: &str) -> Self {
        Self(bar.with_style(style(template)).with_message(doing))
    }

    pub(super) fn add(&self, more: u64) {
        self.0.inc(more);
    }

    /// Shows a text instead of the numbers.
    pub(super) fn show(&self, text: String) {
        self.0.set_style(style("{msg}"));
        self.0.set_message(text);
    }

    /// Prints a line that stays.
    pub(super) fn warn(&self, text: &str) {
        self.0.suspend(|| print_error(&format!("vivace: {}", printable(text))));
    }

    /// Removes the line for good. Warnings are still printed.
    pub(super) fn clear(&self) {
        self.0.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("the templates are constants")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_counted_with_or_without_a_total() {
        for total in [Some(10), None] {
            let progress = Progress::of_bytes("reading", total);
            progress.add(4);
            assert_eq!((progress.0.position(), progress.0.length()), (4, total));
        }
    }
}
