//! The OpenAPI document, made from the routes and the types that answer them.

use super::handlers::events::Event;
use super::health;
use super::parameters::{FOR_KEYSPACES, FORMAT, Kind, Parameter, WATCH};
use super::problem::ProblemDetails;
use super::reply::{BYTES, EVENTS, JSON, PROBLEM, TEXT};
use super::routes::{BodyKind, ROUTES, Route};
use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

pub static DOCUMENT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", document()));

/// The response headers, with their descriptions. Calls on keys return those that apply.
const HEADERS: [(&str, &str); 10] = [
    (
        "Dtkv-Cursor",
        "Of a directory above the partitions of a keyspace: where a watch continues after its first page.",
    ),
    ("ETag", "The update index of the node that was read, in quotes."),
    ("Link", "The next page, with `rel=\"next\"`."),
    ("Dtkv-Index", "The index that a read saw, or at which a write was applied."),
    ("Dtkv-At", "The moment of a read with `at`, as an index or a time in UTC."),
    ("Dtkv-Kind", "The kind of the node that was read."),
    ("Dtkv-Ttl-Ms", "The remaining TTL of the node that was read."),
    ("Dtkv-Owner", "The id of the owner."),
    ("Dtkv-Lag-Ms", "The highest possible age of the data of a stale read."),
    ("Dtkv-Guard", "The guard of a lock that was granted, unless it is too long for a header."),
];

fn document() -> Value {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into());
    let mut schemas = settings.into_generator();
    let mut paths = json!({});
    for route in ROUTES {
        paths[route.path][route.method.to_lowercase()] = operation(route, route.path, &mut schemas);
        if let Some(path) = route.path_in_keyspace() {
            paths[&path][route.method.to_lowercase()] = operation(route, &path, &mut schemas);
        }
    }
    paths[health::PATH]["get"] = json!({
        "operationId": "Health",
        "summary": health::ABOUT,
        "security": [{}],
        "responses": plain_responses(schemas.subschema_for::<health::Serving>(), &mut schemas),
    });
    let header = |(name, about): (&str, &str)| {
        (name.to_owned(), json!({"description": about, "schema": {"type": "string"}}))
    };
    json!({
        "openapi": "3.1.0",
        "info": {"title": "DtKV", "version": env!("CARGO_PKG_VERSION"), "summary": "Any node answers any call."},
        "security": [{}, {"token": []}, {"certificate": []}],
        "paths": paths,
        "components": {
            "schemas": schemas.take_definitions(true),
            "headers": Map::from_iter(HEADERS.map(header)),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}, "certificate": {"type": "mutualTLS"}},
        },
    })
}

fn operation(route: &Route, path: &str, schemas: &mut SchemaGenerator) -> Value {
    let is_in_keyspace = path != route.path;
    let id = if is_in_keyspace { format!("Keyspace{}", route.name) } else { route.name.to_owned() };
    let applies =
        |one: &Parameter| is_in_keyspace || FOR_KEYSPACES.iter().all(|other| other.name != one.name);
    let in_path = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}')).map(|name| {
        let kind = if name == "group" { Kind::Number(1, u32::MAX.into()) } else { Kind::Text };
        json!({"name": name, "in": "path", "required": true, "schema": schema(kind)})
    });
    let mut operation = json!({
        "operationId": id,
        "summary": route.about,
        "parameters": Vec::from_iter(in_path.chain(route.parameters().filter(applies).map(parameter))),
        "responses": responses(route, schemas),
    });
    operation["requestBody"] = match route.takes {
        BodyKind::Nothing => return operation,
        BodyKind::Value | BodyKind::File => {
            json!({"content": {BYTES: {"schema": {"type": "string", "format": "binary"}}}})
        }
        BodyKind::Json(describe) => {
            json!({"required": true, "content": {JSON: {"schema": describe(schemas)}}})
        }
    };
    operation
}

fn plain_responses(done: Schema, schemas: &mut SchemaGenerator) -> Value {
    json!({
        "200": {"description": "Done.", "content": {JSON: {"schema": done}}},
        "default": {"description": "Failed.", "content": {PROBLEM: {"schema": schemas.subschema_for::<ProblemDetails>()}}},
    })
}

fn responses(route: &Route, schemas: &mut SchemaGenerator) -> Value {
    let mut all = plain_responses((route.returns)(schemas), schemas);
    if route.path.contains("{group}") {
        for (name, _) in HEADERS {
            all["200"]["headers"][name] = json!({"$ref": format!("#/components/headers/{name}")});
        }
    }
    if matches!(route.takes, BodyKind::Value) {
        all["201"] = all["200"].clone();
        all["201"]["description"] = json!("Created.");
    }
    if route.parameters().any(|parameter| parameter.name == WATCH.name) {
        all["304"] = json!({"description": "The node still has the ETag in If-None-Match."});
        let content = &mut all["200"]["content"];
        content[TEXT] =
            json!({"schema": {"type": "string", "description": "A value, or a line for each node."}});
        content[BYTES] = json!({});
        // OpenAPI 3.1 cannot describe the items of a stream.
        content[EVENTS] = json!({"x-data-schema": schemas.subschema_for::<Event>()});
    }
    all
}

fn parameter(Parameter { name, kind, is_required, about }: Parameter) -> Value {
    let place = if kind == Kind::Header { "header" } else { "query" };
    let mut schema = schema(kind);
    // Generated clients expect JSON. Those that do not ask for it in `Accept` send this default.
    if name == FORMAT.name {
        schema["default"] = json!("json");
    }
    json!({"name": name, "in": place, "required": is_required, "description": about, "schema": schema})
}

fn schema(kind: Kind) -> Value {
    match kind {
        Kind::Flag => json!({"type": "boolean"}),
        Kind::Number(from, u64::MAX) => json!({"type": "integer", "format": "uint64", "minimum": from}),
        Kind::Number(from, to) => json!({"type": "integer", "minimum": from, "maximum": to}),
        Kind::Time => json!({"type": "string", "pattern": "^([0-9]+(\\.[0-9]+)?(ms|s|m|h|d|w))+$"}),
        Kind::Choice(words) => json!({"type": "string", "enum": words}),
        Kind::Texts => json!({"type": "array", "items": {"type": "string"}}),
        Kind::Text | Kind::Prose | Kind::Header => json!({"type": "string"}),
    }
}
