//! Runs the monitor of a host: loads its history, feeds it with samples, and saves it at shutdown.
//!
//! ```text
//! the machine ──interval_s──┐
//! runs that ended ──────────┤
//! functions, collections ───┤
//! flows ──every 15 s────────┼──> Monitoring ──> `monitor/` in the data folder
//! nodes ────────────────────┘        └─ notifications ──> AlertDelivery
//! ```

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::Result;
use kailash_edge::{
    data::DataService,
    monitor::{LOCAL, Monitoring, alerts::AlertSettings},
};
use kailash_host_base::{
    config::Config,
    folder_lock::when_unlocked,
    metrics::{MachineMetrics, Metrics, SampleMetrics},
    service::{HostService, STOP_TIMEOUT, Startup},
    supervisor::FailurePolicy,
    unusable_files::UnusableFiles,
};
use kailash_host_fleet::functions::Functions;
use kailash_host_runs::flows::{FlowSampler, Flows};
use kailash_runtime::task;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::activity::{ActivitySampler, sample_collections};

/// How often the monitor evaluates its checks and saves its history, even if the machine is not sampled.
const TICK_INTERVAL: Duration = Duration::from_secs(15);

/// Opens the monitor with its saved history, and discards damaged parts. Blocks while it reads.
///
/// # Errors
/// Another process has locked the folder.
pub(crate) async fn open(config: &Config, unusable: &UnusableFiles) -> Result<Monitoring> {
    let folder = config.host.data.join("monitor");
    let detectors = || Some(config.monitor.detectors());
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

/// Samples the machine, the flows, the functions and the collections.
#[derive(Clone)]
pub(crate) struct MonitorSampler {
    monitoring: Monitoring,
    flows: Flows,
    functions: Functions,
    data: DataService,
    /// Older readings of the machine are not exported.
    max_age_micros: i64,
}

impl MonitorSampler {
    pub(crate) fn new(
        config: &Config,
        monitoring: &Monitoring,
        flows: &Flows,
        functions: &Functions,
        data: &DataService,
    ) -> Self {
        Self {
            monitoring: monitoring.clone(),
            flows: flows.clone(),
            functions: functions.clone(),
            data: data.clone(),
            max_age_micros: config.monitor.settings().health.silence,
        }
    }

    /// Periodically takes samples, evaluates the checks and saves the history, until `stop`.
    async fn tick_until(self, stop: CancellationToken) -> Result<()> {
        let monitoring = &self.monitoring;
        let mut flow_sampler = FlowSampler::start();
        let mut activity = ActivitySampler::start();
        while stop.run_until_cancelled(sleep(TICK_INTERVAL)).await.is_some() {
            flow_sampler.sample(&self.flows, monitoring);
            activity.sample_functions(&self.functions, monitoring);
            let owned = self.clone();
            stop.run_until_cancelled(task::spawn_blocking(move || {
                sample_collections(&owned.data, &owned.monitoring);
            }))
            .await;
            monitoring.with(|monitor, now| monitor.tick(now));
            if let Some(Err(error)) = stop.run_until_cancelled(monitoring.write()).await {
                tracing::warn!(target: "kailash::host::monitor", %error, "cannot save the monitor's history");
            }
        }
        Ok(())
    }
}

#[async_trait]
impl HostService for MonitorSampler {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(MachineMetrics::new(self.monitoring.clone(), self.max_age_micros));
        metrics.register(SampleMetrics::new(self.monitoring.clone()));
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let sampler = self.clone();
        startup.tasks.start("monitor", FailurePolicy::Restart, move |stop| sampler.clone().tick_until(stop));
        let section = &startup.config.monitor;
        if section.every_s > 0
            && let Err(error) = self.monitoring.watch_always(LOCAL, Duration::from_secs(section.every_s))
        {
            tracing::warn!(target: "kailash::host::monitor", %error, "cannot monitor this machine");
        }
    }
}

/// Ends the monitor and saves its new samples, once the services that feed it have closed.
pub(crate) struct MonitorSaver(pub(crate) Monitoring);

#[async_trait]
impl HostService for MonitorSaver {
    async fn close(&self) {
        let handle = self.0.clone();
        // An unresponsive disk can block this for a second.
        task::spawn_blocking(move || handle.end()).await.ok();
        match timeout(STOP_TIMEOUT, self.0.write()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::warn!(
                    target: "kailash::host::monitor",
                    %error,
                    "cannot save the monitor's history at shutdown"
                );
            }
            Err(_) => {
                tracing::warn!(target: "kailash::host::monitor", "saving the monitor's history timed out at shutdown");
            }
        }
    }
}
