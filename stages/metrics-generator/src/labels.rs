//! Label names and values.
//! Owns: which names and values are valid for Prometheus, and a compact form of them that is fast to compare.
//! Does not own: which labels a metric has.

use serde::{Deserialize, Serialize, Serializer};
use xxhash_rust::xxh3::xxh3_64;

/// Most bytes of a name; the rest is cut off.
const NAME_BYTES_MAX: usize = 1024;
/// Most bytes of a value; the rest is cut off.
const VALUE_BYTES_MAX: usize = 2048;

/// The labels of an entity, in the order in which they were added. Equal labels are equal bytes. A name must be added
/// only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "Vec<(String, String)>")]
pub(crate) struct Labels(
    /// Names and values, each after its length in two bytes.
    Vec<u8>,
);

impl Labels {
    /// Removes all.
    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Adds a label. An empty value is the same as no label.
    pub(crate) fn add(&mut self, name: &str, value: &str) {
        self.add_joined(name, [value]);
    }

    /// Adds a label whose value is made of these parts. Returns whether it has a value.
    pub(crate) fn add_joined(&mut self, name: &str, parts: impl IntoIterator<Item: AsRef<str>>) -> bool {
        let before = self.0.len();
        let name = &name[..name.floor_char_boundary(NAME_BYTES_MAX)];
        self.0.extend_from_slice(&(name.len() as u16).to_le_bytes());
        self.0.extend_from_slice(name.as_bytes());
        let length_at = self.0.len();
        self.0.extend_from_slice(&[0; 2]);
        let value_at = self.0.len();
        for part in parts {
            let part = part.as_ref();
            let room = VALUE_BYTES_MAX - (self.0.len() - value_at);
            self.0.extend_from_slice(&part.as_bytes()[..part.floor_char_boundary(room)]);
        }
        let length = self.0.len() - value_at;
        if length == 0 {
            self.0.truncate(before);
        } else {
            self.0[length_at..value_at].copy_from_slice(&(length as u16).to_le_bytes());
        }
        length > 0
    }

    /// Names and values in their order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || Some((read(&mut rest)?, read(&mut rest)?)))
    }

    pub(crate) fn hash(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

/// Takes a length-prefixed string off the front.
fn read<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (length, after) = rest.split_first_chunk()?;
    let (text, after) = after.split_at_checked(usize::from(u16::from_le_bytes(*length)))?;
    *rest = after;
    std::str::from_utf8(text).ok()
}

impl Serialize for Labels {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

impl From<Vec<(String, String)>> for Labels {
    fn from(labels: Vec<(String, String)>) -> Self {
        let mut all = Self::default();
        for (name, value) in &labels {
            all.add(name, value);
        }
        all
    }
}

/// A label name like this attribute key: what Prometheus does not allow becomes `_`.
pub(crate) fn label_name(key: &str) -> String {
    let valid = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    let digit = key.starts_with(|c: char| c.is_ascii_digit());
    digit.then_some('_').into_iter().chain(key.chars().map(valid)).collect()
}

/// Whether Prometheus takes a metric of this name.
pub(crate) fn is_metric_name(name: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
    !name.is_empty() && name.chars().all(is_valid) && !name.starts_with(|c: char| c.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_read_as_they_were_added() {
        let mut labels = Labels::default();
        labels.add("service", "shop");
        labels.add("empty", "");
        labels.add_joined("job", ["ns", "/", "shöp"]);
        assert_eq!(labels.iter().collect::<Vec<_>>(), [("service", "shop"), ("job", "ns/shöp")]);
        let json = serde_json::to_string(&labels).unwrap();
        assert_eq!(json, r#"[["service","shop"],["job","ns/shöp"]]"#);
        assert_eq!(serde_json::from_str::<Labels>(&json).unwrap(), labels);
    }

    #[test]
    fn long_text_is_cut_between_characters() {
        let mut labels = Labels::default();
        labels.add(&"é".repeat(600), &format!("x{}", "é".repeat(2000)));
        labels.add_joined("joined", ["a".repeat(2000), "b".repeat(2000)]);
        let lengths: Vec<_> = labels.iter().map(|(name, value)| (name.len(), value.len())).collect();
        assert_eq!(lengths, [(1024, 2047), (6, 2048)]);
    }

    #[test]
    fn names_are_made_valid() {
        assert_eq!(label_name("http.route"), "http_route");
        assert_eq!(label_name("größe-1"), "gr__e_1");
        assert_eq!(label_name("1st"), "_1st");
    }
}
