//! OpenAPI operations and schemas for node types.

use serde_json::{Value as Json, json};

use super::operation::{OperationBuilder, in_path, json_content, object, reference};
use crate::host::keys::Scope;

pub(super) fn paths() -> Json {
    let list =
        OperationBuilder::new(Scope::Read, "listNodeTypes", "nodes", "List the node types of this host");
    let get = OperationBuilder::new(
        Scope::Read,
        "getNodeType",
        "nodes",
        "Get a node type with its ports and config schema",
    );
    let name = json!({ "type": "string", "minLength": 1, "examples": ["Expression"] });
    json!({
        "/nodes": {
            "get": Json::from(list.response(200, "The types, by category and name.", json_content("NodeTypes")).link(
                200,
                "getNodeType",
                "type",
                "$response.body#/nodes/0/type",
            )),
        },
        "/nodes/{type}": {
            "get": Json::from(
                get.parameters([in_path("type", "The name or an alias of the type, with or without the suffix `Node`.", &name)])
                    .response(200, "The type.", json_content("Node"))
                    .error_response(404, "There is no such type."),
            ),
        },
    })
}

pub(super) fn schemas() -> Json {
    let summary = json!({
        "type": { "type": "string", "description": "The name of the type in documents." },
        "category": { "type": "string" },
        "summary": { "type": "string", "description": "What the node type does." },
        "effect": {
            "enum": ["pure", "idempotent", "effectful"],
            "description": "The side effects of the node: none, the same however often it runs, or new ones each time.",
        },
        "aliases": { "type": "array", "description": "Alternative names of the type.", "items": { "type": "string" } },
        "version": { "type": "integer", "minimum": 1, "description": "The version of the type. A run that started with another version cannot resume." },
    });
    let mut details = summary.clone();
    details["inputs"] = json!({ "type": "array", "items": reference("Input") });
    details["outputs"] = json!({ "type": "array", "items": reference("Output") });
    details["schema"] = json!({ "type": "object", "description": "The JSON Schema of the node's config." });
    let kind = json!({
        "description": "The kind of value.",
        "enum": ["any", "null", "bool", "int", "number", "text", "bytes", "array", "list", "map"],
    });
    json!({
        "NodeTypes": object("Node types.", &json!({
            "nodes": { "type": "array", "items": reference("NodeGlance") },
        }), &[]),
        "NodeGlance": object("The summary of a node type.", &summary, &[]),
        "Node": object("A node type.", &details, &[]),
        "Input": object("An input.", &json!({
            "name": { "type": "string" },
            "kind": kind,
            "required": { "type": "boolean", "description": "Whether a run is rejected without this input." },
            "default": { "description": "The value if no other source provides one; null for none." },
            "streams": { "type": "boolean", "description": "Whether items may arrive one batch at a time." },
            "description": { "type": "string" },
        }), &[]),
        "Output": object("An output.", &json!({
            "name": { "type": "string" },
            "kind": kind,
            "streams": { "type": "boolean", "description": "Whether items may be emitted one batch at a time." },
            "description": { "type": "string" },
        }), &[]),
    })
}
