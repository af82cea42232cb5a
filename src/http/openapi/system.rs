//! OpenAPI operations and schemas for health, readiness, metrics and security findings.

use serde_json::{Value as Json, json};

use super::{
    operation::{OperationBuilder, json_content, object},
    schemas::count,
};
use crate::host::keys::Scope;

pub(super) fn paths() -> Json {
    let health =
        OperationBuilder::unauthenticated("health", "system", "Check that the host is alive").always_served();
    let ready = OperationBuilder::unauthenticated("ready", "system", "Check that the host accepts runs")
        .always_served();
    let metrics = OperationBuilder::new(Scope::Read, "metrics", "system", "Get the host's metrics");
    let security =
        OperationBuilder::new(Scope::Read, "security", "system", "List the host's security findings");
    let openapi = OperationBuilder::unauthenticated("openapi", "system", "Get this OpenAPI document");
    json!({
        "/health": { "get": Json::from(health.response(200, "The host is alive.", json_content("Health"))) },
        "/ready": {
            "get": Json::from(
                ready
                    .response(200, "The host accepts runs.", json_content("Readiness"))
                    .response(503, "The host is shutting down, or runs are blocked because the journal cannot be written.", json_content("Readiness"))
                    .header(503, "Retry-After", false, super::operation::retry_after()),
            ),
        },
        "/metrics": {
            "get": Json::from(metrics.response(200, "The metrics.", json!({
                "application/openmetrics-text": { "schema": { "type": "string" } },
            }))),
        },
        "/security": { "get": Json::from(security.response(200, "The findings, warnings first.", json_content("Security"))) },
        "/openapi.json": {
            "get": Json::from(openapi.response(200, "The document, OpenAPI 3.1.", json!({
                "application/json": { "schema": { "type": "object", "required": ["openapi", "info", "paths"] } },
            }))),
        },
    })
}

pub(super) fn schemas() -> Json {
    json!({
        "Health": object("The response of a live host.", &json!({
            "status": { "const": "healthy" },
            "version": { "type": "string", "description": "The release of the host." },
        }), &[]),
        "Security": object("The security findings of a host.", &json!({
            "findings": { "type": "array", "items": object("", &json!({
                "code": { "type": "string", "description": "A stable, machine-readable code.", "examples": ["http.plain"] },
                "warning": { "type": "boolean", "description": "Whether the finding requires action." },
                "message": { "type": "string" },
                "hint": { "type": "string", "description": "How to fix the finding." },
            }), &[]) },
        }), &[]),
        "Readiness": object("Whether a host accepts runs.", &json!({
            "status": {
                "enum": ["ready", "stopping", "waits_for_room"],
                "description": "`waits_for_room`: runs are blocked because the journal cannot be written, usually because its disk is full.",
            },
            "running": count("The number of running runs."),
            "pending": count("The number of queued runs."),
            "suspended": count("The number of runs that wait for a timer or a signal."),
            "unusable_files": count("The number of files that the host skipped, if any. `GET /security` lists them."),
            "quorum": { "type": "boolean", "description": "Whether the host reaches a majority, if it is in a cluster." },
        }), &["unusable_files", "quorum"]),
    })
}
