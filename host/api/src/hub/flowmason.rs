//! Handlers for the requests that FlowMason's devices make.

use axum::{Extension, extract::State, http::StatusCode, response::Response};
use jiff::{civil::DateTime, tz::TimeZone};
use kailash_core::{Error, Map, Result, Text, Value, exec::Timestamp};
use kailash_host_devices::hub::{DeviceIdentity, FlowmasonResult};
use schemars::JsonSchema;
use serde::Serialize;

use super::{HostHub, gate::device_problem, on_hub};
use crate::{
    access::DeviceCredential, body::RequestBody, path::PathParams, problem::Problem, route::Route,
    run_response::json_response, state::App,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::post("/api/v1/edge/results", store_result).for_devices(DeviceCredential::Key).describe(
            |api| {
                api.named("storeFlowmasonResult", "Store a result of a FlowMason device")
                    .with(on_hub)
                    .description("`NaN` and `Infinity` are stored as null.")
                    .body::<FlowmasonResult>()
                    .returns::<FlowmasonReceipt>(201, "The result is stored.")
                    .returns::<FlowmasonReceipt>(200, "The hub already has a result with this id.")
            },
        ),
        Route::get("/api/v1/edge/pipelines", list_pipelines).for_devices(DeviceCredential::Key).describe(
            |api| {
                api.named(
                    "listFlowmasonPipelines",
                    "List the published pipelines that are assigned to the device",
                )
                .with(on_hub)
                .returns::<FlowmasonPipelinesResponse>(200, "Their names.")
            },
        ),
        Route::get("/api/v1/edge/pipelines/{name}", get_pipeline)
            .for_devices(DeviceCredential::Key)
            .describe(|api| {
                api.named("getFlowmasonPipeline", "Get the published version of an assigned pipeline")
                    .path::<String>("name", "The name of the pipeline.")
                    .returns::<Map>(200, "The document.")
                    .error(404, "The host is not a hub, or the device has no such pipeline.")
            }),
    ]
}

/// The confirmation that a result is durable.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "FlowmasonReceipt")]
struct FlowmasonReceipt {
    /// The id of the result.
    id: Text,
    /// Whether the hub had it before.
    duplicate: bool,
}

/// The pipelines of a device.
#[derive(Serialize, JsonSchema)]
#[schemars(title = "FlowmasonPipelines")]
struct FlowmasonPipelinesResponse {
    /// Their names.
    pipelines: Vec<Text>,
}

/// The device repeats a result whose response it has missed, and accepts 200 and 201.
async fn store_result(
    HostHub(hub): HostHub,
    State(app): State<App>,
    Extension(device): Extension<DeviceIdentity>,
    body: RequestBody,
) -> Result<Response, Problem> {
    let (result, _permit) = app.0.guard.devices.decode(body.bytes, parse_result).await?;
    let id = result.id.clone();
    let is_new = hub.store_flowmason_result(&device, result).await.map_err(device_problem)?;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    json_response(status, &FlowmasonReceipt { id, duplicate: !is_new })
}

async fn list_pipelines(
    HostHub(hub): HostHub,
    Extension(device): Extension<DeviceIdentity>,
) -> Result<Response, Problem> {
    let pipelines = hub.flowmason_pipelines(&device).await.map_err(device_problem)?;
    json_response(StatusCode::OK, &FlowmasonPipelinesResponse { pipelines })
}

async fn get_pipeline(
    HostHub(hub): HostHub,
    Extension(device): Extension<DeviceIdentity>,
    PathParams(name): PathParams<String>,
) -> Result<Response, Problem> {
    json_response(StatusCode::OK, &hub.flowmason_pipeline(&device, &name).await.map_err(device_problem)?)
}

/// Accepts as much as possible, because the device gives up on a result after five attempts.
fn parse_result(body: &[u8]) -> Result<FlowmasonResult> {
    let parsed =
        Value::from_external_json(body).or_else(|_| Value::from_external_json(&null_non_finite(body)));
    let not_an_object = |_| Error::invalid("http.json", "the request body must be a JSON object");
    let mut members = parsed?.into_map().map_err(not_an_object)?;
    let required = |name: &str| {
        let missing = || Error::invalid("http.json", format!("the result has no `{name}`")).at(name);
        text_member(&members, name)?.ok_or_else(missing)
    };
    let id = required("id")?;
    let pipeline_name = required("pipeline_name")?;
    let mut result = FlowmasonResult::default();
    result.run_id = text_member(&members, "run_id")?.unwrap_or_else(|| id.clone());
    result.created_at = text_member(&members, "created_at")?.map(|time| parse_time(&time)).transpose()?;
    result.output = members.remove("output").unwrap_or_default();
    result.metadata = members.remove("metadata").unwrap_or_default();
    result.id = id;
    result.pipeline_name = pipeline_name;
    Ok(result)
}

fn text_member(members: &Map, name: &str) -> Result<Option<Text>> {
    match members.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Str(text)) => Ok(Some(text.clone())),
        Some(other) => {
            Err(Error::invalid("http.json", format!("`{name}` must be text, not {}", other.kind())).at(name))
        }
    }
}

/// FlowMason writes UTC without a zone.
fn parse_time(text: &str) -> Result<Timestamp> {
    let in_utc = |_| TimeZone::UTC.to_timestamp(text.parse::<DateTime>()?);
    let time = text.parse::<jiff::Timestamp>().or_else(in_utc).map_err(|_| {
        let message = format!("`{text:.40}` is not a time such as `2026-07-01T12:00:00`");
        Error::invalid("http.json", message).at("created_at")
    })?;
    Ok(Timestamp::from_unix_micros(time.as_microsecond()))
}

/// Replaces the words that Python writes for numbers that JSON lacks with `null`, except inside strings.
fn null_non_finite(mut rest: &[u8]) -> Vec<u8> {
    const WORDS: [&[u8]; 3] = [b"NaN", b"Infinity", b"-Infinity"];
    let mut json = Vec::with_capacity(rest.len());
    let mut is_in_string = false;
    let mut is_escaped = false;
    while let Some((&byte, tail)) = rest.split_first() {
        if !is_in_string && let Some(after) = WORDS.iter().find_map(|word| rest.strip_prefix(*word)) {
            json.extend_from_slice(b"null");
            rest = after;
            continue;
        }
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        json.push(byte);
        rest = tail;
    }
    json
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_without_a_zone_is_utc() {
        let times = ["2026-07-01T12:00:00.250000", "2026-07-01T14:00:00.25+02:00", "2026-07-01T12:00:00.25Z"];
        for time in times {
            assert_eq!(parse_time(time).unwrap().to_string(), "2026-07-01T12:00:00.25Z", "{time}");
        }
        assert_eq!(parse_time("noon").unwrap_err().place(), Some("created_at"));
    }

    #[test]
    fn non_finite_numbers_become_null_and_strings_stay() {
        let body =
            br#"{"id": "1", "pipeline_name": "p", "output": [NaN, "\\", -Infinity, "a \" NaN", Infinity]}"#;
        let output = parse_result(body).unwrap().output;
        assert_eq!(output, Value::from_json(r#"[null, "\\", null, "a \" NaN", null]"#).unwrap());
    }
}
