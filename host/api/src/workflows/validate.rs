//! The handler that checks a document without registering it.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::Response,
};
use kailash_core::{
    Text,
    expr::UNKNOWN_NAME,
    format::locate,
    subflow,
    validate::{Issue, Severity},
};
use kailash_host_base::keys::Scope::Manage;
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{layout::GraphLayout, takes_document};
use crate::{
    access::Visibility::WholeHost, audit::Audit, body::RequestBody, draft::read_draft, path::parse_query,
    problem::Problem, route::Route, run_response::json_response, state::App,
};

/// Finding a line reads the text again.
const MAX_LOCATED_ISSUES: usize = 50;

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/validate", validate).access(Manage, WholeHost).audit(Audit::Activity).describe(
        |api| {
            api.named("validateWorkflow", "Check a document without registering it")
                .query::<ValidationQuery>()
                .with(|api| takes_document(api, json!({})))
                .returns::<ValidationResponse>(200, "The result, also for an invalid document.")
        },
    )]
}

/// The query parameters of `POST /validate`.
#[derive(Debug, Deserialize, JsonSchema)]
struct ValidationQuery {
    /// The name of a document without one. If a set holds it, the document gets the vars of that set.
    #[serde(default)]
    name: Text,
    /// Whether to add what an editor needs: `lines`, `layout` and `name`. An unknown name in an expression is then an
    /// error.
    #[serde(default)]
    editor: bool,
}

/// The errors and warnings of a document.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "Validation")]
struct ValidationResponse {
    /// Whether there are no errors.
    valid: bool,
    issues: Vec<Issue>,
    /// The line of each of the first 50 issues, from 1, or null.
    #[serde(skip_serializing_if = "Option::is_none")]
    lines: Option<Vec<Option<usize>>>,
    /// The diagram, if the text can be read and is not too large for one.
    #[serde(skip_serializing_if = "Option::is_none")]
    layout: Option<GraphLayout>,
    /// The name of the workflow, if the text can be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<Text>,
}

async fn validate(
    State(app): State<App>,
    params: Result<Query<ValidationQuery>, QueryRejection>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let ValidationQuery { name, editor } = parse_query(params)?;
    let (text, syntax) = content.document()?;
    let document = read_draft(&app, text, syntax, name);
    let drawn = document.as_ref().ok().filter(|_| editor);
    let name = drawn.map(|document| document.name.clone());
    let drawn = drawn.cloned();
    let built = document.and_then(|document| app.0.host.workflows.build(document));
    let layout = match (&drawn, &built) {
        // Issues and trials name the nodes inside a sub-flow.
        (Some(document), Ok(workflow)) if subflow::is_used_in(document, app.0.host.workflows.registry()) => {
            GraphLayout::of(&app, workflow.document()).await.ok()
        }
        (Some(document), _) => GraphLayout::of(&app, document).await.ok(),
        (None, _) => None,
    };
    let mut valid = built.is_ok();
    let mut issues = built.map_or_else(|issues| issues.0, |workflow| workflow.warnings().to_vec());

    // The editor judges as `kailash validate` does. Only a run tolerates such a name, because it may never reach it.
    for issue in issues.iter_mut().filter(|issue| editor && issue.code == UNKNOWN_NAME) {
        issue.severity = Severity::Error;
        valid = false;
    }

    let line = |issue: &Issue| Some(locate(text, syntax, issue.place.as_deref()?)?.line);
    let lines =
        editor.then(|| task::compute_in_place(|| issues.iter().take(MAX_LOCATED_ISSUES).map(line).collect()));
    json_response(StatusCode::OK, &ValidationResponse { valid, issues, lines, layout, name })
}
