//! Reads `name operator value`, among words and in invalid TraceQL alike: `user_id=17`, `kind:SERVER`,
//! `name contains GET`, `status code between 500 and 599`.
//! Owns: telling a comparison from a message with the same words, and which attributes it compares.
//! Does not own: the spellings of operators and of values.

use std::sync::LazyLock;

use regex::{Captures, Regex};
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Relative, Target};

use super::conditions::{are_in_one_text, escaped, has_failed};
use super::known::Names;
use super::matching::{
    abbreviated, attribute_guessed, attribute_like, attribute_named, attribute_spelled, attribute_written,
    id_of, is_service, key, synonym,
};
use super::negation::not;
use super::operand::{Operand, Purpose};
use super::operators::{Operator, Spelling, Test};
use super::syntax::{DURATION, END, KEY, PHRASE, duration, regex, taken_bytes, unquoted};

/// The ways to read the name that a text begins with. The first that an operator follows is taken.
static NAMES: LazyLock<[Regex; 4]> = LazyLock::new(|| {
    [
        // A key may have colons, as `span:kind` does.
        format!(r"[a-z.]*\.{PHRASE}|@?{KEY}|{PHRASE}"),
        r"@?[\p{L}0-9_.][\p{L}0-9_.-]*".to_owned(),
        r"\p{L}+ \p{L}+".to_owned(),
        r"\p{L}+ \p{L}+ \p{L}+".to_owned(),
    ]
    .map(|name| regex(&format!("(?i)^(?:{name})")))
});
static EXISTS_CALL: LazyLock<Regex> =
    LazyLock::new(|| ending(&format!(r"(?:has|exists)\s*\(\s*(?<name>{KEY}|{PHRASE})\s*\)")));

/// One value outside of brackets, and one within them.
static VALUE: LazyLock<String> = LazyLock::new(|| format!(r"(?:{PHRASE}|{DURATION}|[^\s,]+)"));
static ITEM: LazyLock<String> = LazyLock::new(|| format!(r"(?:{PHRASE}|{DURATION}\b|[^\s,|()\[\]]+)"));
const SEPARATOR: &str = r"(?:\s*(?:,|\|\|)\s*|\s+or\s+)";

static NO_VALUE: LazyLock<Regex> = LazyLock::new(|| ending(""));
static ONE_VALUE: LazyLock<Regex> = LazyLock::new(|| ending(&format!("(?<value>{})", *VALUE)));
static BOUNDS: LazyLock<Regex> =
    LazyLock::new(|| ending(&format!(r"(?<lowest>{0})\s+and\s+(?<highest>{0})", *VALUE)));
static LUCENE_BOUNDS: LazyLock<Regex> =
    LazyLock::new(|| ending(&format!(r"\[\s*(?<lowest>{0})\s+to\s+(?<highest>{0})\s*\]", *ITEM)));
static LIST: LazyLock<Regex> =
    LazyLock::new(|| ending(&format!(r"[(\[]\s*(?<items>{0}(?:{SEPARATOR}{0})*)\s*[)\]]", *ITEM)));
static LISTED_ITEM: LazyLock<Regex> = LazyLock::new(|| regex(&format!("(?i)({})(?:{SEPARATOR}|$)", *ITEM)));

/// A pattern for the start of a text, up to the end of a term.
fn ending(pattern: &str) -> Regex {
    regex(&format!("(?i)^{pattern}{END}"))
}

/// A comparison as it was written.
pub(super) struct Comparison<'a> {
    name: String,
    operator: Operator,
    operands: Vec<Operand>,
    purpose: Purpose,
    /// The text after it.
    pub(super) rest: &'a str,
}

impl<'a> Comparison<'a> {
    /// The comparison that a text begins with, unless its words more likely mean something else.
    pub(super) fn read(text: &'a str, purpose: Purpose, names: &Names<'_>) -> Option<Self> {
        let mut candidates =
            Self::read_call(text, purpose).into_iter().chain(NAMES.iter().filter_map(|name| {
                let (name, rest) = text.split_at(name.find(text)?.end());
                Self::read_after_name(name, rest, purpose, names)
            }));
        candidates.find(|comparison| comparison.is_meant(&text[..text.len() - comparison.rest.len()], names))
    }

    /// `has(user.id)`
    fn read_call(text: &'a str, purpose: Purpose) -> Option<Self> {
        let groups = EXISTS_CALL.captures(text)?;
        Some(Self {
            name: unquoted(&groups["name"]),
            operator: Operator { test: Test::Exists, is_negated: false, spelling: Spelling::Word },
            operands: Vec::new(),
            purpose,
            rest: &text[taken_bytes(&groups)..],
        })
    }

    fn read_after_name(name: &str, text: &'a str, purpose: Purpose, names: &Names<'_>) -> Option<Self> {
        let (mut operator, text) = Operator::read(text)?;
        let (operands, length) = read_operands(&mut operator, text, purpose)?;

        if !name.ends_with(['"', '\'', '`']) {
            // In `service name = cart`, both words are the name. In `cart name = GET`, only the second is.
            if let Some((first, _)) = name.split_once(' ')
                && (is_service(first, names) || attribute_spelled(name, names).is_none())
            {
                return None;
            }
            // The colon of `env:production in cart` is the operator.
            if name.contains(':') && operator.spelling != Spelling::Symbol {
                Intrinsic::from_name(name)?;
            }
        }

        // Lucene writes `duration:>1s`.
        let name = unquoted(name.trim_end_matches(':'));
        Some(Self { name, operator, operands, purpose, rest: &text[length..] })
    }

    /// Messages and URLs have the words and the colons of operators, too.
    fn is_meant(&self, written: &str, names: &Names<'_>) -> bool {
        let name = self.name.as_str();
        let is_key = name.contains('.');
        let is_named = || attribute_named(name, names).is_some();
        let is_spelled = || attribute_spelled(name, names).is_some();

        // `checkout > 1s` and `checkout > 500` are a word and a duration.
        let orders = match self.operator.test {
            Test::Compare(op) => op.is_ordering(),
            test => test == Test::Between,
        };
        let may_be_duration = orders && self.operands.iter().all(|operand| duration(&operand.text).is_some());
        let is_duration = may_be_duration
            && self.operands.iter().any(|operand| operand.text.ends_with(char::is_alphabetic));

        match (self.purpose, self.operator.spelling) {
            (Purpose::Correction, Spelling::CommonWord) => is_key || is_spelled(),
            (Purpose::Correction, _) => true,
            (Purpose::Search, Spelling::Symbol) => {
                is_key || !may_be_duration || is_named() || (!is_duration && is_spelled())
            }
            (Purpose::Search, Spelling::Colon) => {
                is_spelled() || (id_of(name, names).is_some() && !is_service(name, names))
            }
            (Purpose::Search, Spelling::ColonAndBlank) => false,
            (Purpose::Search, Spelling::Word) => {
                let is_similar =
                    || is_key || (attribute_like(name, names).is_some() && !is_service(name, names));
                (is_named() || (!is_duration && is_similar())) && !are_in_one_text(written, names)
            }
            (Purpose::Search, Spelling::CommonWord) => {
                is_key && is_spelled() && !are_in_one_text(written, names)
            }
        }
    }

    /// Whether it is like `user exists`, which may also be a part of a message.
    pub(super) fn is_existence_of_word(&self) -> bool {
        self.operator.test == Test::Exists && !self.name.contains('.')
    }

    /// Its only value, if that has no quotes, so that the next words may belong to it.
    pub(super) fn bare_value(&mut self) -> Option<&mut String> {
        match &mut self.operands[..] {
            [Operand { text, is_quoted: false }] => Some(text),
            _ => None,
        }
    }

    /// What it asks of a span. None if its values do not suit its attribute.
    pub(super) fn condition(&self, names: &Names<'_>) -> Option<FieldExpr> {
        let name = self.name.as_str();
        let Operator { test, is_negated, .. } = self.operator;

        // Jaeger and Zipkin mark failures so.
        let is_true = matches!(&self.operands[..], [operand] if operand.text.eq_ignore_ascii_case("true"));
        if name.eq_ignore_ascii_case("error") && test == Test::Compare(BinaryOp::Equal) && is_true {
            return Some(has_failed());
        }

        let attributes = match self.purpose {
            Purpose::Search => searched_attributes(name, names),
            Purpose::Correction => vec![attribute_written(name, names)?],
        };
        let each: Vec<_> = attributes.iter().filter_map(|attribute| self.of(attribute, names)).collect();

        if each.is_empty() {
            // The value stays a string, so that the search refuses it with advice.
            let (Purpose::Search, Test::Compare(op), [operand]) = (self.purpose, test, &self.operands[..])
            else {
                return None;
            };
            return Some(attributes.first()?.op(op, operand.text.as_str()));
        }
        Some(if test == Test::Exists && is_negated { FieldExpr::all(each) } else { FieldExpr::any(each) })
    }

    fn of(&self, attribute: &Attribute, names: &Names<'_>) -> Option<FieldExpr> {
        let Operator { test, is_negated, .. } = self.operator;
        let compared = |op, operand: &Operand| operand.compared(attribute, op, self.purpose, names);

        Some(match (test, &self.operands[..]) {
            (Test::Exists, _) if !is_negated => attribute.is_present(),
            // TraceQL refuses `= nil` for intrinsics.
            (Test::Exists, _) if matches!(attribute.target, Target::Intrinsic(_)) => {
                not(attribute.is_present())
            }
            (Test::Exists, _) => attribute.is_absent(),
            (Test::Compare(op), operands) => {
                let each =
                    operands.iter().map(|operand| compared(op, operand)).collect::<Option<Vec<_>>>()?;
                if op == BinaryOp::NotEqual { FieldExpr::all(each) } else { FieldExpr::any(each) }
            }
            (Test::Between, [lowest, highest]) if is_negated => {
                FieldExpr::any([compared(BinaryOp::Less, lowest)?, compared(BinaryOp::Greater, highest)?])
            }
            (Test::Between, [lowest, highest]) => FieldExpr::all([
                compared(BinaryOp::GreaterOrEqual, lowest)?,
                compared(BinaryOp::LessOrEqual, highest)?,
            ]),
            (_, operands) => {
                let op = if is_negated { BinaryOp::NotMatches } else { BinaryOp::Matches };
                attribute.op(op, self.pattern(&operands.first()?.text)?.as_str())
            }
        })
    }

    /// The regular expression for `contains` or `like`. Databases differ in what a backslash means in the latter.
    fn pattern(&self, text: &str) -> Option<String> {
        let flags = match (self.purpose, self.operator.test) {
            (Purpose::Search, _) => "(?is)",
            (Purpose::Correction, Test::LikeInAnyCase) => "(?i)",
            (Purpose::Correction, _) => "",
        };

        if self.operator.test == Test::Contains {
            return Some(format!("{flags}.*{}.*", escaped(text)));
        }
        (!text.contains('\\'))
            .then(|| format!("{flags}{}", escaped(text).replace('%', ".*").replace('_', ".")))
    }
}

/// The values after an operator, and the bytes that they take. Brackets change what the operator means.
fn read_operands(operator: &mut Operator, text: &str, purpose: Purpose) -> Option<(Vec<Operand>, usize)> {
    let bounds = |groups: Captures<'_>| {
        (vec![Operand::read(&groups["lowest"]), Operand::read(&groups["highest"])], taken_bytes(&groups))
    };

    match operator.test {
        Test::Exists => {
            return Some((Vec::new(), NO_VALUE.captures(text).map_or(0, |end| taken_bytes(&end))));
        }
        Test::Between => return BOUNDS.captures(text).map(bounds),
        Test::Compare(op @ (BinaryOp::Equal | BinaryOp::NotEqual)) => {
            if let Some(groups) = LUCENE_BOUNDS.captures(text) {
                *operator =
                    Operator { test: Test::Between, is_negated: op == BinaryOp::NotEqual, ..*operator };
                return Some(bounds(groups));
            }

            if let Some(groups) = LIST.captures(text) {
                let items = LISTED_ITEM.captures_iter(&groups["items"]);
                let operands: Vec<_> = items.map(|item| Operand::read(&item[1])).collect();
                if operator.spelling == Spelling::CommonWord {
                    operator.spelling = Spelling::Word;
                }

                // The brackets of `user=(none)` belong to the value.
                if operands.len() > 1 || operator.spelling == Spelling::Word || purpose == Purpose::Correction
                {
                    return Some((operands, taken_bytes(&groups)));
                }
            }
        }
        _ => {}
    }

    let groups = ONE_VALUE.captures(text)?;
    Some((vec![Operand::read(&groups["value"])], taken_bytes(&groups)))
}

/// `root.cause` is a key of its own, unless spans have only the key `cause`.
fn means_root(attribute: &Attribute, names: &Names<'_>) -> bool {
    let is_known = |sought: &str| names.attributes().iter().any(|known| key(known) == sought);
    is_known(key(&attribute.own())) && !is_known(&attribute.written) && !names.may_lack_attributes()
}

/// The attribute that was probably meant. If spans may also have the one that was written, that counts, too.
fn searched_attributes(name: &str, names: &Names<'_>) -> Vec<Attribute> {
    let parsed = Attribute::parse(name).ok().filter(|parsed| !matches!(parsed.target, Target::Intrinsic(_)));
    let parsed = parsed.filter(|parsed| parsed.of != Relative::Root || means_root(parsed, names));
    let written = parsed.unwrap_or_else(|| Attribute::new(Target::Unscoped(name.into())));

    let Some(meant) = attribute_like(name, names) else {
        let guess = attribute_guessed(name, names).filter(|_| written.is_own());
        let needs_written = guess.is_none() || names.may_lack_attributes();
        return guess.into_iter().chain(needs_written.then_some(written)).collect();
    };

    // Services of one system may follow different versions of the conventions.
    let abbreviated = abbreviated(name, names);
    if abbreviated.contains(&meant) {
        return abbreviated;
    }

    // `method` may be that of HTTP or that of an RPC.
    if let Some(other) = synonym(name, names)
        && *other != meant
        && !name.contains('.')
        && attribute_named(name, names).is_none()
    {
        return vec![other.clone(), meant];
    }

    // A plain word, such as `kind` or `service`, means what all spans have.
    if meant == written || !name.contains(['.', '_']) {
        return vec![meant];
    }

    let is_unscoped = matches!(written.target, Target::Unscoped(_));
    let is_another = |known: &Attribute| *known != meant && is_unscoped && key(known) == key(&written);
    if !names.may_lack_attributes() && !names.attributes().iter().any(is_another) {
        return vec![meant];
    }

    let covers_meant = is_unscoped && key(&meant) == key(&written) && meant != Attribute::service();
    if covers_meant { vec![written] } else { vec![meant, written] }
}
