//! The handler that returns the text of a workflow for an editor.

use axum::{extract::State, http::StatusCode, response::Response};
use kailash_core::{
    Text,
    format::{Syntax, document_of, value_to_text, write},
    to_ordered_value,
    workflow::Dialect,
};
use kailash_host_base::keys::Scope::Manage;
use kailash_host_runs::workflows::without_mark;
use schemars::JsonSchema;
use serde::Serialize;

use super::response::masked_document;
use crate::{
    access::Visibility::ByWorkflow, openapi::workflow_in_path, path::PathParams, problem::Problem,
    route::Route, run_response::json_response, state::App,
};

const DESCRIPTION: &str = "\
The host keeps the text of a document that was sent as YAML and has no literal secret. Otherwise it generates one, \
with the secrets masked.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/workflows/{name}/source", source).access(Manage, ByWorkflow).describe(|api| {
        api.named("getWorkflowSource", "Get the newest version of a workflow as YAML")
            .description(DESCRIPTION)
            .with(workflow_in_path)
            .returns::<WorkflowSource>(200, "The text.")
            .error(404, "There is no such workflow.")
    })]
}

/// The text of a workflow.
#[derive(Serialize, JsonSchema)]
struct WorkflowSource {
    /// The document in YAML.
    text: String,
    /// Whether this is the text that was sent, with its comments.
    original: bool,
    /// The version.
    version: u32,
    /// The set that holds the workflow, if one does.
    set: Option<Text>,
}

async fn source(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let host = &app.0.host;
    let newest = host.workflows.newest(&name)?;
    // The registered document of a set also has the values of its vars.
    let (set, document) = match host.sets.holding_document(&name) {
        Some((set, document)) => (Some(set), document_of(&document)?),
        None => (None, without_mark(newest.workflow.document())),
    };
    let original = host.workflows.source(&name, write(&document, Dialect::Own)?).await;
    // Reading the masked document again would refuse its masks.
    let written = || value_to_text(&to_ordered_value(&masked_document(&document)?)?, Syntax::Yaml);
    let is_original = original.is_some();
    let text = original.map_or_else(written, Ok)?;
    json_response(
        StatusCode::OK,
        &WorkflowSource { text, original: is_original, version: newest.number, set },
    )
}
