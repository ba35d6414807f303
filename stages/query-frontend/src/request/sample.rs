//! The parameter `sample`, by which a client allows an estimate without editing its user's TraceQL.

use vivace_query::{ParsedQuery, QueryError, SAMPLE_HINTS};
use vivace_traceql::ast::Literal;

use super::params::Params;
use crate::openapi::Parameter;

pub(crate) const SAMPLE: Parameter =
    Parameter::flag("sample", "Allows estimates from a sample, where exact numbers would be slow.");

/// The query with the hint `sample=true`, if the parameter asks for that.
pub(crate) fn with_sample_hint(query: ParsedQuery, params: &Params) -> Result<ParsedQuery, QueryError> {
    Ok(if params.flag("sample")? { allowing_estimates(query) } else { query })
}

/// A hint that the user has written wins.
fn allowing_estimates(query: ParsedQuery) -> ParsedQuery {
    if query.ast().hints.iter().any(|(name, _)| SAMPLE_HINTS.contains(&name.as_str())) {
        return query;
    }

    let mut hinted = query.ast().clone();
    hinted.hints.push(("sample".to_owned(), Literal::Bool(true)));
    hinted.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hint_joins_others_and_yields_to_that_of_the_user() {
        let parse = |hints: &str| vivace_traceql::parse(&format!("{{ }} | rate() {hints}")).unwrap();

        for (written, expected) in [
            ("", "with(sample=true)"),
            ("with(exemplars=1)", "with(exemplars=1, sample=true)"),
            ("with(sample=false)", "with(sample=false)"),
            ("with(trace_sample=0.1)", "with(trace_sample=0.1)"),
        ] {
            assert_eq!(allowing_estimates(parse(written).into()).text(), parse(expected).to_string());
        }
    }
}
