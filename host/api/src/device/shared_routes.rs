//! Describes what `POST /execute` and `GET /status/{run}` do only on a device.

use serde_json::{Value as Json, json};

use super::{execute::PipelineRequest, problem::MALFORMED};
use crate::openapi::{Operation, reference};

/// Adds the requests that run a pipeline.
pub(crate) fn extend_execute(mut api: Operation) -> Operation {
    if !api.host.is_device {
        return api;
    }
    let mut request = api.request_schema::<PipelineRequest>();
    request["required"] = json!(["pipeline"]);
    allow(&mut api.json["requestBody"], &request);
    for status in ["200", "202"] {
        allow(&mut api.json["responses"][status], &reference("PipelineResult"));
    }
    api.error(400, MALFORMED)
}

pub(crate) fn extend_status(mut api: Operation) -> Operation {
    if api.host.is_device {
        allow(&mut api.json["responses"]["200"], &reference("PipelineResult"));
    }
    api
}

fn allow(message: &mut Json, other: &Json) {
    let schema = &mut message["content"]["application/json"]["schema"];
    *schema = json!({ "anyOf": [schema.take(), other] });
}
