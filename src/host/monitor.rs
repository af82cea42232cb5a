//! The monitor of a host: opened with its past, fed by the machine, runs and flows, written down when the host stops.
//!
//! ```text
//! the machine ──every_s──┐
//! runs that ended ───────┤
//! flows ──every 15 s─────┼──> Monitoring ──> `monitor/` in the data folder
//! nodes ─────────────────┘        └─ notices ──> Webhook
//! ```

use std::time::Duration;

use kailash_core::Result;
use kailash_edge::monitor::{Detectors, LOCAL, Monitoring};
use tokio::{
    task::spawn_blocking,
    time::{Instant, sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{
    config::{Config, MonitorSection},
    flows::{FlowWatch, Flows},
    supervise::{Policy, Supervisor},
    unusable::UnusableFiles,
    webhook::Webhook,
};

/// How often everything is checked and written down, whether or not somebody watches the machine.
const EVERY: Duration = Duration::from_secs(15);

/// How long the folder may be held by a host that ended in this process only just, and how often is looked.
const HELD: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(10);

/// Opens the monitor with what it knew when the host stopped. Blocks while that is read. What was damaged is forgotten.
///
/// # Errors
/// A folder that another process has.
pub(super) async fn open(config: &Config, unusable: &UnusableFiles) -> Result<Monitoring> {
    let (folder, until) = (config.host.data.join("monitor"), Instant::now() + HELD);
    let detectors = || Some(Detectors::with_deep(config.monitor.deep.clone()));
    loop {
        match Monitoring::open(&folder, config.monitor.settings(), detectors()) {
            Ok((monitoring, damage)) => {
                if let Some(error) = damage {
                    unusable.report(&folder, "a part of the monitor's history is lost", error);
                }
                return Ok(monitoring);
            }
            Err(error) if error.code() == "log.locked" && Instant::now() < until => {}
            Err(error) if error.code() == "log.locked" => return Err(error),
            Err(error) => {
                unusable.report(&folder, "the monitor keeps its history in memory only", error);
                return Ok(Monitoring::temporary(config.monitor.settings(), detectors()));
            }
        }
        sleep(AGAIN).await;
    }
}

/// Watches machine and flows, looks after the monitor, and lets the webhook hear of alerts, until the supervisor stops.
pub(super) fn begin(
    monitoring: &Monitoring,
    flows: &Flows,
    section: &MonitorSection,
    webhook: Option<Webhook>,
    supervisor: &mut Supervisor,
) {
    let (kept, flows) = (monitoring.clone(), flows.clone());
    supervisor.start("monitor", Policy::Restart, move |stop| keep(kept.clone(), flows.clone(), stop));
    if let Some(webhook) = webhook {
        supervisor.start("webhook", Policy::Restart, move |stop| webhook.clone().deliver(stop));
    }
    if section.every_s > 0
        && let Err(error) = monitoring.watch_always(LOCAL, Duration::from_secs(section.every_s))
    {
        tracing::warn!(%error, "this machine is not watched");
    }
}

/// Looks at the flows, checks everything and writes it down, until `stop`.
async fn keep(monitoring: Monitoring, flows: Flows, stop: CancellationToken) -> Result<()> {
    let mut watch = FlowWatch::new();
    while stop.run_until_cancelled(sleep(EVERY)).await.is_some() {
        watch.look(&flows, &monitoring);
        monitoring.with(|monitor, now| monitor.tick(now));
        if let Some(Err(error)) = stop.run_until_cancelled(monitoring.write()).await {
            tracing::warn!(%error, "cannot save the monitor's history");
        }
    }
    Ok(())
}

/// Watches the machine no longer, and writes down what is new, with `patience`.
pub(super) async fn end(monitoring: &Monitoring, patience: Duration) {
    let watched = monitoring.clone();
    // A disk that does not answer may hold it up for a second.
    spawn_blocking(move || watched.end()).await.ok();
    match timeout(patience, monitoring.write()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot save the monitor's history at shutdown"),
        Err(_) => tracing::warn!("saving the monitor's history timed out at shutdown"),
    }
}
