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
    audit::RunStarted,
    body::RequestBody,
    caller::{Caller, ExecuteAccess, ManageAccess, ReadAccess},
    execute::{ExecuteHeaders, accepted_response, submit_key},
    path::PathParams,
    problem::Problem,
    run_response::{REDACTED_MESSAGE, json_response, mark_replayed},
    state::App,
    workflows::parse_query,
};
use crate::host::{functions::FunctionDeployment, runs::Submitter};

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

/// `GET /functions`
pub(super) async fn list(_: ReadAccess, State(app): State<App>) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "functions": app.0.host.functions.list().await? }))
}

/// `GET /functions/{name}`
pub(super) async fn get(
    _: ReadAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &app.0.host.functions.get(&name).await?)
}

/// `PUT /functions/{name}`
pub(super) async fn deploy(
    _: ManageAccess,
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

/// `DELETE /functions/{name}`
pub(super) async fn remove(
    _: ManageAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<StatusCode, Problem> {
    app.0.host.functions.remove(&name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// `POST /functions/{name}/invoke`
pub(super) async fn invoke(
    ExecuteAccess { 0: caller }: ExecuteAccess,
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

/// `POST /functions/{name}/warm`
pub(super) async fn warm(
    _: ExecuteAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &json!({ "hosts": app.0.host.functions.warm(&name).await? }))
}

/// `GET /functions/{name}/logs`
pub(super) async fn logs(
    ReadAccess { 0: caller }: ReadAccess,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    let mut lines = app.0.host.functions.logs(&name).await?;
    if !caller.can_see_outputs() {
        lines.iter_mut().for_each(|line| REDACTED_MESSAGE.clone_into(&mut line.text));
    }
    json_response(StatusCode::OK, &json!({ "lines": lines }))
}
