//! Tests of a hub's routes, for devices and for operators.

mod access;
mod flowmason;
mod operators;
mod requests;

use kailash_core::{RunId, RunStatus, Value, exec::Timestamp};
use kailash_host_base::audit::{self, Series};
use kailash_host_devices::uplink::{
    self, DeviceRecord, RecordContent, RunResult, UPLOAD_PATH, Upload, UploadReply,
};
use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};

use crate::testing::{TestServer, read_response, wait_until};

/// A hub whose responses are compared with its OpenAPI document.
struct DocumentedHub {
    server: TestServer,
    openapi: Json,
}

impl DocumentedHub {
    async fn with(settings: &[&str]) -> Self {
        let server = TestServer::with(&[&["devices.keep_days=90"], settings].concat()).await;
        let openapi = server.get("/openapi.json").await.1;
        Self { server, openapi }
    }

    /// Builds a request from a line such as `GET /hub`.
    fn request(&self, line: &str) -> RequestBuilder {
        let (method, path) = line.split_once(' ').unwrap();
        self.server.request(method.parse::<Method>().unwrap(), path)
    }

    /// Sends a request, and asserts that the document describes its response.
    async fn send(&self, request: RequestBuilder) -> (u16, Json) {
        let (client, request) = request.build_split();
        let request = request.unwrap();
        let method = request.method().as_str().to_lowercase();
        let path = request.url().path().to_owned();
        let (status, body) = read_response(client.execute(request).await.unwrap()).await;
        let mut paths = self.openapi["paths"].as_object().unwrap().iter();
        let (_, methods) =
            paths.find(|(template, methods)| fits(template, &path) && methods[&method].is_object()).unwrap();
        let response = &methods[&method]["responses"][status.as_str()];
        assert!(response.is_object(), "{method} {path}: {status} is not documented: {body}");
        self.assert_members(&response["content"]["application/json"]["schema"], &body);
        (status.as_u16(), body)
    }

    /// Sends a request without a key, which must succeed. A null `body` is not sent.
    async fn call(&self, line: &str, body: Json) -> Json {
        let request = if body.is_null() { self.request(line) } else { self.request(line).json(&body) };
        let (status, body) = self.send(request).await;
        assert!((200..300).contains(&status), "{line}: {status} {body}");
        body
    }

    async fn get(&self, path: &str) -> Json {
        self.call(&format!("GET {path}"), Json::Null).await
    }

    /// Sends a request that must fail, and returns its status and its code.
    async fn refusal(&self, request: RequestBuilder) -> String {
        let (status, body) = self.send(request).await;
        format!("{status} {}", body["code"].as_str().unwrap_or_default())
    }

    /// Creates a device, and returns its key.
    async fn add_device(&self, name: &str) -> String {
        self.call("POST /devices", json!({ "name": name })).await["key"].as_str().unwrap().to_owned()
    }

    /// Pushes, tests and publishes a pipeline.
    async fn publish(&self, name: &str, document: &Json) {
        self.call(&format!("PUT /hub/pipelines/{name}"), json!({ "document": document })).await;
        let report = self.call(&format!("POST /hub/pipelines/{name}/test"), Json::Null).await;
        assert_eq!(report["passed"], true, "{report}");
        self.call(&format!("POST /hub/pipelines/{name}/publish"), Json::Null).await;
    }

    fn upload_request(&self, key: &str, contents: impl IntoIterator<Item = RecordContent>) -> RequestBuilder {
        let mut upload = Upload::default();
        for content in contents {
            let at = Timestamp::from_unix_millis(1_800_000_000_000);
            upload.records.push(&DeviceRecord { id: RunId::generate(), at, content }.encode().unwrap());
        }
        self.server.request(Method::POST, UPLOAD_PATH).bearer_auth(key).body(uplink::encode(&upload).unwrap())
    }

    async fn upload(&self, key: &str, contents: impl IntoIterator<Item = RecordContent>) {
        let response = self.upload_request(key, contents).send().await.unwrap();
        assert_eq!(response.status(), 200);
        let reply: UploadReply = uplink::decode(&response.bytes().await.unwrap()).unwrap();
        assert!(reply.is_accepted && reply.rejected.is_empty(), "{reply:?}");
    }

    /// Waits until the audit log has a line `ROUTE TARGET STATUS`, and returns all lines.
    async fn audit_until(&self, last: &str) -> Vec<String> {
        let lines = || -> Vec<String> {
            let entries = audit::read(self.server.host.keys.folder(), &[Series::Changes, Series::Activity]);
            let entries = entries.unwrap().flatten();
            entries
                .map(|entry| format!("{} {} {}", entry.route, entry.target, entry.status.unwrap_or(0)))
                .collect()
        };
        wait_until(|| lines().iter().any(|line| line == last)).await;
        lines()
    }

    /// Asserts that each object in `body` has the required members of its schema, and no others than it lists.
    fn assert_members(&self, schema: &Json, body: &Json) {
        if let Some(reference) = schema["$ref"].as_str() {
            return self.assert_members(self.openapi.pointer(&reference[1..]).unwrap(), body);
        }
        if let (Some(properties), Some(members)) = (schema["properties"].as_object(), body.as_object()) {
            for required in schema["required"].as_array().into_iter().flatten() {
                assert!(members.contains_key(required.as_str().unwrap()), "{required} is missing in {body}");
            }
            for (name, member) in members {
                let property =
                    properties.get(name).unwrap_or_else(|| panic!("`{name}` is not documented: {body}"));
                self.assert_members(property, member);
            }
        }
        body.as_array().into_iter().flatten().for_each(|item| self.assert_members(&schema["items"], item));
    }
}

/// Returns whether `path` is an instance of `template`. Only a `{key}` may have slashes.
fn fits(template: &str, path: &str) -> bool {
    let parts: Vec<_> = template.split('/').collect();
    let segments: Vec<_> = path.split('/').collect();
    (parts.len() == segments.len() || template.ends_with("{key}") && parts.len() < segments.len())
        && parts.iter().zip(segments).all(|(part, segment)| part.starts_with('{') || *part == segment)
}

/// A pipeline in FlowMason's edge dialect that sets `limit`.
fn pipeline(limit: u32) -> Json {
    json!({
        "name": "cold-room", "version": format!("1.{limit}.0"),
        "stages": [{ "id": "set", "component_type": "variable_set", "inputs": {}, "config": { "variables": { "limit": limit } } }],
    })
}

fn completed(output: impl Into<Value>) -> RecordContent {
    let pipeline = "cold-room".into();
    let version = "1".into();
    let output = output.into();
    let status = RunStatus::Completed;
    RecordContent::Result(RunResult { pipeline, version, status, duration_us: 120, output, error: None })
}
