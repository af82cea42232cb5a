//! The responses about registered workflows.

use kailash_core::{
    Error, Text,
    exec::Timestamp,
    format::write,
    secrets::mask_json,
    workflow::{Dialect, Document},
};
use kailash_host_runs::workflows::Version;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{
    openapi::{Operation, workflow_name},
    problem::Problem,
};

/// A page of workflows.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Workflows")]
pub struct WorkflowPage {
    /// Ordered by name.
    pub workflows: Vec<VersionSummary>,
    /// The value of `after` for the next page; null on the last page.
    pub next: Option<Text>,
}

/// The versions of a workflow.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Versions")]
pub(super) struct VersionList {
    pub(super) versions: Vec<VersionSummary>,
}

/// A version of a workflow.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Version")]
pub struct VersionSummary {
    /// The name.
    #[schemars(schema_with = "workflow_name")]
    pub name: Text,
    /// The number of the version.
    #[schemars(range(min = 1))]
    pub version: u32,
    /// The `description` of the document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// When the version was registered.
    pub registered: Timestamp,
    /// The number of nodes.
    pub nodes: usize,
    /// The number of connections.
    connections: usize,
    /// A hash that is equal for equivalent documents.
    #[schemars(pattern("^[0-9a-f]{32}$"))]
    fingerprint: String,
}

impl VersionSummary {
    pub(super) fn of(version: &Version) -> Self {
        let workflow = &version.workflow;
        Self {
            name: workflow.name().clone(),
            version: version.number,
            description: workflow.document().note("description").map(str::to_owned),
            registered: version.registered,
            nodes: workflow.nodes().len(),
            connections: workflow.edges().len(),
            fingerprint: format!("{:032x}", workflow.fingerprint()),
        }
    }
}

/// A version of a workflow with its document.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "Workflow")]
pub struct WorkflowResponse {
    /// The version.
    #[serde(flatten)]
    pub summary: VersionSummary,
    /// The document, with its secrets masked.
    #[schemars(extend("$ref" = "#/components/schemas/Document"))]
    pub document: Json,
    /// What is suspicious in the document.
    pub warnings: Vec<String>,
}

impl WorkflowResponse {
    pub(super) fn of(version: &Version) -> Result<Self, Problem> {
        let document = masked_document(version.workflow.document())?;
        let warnings = version.workflow.warnings().iter().map(|warning| warning.message.clone()).collect();
        Ok(Self { summary: VersionSummary::of(version), document, warnings })
    }
}

pub(super) fn masked_document(document: &Document) -> Result<Json, Error> {
    let document = write(document, Dialect::Own)?;
    let mut document = serde_json::to_value(&document).map_err(|error| Error::internal(error.to_string()))?;
    mask_json(&mut document);
    Ok(document)
}

/// Describes a response that is itself a JSON Schema.
pub(super) fn returns_input_schema(mut api: Operation) -> Operation {
    let outputs =
        json!({ "type": "object", "description": "The JSON Schema of the `outputs` of a completed run." });
    let schema = json!({
        "type": "object", "description": "The JSON Schema of a run's inputs.",
        "required": ["$schema", "title", "type", "properties", "required"],
        "properties": {
            "$schema": { "const": "https://json-schema.org/draft/2020-12/schema" },
            "title": { "type": "string" },
            "type": { "const": "object" },
            "properties": { "type": "object" },
            "required": { "type": "array", "items": { "type": "string" } },
            "additionalProperties": { "const": false, "description": "Present if the document declares its inputs." },
            "$defs": {
                "type": "object", "description": "Present if the document declares its outputs.",
                "required": ["outputs"], "properties": { "outputs": outputs },
            },
        },
    });
    let schema = api.define("InputSchema", schema);
    api.returns_as(200, "The schema, draft 2020-12.", "application/json", schema)
}
