//! Handlers that deploy, list, call and remove functions.

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use futures_util::FutureExt;
use kailash_core::{Map, Value};
use serde::Deserialize;
use serde_json::json;

use super::{
    access::Visibility::WholeHost,
    audit::{Audit, RunStarted},
    body::RequestBody,
    caller::Caller,
    path::{PathParams, parse_query},
    problem::Problem,
    route::{Route, Topic},
    run_response::{REDACTED_MESSAGE, json_response, mark_replayed},
    state::App,
    submit::{ExecuteHeaders, accepted_response, submit_key},
};
use crate::host::{
    functions::FunctionDeployment,
    keys::Scope::{Execute, Manage, Read},
    runs::Submitter,
};

pub(super) const TOPIC: Topic = Topic {
    name: "functions",
    description: "WebAssembly and Python functions that hosts serve by name.",
    routes: &[routes],
};

fn routes() -> Vec<Route> {
    vec![
        Route::get("/functions", list).access(Read, WholeHost),
        Route::get("/functions/{name}", get).access(Read, WholeHost),
        Route::put("/functions/{name}", deploy).access(Manage, WholeHost),
        Route::delete("/functions/{name}", remove).access(Manage, WholeHost),
        Route::post("/functions/{name}/invoke", invoke).access(Execute, WholeHost).audit(Audit::Activity),
        Route::post("/functions/{name}/warm", warm).access(Execute, WholeHost).audit(Audit::Activity),
        Route::get("/functions/{name}/logs", logs).access(Read, WholeHost),
    ]
}

/// The query parameters of `POST /functions/{name}/invoke`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct InvokeQuery {
    #[serde(default)]
    mode: InvokeMode,
}

#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum InvokeMode {
    /// Respond with the result.
    #[default]
    Sync,
    /// Respond when the call is in the journal, as a run.
    Async,
}

async fn list(State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "functions": app.0.host.functions.list().await? }))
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
    json_response(StatusCode::ACCEPTED, &json!({ "name": name, "version": version, "rollout": rollout }))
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
    let key = caller.key.clone();
    let address = Some(caller.connection.address());
    let submitter = Submitter { key, address, route: "POST /functions/{name}/invoke".into() };
    let submitted = app.0.host.runs.submit_as(request, submitter).await?;
    let is_replay = submitted.repeated;
    let mut response = accepted_response(app, submitted).await?;
    if is_replay {
        return Ok(mark_replayed(response));
    }
    response.extensions_mut().insert(RunStarted);
    Ok(response)
}

async fn warm(State(app): State<App>, PathParams(name): PathParams<String>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "hosts": app.0.host.functions.warm(&name).await? }))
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
    json_response(StatusCode::OK, &json!({ "lines": lines }))
}
