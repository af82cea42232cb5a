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
use crate::cli::{
    refusal::Refusal,
    remote::{HostClient, encode_segment},
    term::{err, sanitize},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// For how long the host may be unavailable, as during an election, before the command gives up.
const MAX_OUTAGE: Duration = Duration::from_secs(30);

/// Reports the progress of a rollout on stderr until it has ended or is paused. Succeeds if it has completed.
pub(in crate::cli) async fn wait(client: &HostClient, kind: &str, name: &str) -> Result<ExitCode> {
    let (report, _) = follow(client, kind, name).await?;
    report.details().iter().try_for_each(|line| writeln!(err(), "{line}"))?;
    Ok(if report.state == "completed" { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Like [`wait`], for the rollout of a set. It fails if another version has replaced the one that was `started`.
pub(in crate::cli) async fn wait_for_set(client: &HostClient, started: &StartedRollout) -> Result<ExitCode> {
    let (report, status) = follow(client, SET_KIND, &started.set).await?;
    if status["version"] != started.version.as_str() {
        bail!("another rollout of the set has started; `kailash rollout status` shows it");
    }
    if report.state == "completed" {
        if status["unproven"] == true {
            writeln!(
                err(),
                "too few calls to judge it yet; if the next ones fail, it is undone with an alert"
            )?;
        }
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
        tokio::time::sleep(POLL_INTERVAL).await;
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
