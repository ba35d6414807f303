//! Writes operations and the schemas of their bodies as an OpenAPI 3.1 document.

use schemars::SchemaGenerator;
use serde_json::{Map, Value, json};
use vivace_access::{Need, Verb};
use vivace_model::ErrorCode;

use super::operation::{Content, Operation};
use super::parameter::Parameter;
use super::schema::generator;

/// The path at which the document is served.
pub const PATH: &str = "/api/openapi.json";

const INTRODUCTION: &str = "Vivace's own routes, and those of Tempo's query API with what Vivace adds to them. \
    Later releases may add fields and values of enums. A field that is \"none\" is null if it is required, and absent \
    otherwise. Strings are plain text, and may come from spans. Credentials are needed only if access control is on; \
    the role of a security scheme is the verb that they must have.";

const TENANT: Parameter = Parameter::header(
    "X-Scope-OrgID",
    "The tenant. It is needed if the server has tenants and the credentials are not for exactly one. \
     If the server allows it, a query may name several, joined by `|`.",
);

/// The document of these operations, as indented JSON. `prefix` is the prefix of the API.
#[must_use]
pub fn document(operations: &[Operation], prefix: &str) -> String {
    let mut generator = generator();
    let mut paths = json!({});
    for operation in operations {
        paths[operation.path][operation.method] = describe(operation, &mut generator);
    }

    let document = json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Vivace",
            "version": env!("CARGO_PKG_VERSION"),
            "description": INTRODUCTION,
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "servers": [{"url": if prefix.is_empty() { "/" } else { prefix }}],
        "security": security(Need::READ),
        "paths": paths,
        "components": {
            "schemas": generator.take_definitions(true),
            "parameters": {"Tenant": TENANT.to_json()},
            "responses": {"Error": error_response()},
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer", "description": "A credential's secret, or a JWT."},
                "basic": {"type": "http", "scheme": "basic", "description": "A credential's name and secret."},
                "certificate": {"type": "mutualTLS"},
            },
        },
    });
    format!("{document:#}\n")
}

fn describe(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let mut parameters: Vec<_> = operation.parameters.iter().copied().map(Parameter::to_json).collect();
    if operation.has_tenant {
        parameters.push(json!({"$ref": "#/components/parameters/Tenant"}));
    }

    let mut described = json!({
        "summary": operation.summary,
        "parameters": parameters,
        "responses": responses(operation, generator),
    });

    if !operation.description.is_empty() {
        described["description"] = operation.description.into();
    }
    if let Some(body) = operation.body {
        described["requestBody"] = json!({"required": true, "content": content(&[body], generator)});
    }
    if operation.need != Need::READ {
        described["security"] = security(operation.need);
    }
    if !operation.has_prefix {
        described["servers"] = json!([{"url": "/"}]);
    }
    described
}

fn responses(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let formats = [operation.response.as_slice(), operation.alternatives].concat();
    let error = json!({"$ref": "#/components/responses/Error"});
    let mut responses = json!({
        "200": {"description": "Success.", "content": content(&formats, generator)},
        "default": error,
    });

    for &(status, meaning) in operation.errors {
        let mut response = error.clone();
        response["description"] = meaning.into();
        responses[status.to_string()] = response;
    }
    responses
}

fn content(formats: &[Content], generator: &mut SchemaGenerator) -> Value {
    let mut by_media_type = Map::new();
    for format in formats {
        let described =
            format.schema.map_or_else(|| json!({}), |schema| json!({"schema": schema(generator)}));
        by_media_type.insert(format.media_type.to_owned(), described);
    }
    by_media_type.into()
}

/// The empty alternative stands for a server without access control.
fn security(need: Need) -> Value {
    let verb = match need {
        Need::Nothing => return json!([]),
        Need::Caller(verb) => verb,
        Need::Operator | Need::OperatorOrStage | Need::Stage => Verb::Admin,
    };
    let roles = [verb.name()];
    json!([{"bearer": roles}, {"basic": roles}, {"certificate": roles}, {}])
}

fn error_response() -> Value {
    let codes = ErrorCode::ALL.map(ErrorCode::name);
    json!({
        "description": "An error, as a message for people. Retry later after 429 and 503.",
        "headers": {
            "X-Vivace-Error-Code": {
                "description": "What programs should match. If it is missing or unknown, use the status.",
                "schema": {"type": "string", "enum": codes},
            },
        },
        "content": {"text/plain": {"schema": {"type": "string"}}},
    })
}
