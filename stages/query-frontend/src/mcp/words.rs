//! Lets the parameters that take a query also take words and ids. Before a tool runs, they become TraceQL.
//! Does not own: what they mean (vivace-analysis).

use vivace_analysis::resolve::{TypedSearch, resolve};
use vivace_api::resolve::TypedKind;
use vivace_query::QueryError;

use super::arguments::Parameter;
use super::call::{Call, END, ENVIRONMENT, START};

/// Replaces words and ids in the arguments, and notes in the call what they meant.
pub(super) async fn translate(call: &mut Call, parameters: &[Parameter]) -> Result<(), QueryError> {
    for &parameter in parameters.iter().filter(|parameter| parameter.takes_words()) {
        let Some(text) = call.arguments.text(parameter) else { continue };

        let search = TypedSearch {
            text,
            range: Some(call.range()?),
            keeps_range: call.arguments.text(START).or(call.arguments.text(END)).is_some(),
            environment: call.arguments.text(ENVIRONMENT),
        };
        let resolution = resolve(&call.api.engine, &call.caller, search).await?;
        if resolution.kind == TypedKind::Traceql {
            continue;
        }

        if let Some(seconds) = resolution.last_seconds {
            call.arguments.set(START, format!("now-{seconds}s"));
        }
        call.arguments.set(parameter, resolution.query.clone());
        call.resolutions.push((parameter, resolution));
    }

    Ok(())
}
