//! Tests of `Gateway` with the clients and the senders of EdgeFlow.

mod routes;
mod tcp;

use std::process::Stdio;

use kailash_test_support::{
    frames::{FrameSender, jpeg},
    free_address,
    http_client::ApiClient,
    process::ChildProcess,
    wait::Wait,
};
use serde_json::{Value, json};

use crate::cli::support::Folder;

/// Adds the node `pixels`, which emits a frame of 2 x 1 pixels as an array 20 times a second.
#[cfg(feature = "vision")]
pub(crate) fn add_array_source(nodes: &mut Value) {
    let frame = json!({"$array": {"dtype": "u8", "shape": [1, 2, 3], "data": "/wAA/wAA"}});
    nodes["clock"] = json!({"type": "Timer", "config": {"every": 0.05}});
    nodes["zero"] = json!({"type": "Expression", "from": "clock", "config": {"expression": "0"}});
    nodes["pixels"] = json!({"type": "Delay", "from": {"seconds": "zero"}, "config": {"data": frame}});
}

/// A flow whose gateway `show` accepts frames, and whose node `log` stores them.
struct GatewayFlow {
    folder: Folder,
    process: ChildProcess,
    web_address: String,
    tcp_address: String,
    http: ApiClient,
}

impl GatewayFlow {
    /// Starts the flow after `change` has changed its nodes.
    async fn start(change: impl FnOnce(&mut Value)) -> Self {
        let web_address = free_address();
        let tcp_address = free_address();
        let mut nodes = json!({
            "show": {"type": "Gateway", "config": {"listen": web_address, "tcp": {"listen": tcp_address}}},
            "log": {"type": "JSONLinesLog", "from": "show", "config": {"folder": "frames"}},
        });
        change(&mut nodes);
        let folder = Folder::with("flow.json", json!({"format": "2.0", "nodes": nodes}).to_string());
        let mut command = folder.command(&["flow", "run", "flow.json", "--json"]);
        let results = std::fs::File::create(folder.path("results.json")).unwrap();
        let process = ChildProcess::start(command.env("TOKEN", "s3cret").stdout(Stdio::from(results)));
        let http = ApiClient::at(format!("http://{web_address}"));
        let wait = Wait::new("the gateway answers").logs(|| process.log());
        wait.until(async || http.get("/health").await.0 != 0).await;
        Self { folder, process, web_address, tcp_address, http }
    }

    async fn sender(&self) -> FrameSender {
        FrameSender::connect(&self.tcp_address).await
    }

    /// Waits until the gateway has shown an item of `topic`, and returns the metadata of all topics.
    async fn wait_for_topic(&self, topic: &str) -> Value {
        let status = async || self.http.get("/api/status").await.1;
        Wait::new(topic).logs(|| self.process.log()).value(status, |status| status[topic].is_object()).await
    }

    /// Stops the flow, and returns the outputs of the gateway and the items in the log.
    async fn stop(self) -> (Value, Vec<Value>) {
        self.process.stop().await;
        let mut results: Value = serde_json::from_str(&self.folder.read("results.json")).unwrap();
        (results["results"]["show"].take(), self.folder.logged("frames"))
    }
}
