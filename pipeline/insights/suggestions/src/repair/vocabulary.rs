//! The names and values that the words of a query may stand for.

use vivace_keyword_parser::KnownNames;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic};

use crate::names::known_names;
use crate::values::Values;

/// What the spans of the caller have. The other modules of `repair` add the methods that read tokens with it.
#[derive(Debug)]
pub(crate) struct Vocabulary {
    pub(super) names: KnownNames,
}

impl Vocabulary {
    pub(crate) fn new(attributes: Vec<Attribute>, services: &Values, span_names: &Values) -> Self {
        let mut names = known_names(attributes);
        names.set_values(Attribute::service(), services.texts().into_iter().map(String::from));
        names.set_values(Intrinsic::Name.into(), span_names.texts().into_iter().map(String::from));
        Self { names }
    }
}
