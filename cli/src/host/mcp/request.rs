//! Executes a tool call as requests to the host.

use std::time::Duration;

use kailash_core::{exec::RetryDelays, validate::Issue};
use reqwest::{Method, RequestBuilder, header::CONTENT_TYPE};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use tokio::time::Instant;

use super::{
    fleet,
    parameter::{self, ToolArguments},
    tools::{ToolAction, ToolSpec},
};
use crate::client::remote::{ClientError, HostClient, encode_segment};

/// The time limits of a function call, just above a host's default maximum, and of any other request.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(930);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(45);

const DEFAULT_WAIT: Duration = Duration::from_secs(30);
/// The delays between requests for the status of a run.
const POLL_DELAYS: RetryDelays = RetryDelays::from_millis(5, 500);

/// A failed call, as an object with at least `code` and `detail`.
pub(super) struct ToolFailure(pub(super) Json);

impl From<Box<Issue>> for ToolFailure {
    fn from(issue: Box<Issue>) -> Self {
        Self(json!({ "code": issue.code, "detail": issue.message, "hint": issue.hint }))
    }
}

impl From<ClientError> for ToolFailure {
    fn from(error: ClientError) -> Self {
        error.issue.into()
    }
}

/// Calls `tool` and returns its answer.
pub(super) async fn call(
    client: &HostClient,
    tool: &ToolSpec,
    mut arguments: ToolArguments,
) -> Result<Json, ToolFailure> {
    parameter::check(tool.parameters, &mut arguments)?;
    let request = match tool.action {
        ToolAction::Get(path) => {
            let request = start(client, Method::GET, &fill_path(path, &mut arguments))?;
            let query: Vec<_> = arguments.iter().map(|(name, value)| (name, plain_text(value))).collect();
            request.query(&query)
        }
        ToolAction::Control(path) | ToolAction::Interrupt(path) => {
            start(client, Method::POST, &fill_path(path, &mut arguments))?
        }
        ToolAction::Validate => {
            let text = arguments.get("document").map(plain_text).unwrap_or_default();
            let is_json = text.trim_start().starts_with('{');
            let media_type = if is_json { "application/json" } else { "application/yaml" };
            start(client, Method::POST, "validate")?.header(CONTENT_TYPE, media_type).body(text)
        }
        ToolAction::Invoke => {
            let request = start(client, Method::POST, &fill_path("functions/{name}/invoke", &mut arguments))?;
            request.timeout(CALL_TIMEOUT).json(&arguments.remove("input").unwrap_or_else(|| json!([])))
        }
        ToolAction::Logs => {
            let mut log: Json = get(client, &fill_path("functions/{name}/logs", &mut arguments)).await?;
            // A shortened answer keeps the start of a list.
            if let Some(lines) = log.get_mut("lines").and_then(Json::as_array_mut) {
                lines.reverse();
            }
            return Ok(log);
        }
        ToolAction::Run => return run_workflow(client, arguments).await,
        ToolAction::ClusterHealth => return fleet::cluster_health(client, &arguments).await,
        ToolAction::Capabilities => return fleet::capabilities(client).await,
        ToolAction::HealthCheck => return fleet::health_check(client, &arguments).await,
    };
    send(client, request).await
}

/// Submits the run and then polls it, so that the caller gets its id however long it takes.
async fn run_workflow(client: &HostClient, mut arguments: ToolArguments) -> Result<Json, ToolFailure> {
    let wait = arguments.remove("wait_seconds").and_then(|seconds| seconds.as_f64());
    let deadline = Instant::now() + wait.map_or(DEFAULT_WAIT, Duration::from_secs_f64);
    let mut request = start(client, Method::POST, &fill_path("workflows/{name}/execute", &mut arguments))?;
    if let Some(key) = arguments.remove("idempotency_key") {
        // A header cannot hold every text.
        request = request.header("idempotency-key", encode_segment(&plain_text(&key)));
    }
    arguments.insert("mode".to_owned(), "async".into());
    let accepted = send(client, request.json(&arguments)).await?;
    let path = format!("runs/{}", encode_segment(&plain_text(&accepted["run_id"])));
    let mut delays = POLL_DELAYS;
    loop {
        let run: Json = match get(client, &path).await {
            Ok(run) => run,
            // The run has started. To report a failure would invite a second one.
            Err(ToolFailure(problem)) => return Ok(with_member(accepted, "wait_error", problem)),
        };
        if run["status"] == "failed" {
            let run = with_member(run, "code", "mcp.run_failed".into());
            return Err(ToolFailure(with_member(run, "detail", "the run failed; see `errors`".into())));
        }
        if !matches!(run["status"].as_str(), Some("pending" | "running")) || Instant::now() >= deadline {
            return Ok(run);
        }
        tokio::time::sleep_until(deadline.min(Instant::now() + delays.next_delay())).await;
    }
}

/// Reads `path`.
pub(super) async fn get<T: DeserializeOwned>(client: &HostClient, path: &str) -> Result<T, ToolFailure> {
    let answer = send(client, start(client, Method::GET, path)?).await?;
    serde_json::from_value(answer)
        .map_err(|error| ClientError::not_a_host(client.url(), &error.to_string()).into())
}

fn start(client: &HostClient, method: Method, path: &str) -> Result<RequestBuilder, ClientError> {
    Ok(client.request(method, path, "application/json")?.timeout(REQUEST_TIMEOUT))
}

/// Sends `request`. Unlike [`HostClient::execute`], this keeps all members of a problem, such as its `issues`.
async fn send(client: &HostClient, request: RequestBuilder) -> Result<Json, ToolFailure> {
    let response = request.send().await.map_err(|error| ClientError::unreachable(client.url(), &error))?;
    let status = response.status();
    let body = client.read_body(response).await?;
    let parsed = crate::client::remote::parse_response::<Json>(&body);
    if status.is_success() {
        return parsed.map_err(|error| ClientError::not_a_host(client.url(), &error.to_string()).into());
    }
    let error = ClientError::from_response(client.url(), status, &body);
    Err(match parsed {
        Ok(problem) if problem["code"] == error.issue.code.as_str() => {
            ToolFailure(with_member(problem, "hint", json!(error.issue.hint)))
        }
        _ => error.into(),
    })
}

fn with_member(mut object: Json, name: &str, value: Json) -> Json {
    if let Some(members) = object.as_object_mut() {
        members.insert(name.to_owned(), value);
    }
    object
}

/// Replaces each segment `{name}` of `template` with the encoded argument, which it removes from `arguments`.
fn fill_path(template: &str, arguments: &mut ToolArguments) -> String {
    let segments = template.split('/').map(|segment| {
        let name = segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        let argument = name.and_then(|name| arguments.remove(name));
        argument.map_or_else(|| segment.to_owned(), |argument| encode_segment(&plain_text(&argument)))
    });
    segments.collect::<Vec<_>>().join("/")
}

/// Returns a text without quotes, a whole number without a fraction, and any other value as JSON.
fn plain_text(value: &Json) -> String {
    match (value.as_str(), value.as_f64()) {
        (Some(text), _) => text.to_owned(),
        (_, Some(number)) => number.to_string(),
        _ => value.to_string(),
    }
}
