//! The handlers that list and reset the keys of a flow's node, and send it a test item.

use std::{cell::Cell, collections::BTreeMap};

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use kailash_core::{Error, Text, Value, exec::Timestamp, json::Lenient, node::KeyState};
use kailash_host_base::keys::Scope::{Manage, Read};
use kailash_runtime::KeyQuery;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    flow_in_path,
    tap::{check_may_tap, control_of},
};
use crate::{
    access::Visibility::ByWorkflow,
    body::RequestBody,
    caller::Caller,
    openapi::Operation,
    path::{PathParams, page_limit, parse_query},
    problem::Problem,
    route::Route,
    run_response::json_response,
    state::App,
};

const DEFAULT_PAGE_KEYS: usize = 100;
const MAX_PAGE_KEYS: usize = 1000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/flows/{name}/nodes/{node}/keys", list).access(Read, ByWorkflow).describe(|api| {
            api.named("listFlowKeys", "List the keys of a stateful node, with their states and timers")
                .description("It is refused for the API keys that may not tap the flow.")
                .with(node_in_path)
                .query::<KeyListQuery>()
                .returns::<FlowKeyList>(200, "A page of keys.")
        }),
        Route::delete("/flows/{name}/nodes/{node}/keys", reset_node).access(Manage, ByWorkflow).describe(
            |api| {
                api.named("resetFlowNode", "Delete the whole state of a node, which emits nothing for it")
                    .with(node_in_path)
                    .returns::<FlowReset>(200, "The deletion is on disk.")
            },
        ),
        Route::delete("/flows/{name}/nodes/{node}/keys/{key}", reset_key)
            .access(Manage, ByWorkflow)
            .describe(|api| {
                api.named("resetFlowKey", "Delete the state and the timers of one key")
                    .with(node_in_path)
                    .path::<String>("key", "The key as JSON, such as `\"press-1\"` with its quotes.")
                    .returns::<FlowReset>(200, "The deletion is on disk.")
            }),
        Route::post("/flows/{name}/nodes/{node}/items", inject).access(Manage, ByWorkflow).describe(|api| {
            api.named("injectFlowItem", "Send a test item to a node, as if it had come by a link")
                .with(node_in_path)
                .body::<InjectRequest>()
                .example(&json!({ "item": { "machine": "press-1", "celsius": 95 } }))
                .returns_empty(202, "The node takes it next. Until then it waits only in memory.")
        }),
    ]
}

fn node_in_path(api: Operation) -> Operation {
    api.with(flow_in_path)
        .path::<String>("node", "The id of the node.")
        .error(503, "The node does not run in the process of this host, or is busy.")
}

/// The query parameters of a listing.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct KeyListQuery {
    /// Only keys whose JSON contains this text.
    contains: Option<String>,
    /// `next` of the previous page.
    after: Option<String>,
    /// The maximum number of keys in the page.
    #[schemars(range(min = 1, max = MAX_PAGE_KEYS), extend("default" = DEFAULT_PAGE_KEYS))]
    limit: Option<usize>,
}

/// A page of the keys of a node.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(title = "FlowKeys")]
#[non_exhaustive]
pub struct FlowKeyList {
    /// Ordered by their JSON.
    pub keys: Vec<FlowKey>,
    /// The number of keys that match, on all pages.
    pub total: u64,
    /// The `after` of the next page, or null on the last.
    pub next: Option<String>,
    /// For a `StateMachine`, the number of all its keys in each state that has any.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub by_state: BTreeMap<Text, u64>,
}

/// A key of a stateful node.
#[derive(Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FlowKey {
    /// The key as JSON text, by which it is reset.
    pub key: String,
    /// Its state, masked and cut to about a kilobyte.
    pub state: Json,
    /// When its next timer is due, in the time of the items if they bring one.
    pub due: Option<Timestamp>,
}

impl From<KeyState> for FlowKey {
    fn from(found: KeyState) -> Self {
        let state = json!(Lenient(&found.state, &Cell::new(0)));
        Self { key: KeyQuery::text_of(&found.key), state, due: found.due }
    }
}

/// The result of a reset.
#[derive(Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct FlowReset {
    /// The number of keys that had a state.
    pub deleted: u64,
}

/// A test item.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "InjectedFlowItem")]
struct InjectRequest {
    /// The item.
    item: Value,
    /// The input at which the link ends, if the node has links at several.
    input: Option<String>,
}

async fn list(
    caller: Caller,
    State(app): State<App>,
    PathParams((name, node)): PathParams<(String, String)>,
    params: Result<Query<KeyListQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let KeyListQuery { contains, after, limit } = parse_query(params)?;
    let mut query = KeyQuery::default();
    query.contains = contains;
    query.after = after;
    query.limit = page_limit(limit, DEFAULT_PAGE_KEYS, MAX_PAGE_KEYS)?;

    let host = &app.0.host;
    check_may_tap(host, &caller, &name)?;
    let page = control_of(host, &name, &node)?.keys(&node, &query).await?;
    // Keys cannot be masked, because they are searched, and name the next page.
    if page.has_secret_keys {
        caller.require(Manage)?;
    }

    let keys = page.keys.into_iter().map(FlowKey::from).collect();
    json_response(
        StatusCode::OK,
        &FlowKeyList { keys, total: page.total, next: page.next, by_state: page.by_state },
    )
}

async fn reset_node(
    State(app): State<App>,
    PathParams((name, node)): PathParams<(String, String)>,
) -> Result<Response, Problem> {
    let deleted = control_of(&app.0.host, &name, &node)?.reset_state(&node, None).await?;
    json_response(StatusCode::OK, &FlowReset { deleted })
}

/// The key is part of the path, so that the audit log records it.
async fn reset_key(
    State(app): State<App>,
    PathParams((name, node, key)): PathParams<(String, String, String)>,
) -> Result<Response, Problem> {
    let control = control_of(&app.0.host, &name, &node)?;
    let key = Value::from_json(&key).map_err(|_| {
        Error::invalid("flow.inspect", "the key is not JSON").with_hint("put a text in double quotes")
    })?;

    let deleted = control.reset_state(&node, Some(&key)).await?;
    json_response(StatusCode::OK, &FlowReset { deleted })
}

async fn inject(
    State(app): State<App>,
    PathParams((name, node)): PathParams<(String, String)>,
    content: RequestBody,
) -> Result<Response, Problem> {
    let InjectRequest { item, input } = content.json()?;
    control_of(&app.0.host, &name, &node)?.inject(&node, input.as_deref(), item)?;
    Ok(StatusCode::ACCEPTED.into_response())
}
