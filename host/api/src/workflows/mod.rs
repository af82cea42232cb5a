//! Handlers that register, list, show and delete workflows.

mod graph;
mod layout;
mod response;
mod source;
mod trial;
mod validate;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use futures_util::FutureExt;
use kailash_core::{
    Error, Text,
    format::{Syntax, write},
    workflow::{Dialect, Document},
};
use kailash_host_base::keys::Scope::{self, Manage, Read};
use kailash_host_runs::workflows::Version;
use kailash_nodes::pipeline::{self, Includes};
use kailash_runtime::task;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use self::response::{VersionList, returns_input_schema};
pub use self::response::{VersionSummary, WorkflowPage, WorkflowResponse};
pub(crate) use self::trial::TRIAL_PATH;
pub use self::trial::{TrialNode, TrialReport, TrialRequest, TrialRunner};
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::{Operation, ROLLED_OUT, example_document, reference, workflow_in_path},
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    rollouts::sets::{may_start_rollout, started_response},
    route::{Route, Topic},
    run_response::json_response,
    state::App,
};

pub(crate) const TOPIC: Topic = Topic {
    name: "workflows",
    description: "Registered workflows and their versions.",
    routes: &[routes, graph::routes, layout::routes, source::routes, validate::routes, trial::routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/workflows", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listWorkflows", "List the latest version of every workflow, ordered by name")
                .query::<ListWorkflowsQuery>()
                .returns::<WorkflowPage>(200, "A page of workflows.")
        }),
        Route::post("/workflows", register).access(Manage, ByWorkflow).describe(|api| {
            api.named("registerWorkflow", "Register a workflow under the name in its document")
                .with(takes_named_document)
                .with(registers)
        }),
        Route::get("/workflows/{name}", get).access(Read, ByWorkflow).describe(|api| {
            api.named("getWorkflow", "Get a workflow with its document")
                .with(selects_version)
                .returns::<WorkflowResponse>(200, "The workflow.")
        }),
        Route::put("/workflows/{name}", put).access(Manage, ByWorkflow).describe(|api| {
            api.named("putWorkflow", "Register a workflow under this name")
                .description("The document must have this name or no name.")
                .with(workflow_in_path)
                .with(|api| takes_document(api, reference("AnyDocument")))
                .with(registers)
        }),
        Route::delete("/workflows/{name}", delete).access(Manage, ByWorkflow).describe(|api| {
            api.named("deleteWorkflow", "Delete a workflow, or one version of it")
                .description("Runs that have already started continue.")
                .with(selects_version)
                .returns_empty(204, "The workflow or version was deleted.")
                .error(409, ROLLED_OUT)
        }),
        Route::get("/workflows/{name}/versions", versions).access(Read, ByWorkflow).describe(|api| {
            api.named("listVersions", "List the versions of a workflow, oldest first")
                .with(workflow_in_path)
                .returns::<VersionList>(200, "The versions.")
                .error(404, "There is no such workflow.")
        }),
        Route::get("/workflows/{name}/schema", schema).access(Read, ByWorkflow).describe(|api| {
            api.named("getInputSchema", "Get the JSON Schema of a workflow's inputs and outputs")
                .description(
                    "The declared inputs, or else one object of inputs for each node. Declared outputs are \
                     under `$defs`.",
                )
                .with(selects_version)
                .with(returns_input_schema)
        }),
    ]
}

fn selects_version(api: Operation) -> Operation {
    api.with(workflow_in_path).query::<VersionQuery>().error(404, "There is no such workflow or version.")
}

fn takes_document(api: Operation, schema: Json) -> Operation {
    api.body_as("application/json", schema.clone())
        .body_as("application/yaml", schema)
        .example(&example_document())
}

fn takes_named_document(mut api: Operation) -> Operation {
    let named = json!({ "required": ["name"], "properties": { "name": reference("Name") } });
    let schema = json!({
        "description": "A document with a name under which it can be registered.",
        "anyOf": [{ "allOf": [reference("Document"), named] }, reference("SDKDocument")],
    });
    let schema = api.define("Registered", schema);
    takes_document(api, schema)
}

fn registers(api: Operation) -> Operation {
    let next = ["getWorkflow", "listVersions", "getInputSchema", "deleteWorkflow"];
    api.returns::<WorkflowResponse>(200, "The document equals the latest version; nothing was changed.")
        .returns::<WorkflowResponse>(201, "A new version was created.")
        .header(201, "Location", "The URL of the new version, such as `/workflows/add?version=2`.")
        .links(201, &next, "name", "$response.body#/name")
        .with(may_start_rollout)
        .error(409, ROLLED_OUT)
        .error(429, "Too many requests, or there are 10 000 workflows already (then `retry` is `never`).")
}

/// The query parameter that selects a workflow version.
#[derive(Clone, Copy, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct VersionQuery {
    /// The version. By default the latest, or all versions for `DELETE`.
    #[schemars(range(min = 1, max = u32::MAX))]
    version: Option<u32>,
}

/// The query parameters of `GET /workflows`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListWorkflowsQuery {
    /// Only names that sort after this one: `next` of the previous page.
    after: Option<String>,
    /// The maximum number of workflows in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_SIZE), extend("default" = DEFAULT_PAGE_SIZE))]
    limit: Option<usize>,
}

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 1000;

async fn list(
    caller: Caller,
    State(app): State<App>,
    params: Result<Query<ListWorkflowsQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let ListWorkflowsQuery { after, limit } = parse_query(params)?;
    let limit = page_limit(limit, DEFAULT_PAGE_SIZE, MAX_PAGE_SIZE)?;
    let workflows = &app.0.host.workflows;
    let is_after = |name: &Text| after.as_ref().is_none_or(|after| name.as_str() > after.as_str());
    let visible = workflows.names().into_iter().filter(|name| caller.can_see_workflow(name));
    let names: Vec<Text> = visible.filter(is_after).take(limit).collect();
    let mut summaries = Vec::with_capacity(names.len());
    for name in &names {
        // Skip a workflow that was deleted in the meantime.
        if let Ok(version) = workflows.newest(name) {
            summaries.push(VersionSummary::of(&version));
        }
    }
    let next = names.last().filter(|_| names.len() == limit).cloned();
    json_response(StatusCode::OK, &WorkflowPage { workflows: summaries, next })
}

async fn register(State(app): State<App>, content: RequestBody) -> Result<Response, Problem> {
    register_document(&app, parse_document(&content)?, &content).await
}

async fn put(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let mut document = parse_document(&content)?;
    if document.name.is_empty() {
        document.name = name.as_str().into();
    }
    if document.name != *name.as_str() {
        let message =
            format!("the document is named `{}`, which differs from the name in the path", document.name);
        return Err(Error::invalid("workflow.name", message).at("name").into());
    }
    register_document(&app, document, &content).await
}

/// Reads a workflow document, or translates a pipeline. That cannot use other pipelines: the caller's key may not be
/// allowed to see them.
fn parse_document(content: &RequestBody) -> Result<Document, Problem> {
    let (text, syntax) = content.document()?;
    Ok(task::compute_in_place(|| pipeline::read(text, syntax, &Includes::new()))?)
}

async fn register_document(
    app: &App,
    document: Document,
    content: &RequestBody,
) -> Result<Response, Problem> {
    let host = &app.0.host;
    let name = document.name.clone();
    let response = match host.sets.holding_document(&name) {
        Some((set, _)) => {
            match host.sets.deploy_document(&set, &name, write(&document, Dialect::Own)?).boxed().await? {
                Some(rollout) => started_response(rollout),
                None => registered_response(&host.workflows.newest(&name)?, false),
            }
        }
        None => {
            let (version, is_new) = host.workflows.register(host.workflows.build(document)?).await?;
            registered_response(&version, is_new)
        }
    };
    if let (text, Syntax::Yaml) = content.document()? {
        host.workflows.keep_source(&name, text.to_owned()).await;
    }
    response
}

fn registered_response(version: &Version, is_new: bool) -> Result<Response, Problem> {
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = json_response(status, &WorkflowResponse::of(version)?)?;
    let location = format!("/workflows/{}?version={}", version.workflow.name(), version.number);
    if let (true, Ok(location)) = (is_new, HeaderValue::try_from(location)) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

async fn get(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &WorkflowResponse::of(&find_version(&app, &name, parse_query(params)?)?)?)
}

async fn versions(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    let versions = app.0.host.workflows.versions(&name)?;
    let versions = versions.iter().map(VersionSummary::of).collect();
    json_response(StatusCode::OK, &VersionList { versions })
}

/// Returns the input schema. A key that executes gets only the inputs that it may set.
/// The schema of declared outputs is under `$defs`, where it has no effect on a client that validates inputs.
async fn schema(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let workflow = find_version(&app, &name, parse_query(params)?)?.workflow;
    let mut schema = match caller.input_rights().open_inputs(&workflow) {
        Some(open) if caller.allows(Scope::Execute) => open.schema(),
        _ => workflow.input_schema(),
    };
    if workflow.outputs().is_some() {
        schema["$defs"]["outputs"] = subschema(workflow.output_schema());
    }
    json_response(StatusCode::OK, &schema)
}

async fn delete(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<VersionQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    app.0.host.workflows.remove(&name, parse_query(params)?.version).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn find_version(app: &App, name: &str, params: VersionQuery) -> Result<Version, Problem> {
    let workflows = &app.0.host.workflows;
    Ok(match params.version {
        Some(version) => workflows.version(name, version)?,
        None => workflows.newest(name)?,
    })
}

/// Removes `$schema`, which only the root of a JSON Schema may have.
pub(crate) fn subschema(mut schema: Json) -> Json {
    if let Some(fields) = schema.as_object_mut() {
        fields.remove("$schema");
    }
    schema
}
