//! Runs the monitor of a host: loads its history, feeds it with samples, and saves it at shutdown.
//!
//! ```text
//! the machine ──interval_s──┐
//! runs that ended ──────────┤
//! flows ──every 15 s────────┼──> Monitoring ──> `monitor/` in the data folder
//! nodes ────────────────────┘        └─ notifications ──> Webhook
//! ```

use std::time::Duration;

use kailash_core::Result;
use kailash_edge::monitor::{Detectors, LOCAL, Monitoring, alerts::AlertSettings};
use kailash_runtime::task;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::{
    config::{Config, MonitorSection},
    flows::{FlowSampler, Flows},
    folder_lock::when_unlocked,
    supervisor::{FailurePolicy, Supervisor},
    unusable_files::UnusableFiles,
    webhook::Webhook,
};

/// How often the monitor evaluates its checks and saves its history, even if the machine is not sampled.
const TICK_INTERVAL: Duration = Duration::from_secs(15);

/// Opens the monitor with its saved history, and discards damaged parts. Blocks while it reads.
///
/// # Errors
/// Another process has locked the folder.
pub(super) async fn open(config: &Config, unusable: &UnusableFiles) -> Result<Monitoring> {
    let folder = config.host.data.join("monitor");
    let detectors = || Some(Detectors::with_deep(config.monitor.deep.clone()));
    let settings = || {
        let mut settings = config.monitor.settings();
        if config.edge.is_some() {
            // A device sends notifications to its hub, with or without a webhook.
            settings.alerts.outbox = AlertSettings::default().outbox;
        }
        settings
    };
    if config.spares_flash() {
        return Ok(Monitoring::temporary(settings(), detectors()));
    }
    match when_unlocked(|| Monitoring::open(&folder, settings(), detectors())).await {
        Ok((monitoring, damage)) => {
            if let Some(error) = damage {
                unusable.report(&folder, "a part of the monitor's history is lost", error);
            }
            Ok(monitoring)
        }
        Err(error) if error.code() == "log.locked" => Err(error),
        Err(error) => {
            unusable.report(&folder, "the monitor keeps its history in memory only", error);
            Ok(Monitoring::temporary(settings(), detectors()))
        }
    }
}

/// Starts sampling the machine and the flows, and delivers alerts to the webhook, until the supervisor stops.
pub(super) fn spawn(
    monitoring: &Monitoring,
    flows: &Flows,
    section: &MonitorSection,
    webhook: Option<Webhook>,
    supervisor: &mut Supervisor,
) {
    let handle = monitoring.clone();
    let flows = flows.clone();
    supervisor.start("monitor", FailurePolicy::Restart, move |stop| {
        tick_until(handle.clone(), flows.clone(), stop)
    });
    if let Some(webhook) = webhook {
        supervisor.start("webhook", FailurePolicy::Restart, move |stop| webhook.clone().deliver(stop));
    }
    if section.every_s > 0
        && let Err(error) = monitoring.watch_always(LOCAL, Duration::from_secs(section.every_s))
    {
        tracing::warn!(%error, "cannot monitor this machine");
    }
}

/// Periodically samples the flows, evaluates the checks and saves the history, until `stop`.
async fn tick_until(monitoring: Monitoring, flows: Flows, stop: CancellationToken) -> Result<()> {
    let mut sampler = FlowSampler::new();
    while stop.run_until_cancelled(sleep(TICK_INTERVAL)).await.is_some() {
        sampler.sample(&flows, &monitoring);
        monitoring.with(|monitor, now| monitor.tick(now));
        if let Some(Err(error)) = stop.run_until_cancelled(monitoring.write()).await {
            tracing::warn!(%error, "cannot save the monitor's history");
        }
    }
    Ok(())
}

/// Stops sampling the machine, and saves new samples within `save_timeout`.
pub(super) async fn shutdown(monitoring: &Monitoring, save_timeout: Duration) {
    let handle = monitoring.clone();
    // An unresponsive disk can block this for a second.
    task::spawn_blocking(move || handle.end()).await.ok();
    match timeout(save_timeout, monitoring.write()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::warn!(%error, "cannot save the monitor's history at shutdown"),
        Err(_) => tracing::warn!("saving the monitor's history timed out at shutdown"),
    }
}
