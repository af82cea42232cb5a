//! Follows a rollout to its end, with a line for each change.

use std::{
    io::Write,
    process::ExitCode,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use kailash_host_api::rollouts::sets::StartedRollout;
use kailash_host_fleet::rollouts::SET_KIND;
use serde_json::Value as Json;

use super::report::RolloutReport;
use crate::{
    client::remote::{HostClient, encode_segment},
    terminal::{
        refusal::Refusal,
        term::{err, sanitize},
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often, and for how many devices, the progress says what they wait for.
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
const MAX_NOTES: usize = 10;

/// For how long the host may be unavailable, as during an election, before the command gives up.
const MAX_OUTAGE: Duration = Duration::from_secs(30);

/// Reports the progress of a rollout on stderr until it has ended or is paused. Succeeds if it has completed.
pub(crate) async fn wait(client: &HostClient, kind: &str, name: &str) -> Result<ExitCode> {
    let (report, _) = follow(client, kind, name).await?;
    report.details().iter().try_for_each(|line| writeln!(err(), "{line}"))?;
    Ok(if report.state == "completed" { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Waits for the rollout that a deployment has `started`.
pub(crate) async fn wait_for_set(client: &HostClient, started: &StartedRollout) -> Result<ExitCode> {
    wait_for_version(client, SET_KIND, &started.set, &started.version).await
}

/// Like [`wait`], for the rollout of a set. It fails if another version has replaced `version`.
pub(crate) async fn wait_for_version(
    client: &HostClient,
    kind: &str,
    set: &str,
    version: &str,
) -> Result<ExitCode> {
    let (report, status) = follow(client, kind, set).await?;
    if report.version != version {
        bail!("another rollout of the set has started; `kailash rollout status` shows it");
    }
    if report.state == "completed" {
        if status["unproven"] == true {
            writeln!(
                err(),
                "too few calls to judge it yet; if it fails the gates after 20 calls, it is undone with an alert"
            )?;
        }
        report.notes().iter().try_for_each(|line| writeln!(err(), "{line}"))?;
        return Ok(ExitCode::SUCCESS);
    }
    report.details().iter().try_for_each(|line| writeln!(err(), "{line}"))?;
    Ok(ExitCode::FAILURE)
}

/// Polls a rollout until it has ended or is paused. Returns its last status, also as the host wrote it.
pub(super) async fn follow(client: &HostClient, kind: &str, name: &str) -> Result<(RolloutReport, Json)> {
    let path = path_of(kind, name);
    let started = Instant::now();
    let mut status: Json = client.get_json(&path, &[]).await.map_err(Refusal::from)?;
    let mut shown = String::new();
    let mut notes = Vec::new();
    let mut noted_at = started;
    let mut answered_at = Instant::now();
    loop {
        let report: RolloutReport = client.decode(&status)?;
        let line = report.progress();
        if line != shown {
            writeln!(err(), "{:5.1} s  {line}", started.elapsed().as_secs_f64())?;
            shown = line;
        }
        if report.is_settled() {
            return Ok((report, status));
        }
        if noted_at.elapsed() > NOTE_INTERVAL {
            let known = std::mem::replace(&mut notes, report.notes());
            for note in notes.iter().filter(|note| !known.contains(note)).take(MAX_NOTES) {
                writeln!(err(), "         {note}")?;
            }
            noted_at = Instant::now();
        }
        // The status of a fleet lists each device.
        tokio::time::sleep(POLL_INTERVAL.max(Duration::from_millis(report.hosts.len() as u64))).await;
        match client.get_json(&path, &[]).await {
            Ok(current) => (status, answered_at) = (current, Instant::now()),
            Err(error) if error.transient && answered_at.elapsed() < MAX_OUTAGE => {}
            Err(error) => bail!("{}", sanitize(&error.issue.message)),
        }
    }
}

pub(super) fn path_of(kind: &str, name: &str) -> String {
    format!("rollouts/{}/{}", encode_segment(kind), encode_segment(name))
}
