//! Words from which the wording modules of `changes` and vivace-explain make their sentences.
//! Guarantee: a phrase can only be joined with others. Nothing can search or edit its words.

use vivace_api::sentence::{PartKind, Quotation, SentencePart};

/// A sentence names so many things, and counts the others.
const NAMES_MAX: usize = 3;

/// Joins strings, phrases and optional phrases into one [`Phrase`].
#[macro_export]
macro_rules! phrase {
    ($($words:expr),+ $(,)?) => {
        $crate::phrase::Phrase::default()$(.and($words))+
    };
}
pub use phrase;

/// A sentence or a part of one, which remembers which of its words are names, figures and times.
#[derive(Clone, Debug, Default)]
pub struct Phrase {
    parts: Vec<SentencePart>,
}

impl Phrase {
    /// Words that stand for something which clients may show in their own way.
    pub(crate) fn of(kind: PartKind, text: impl Into<String>) -> Self {
        Self { parts: vec![SentencePart { kind, text: text.into(), ..SentencePart::default() }] }
    }

    /// The name of an operation.
    pub fn operation(name: &str) -> Self {
        Self::of(PartKind::Operation, name)
    }

    /// Words for a time. With `time_ms`, clients can write it in their own time zone.
    pub fn time(text: String, time_ms: u64) -> Self {
        Self {
            parts: vec![SentencePart { kind: PartKind::Time, text, time_ms: Some(time_ms), quotation: None }],
        }
    }

    /// Words that a notification may have to leave out or change.
    pub fn quoting(quotation: Quotation, text: String) -> Self {
        Self { parts: vec![SentencePart { text, quotation: Some(quotation), ..SentencePart::default() }] }
    }

    /// An error message or a statement, shortened to this text.
    pub fn excerpt(whole: &str, text: String) -> Self {
        Self::quoting(Quotation::Excerpt { whole: whole.to_owned() }, text)
    }

    /// This phrase, followed by more words. Neighbouring plain words become one part.
    #[must_use]
    pub fn and(mut self, words: impl Into<Self>) -> Self {
        for part in words.into().parts {
            match self.parts.last_mut() {
                Some(last) if is_plain(last) && is_plain(&part) => {
                    last.text.push_str(&part.text);
                }
                _ => self.parts.push(part),
            }
        }
        self
    }

    /// The words as one string.
    pub fn text(&self) -> String {
        self.parts.iter().map(|part| part.text.as_str()).collect()
    }

    /// Its words, as the API has them.
    pub fn into_parts(self) -> Vec<SentencePart> {
        self.parts
    }
}

fn is_plain(part: &SentencePart) -> bool {
    part.kind == PartKind::Text && part.quotation.is_none()
}

impl From<&str> for Phrase {
    fn from(text: &str) -> Self {
        Self::of(PartKind::Text, text)
    }
}

impl From<String> for Phrase {
    fn from(text: String) -> Self {
        Self::of(PartKind::Text, text)
    }
}

/// Optional words are left out if they are absent.
impl<T: Into<Self>> From<Option<T>> for Phrase {
    fn from(words: Option<T>) -> Self {
        words.map(Into::into).unwrap_or_default()
    }
}

/// `a, b and c`, or `a, b, c and 2 more`.
pub fn listed(names: &[impl AsRef<str>]) -> String {
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    match names.split_last() {
        None => String::new(),
        Some((last, [])) => (*last).to_owned(),
        Some((last, others)) if others.len() <= NAMES_MAX => format!("{} and {last}", others.join(", ")),
        Some(_) => format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX),
    }
}
