//! Wording that the messages of several commands share.

/// Most tenants that a warning names. A file may have thousands.
const NAMED_MAX: usize = 10;

/// The first names, and how many more there are. None if there are no names.
pub fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    let mut names = names.into_iter();
    let first: Vec<_> = names.by_ref().take(NAMED_MAX).collect();
    match names.count() {
        0 if first.is_empty() => None,
        0 => Some(first.join(", ")),
        more => Some(format!("{} and {more} more", first.join(", "))),
    }
}

/// An error in one line.
pub(crate) fn explain(error: &anyhow::Error) -> String {
    vivace_operate::explain(error.as_ref())
}
