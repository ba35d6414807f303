//! Ids in what people paste: the id in any spelling, a header, a line of a log, or a URL.
//! Guarantee: a text that names several traces is refused. Nothing takes longer than reading the text.

use std::str::FromStr;
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use regex::{Captures, Regex};
use vivace_model::{IdError, SpanId, TraceId};
use vivace_traceql_syntax::ast::{Field, FieldExpr, Intrinsic};

/// Hexadecimal digits of a trace id.
const DIGITS: usize = 32;
/// What stands around an id in JSON, in prose and in lists.
const AROUND: [char; 17] =
    ['"', '\'', '`', '“', '”', '‘', '’', '<', '>', '[', ']', '(', ')', ',', ';', '.', '…'];

/// Fewer digits alone may be a word or a number. Ids of 64 bits have 16, or fewer without their leading zeros.
const MIXED_DIGITS_MIN: usize = 13;

/// Where an id stands, the surest first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Header,
    Url,
    Label,
    /// That is a guess: other things have 32 digits, too.
    Anywhere,
}

/// In lower case. The first group, or the first two of X-Ray, are the id.
const PLACES: [(Place, &str); 8] = [
    // W3C's `traceparent`, Jaeger's header, B3, X-Ray.
    (Place::Header, r"\b[0-9a-f]{2}-([0-9a-f]{32})-[0-9a-f]{16}-[0-9a-f]{2}\b"),
    (Place::Header, r"\b([0-9a-f]{15,32}):[0-9a-f]{1,16}:[0-9a-f]{1,16}:[0-9a-f]{1,2}\b"),
    (Place::Header, r"^(?:b3:\s*)?([0-9a-f]{32}|[0-9a-f]{16})-[0-9a-f]{16}(?:-[01d](?:-[0-9a-f]{16})?)?$"),
    (Place::Header, r"(?:^|root=)1-([0-9a-f]{8})-([0-9a-f]{24})\b"),
    // The URLs of the web UI, of the APIs, of Jaeger and Zipkin; of Grafana.
    (Place::Url, r"/traces?/([0-9a-f]{1,32})(?:$|[/?#\s])"),
    (Place::Url, r#""query":\s*"([0-9a-f]{15,32})""#),
    (
        Place::Label,
        r#"trace[_. -]?id\\?["']?\s*[=:]\s*\\?["']?(?:0x)?([0-9a-f]{1,32})(?:$|(?u:[^0-9a-z_+/=-]))"#,
    ),
    (Place::Anywhere, r"\b([0-9a-f]{32})\b"),
];
static PATTERNS: LazyLock<[(Place, Regex); PLACES.len()]> =
    LazyLock::new(|| PLACES.map(|(place, text)| (place, pattern(text))));
static URL: LazyLock<Regex> = LazyLock::new(|| pattern(r"(?i)^(?:https?://|/)(?u:\S)+$"));
/// JSON of protobuf has ids in base64.
static LABELLED_BASE64: LazyLock<Regex> =
    LazyLock::new(|| pattern(r#"((?i:trace[_. -]?id)\\?["']?\s*[=:]\s*\\?["']?)([\w+/-]{21}[AQgw]==)"#));
static UUID: LazyLock<Regex> =
    LazyLock::new(|| pattern(r"\b([0-9a-f]{8})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{4})-([0-9a-f]{12})\b"));
static ESCAPE: LazyLock<Regex> = LazyLock::new(|| pattern("%([0-7][0-9a-f])"));
static SPAN: LazyLock<Regex> = LazyLock::new(|| {
    pattern(
        r#"(?:span[_. -]?id\\?["']?\s*[=:]\s*\\?["']?|[?&](?:span|uifind)=|\b[0-9a-f]{15,32}[-:])(?:0x)?([0-9a-f]{1,16})\b"#,
    )
});

fn pattern(text: &str) -> Regex {
    Regex::new(&format!("(?-u){text}")).expect("the tests use every pattern")
}

/// A trace, as somebody named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastedTrace {
    /// 1 to 32, in lower case.
    digits: String,
    /// Nothing in the text says that they are a trace id, or it has another id beside them.
    is_guess: bool,
}

/// A trace that a search names, and perhaps one of its spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NamedTrace {
    /// The trace.
    pub trace_id: TraceId,
    /// The span, if a header, a link or a line of a log has its id, too.
    pub span_id: Option<SpanId>,
}

/// Why a text names no trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PastedError {
    /// It has no id.
    #[error(
        "trace id must be up to 32 hexadecimal digits, or a text that has them, such as a traceparent or the URL of a trace"
    )]
    None,
    /// It has more than one.
    #[error("trace id must be one id, but this has {0} and {1}")]
    Several(String, String),
}

/// Why the start of an id names no trace.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PrefixError {
    /// None was found.
    #[error("there is no trace {0}, and none of the last hour whose id starts like that")]
    None(String),
    /// The start, and some of the ids.
    #[error("several traces start with {0}: {1}. Give more of the id.")]
    Several(String, String),
}

impl PastedTrace {
    /// Traces to ask for by [`Self::prefix_query`]: one more than an error names.
    pub const PREFIX_LIMIT: u32 = 6;

    /// Finds the id in a text.
    ///
    /// # Errors
    /// If there is none, or several.
    pub fn read(text: &str) -> Result<Self, PastedError> {
        let text = bare(text);
        if let Some(digits) = spelled(text, DIGITS) {
            return Ok(Self { digits, is_guess: false });
        }

        let text = plain(text);
        match only_id(&text, &[Place::Header, Place::Url, Place::Label]) {
            Ok(digits) => {
                let is_guess = ids(&text, &[Place::Anywhere]).any(|other| differ(&digits, &other));
                Ok(Self { digits, is_guess })
            }
            Err(PastedError::None) => {
                Ok(Self { digits: only_id(&text, &[Place::Anywhere])?, is_guess: true })
            }
            Err(several) => Err(several),
        }
    }

    /// The id. Fewer than 32 digits get zeros on the left, as in Tempo.
    #[must_use]
    pub fn id(&self) -> TraceId {
        self.digits.parse().expect("there are 1 to 32 hexadecimal digits")
    }

    /// Whether it is this id, or its first digits.
    #[must_use]
    pub fn matches(&self, id: TraceId) -> bool {
        id == self.id() || id.to_string().starts_with(&self.digits)
    }

    /// Whether the text surely means this id: it calls it a trace, has all digits of 128 or 64 bits, and no other id.
    #[must_use]
    pub fn is_certain(&self) -> bool {
        !self.is_guess && [DIGITS, DIGITS / 2].contains(&self.digits.len())
    }

    /// If the digits may be the start of an id: the TraceQL for such traces. It is for the last hour, and for when
    /// there is no trace [`Self::id`].
    #[must_use]
    pub fn prefix_query(&self) -> Option<String> {
        (self.digits.len() < DIGITS).then(|| format!(r#"{{ trace:id =~ "{}.*" }}"#, self.digits))
    }

    /// The one trace that [`Self::prefix_query`] has found.
    ///
    /// # Errors
    /// If it has found none, or several.
    pub fn only_of(&self, found: &[TraceId]) -> Result<TraceId, PrefixError> {
        let named = Self::PREFIX_LIMIT as usize - 1;
        match found {
            [] => Err(PrefixError::None(self.digits.clone())),
            [only] => Ok(*only),
            _ => {
                let more = (found.len() > named).then(|| "…".to_owned());
                let ids: Vec<_> = found.iter().take(named).map(ToString::to_string).chain(more).collect();
                Err(PrefixError::Several(self.digits.clone(), ids.join(", ")))
            }
        }
    }
}

impl NamedTrace {
    /// The condition that a span belongs to one of the traces.
    #[must_use]
    pub fn any_of(traces: &[Self]) -> FieldExpr {
        FieldExpr::any(
            traces.iter().map(|trace| Intrinsic::TraceId.equals(trace.trace_id.to_string().as_str())),
        )
    }

    /// Finds the id in a string that might also be words. Unlike [`PastedTrace::read`], it does not guess.
    pub fn in_search(text: &str) -> Option<Self> {
        let text = bare(text);
        if let Some(digits) = spelled(text, DIGITS) {
            let has_letter = text.contains(|char: char| char.is_ascii_alphabetic());
            let has_digit = text.contains(|char: char| char.is_ascii_digit());
            let digits_min = if has_letter && has_digit { MIXED_DIGITS_MIN } else { DIGITS / 2 };

            let trace_id = nonzero(&digits).filter(|_| digits.len() >= digits_min)?;
            return Some(Self { trace_id, span_id: None });
        }

        // `GET /api/traces/17` is a request to search for.
        let places: &[Place] = if URL.is_match(text) {
            &[Place::Header, Place::Url, Place::Label]
        } else {
            &[Place::Header, Place::Label]
        };
        let text = plain(text);
        let digits = places.iter().find_map(|place| only_id(&text, &[*place]).ok())?;

        let span_id = SPAN.captures(&text).and_then(|found| nonzero(&found[1]));
        Some(Self { trace_id: nonzero(&digits)?, span_id })
    }
}

/// Logs have zeros where there was no span.
fn nonzero<Id: FromStr>(digits: &str) -> Option<Id> {
    digits.parse().ok().filter(|_| digits.contains(|digit| digit != '0'))
}

/// The digits of the one id that stands in these places of a [`plain`] string.
fn only_id(text: &str, places: &[Place]) -> Result<String, PastedError> {
    let mut all = ids(text, places);
    let digits = all.next().ok_or(PastedError::None)?;

    match all.find(|other| differ(&digits, other)) {
        Some(other) => Err(PastedError::Several(digits, other)),
        None => Ok(digits),
    }
}

fn ids(text: &str, places: &[Place]) -> impl Iterator<Item = String> {
    let joined = |found: Captures<'_>| found.iter().skip(1).flatten().map(|part| part.as_str()).collect();
    let patterns = PATTERNS.iter().filter(move |(place, _)| places.contains(place));
    patterns.flat_map(move |(_, pattern)| pattern.captures_iter(text)).map(joined)
}

fn differ(digits: &str, other: &str) -> bool {
    digits.trim_start_matches('0') != other.trim_start_matches('0')
}

/// Finds the id of a span in a text. Fewer than 16 digits get zeros on the left.
///
/// # Errors
/// If there is none.
pub fn read_span_id(text: &str) -> Result<SpanId, IdError> {
    let within = || Some(SPAN.captures(&plain(text))?[1].to_owned());
    spelled(bare(text), DIGITS / 2).or_else(within).unwrap_or_default().parse()
}

fn bare(text: &str) -> &str {
    text.trim_matches(|char: char| char.is_whitespace() || AROUND.contains(&char))
}

/// The digits of a text that is nothing but an id: in hexadecimal, as a UUID, or in base64 as JSON of protobuf has it.
fn spelled(text: &str, digits_max: usize) -> Option<String> {
    if text.ends_with('=') {
        // A plus that was not encoded arrives as a blank.
        let bytes = STANDARD.decode(text.replace(['-', ' '], "+").replace('_', "/")).ok()?;
        return (bytes.len() * 2 == digits_max).then(|| hex::encode(bytes));
    }
    let text = text.to_ascii_lowercase();
    let digits = text.strip_prefix("0x").unwrap_or(&text);
    let digits = if digits.contains('-') { without_dashes(digits) } else { digits.to_owned() };
    let is_id =
        (1..=digits_max).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then_some(digits)
}

/// In lower case, with ids in hexadecimal, and without the escapes of URLs and the dashes of UUIDs.
fn plain(text: &str) -> String {
    let in_hex =
        |found: &Captures<'_>| format!("{}{}", &found[1], spelled(&found[2], DIGITS).unwrap_or_default());
    let text = LABELLED_BASE64.replace_all(text, in_hex);

    let ascii =
        |escape: &Captures<'_>| u8::from_str_radix(&escape[1], 16).map_or('%', char::from).to_string();
    without_dashes(&ESCAPE.replace_all(&text.to_ascii_lowercase(), ascii).to_ascii_lowercase())
}

fn without_dashes(text: &str) -> String {
    UUID.replace_all(text, "$1$2$3$4$5").into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id_cases as texts;

    const ID: &str = "0bf92f3577b34da6a3ce929d0e0e4736";

    #[test]
    fn where_an_id_is_asked_for_any_string_with_one_id_names_it() {
        let read = |text: &str| PastedTrace::read(text).map(|pasted| pasted.id().to_string());
        for text in [texts("traces"), texts("spans"), texts("guesses")].concat() {
            assert_eq!(read(&text).as_deref(), Ok(ID), "{text}");
        }
        for text in texts("spans") {
            assert_eq!(read_span_id(&text).unwrap().to_string(), "00f067aa0ba902b7", "{text}");
        }
        for text in texts("none") {
            assert_eq!(read(&text), Err(PastedError::None), "{text}");
        }
        for text in texts("several") {
            assert!(matches!(read(&text), Err(PastedError::Several(..))), "{text}");
        }
    }

    #[test]
    fn guesses_and_parts_of_ids_are_not_certain() {
        let is_certain = |text: &str| PastedTrace::read(text).unwrap().is_certain();
        assert!(texts("spans").iter().all(|text| is_certain(text)));
        assert!(!texts("guesses").iter().any(|text| is_certain(text)));
        assert!(!is_certain("0bf92f35…") && !is_certain("trace_id=17"));
        let other = "5b8efff798038103d269b633813fc60c";
        assert!(!is_certain(&format!("trace_id={ID},{other}")));
        assert!(!is_certain(&format!("[shop,{ID}] GET /api/traces/{other}")));
    }

    #[test]
    fn span_ids_have_the_same_spellings() {
        for text in ["f067aa0ba902b7", " 0x00F067AA0BA902B7,", "APBnqgupArc="] {
            assert_eq!(read_span_id(text).unwrap().to_string(), "00f067aa0ba902b7", "{text}");
        }
        assert!(read_span_id(ID).is_err() && read_span_id("").is_err());
    }

    #[test]
    fn the_start_of_an_id_has_to_be_of_one_trace() {
        assert_eq!(PastedTrace::read(ID).unwrap().prefix_query(), None);
        let start = PastedTrace::read("0A…").unwrap();
        assert_eq!(start.prefix_query().unwrap(), r#"{ trace:id =~ "0a.*" }"#);
        let id = TraceId::from_bytes([10; 16]);
        let of = |count: usize| start.only_of(&vec![id; count]).map_err(|error| error.to_string());
        assert_eq!(of(1), Ok(id));
        assert!(of(0).unwrap_err().contains("none of the last hour"));
        assert!(of(2).unwrap_err().contains(&format!("start with 0a: {id}, {id}. Give more")));
        assert!(of(6).unwrap_err().contains(", …. Give more"));
    }
}
