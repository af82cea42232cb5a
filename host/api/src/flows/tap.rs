//! The handler that streams a sample of the items of a flow's node.

use std::time::Duration;

use axum::{
    extract::{Query, State, rejection::QueryRejection},
    response::{Response, sse::Event as SseEvent},
};
use futures_util::stream;
use kailash_core::{Text, Value, exec::Timestamp};
use kailash_host::lifecycle::Host;
use kailash_host_base::keys::Scope::Read;
use kailash_runtime::{FlowControl, TappedItem};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::sleep;

use super::{DeployedFlow, flow_in_path};
use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    events::{event_stream, returns_stream, sent_event_schema},
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    state::App,
    streams::StreamPermit,
};

/// The pause after each item. It bounds what a tap costs, because the node skips what finds no room.
const ITEM_INTERVAL: Duration = Duration::from_millis(50);

const DESCRIPTION: &str = "\
At most 20 items a second; the others are skipped. The stream ends with the node. It is refused for a key that hides \
outputs, and without the scope `manage` if the document declares its outputs.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/flows/{name}/tap", tap).access(Read, ByWorkflow).describe(|mut api| {
        let event = sent_event_schema(&json!(["item"]), &[api.response_schema::<FlowItem>()]);
        returns_stream(api, "SentFlowItem", event)
            .named("tapFlow", "Stream the items that a node of a flow emits")
            .description(DESCRIPTION)
            .with(flow_in_path)
            .query::<TapQuery>()
            .error(503, "The node does not run in the process of this host.")
    })]
}

/// An item that a node of a flow has emitted.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct FlowItem {
    /// The output by which it left.
    pub output: Text,
    /// When it left.
    pub at: Timestamp,
    /// Its value, masked and cut to about a kilobyte.
    pub value: Value,
    /// How many items were skipped since the one before.
    pub skipped: u64,
}

impl From<TappedItem> for FlowItem {
    fn from(item: TappedItem) -> Self {
        Self { output: item.output, at: item.at, value: item.value, skipped: item.skipped }
    }
}

/// The query parameters of `GET /flows/{name}/tap`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TapQuery {
    /// `NODE` for all its outputs, or `NODE.OUTPUT`.
    from: String,
    /// Whether to begin with the last few items that the node emitted before.
    #[serde(default)]
    recent: bool,
}

async fn tap(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<TapQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let TapQuery { from, recent } = parse_query(params)?;
    let (node, output) = from.split_once('.').map_or((&*from, None), |(node, output)| (node, Some(output)));
    let host = &app.0.host;
    check_may_tap(host, &caller, &name)?;
    let control = control_of(host, &name, node)?;
    let tap = if recent { control.tap_with_recent(node, output)? } else { control.tap(node, output)? };

    let permit = StreamPermit::acquire(&app, &caller)?;
    let items = stream::unfold((tap, Duration::ZERO), async |(mut tap, pause)| {
        sleep(pause).await;
        let item = FlowItem::from(tap.next().await?);
        Some((SseEvent::default().event("item").json_data(item), (tap, ITEM_INTERVAL)))
    });
    Ok(event_stream(permit, items))
}

/// Returns the control of the flow `name`, or of its part that has `node`.
pub(super) fn control_of(host: &Host, name: &str, node: &str) -> Result<FlowControl, Problem> {
    Ok(DeployedFlow::named(host, name).control_of(node)?)
}

/// Checks that `caller` may see the items of the flow `name`.
pub(super) fn check_may_tap(host: &Host, caller: &Caller, name: &str) -> Result<(), Problem> {
    // A key that may see nothing learns nothing about the flow either.
    caller.check_may_see_values(false)?;

    let declares_outputs = DeployedFlow::named(host, name).declares_outputs()?;
    caller.check_may_see_values(declares_outputs)
}
