//! Describes what `POST /execute` and `GET /status/{run}` do only on a device.

use serde_json::{Value as Json, json};

use crate::http::openapi::{Operation, reference};

/// Adds the requests that run a pipeline. The routes of the device have already defined their components.
pub(in crate::http) fn extend_execute(mut api: Operation) -> Operation {
    if !api.host.is_device {
        return api;
    }
    let mut request = api.component("ExecutePipeline");
    request["required"] = json!(["pipeline"]);
    request["properties"]["includes"] = api.component("CachePipeline")["properties"]["includes"].take();
    request["properties"]["pipeline"] = json!({
        "type": ["string", "object"],
        "description": "The name of a cached pipeline, or a pipeline, which also needs the scope `manage`. \
                        The response is that of `/execute/{name}`.",
    });
    allow(&mut api.json["requestBody"], &request);
    for status in ["200", "202"] {
        allow(&mut api.json["responses"][status], &reference("PipelineResult"));
    }
    api.error(400, "The request body is no valid JSON, or has an unknown or wrong member.")
}

pub(in crate::http) fn extend_status(mut api: Operation) -> Operation {
    if api.host.is_device {
        allow(&mut api.json["responses"]["200"], &reference("PipelineResult"));
    }
    api
}

fn allow(message: &mut Json, other: &Json) {
    let schema = &mut message["content"]["application/json"]["schema"];
    *schema = json!({ "anyOf": [schema.take(), other] });
}
