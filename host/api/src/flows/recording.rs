//! The handler that streams a recording of a flow.

use axum::{
    body::{Body, Bytes},
    extract::{Query, State, rejection::QueryRejection},
    http::header,
    response::{IntoResponse, Response},
};
use futures_util::{StreamExt, stream};
use kailash_core::Result;
use kailash_host_base::keys::Scope::Manage;
use kailash_runtime::recording::Recorder;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::{DeployedFlow, flow_in_path, tap::check_may_tap};
use crate::{
    access::Visibility::ByWorkflow,
    caller::Caller,
    path::{PathParams, parse_query},
    problem::Problem,
    route::Route,
    state::App,
    streams::StreamPermit,
};

const MEDIA_TYPE: &str = "application/octet-stream";

const DESCRIPTION: &str = "\
For `kailash flow record`. The body holds the records of the format `recording`, each after its length as 32 bits in \
big-endian order. Items are not cut, and their secrets are masked unless `unmasked` is set. A key that hides outputs \
is refused. Items that the client does not read in time are skipped and counted. The stream ends when the flow ends, stops or is changed.";

pub(super) fn routes() -> Vec<Route> {
    vec![Route::get("/flows/{name}/recording", record).access(Manage, ByWorkflow).describe(|api| {
        api.named("recordFlow", "Stream the whole items of the links of a flow")
            .description(DESCRIPTION)
            .with(flow_in_path)
            .query::<RecordingQuery>()
            .returns_as(200, "The records.", MEDIA_TYPE, json!({ "type": "string", "format": "binary" }))
            .error(503, "The nodes do not run in the process of this host.")
    })]
}

/// The query parameters of `GET /flows/{name}/recording`.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RecordingQuery {
    /// The starts of the links to record, as `NODE` or `NODE.OUTPUT`, separated by commas. Without any, all links.
    #[serde(default)]
    from: String,
    /// Whether items keep their secrets, for a replay that depends on them.
    #[serde(default)]
    unmasked: bool,
}

async fn record(
    caller: Caller,
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    params: Result<Query<RecordingQuery>, QueryRejection>,
) -> Result<Response, Problem> {
    let RecordingQuery { from, unmasked } = parse_query(params)?;
    check_may_tap(&app.0.host, &caller, &name)?;

    let outputs: Vec<String> = from.split_terminator(',').map(str::to_owned).collect();
    let control = DeployedFlow::named(&app.0.host, &name).control_for_recording(&outputs)?;
    let permit = StreamPermit::acquire(&app, &caller)?;
    let recorder = Recorder::start(control, &outputs, false)?.masking(!unmasked);
    let first = stream::iter([Ok(vec![recorder.header()?])]);
    let batches = stream::unfold(recorder, async |mut recorder| {
        Some((recorder.next_batch().await.transpose()?, recorder))
    });
    let body = first.chain(batches).map(|records| records.map(|records| with_lengths(&records)));
    Ok(([(header::CONTENT_TYPE, MEDIA_TYPE)], Body::from_stream(permit.until_expired(body))).into_response())
}

fn with_lengths(records: &[Bytes]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in records {
        bytes.extend(u32::try_from(record.len()).unwrap_or(u32::MAX).to_be_bytes());
        bytes.extend_from_slice(record);
    }
    bytes
}
