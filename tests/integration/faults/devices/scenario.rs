//! A hub, a device and the relay between them.

use std::{fmt::Debug, time::Duration};

use kailash_test_support::wait::Wait;
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;
use tokio::{net::TcpListener, process::Command};

use super::{
    client::{DeviceClient, pipeline},
    relay::Relay,
};
use crate::faults::{
    edge_data::scenario::succeeds,
    harness::{self, HostProcess},
};

/// The name of the device at the hub.
pub(super) const DEVICE: &str = "press";

/// The timeout of each request and each wait. The upload of a million results must fit.
pub(super) const WAIT_TIMEOUT: Duration = Duration::from_secs(180);

pub(super) struct DeviceScenario {
    pub(super) hub: HostProcess,
    pub(super) device: HostProcess,
    pub(super) relay: Relay,
    pub(super) client: DeviceClient,
    pub(super) root: TempDir,
}

impl DeviceScenario {
    /// Prepares both processes without starting them. The device syncs only on request, unless `device_settings` say
    /// otherwise.
    pub(super) async fn prepare(device_settings: &[&str]) -> Self {
        let root = tempfile::tempdir().unwrap();
        let mut hub = harness::hub(root.path());
        let mut device = harness::device(root.path());
        let model_server = format!("llm.base_url={}", start_absent_model_server().await);
        hub.settings.push(model_server.clone());
        device.settings.extend([model_server, "edge.auto_sync=false".into()]);
        device.settings.extend(device_settings.iter().map(|setting| (*setting).to_owned()));
        let relay = Relay::start(&hub.url).await;
        let client = DeviceClient::new(&device.url, &hub.url);
        Self { hub, device, relay, client, root }
    }

    /// Returns a running hub and an enrolled device that has the pipeline from it.
    pub(super) async fn new(device_settings: &[&str]) -> Self {
        let mut scenario = Self::prepare(device_settings).await;
        scenario.start().await;
        scenario
    }

    pub(super) async fn start(&mut self) {
        self.start_hub().await;
        self.enrol().await;
        self.start_device().await;
        self.distribute_pipeline().await;
    }

    pub(super) async fn distribute_pipeline(&self) {
        self.client.publish(&pipeline("note"), 1).await;
        self.client.sync().await;
        assert_eq!(self.client.count("cached_pipelines").await, 1);
    }

    pub(super) async fn start_hub(&mut self) {
        self.hub.start();
        wait_until_ready(&mut self.hub, || self.client.hub(Method::GET, "/ready")).await;
    }

    pub(super) async fn start_device(&mut self) {
        self.device.start();
        wait_until_ready(&mut self.device, || self.client.device(Method::GET, "/ready")).await;
    }

    /// Kills the device and starts it again.
    pub(super) async fn restart_device(&mut self) {
        self.device.kill().await;
        self.start_device().await;
    }

    /// Enrols the device with a new code, on the command line.
    pub(super) async fn enrol(&self) {
        let request = self.client.hub(Method::POST, "/devices/codes").json(&json!({ "name": DEVICE }));
        let code = succeeds(request).await;
        let mut command = Command::new(env!("CARGO_BIN_EXE_kailash"));
        command.args(["edge", "-d"]).arg(&self.device.data);
        let output = command.args(["enrol", &self.relay.url, code["code"].as_str().unwrap()]).output().await;
        let output = output.unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Returns the first result of `probe` that satisfies `condition`.
    pub(super) async fn wait_until<T: Debug>(
        &self,
        description: &str,
        probe: impl AsyncFn() -> T,
        condition: impl Fn(&T) -> bool,
    ) -> T {
        Wait::new(description).value(probe, condition).await
    }
}

impl Drop for DeviceScenario {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("hub:\n{}\ndevice:\n{}", self.hub.log(), self.device.log());
        }
    }
}

pub(super) async fn wait_until_ready(host: &mut HostProcess, request: impl Fn() -> reqwest::RequestBuilder) {
    let wait = Wait::new("the start of a host").every_ms(5);
    while !request().send().await.is_ok_and(|response| response.status().is_success()) {
        assert!(host.is_running(), "the {} does not start", host.name);
        wait.pause(&host.name).await;
    }
}

/// Returns the URL of a port that closes each connection, so that no host asks for a model at the default address.
async fn start_absent_model_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    url
}
