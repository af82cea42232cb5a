//! OpenAPI operations and schemas for registered workflows.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, in_path, in_query, json_content, object, reference},
    schemas::{count, example_document, time},
};
use crate::host::keys::Scope;

const NOT_FOUND: &str = "There is no such workflow or version.";
pub(super) const ROLLED_OUT: &str = "A rollout owns the name (`workflow.rolled_out`).";

/// Returns the path parameter for a workflow name.
pub(super) fn name_parameter() -> Json {
    in_path("name", "The workflow's name.", &reference("Name"))
}

fn version_parameter() -> Json {
    let schema = json!({ "type": "integer", "minimum": 1, "maximum": u32::MAX });
    in_query("version", "The version. By default the latest, or all versions for `DELETE`.", &schema)
}

pub(super) fn paths() -> Json {
    let read = |id, summary| OperationBuilder::new(Scope::Read, id, "workflows", summary);
    let manage = |id, summary| OperationBuilder::new(Scope::Manage, id, "workflows", summary);
    let list = read("listWorkflows", "List the latest version of every workflow, ordered by name")
        .parameters([
            in_query(
                "after",
                "Only names that sort after this one: `next` of the previous page.",
                &json!({ "type": "string" }),
            ),
            in_query(
                "limit",
                "The maximum number of workflows in the page.",
                &json!({ "type": "integer", "minimum": 1, "maximum": 1000, "default": 100 }),
            ),
        ])
        .response(200, "A page of workflows.", json_content("Workflows"));
    let register = with_register_responses(
        manage("registerWorkflow", "Register a workflow under the name in its document").body(json!({
            "application/json": { "schema": reference("Registered"), "example": example_document() },
            "application/yaml": { "schema": reference("Registered"), "example": example_document() },
        })),
    );
    let put = with_register_responses(
        manage("putWorkflow", "Register a workflow under this name")
            .description("The document must have this name or no name.")
            .parameters([name_parameter()])
            .body(json!({
                "application/json": { "schema": reference("AnyDocument"), "example": example_document() },
                "application/yaml": { "schema": reference("AnyDocument"), "example": example_document() },
            })),
    );
    let get = read("getWorkflow", "Get a workflow with its document")
        .parameters([name_parameter(), version_parameter()])
        .response(200, "The workflow.", json_content("Workflow"))
        .error_response(404, NOT_FOUND);
    let delete = manage("deleteWorkflow", "Delete a workflow, or one version of it")
        .description("Runs that have already started continue.")
        .parameters([name_parameter(), version_parameter()])
        .empty_response(204, "The workflow or version was deleted.")
        .error_response(404, NOT_FOUND)
        .error_response(409, ROLLED_OUT);
    let versions = read("listVersions", "List the versions of a workflow, oldest first")
        .parameters([name_parameter()])
        .response(200, "The versions.", json_content("Versions"))
        .error_response(404, NOT_FOUND);
    let schema = read("getInputSchema", "Get the JSON Schema of a workflow's inputs and outputs")
        .description("The declared inputs, or else one object of inputs for each node. Declared outputs are under `$defs`.")
        .parameters([name_parameter(), version_parameter()])
        .response(200, "The schema, draft 2020-12.", json_content("InputSchema"))
        .error_response(404, NOT_FOUND);
    let graph = read("getGraph", "Render a workflow as an SVG diagram")
        .description("Up to 500 nodes and 2000 connections.")
        .parameters([name_parameter(), version_parameter()])
        .response(200, "The diagram.", json!({ "image/svg+xml": { "schema": { "type": "string" } } }))
        .error_response(404, NOT_FOUND);
    let validate = manage("validateWorkflow", "Check a document without registering it")
        .body(json!({
            "application/json": { "schema": {}, "example": example_document() },
            "application/yaml": { "schema": {}, "example": example_document() },
        }))
        .response(200, "The result, also for an invalid document.", json_content("Validation"));
    json!({
        "/validate": { "post": Json::from(validate) },
        "/workflows": { "get": Json::from(list), "post": Json::from(register) },
        "/workflows/{name}": { "get": Json::from(get), "put": Json::from(put), "delete": Json::from(delete) },
        "/workflows/{name}/versions": { "get": Json::from(versions) },
        "/workflows/{name}/schema": { "get": Json::from(schema) },
        "/workflows/{name}/graph": { "get": Json::from(graph) },
    })
}

/// Adds the responses of the operations that register a workflow.
fn with_register_responses(operation: OperationBuilder) -> OperationBuilder {
    let location = json!({
        "description": "The URL of the new version.", "schema": { "type": "string", "examples": ["/workflows/add?version=2"] },
    });
    let operation = operation
        .response(
            200,
            "The document equals the latest version; nothing was changed.",
            json_content("Workflow"),
        )
        .response(201, "A new version was created.", json_content("Workflow"))
        .header(201, "Location", true, location)
        .error_response(409, ROLLED_OUT)
        .error_response(
            429,
            "Too many requests, or there are 10 000 workflows already (then `retry` is `never`).",
        );
    let next = ["getWorkflow", "listVersions", "getInputSchema", "deleteWorkflow"];
    next.into_iter()
        .fold(operation, |operation, next| operation.link(201, next, "name", "$response.body#/name"))
}

pub(super) fn schemas() -> Json {
    let summary = json!({
        "name": reference("Name"),
        "version": { "type": "integer", "minimum": 1 },
        "registered": time("When the version was registered."),
        "nodes": count("The number of nodes."),
        "connections": count("The number of connections."),
        "fingerprint": {
            "type": "string", "pattern": "^[0-9a-f]{32}$", "description": "A hash that is equal for equivalent documents.",
        },
    });
    let mut details = summary.clone();
    details["document"] = reference("Document");
    details["warnings"] = json!({ "type": "array", "items": { "type": "string" } });
    json!({
        "Registered": {
            "description": "A document with a name under which it can be registered.",
            "anyOf": [
                { "allOf": [reference("Document"), { "required": ["name"], "properties": { "name": reference("Name") } }] },
                reference("SDKDocument"),
            ],
        },
        "Validation": object("The errors and warnings of a document.", &json!({
            "valid": { "type": "boolean", "description": "Whether there are no errors." },
            "issues": { "type": "array", "items": reference("Issue") },
        }), &[]),
        "Version": object("A version of a workflow.", &summary, &[]),
        "Workflow": object("A version of a workflow with its document.", &details, &[]),
        "Versions": object("The versions of a workflow.", &json!({
            "versions": { "type": "array", "items": reference("Version") },
        }), &[]),
        "Workflows": object("A page of workflows.", &json!({
            "workflows": { "type": "array", "items": reference("Version") },
            "next": { "type": ["string", "null"], "description": "The value of `after` for the next page; null on the last page." },
        }), &[]),
        "InputSchema": object("The JSON Schema of a run's inputs.", &json!({
            "$schema": { "const": "https://json-schema.org/draft/2020-12/schema" },
            "title": { "type": "string" },
            "type": { "const": "object" },
            "properties": { "type": "object" },
            "required": { "type": "array", "items": { "type": "string" } },
            "additionalProperties": { "const": false, "description": "Present if the document declares its inputs." },
            "$defs": object("Present if the document declares its outputs.", &json!({
                "outputs": { "type": "object", "description": "The JSON Schema of the `outputs` of a completed run." },
            }), &[]),
        }), &["additionalProperties", "$defs"]),
    })
}
