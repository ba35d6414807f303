//! Writes operations and the schemas of their bodies as an OpenAPI 3.1 document.

use schemars::SchemaGenerator;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use vivace_access::{Need, Verb};

use super::header::Header;
use super::operation::{Content, Operation};
use super::parameter::Parameter;
use super::schema::generator;

/// The path at which the document is served.
pub const PATH: &str = "/api/openapi.json";

const INTRODUCTION: &str = "Vivace's own routes, and those of Tempo's query API with what Vivace adds to them. \
    Later releases may add fields and values of enums. A field that is \"none\" is null if it is required, and absent \
    otherwise. Strings are plain text, and may come from spans. An answer with status 200 can be partial, and \
    some say so only in their headers. Tempo's searches, tags, metrics and `/api/traces/{id}` fail if they cannot read \
    stored spans, unless the request has the header `X-Vivace-Partial: allow`. Credentials are needed only if \
    access control is on; the role of a security scheme is the verb that they must have.";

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

    let lookup_error_headers = [Header::OF_ERROR, Header::OF_LOOKUP].concat();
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
            "headers": header_definitions(operations),
            "responses": {
                "Error": error_response(Header::OF_ERROR),
                "LookupError": error_response(&lookup_error_headers),
            },
            "securitySchemes": {
                "bearer": {"type": "http", "scheme": "bearer", "description": "A credential's secret, or a JWT."},
                "basic": {"type": "http", "scheme": "basic", "description": "A credential's name and secret."},
                "certificate": {"type": "mutualTLS"},
            },
        },
    });
    serde_json::to_string_pretty(&PlainTextFirst(&document)).expect("a JSON value has only string keys")
        + "\n"
}

/// Writes `text/plain` before other media types. Generated clients expect the first format of a response, and a route
/// that has plain text sends it by default.
struct PlainTextFirst<'a>(&'a Value);

impl Serialize for PlainTextFirst<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Value::Object(object) = self.0 else { return self.0.serialize(serializer) };

        let mut entries: Vec<_> = object.iter().map(|(key, value)| (key.as_str(), Self(value))).collect();
        entries.sort_by_key(|(key, _)| *key != Content::TEXT.media_type);
        serializer.collect_map(entries)
    }
}

fn describe(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let declared = operation.parameters.iter().copied().chain((operation.query)());
    let mut parameters: Vec<_> =
        declared.filter(|parameter| parameter.is_documented).map(Parameter::to_json).collect();
    if operation.has_tenant {
        parameters.push(json!({"$ref": "#/components/parameters/Tenant"}));
    }

    let mut described = json!({
        "operationId": operation.id(),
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
    let mut responses = json!({
        "200": {"description": "Success.", "content": content(&formats, generator)},
        "default": {"$ref": "#/components/responses/Error"},
    });

    if !operation.headers.is_empty() {
        responses["200"]["headers"] = header_references(operation.headers);
    }

    for &(status, meaning) in operation.errors {
        // A lookup that finds nothing still says what it has read.
        let is_empty_lookup = status == 404 && operation.headers == Header::OF_LOOKUP;
        let name = if is_empty_lookup { "LookupError" } else { "Error" };
        responses[status.to_string()] =
            json!({"$ref": format!("#/components/responses/{name}"), "description": meaning});
    }
    responses
}

fn header_definitions(operations: &[Operation]) -> Value {
    let of_operations = operations.iter().flat_map(|operation| operation.headers);
    let headers = of_operations.chain(Header::OF_LOOKUP).chain(Header::OF_ERROR);
    headers.map(|header| (header.name, header.to_json())).collect()
}

fn header_references(headers: &[Header]) -> Value {
    let reference = |name| json!({"$ref": format!("#/components/headers/{name}")});
    headers.iter().map(|header| (header.name, reference(header.name))).collect()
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

fn error_response(headers: &[Header]) -> Value {
    json!({
        "description": "An error, as a message for people. Retry later after 429 and 503.",
        "headers": header_references(headers),
        "content": {"text/plain": {"schema": {"type": "string"}}},
    })
}
