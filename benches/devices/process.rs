//! Processes of `kailash` that are hubs or devices.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use kailash_benches::{free_port, program};
use serde_json::json;

use crate::http::HttpConnection;

pub(crate) const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A process that is killed when this is dropped.
pub(crate) struct HostProcess {
    child: Child,
    pub(crate) port: u16,
}

impl HostProcess {
    /// Starts a hub that syncs each upload to its disk before it answers, or one that does not.
    pub(crate) async fn hub(root: &Path, syncs: bool) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new(program());
        command.args(["serve", "--data"]).arg(root.join("hub"));
        command.args(["--listen", &format!("127.0.0.1:{port}"), "--set", &format!("devices.sync={syncs}")]);
        Self::start(command, port, &root.join("hub.log")).await
    }

    pub(crate) async fn device(root: &Path, settings: &[String]) -> Result<Self> {
        let port = free_port()?;
        let mut command = Command::new(program());
        command.args(["edge", "-d"]).arg(root.join("device")).args(["start", "-p", &port.to_string()]);
        // Nothing listens there, and no pipeline needs a model.
        command.args(["--set", &format!("llm.base_url=http://127.0.0.1:{}", free_port()?)]);
        command.args(settings.iter().flat_map(|setting| ["--set", setting.as_str()]));
        Self::start(command, port, &root.join("device.log")).await
    }

    /// Returns as soon as the process accepts connections.
    async fn start(mut command: Command, port: u16, log: &Path) -> Result<Self> {
        let started = Instant::now();
        let child = command.stdout(Stdio::null()).stderr(File::create(log)?).spawn()?;
        let mut host = Self { child, port };
        while host.connect().await.is_err() {
            let is_starting = host.child.try_wait()?.is_none() && started.elapsed() < START_TIMEOUT;
            ensure!(is_starting, "{command:?} has not started:\n{}", fs::read_to_string(log)?);
            std::thread::yield_now();
        }
        Ok(host)
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) async fn connect(&self) -> Result<HttpConnection> {
        HttpConnection::open(self.port).await
    }

    /// Adds a device to this hub, and returns the settings with which it syncs on request.
    pub(crate) async fn uplink_settings(&self) -> Result<Vec<String>> {
        let key = add_device(&mut self.connect().await?, "press").await?;
        let url = format!("edge.cloud_url=http://127.0.0.1:{}", self.port);
        Ok(vec![url, format!("edge.api_key={key}"), "edge.auto_sync=false".into()])
    }

    /// Fails unless this hub has `expected` results.
    pub(crate) async fn expect_results(&self, expected: usize) -> Result<()> {
        let counts = self.connect().await?.get("/hub").await?;
        ensure!(counts["results"] == expected, "the hub should have {expected} results: {counts}");
        Ok(())
    }
}

impl Drop for HostProcess {
    fn drop(&mut self) {
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

/// Adds a device to a hub and returns its key.
pub(crate) async fn add_device(hub: &mut HttpConnection, name: &str) -> Result<String> {
    let device = hub.post("/devices", &json!({ "name": name })).await?;
    Ok(device["key"].as_str().context("the hub has returned no key")?.to_owned())
}
