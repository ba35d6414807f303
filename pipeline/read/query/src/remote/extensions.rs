//! Refuses the attributes that extend Tempo's TraceQL, so that Tempo is not asked what it would misread.

use vivace_model::indexed_keys::has_wildcard;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Relative, Target};

use crate::remote_error::{Cause, RemoteError};

/// The times of spans that Tempo does not know.
const TIMES: [Intrinsic; 4] =
    [Intrinsic::StartTime, Intrinsic::EndTime, Intrinsic::SelfTime, Intrinsic::CriticalTime];

/// Checks that Tempo knows an attribute.
pub(super) fn check_attribute(attribute: &Attribute) -> Result<(), RemoteError> {
    let reason = if attribute.role().is_some() || attribute.of == Relative::Root {
        "Tempo does not know the roles of spans, nor root. before an attribute"
    } else if is_wildcard_or_time(&attribute.target) {
        "Tempo knows neither * in keys nor span:startTime and span:endTime"
    } else {
        return Ok(());
    };
    Err(RemoteError::new(Cause::Unsupported, reason))
}

fn is_wildcard_or_time(target: &Target) -> bool {
    match target {
        Target::Intrinsic(intrinsic) => TIMES.contains(intrinsic),
        // Tempo would take a wildcard for a part of the key, and find nothing.
        Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key) => {
            has_wildcard(key)
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_traceql_syntax::ast::Visit;
    use vivace_traceql_syntax::parse;

    use super::*;

    fn is_refused(query: &str) -> bool {
        parse(query).unwrap().attributes().try_for_each(check_attribute).is_err()
    }

    #[test]
    fn only_what_tempo_would_misread_is_refused() {
        for query in [
            "{ span:request }",
            "{ } | select(root.customer.id)",
            r#"{ span."a.*.b" = 1 }"#,
            r#"{ } | select(.a."*".b)"#,
            r#"{ event."a.*.b" = 1 }"#,
            "{ span:endTime > 1 }",
            "{ } | sum_over_time(span:selfTime)",
        ] {
            assert!(is_refused(query), "{query}");
        }
        for query in ["{ span.a.0.b = 1 }", r#"{ name =~ "a.*.b" && .a * 2 > 1 }"#, r#"{ name = "root.a" }"#]
        {
            assert!(!is_refused(query), "{query}");
        }
    }
}
