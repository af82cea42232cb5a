//! `kailash edge sync` and `enrol`: the commands that contact the hub.

use std::process::ExitCode;

use anyhow::Result;
use kailash_core::validate::Issue;
use kailash_host::exposure::is_plain_and_remote;
use kailash_host_api::device::SyncResponse;
use kailash_host_base::config::Endpoint;
use kailash_host_devices::device;
use reqwest::Method;
use serde_json::json;

use super::{
    args::SyncArgs,
    client::{DeviceClient, decode},
    output::{EdgeOutput, counted, time_text},
    settings::DeviceSettings,
};
use crate::terminal::{exit::exit_with, refusal::Refusal, warning::warn};

pub(super) async fn main(args: &SyncArgs, device: &DeviceClient, output: EdgeOutput) -> Result<ExitCode> {
    if args.retry_rejected {
        device.send(Method::POST, "/dead-letters/retry", None, None).await?;
    }
    let response = device.send(Method::POST, "/sync", None, None).await?;
    let sync: SyncResponse = decode(&response)?;
    let results = sync.results.unwrap_or_default();
    if let Some(failure) = sync.failure {
        let kept = format!("the outbox keeps {}", counted(results.pending, "result"));
        let issue = Issue::error(&failure.code, failure.detail.unwrap_or(failure.error))
            .hint(failure.hint.unwrap_or(kept));
        output.print(&response, [])?;
        return Err(Refusal::from_issue(issue).into());
    }
    let mut lines = vec![format!("sent {}", counted(results.synced, "result"))];
    if results.failed > 0 {
        let rejected = counted(results.failed, "result");
        lines.push(format!("the hub has rejected {rejected}: see `kailash edge list --dead-letters`"));
    }
    if let Some(changed) = sync.changed_pipelines.filter(|changed| !changed.is_empty()) {
        lines.push(format!("changed pipelines: {}", changed.join(", ")));
    }
    if let Some(conflicts @ 1..) = sync.conflicts {
        lines.push(format!("{}: see `kailash edge list --conflicts`", counted(conflicts, "conflict")));
    }
    let pipelines = sync.pipelines.unwrap_or_default();
    lines.extend(args.pipelines.iter().map(|name| match pipelines.get(name) {
        Some(true) => format!("{name}: ready"),
        Some(false) => format!("{name}: this device cannot run it; see `kailash edge list --pipelines`"),
        None => format!("{name}: the hub has not assigned it to this device"),
    }));
    let has_all = args.pipelines.iter().all(|name| pipelines.get(name) == Some(&true));
    exit_with(
        output.print(&response, lines).map(drop),
        if has_all { ExitCode::SUCCESS } else { ExitCode::FAILURE },
    )
}

pub(super) async fn enrol(
    hub: &Endpoint,
    code: &str,
    settings: &DeviceSettings,
    output: EdgeOutput,
) -> Result<ExitCode> {
    let edge = settings.config().map_err(Refusal::from)?.edge.unwrap_or_default();
    settings.prepare_folder().map_err(Refusal::from)?;
    if hub.as_str().parse().is_ok_and(|url| is_plain_and_remote(&url)) {
        warn("the code, the key and all results travel without TLS; use an https:// URL")?;
    }
    let enrolled =
        device::enrol(&settings.data, hub, code, edge.ca_file.as_deref()).await.map_err(Refusal::from)?;
    if edge.api_key.is_some() || edge.cloud_url.is_some_and(|configured| configured != *hub) {
        warn(
            "the settings `cloud_url` and `api_key` override the enrolment; remove them with `kailash edge config unset`",
        )?;
    }
    let expiry =
        enrolled.expires_at.map(|at| format!("; its key expires at {}", time_text(at))).unwrap_or_default();
    let json = json!({ "device": enrolled.device, "hub": hub, "expires_at": enrolled.expires_at });
    output.print(&json, [format!("enrolled as {} at {}{expiry}", enrolled.device, hub.as_str())])
}
