//! `kailash edge status`: shows the state of a device.

use std::{process::ExitCode, time::Duration};

use anyhow::Result;
use kailash_core::{Value, path_text};
use kailash_host_api::{device::StatusResponse, rollouts::RolloutList};
use kailash_host_devices::device::{DeviceStatus, HubConnection, SyncPhase, SyncState};
use kailash_host_fleet::rollouts::{RolloutStatus, SET_KIND};

use super::{
    client::{DeviceClient, decode},
    output::{EdgeOutput, counted, time_text},
};
use crate::terminal::term::{aligned, format_bytes};

pub(super) async fn main(device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    let response = device.get("/status").await?;
    let StatusResponse { device: status, llm_available, cached_models, .. } = decode(&response)?;
    let data = path_text::encode(&device.config.host.data).into_owned();
    let mut json = response.into_map().unwrap_or_default();
    json.insert("data_dir", data.as_str());
    let process = if device.is_running() {
        let uptime = Duration::try_from_secs_f64(status.uptime_seconds).unwrap_or_default();
        format!("running for {:#}", jiff::SignedDuration::try_from(uptime).unwrap_or_default())
    } else {
        // The host that has answered belongs to this command.
        json.insert("running", false);
        json.insert("uptime_seconds", 0);
        "not running".to_owned()
    };
    let server = if llm_available { "answers" } else { "does not answer" };
    let mut rows = vec![
        ("device", process),
        ("data", data),
        ("pipelines", status.cached_pipelines.to_string()),
        ("models", format!("{}; the model server {server}", counted(cached_models, "file"))),
    ];
    if device.is_running() {
        rows.extend(set_rows(device).await.unwrap_or_default());
    }
    rows.extend(result_rows(&status));
    rows.extend(hub_rows(status.sync.as_ref(), device.is_running()));
    output.print(&Value::from(json), aligned(rows.into_iter().map(|(name, text)| [name.to_owned(), text])))
}

async fn set_rows(device: &DeviceClient) -> Result<Vec<(&'static str, String)>> {
    let list: RolloutList<RolloutStatus> = decode(&device.get("/rollouts").await?)?;
    let row = |set: &RolloutStatus| {
        let serving = set.hosts.iter().find_map(|own| own.serving.as_deref()).unwrap_or("none");
        ("set", format!("{}@{serving}; its last rollout is {}", set.name, set.state))
    };
    Ok(list.rollouts.iter().filter(|rollout| rollout.kind == SET_KIND).map(row).collect())
}

fn result_rows(status: &DeviceStatus) -> Vec<(&'static str, String)> {
    let oldest = status.oldest_pending.filter(|_| status.pending_results > 0);
    let oldest = oldest.map(|at| format!(" since {}", time_text(at))).unwrap_or_default();
    let used = format_bytes(status.outbox_bytes as f64);
    let limit = format_bytes(status.outbox_max_bytes as f64);
    let full = if status.is_disk_full { "; the disk is full, so runs wait" } else { "" };
    let mut rows = vec![
        ("results", format!("{} stored, {} pending{oldest}", status.stored_results, status.pending_results)),
        ("outbox", format!("{used} of {limit}{full}")),
    ];
    if status.dropped_results > 0 {
        rows.push((
            "dropped",
            format!("{}, because the outbox was full", counted(status.dropped_results, "result")),
        ));
    }
    if status.dead_letters > 0 {
        rows.push(("rejected", format!("{}: see `kailash edge list --dead-letters`", status.dead_letters)));
    }
    if status.conflicts > 0 {
        rows.push(("conflicts", format!("{}: see `kailash edge list --conflicts`", status.conflicts)));
    }
    rows
}

fn hub_rows(sync: Option<&SyncState>, is_running: bool) -> Vec<(&'static str, String)> {
    let Some(sync) = sync else {
        return vec![("hub", "none; `kailash edge enrol URL CODE` connects the device to one".to_owned())];
    };
    let name = sync.device.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
    let state = match (sync.status, sync.connection) {
        _ if !is_running => "",
        (SyncPhase::Syncing, _) => ", syncing",
        (SyncPhase::Error, _) => ", the last sync has failed",
        (_, HubConnection::Connected) => ", connected",
        (_, HubConnection::Disconnected) => ", offline",
        _ => ", not contacted yet",
    };
    let mut rows = vec![
        ("hub", format!("{}{name}{state}", sync.hub)),
        ("last sync", sync.last_sync.map_or_else(|| "never".to_owned(), time_text)),
    ];
    rows.extend(sync.last_error.clone().map(|error| ("last error", error)));
    rows
}
