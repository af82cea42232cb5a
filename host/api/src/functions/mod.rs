//! Handlers that deploy, list, call and remove functions.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use futures_util::FutureExt;
use kailash_core::{Map, Text, Value};
use kailash_host_base::keys::Scope::{Execute, Manage, Read};
use kailash_host_fleet::functions::{FunctionCall, FunctionDeployment, FunctionInfo, FunctionLogLine};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    access::Visibility::WholeHost,
    audit::{Audit, RunStarted},
    body::RequestBody,
    caller::Caller,
    openapi::Operation,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::{REDACTED_MESSAGE, RunResponse, json_response, mark_replayed},
    state::App,
    submit::{ExecuteHeaders, accepted_response, submit_key},
};

pub(crate) const TOPIC: Topic = Topic {
    name: "functions",
    description: "WebAssembly and Python functions that hosts serve by name.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/functions", list).access(Read, WholeHost).describe(|api| {
            api.named("listFunctions", "List the functions")
                .returns::<FunctionList<FunctionInfo>>(200, "The functions.")
        }),
        Route::get("/functions/{name}", get).access(Read, WholeHost).describe(|api| {
            api.named("getFunction", "Describe a function")
                .with(function_in_path)
                .returns::<FunctionInfo>(200, "The function.")
        }),
        Route::put("/functions/{name}", deploy).access(Manage, WholeHost).describe(|api| {
            api.named("deployFunction", "Start the rollout of a version of a function")
                .description(
                    "Upload the code as an artifact first. The hosts check it while they stage it, so \
                     follow the rollout.",
                )
                .with(function_in_path)
                .body::<FunctionDeployment>()
                .returns::<DeploymentResponse>(202, "The rollout has started.")
                .error(404, "No host has the artifact, or none matches the selector.")
                .error(409, "Another rollout of the function has not ended.")
        }),
        Route::delete("/functions/{name}", remove).access(Manage, WholeHost).describe(|api| {
            api.named("deleteFunction", "Remove a function from all hosts")
                .with(function_in_path)
                .returns_empty(204, "Its hosts stop serving it.")
                .error(409, "The function was changed at the same time.")
        }),
        Route::post("/functions/{name}/invoke", invoke)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| api.named("invokeFunction", "Call a function").with(describe_call)),
        Route::post("/functions/{name}/warm", warm)
            .access(Execute, WholeHost)
            .audit(Audit::Activity)
            .describe(|api| {
                api.named("warmFunction", "Prepare a function on its hosts, without calling it")
                    .with(function_in_path)
                    .returns::<WarmResponse>(200, "The function is warm.")
                    .error(504, "Loading took longer than `timeout_seconds`.")
            }),
        Route::get("/functions/{name}/logs", logs).access(Read, WholeHost).describe(|api| {
            api.named("getFunctionLogs", "Read the latest log lines of a function on its hosts")
                .with(function_in_path)
                .returns::<FunctionLogResponse>(200, "The lines.")
        }),
    ]
}

fn function_in_path(api: Operation) -> Operation {
    api.path::<String>("name", "The name of the function.").error(404, "There is no such function.")
}

fn describe_call(api: Operation) -> Operation {
    let arguments = json!({ "description": "A list of arguments, or an object of named arguments." });
    api.with(function_in_path)
        .description(
            "A host that does not serve the function forwards the call. With `mode=async`, the call is a \
             run, and `Idempotency-Key` applies.",
        )
        .query::<InvokeQuery>()
        .body_as("application/json", arguments)
        .body_as("application/octet-stream", json!({ "type": "string", "format": "binary" }))
        .returns::<FunctionCall>(200, "The function has returned.")
        .returns::<RunResponse<'_>>(202, "The run is in the journal. Its outputs will have `output`.")
        .error(409, "The idempotency key was used for another call.")
        .error(429, "The function has reached one of its limits.")
        .error(504, "The function did not return within `timeout_seconds`.")
}

/// The functions.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FunctionList<F> {
    /// Ordered by name.
    pub functions: Vec<F>,
}

/// The rollout that a deployment has started.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DeploymentResponse {
    /// The function.
    name: String,
    /// The version.
    pub version: Text,
    /// The path of the rollout.
    rollout: String,
}

/// The result of warming a function.
#[derive(Serialize, JsonSchema)]
struct WarmResponse {
    /// The hosts that are warm.
    hosts: Vec<Text>,
}

/// The latest log lines of a function.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FunctionLogResponse {
    /// Oldest first.
    pub lines: Vec<FunctionLogLine>,
}

/// The query parameters of `POST /functions/{name}/invoke`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct InvokeQuery {
    /// Whether to respond with the result, or with a run.
    #[schemars(extend("default" = "sync"))]
    #[serde(default)]
    mode: InvokeMode,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum InvokeMode {
    /// Respond with the result.
    #[default]
    Sync,
    /// Respond when the call is in the journal, as a run.
    Async,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &FunctionList { functions: app.0.host.functions.list().await? })
}

async fn get(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &app.0.host.functions.get(&name).await?)
}

async fn deploy(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let deployment = body.json::<FunctionDeployment>().map_err(hide_environment)?;
    let functions = &app.0.host.functions;
    let version = functions.deploy(&name, deployment).await?;
    let rollout = format!("/rollouts/function/{name}");
    json_response(StatusCode::ACCEPTED, &DeploymentResponse { name, version, rollout })
}

/// The parser's message quotes a value of the wrong type, which may be a secret.
fn hide_environment(problem: Problem) -> Problem {
    match problem.text("place").starts_with("spec.environment") {
        true => problem.with("detail", "the environment must be an object of strings"),
        false => problem,
    }
}

async fn remove(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<StatusCode, Problem> {
    app.0.host.functions.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn invoke(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    query: Result<Query<InvokeQuery>, QueryRejection>,
    (headers, run_headers): (HeaderMap, ExecuteHeaders),
    body: RequestBody,
) -> Result<Response, Problem> {
    let is_bytes = headers.get(header::CONTENT_TYPE).is_some_and(|media| media == "application/octet-stream");
    let input = if is_bytes { Value::bytes(body.bytes) } else { body.any_json()? };
    match parse_query(query)?.mode {
        InvokeMode::Sync => {
            let _permit = caller.key.as_deref().map(|key| app.0.host.runs.admit_call(key)).transpose()?;
            json_response(StatusCode::OK, &app.0.host.functions.invoke(&name, input).await?)
        }
        InvokeMode::Async => dispatch(&app, &caller, &name, input, run_headers).boxed().await,
    }
}

async fn dispatch(
    app: &App,
    caller: &Caller,
    name: &str,
    input: Value,
    ExecuteHeaders { key, parent }: ExecuteHeaders,
) -> Result<Response, Problem> {
    let mut request = app.0.host.functions.run_request(name, input.clone()).await?;
    let mut inputs = Map::new();
    inputs.insert("input", input);
    request.key = key.map(|key| submit_key(caller, &request.workflow, 0, &inputs, &key)).transpose()?;
    request.parent = parent;
    let submitted = app.0.host.runs.submit_as(request, caller.submitter()).await?;
    let is_replay = submitted.repeated;
    let mut response = accepted_response(app, submitted).await?;
    if is_replay {
        return Ok(mark_replayed(response));
    }
    response.extensions_mut().insert(RunStarted);
    Ok(response)
}

async fn warm(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &WarmResponse { hosts: app.0.host.functions.warm(&name).await? })
}

async fn logs(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let mut lines = app.0.host.functions.logs(&name).await?;
    if !caller.can_see_outputs() {
        lines.iter_mut().for_each(|line| REDACTED_MESSAGE.clone_into(&mut line.text));
    }
    json_response(StatusCode::OK, &FunctionLogResponse { lines })
}
