//! A device as its users see it: through FlowMason's HTTP API, and through `EdgeRuntime`.

mod access;
mod api;
mod runtime;

use std::{path::Path, sync::Arc};

use kailash_host::edge_runtime::{EdgeConfig, EdgeRuntime};
use kailash_host_base::config::Config;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value as Json, json};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::testing::{RESPONSE_GRACE_PERIOD, TestServer, read_response, wait_until};

/// A pipeline of the edge dialect whose output is `{"text": "CELSIUS UNIT"}`.
fn label(unit: &str) -> Json {
    json!({ "name": "label", "version": "1.0.0", "stages": [{
        "id": "label", "component_type": "variable_set", "inputs": { "celsius": "$inputs.celsius" },
        "config": { "variables": { "text": format!("{{{{celsius}}}} {unit}") } },
    }]})
}

/// A pipeline whose first stage fails, and whose last one would succeed.
fn failing() -> Json {
    json!({ "name": "failing", "stages": [
        { "id": "bad", "component_type": "logger", "config": { "message": "{{input.absent}}" } },
        { "id": "good", "component_type": "logger", "config": { "message": "fine" }, "depends_on": ["bad"] },
    ]})
}

/// A pipeline that waits for the model server, which never answers.
fn waiting() -> Json {
    json!({ "name": "waiting", "stages": [{
        "id": "ask", "component_type": "generator", "inputs": { "topic": "frost" }, "config": { "prompt": "{{topic}}" },
    }]})
}

/// The folder of a device, and a model server that answers nothing.
struct DeviceSite {
    root: TempDir,
    model_server: TcpListener,
}

impl DeviceSite {
    async fn new() -> Self {
        Self {
            root: tempfile::tempdir().unwrap(),
            model_server: TcpListener::bind("127.0.0.1:0").await.unwrap(),
        }
    }

    fn path(&self) -> &Path {
        self.root.path()
    }

    fn config(&self) -> EdgeConfig {
        let llm_base_url = Some(format!("http://{}", self.model_server.local_addr().unwrap()));
        EdgeConfig { data_dir: self.path().join("device"), llm_base_url, ..EdgeConfig::default() }
    }

    async fn serve(&self) -> DeviceScenario {
        DeviceScenario::start(self.config().host_config().unwrap()).await
    }
}

/// A device with its API. `get` and `post` return the status as a number.
struct DeviceScenario {
    runtime: EdgeRuntime,
    server: TestServer,
}

impl DeviceScenario {
    async fn start(mut config: Config) -> Self {
        config.http.listen = "127.0.0.1:0".parse().unwrap();
        let runtime = EdgeRuntime::start_with(config, kailash_nodes::catalog()).await.unwrap();
        let server = TestServer::serve(Arc::clone(runtime.host()), RESPONSE_GRACE_PERIOD).await;
        Self { runtime, server }
    }

    async fn stop(self) {
        self.server.close_and_wait().await;
        let host = self.runtime.host();
        wait_until(|| Arc::strong_count(host) == 1).await;
        // Not `EdgeRuntime::stop`, which would wait for the model server to unload a model.
        host.shutdown().await;
        host.stop().await;
    }

    async fn get(&self, path: &str) -> (u16, Json) {
        send(self.server.request(Method::GET, path)).await
    }

    async fn post(&self, path: &str, body: &Json) -> (u16, Json) {
        send(self.server.request(Method::POST, path).json(body)).await
    }

    async fn cache(&self, pipeline: &Json) {
        let (status, body) = self.post("/pipelines", &json!({ "config": pipeline })).await;
        assert_eq!((status, &body["cached"]), (200, &pipeline["name"]), "{body}");
    }
}

async fn send(request: RequestBuilder) -> (u16, Json) {
    let (status, body) = read_response(request.send().await.unwrap()).await;
    (status.as_u16(), body)
}

/// Returns the status and the error code of a response.
fn code((status, body): &(u16, Json)) -> (u16, &str) {
    (*status, body["code"].as_str().unwrap_or_default())
}

/// Returns the member `name` of each item of `list`.
fn column(list: &Json, name: &str) -> Json {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}
