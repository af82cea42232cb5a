//! Processes of `kailash` that are hubs or devices.

use std::{path::Path, process::Command};

use anyhow::{Context, Result, ensure};
use kailash_benches::{HostProcess, free_port, program};
use serde_json::json;

use crate::http::HttpConnection;

/// Starts a hub that syncs each upload to its disk before it answers, or one that does not.
pub(crate) async fn start_hub(root: &Path, syncs: bool) -> Result<HostProcess> {
    let port = free_port()?;
    let mut command = Command::new(program());
    command.args(["serve", "--data"]).arg(root.join("hub"));
    command.args(["--listen", &format!("127.0.0.1:{port}"), "--set", &format!("devices.sync={syncs}")]);
    HostProcess::serve(&mut command, port, &root.join("hub.log")).await
}

pub(crate) async fn start_device(root: &Path, settings: &[String]) -> Result<HostProcess> {
    let port = free_port()?;
    let mut command = Command::new(program());
    command.args(["edge", "-d"]).arg(root.join("device")).args(["start", "-p", &port.to_string()]);
    // Nothing listens there, and no pipeline needs a model.
    command.args(["--set", &format!("llm.base_url=http://127.0.0.1:{}", free_port()?)]);
    command.args(settings.iter().flat_map(|setting| ["--set", setting.as_str()]));
    HostProcess::serve(&mut command, port, &root.join("device.log")).await
}

pub(crate) async fn connect(host: &HostProcess) -> Result<HttpConnection> {
    HttpConnection::open(host.port).await
}

/// Adds a device to a hub, and returns the settings with which it syncs on request.
pub(crate) async fn uplink_settings(hub: &HostProcess) -> Result<Vec<String>> {
    let key = add_device(&mut connect(hub).await?, "press").await?;
    let url = format!("edge.cloud_url=http://127.0.0.1:{}", hub.port);
    Ok(vec![url, format!("edge.api_key={key}"), "edge.auto_sync=false".into()])
}

/// Fails unless the hub has `expected` results.
pub(crate) async fn expect_results(hub: &HostProcess, expected: usize) -> Result<()> {
    let counts = connect(hub).await?.get("/hub").await?;
    ensure!(counts["results"] == expected, "the hub should have {expected} results: {counts}");
    Ok(())
}

/// Adds a device to a hub and returns its key.
pub(crate) async fn add_device(hub: &mut HttpConnection, name: &str) -> Result<String> {
    let device = hub.post("/devices", &json!({ "name": name })).await?;
    Ok(device["key"].as_str().context("the hub has returned no key")?.to_owned())
}
