//! Names in queries, URLs and results.
//! Owns: statuses and kinds by number, and parsing attributes from tag names.
//! Does not own: names of intrinsics, statuses and kinds (`ast`).

use std::sync::Arc;

use crate::ast::{Attribute, Intrinsic, Kind, Relative, Status, Target};
use crate::lex;
use crate::parse_error::ParseError;

impl Status {
    /// All names, for errors.
    pub(crate) fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }

    /// By OTLP's number; unknown ones are unset.
    #[must_use]
    pub const fn from_number(number: i32) -> Self {
        match number {
            1 => Self::Ok,
            2 => Self::Error,
            _ => Self::Unset,
        }
    }
}

impl Kind {
    /// All names, for errors.
    pub(crate) fn names() -> String {
        Self::ALL.map(Self::name).join(", ")
    }

    /// By OTLP's number; unknown ones are unspecified.
    #[must_use]
    pub const fn from_number(number: i32) -> Self {
        match number {
            1 => Self::Internal,
            2 => Self::Server,
            3 => Self::Client,
            4 => Self::Producer,
            5 => Self::Consumer,
            _ => Self::Unspecified,
        }
    }
}

impl Attribute {
    /// Written as it is printed.
    #[must_use]
    pub fn new(target: Target) -> Self {
        Self { of: Relative::Own, written: Arc::from(target.to_string()), target }
    }

    /// The same property of another span.
    pub fn of_relative(self, of: Relative) -> Self {
        // A key needs no dot after a prefix, unless it could be read as a scope or an intrinsic.
        let name = self.target.to_string();
        let short = lex::single_attribute(&format!("{}{}", of.prefix(), name.trim_start_matches('.')));

        match short {
            Some(short) if short.of == of && short.target == self.target => short,
            _ => Self { of, target: self.target, written: format!("{}{name}", of.prefix()).into() },
        }
    }

    /// Parses the tag name of a URL: `resource.service.name`, `.foo`, `span:kind`, `name`. Names may be quoted as in
    /// queries. Unquoted names may contain characters that need quotes in queries, such as blanks.
    ///
    /// # Errors
    /// No intrinsic has this name and no scope precedes it.
    pub fn parse(tag: &str) -> Result<Self, ParseError> {
        let tag = tag.trim();
        if let Some(intrinsic) = Intrinsic::from_name(tag) {
            return Ok(Self {
                of: Relative::Own,
                target: Target::Intrinsic(intrinsic),
                written: Arc::from(tag),
            });
        }
        if let Some(attribute) = lex::single_attribute(tag) {
            return Ok(attribute);
        }
        match lex::split_scope(tag) {
            Some((scope, key)) if !key.is_empty() => Ok(Self::new(scope(Arc::from(key)))),
            _ => Err(unknown_tag(tag)),
        }
    }

    /// Parses a name whose scope is optional. Here `root.` is a part of the key, as in `root.cause`.
    ///
    /// # Errors
    /// The name is empty.
    pub fn parse_name(name: &str) -> Result<Self, ParseError> {
        match Self::parse(name) {
            Ok(attribute) if attribute.of != Relative::Root => Ok(attribute),
            _ => Self::parse(&format!(".{name}")),
        }
    }
}

fn unknown_tag(tag: &str) -> ParseError {
    ParseError::syntax(
        tag,
        0,
        format!("unknown tag {tag:?}: attributes are written .foo, span.foo or resource.foo"),
    )
}

#[cfg(test)]
mod tests {
    use vivace_model::schema::AttributeScope;

    use super::*;

    #[test]
    fn names_are_found_in_both_directions() {
        for number in 0..7 {
            assert_eq!(
                Status::from_name(Status::from_number(number).name()),
                Some(Status::from_number(number))
            );
            assert_eq!(Kind::from_name(Kind::from_number(number).name()), Some(Kind::from_number(number)));
        }
        assert_eq!(Status::from_number(-1), Status::Unset);
    }

    #[test]
    fn tags_of_urls_need_no_quotes() {
        let span = |key: &str| Target::Scoped(AttributeScope::Span, Arc::from(key));
        for (tag, target, written) in [
            ("span.a", span("a"), "span.a"),
            ("span.a b", span("a b"), "span.\"a b\""),
            ("span.\"a b\"", span("a b"), "span.\"a b\""),
            ("span.a\"b", span("a\"b"), "span.\"a\\\"b\""),
            (".http.url", Target::Unscoped(Arc::from("http.url")), ".http.url"),
            (".5", Target::Unscoped(Arc::from("5")), ".\"5\""),
            ("span:kind", Target::Intrinsic(Intrinsic::Kind), "span:kind"),
            (
                "resource.service.name",
                Target::Scoped(AttributeScope::Resource, Arc::from("service.name")),
                "resource.service.name",
            ),
        ] {
            let attribute = Attribute::parse(tag).unwrap();
            assert_eq!((attribute.target, &*attribute.written), (target, written), "{tag}");
        }
        for bad in ["", ".", "span.", "foo", "http.url", "span:foo"] {
            assert!(Attribute::parse(bad).is_err(), "{bad}");
        }
    }
}
