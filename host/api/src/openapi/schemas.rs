//! Shared OpenAPI components: problems, workflow documents, names and ids.

use kailash_core::{ErrorKind, format, validate::Issue};
use schemars::{Schema, SchemaGenerator, generate::Contract, json_schema};
use serde_json::{Map as JsonMap, Value as Json, json};

use super::{
    Operation,
    components::{Components, reference},
    operation::retry_after,
};

/// Returns the error responses that all operations share.
pub(crate) fn shared_responses() -> Json {
    let content = json!({ "application/problem+json": { "schema": reference("Problem") } });
    let retry_headers = json!({ "Retry-After": retry_after() });
    json!({
        "Unauthorized": {
            "description": "A key is required, or the key that was sent is unknown or has expired.", "content": content,
            "headers": {
                "WWW-Authenticate": { "description": "The authentication scheme.", "required": true, "schema": { "const": "Bearer" } },
            },
        },
        "Forbidden": {
            "description": "The key lacks the scope or is restricted, the Host header does not name this host, or the request is cross-origin.",
            "content": content,
        },
        "TooMany": { "description": "A rate, concurrency or capacity limit was reached.", "content": content, "headers": retry_headers },
        "Defect": { "description": "An internal error of the host.", "content": content },
        "Unavailable": {
            "description": "The host is shutting down, or a required service is unavailable.", "content": content, "headers": retry_headers,
        },
    })
}

/// Returns the schemas that any operation may refer to by name.
pub(crate) fn shared_components() -> Components {
    let schemas = json!({
        "Problem": problem_schema(),
        "Retry": { "description": "Whether a retry can succeed.", "enum": ["never", "now", "after"] },
        "Name": {
            "type": "string", "description": "The name of a registered workflow.",
            "pattern": "^[A-Za-z0-9][A-Za-z0-9._-]*$", "minLength": 1, "maxLength": 100, "examples": ["add"],
        },
        "SDKDocument": {
            "type": "object",
            "description": "A document as the Kailash SDK for Python exports it or its builder accepts it. It has no `format` field.",
            "required": ["nodes"], "not": { "required": ["format"] },
            "properties": {
                "nodes": { "type": ["object", "array"] }, "connections": { "type": ["array", "null"] },
            },
        },
        "AnyDocument": {
            "description": "A workflow document. It is also validated against its node types; violations are reported as `issues`.",
            "anyOf": [reference("Document"), reference("SDKDocument")],
        },
    });
    let mut components = Components(document_schemas());
    components.0.extend(schemas.as_object().cloned().unwrap_or_default());
    components.derive(SchemaGenerator::subschema_for::<Issue>, Contract::Serialize);
    components.derive(SchemaGenerator::subschema_for::<ErrorKind>, Contract::Serialize);
    components
}

/// Returns the schema of a problem, to which a route may add members.
pub(crate) fn problem_schema() -> Json {
    let properties = json!({
        "type": { "type": "string", "format": "uri", "examples": ["urn:kailash:error:workflow.unknown"] },
        "title": { "type": "string", "description": "A short description of `kind`." },
        "status": { "type": "integer", "minimum": 400, "maximum": 599 },
        "detail": { "type": "string", "examples": ["there is no workflow `ad`"] },
        "kind": reference("ErrorKind"),
        "code": { "type": "string", "description": "A stable, machine-readable code.", "examples": ["workflow.unknown"] },
        "retry": reference("Retry"),
        "place": { "type": "string", "description": "The location of the error." },
        "hint": { "type": "string", "description": "How to fix the error.", "examples": ["did you mean `add`?"] },
        "issues": { "type": "array", "description": "All validation issues of a document.", "items": reference("Issue") },
    });
    json!({
        "type": "object", "description": "A problem (RFC 9457). Fields may be added.", "properties": properties,
        "required": ["type", "title", "status", "detail", "kind", "code", "retry"],
    })
}

/// Returns the schema of workflow documents, with its definitions as separate components.
fn document_schemas() -> JsonMap<String, Json> {
    let mut root = format::schema();
    let mut schemas = JsonMap::new();
    if let Some(fields) = root.as_object_mut() {
        fields.remove("$schema");
        if let Some(Json::Object(parts)) = fields.remove("$defs") {
            schemas.extend(parts.into_iter().map(|(name, part)| (format!("Document{name}"), part)));
        }
    }
    root["examples"] = json!([example_document()]);
    schemas.insert("Document".to_owned(), root);
    schemas.values_mut().for_each(rewrite_references);
    schemas
}

/// Rewrites references into `$defs` so that they point to the components.
fn rewrite_references(schema: &mut Json) {
    match schema {
        Json::Object(fields) => {
            if let Some(Json::String(target)) = fields.get_mut("$ref")
                && let Some(name) = target.strip_prefix("#/$defs/")
            {
                *target = format!("#/components/schemas/Document{name}");
            }
            fields.values_mut().for_each(rewrite_references);
        }
        Json::Array(items) => items.iter_mut().for_each(rewrite_references),
        _ => {}
    }
}

/// Returns an example workflow document.
pub(crate) fn example_document() -> Json {
    json!({
        "format": "1.0", "name": "add",
        "nodes": { "sum": { "type": "Expression", "config": { "expression": "a + b" } } },
        "parameters": { "sum": { "a": 1, "b": 2 } },
    })
}

/// Describes the status 409 of a route that changes a workflow.
pub(crate) const ROLLED_OUT: &str = "A rollout owns the name (`workflow.rolled_out`).";

/// Describes the path parameter `name`.
pub(crate) fn workflow_in_path(operation: Operation) -> Operation {
    operation.parameter("path", "name", "The workflow's name.", reference("Name"))
}

/// Returns the schema of a field with the name of a workflow.
pub(crate) fn workflow_name(_: &mut SchemaGenerator) -> Schema {
    Schema::try_from(reference("Name")).unwrap_or_default()
}

/// Returns the schema of a field with optional placement rules by node.
pub(crate) fn place_section(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": ["object", "null"], "additionalProperties": reference("DocumentPlaceRules") })
}

/// Returns the schema of a field with a problem.
pub(crate) fn nested_problem(_: &mut SchemaGenerator) -> Schema {
    Schema::try_from(reference("Problem")).unwrap_or_default()
}
