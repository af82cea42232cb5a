//! Raises alerts for a device that cannot sync, and on a hub for silent and sick devices and failed rollouts.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::Result;
use kailash_edge::monitor::{FaultKind, Monitoring};
use kailash_host_base::{
    config::Config,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};
use kailash_host_devices::device::Device;
#[cfg(feature = "sql")]
use kailash_host_devices::hub::{DeviceQuery, DeviceSummary, Hub, ProblemKind};
use tokio::time::{Instant, sleep};

use crate::faults::{Faults, set_faults};
#[cfg(feature = "sql")]
use crate::{faults::rollout_fault, sets::devices::DEVICES_KIND};

const SYNC_FAILED: FaultKind = FaultKind { name: "sync_failed", tag: "peer" };
#[cfg(feature = "sql")]
const DEVICE_SILENT: FaultKind = FaultKind { name: "device_silent", tag: "device" };
#[cfg(feature = "sql")]
const DEVICE_ROLLOUT_FAILED: FaultKind = FaultKind { name: "device_rollout_failed", tag: "rollout" };
/// Each kind has its own alert, so that acknowledging old dead letters hides no later failure.
#[cfg(feature = "sql")]
const DEVICE_PROBLEMS: [(ProblemKind, FaultKind); 3] = [
    (ProblemKind::FlowFailed, FaultKind { name: "device_flow_failed", tag: "device" }),
    (ProblemKind::DeadLetters, FaultKind { name: "device_dead_letters", tag: "device" }),
    (ProblemKind::KeyShared, FaultKind { name: "device_key_shared", tag: "device" }),
];

/// The hub writes the reports of devices at the same interval.
#[cfg(feature = "sql")]
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A check may read all devices. In a large fleet, the watcher rests this many times as long.
const REST_FACTOR: u32 = 20;

/// How long devices have to report after a start, because they were not silent while their hub was down.
const MAX_START_DELAY: Duration = Duration::from_secs(600);

/// An outage of a whole fleet must not fill the monitor.
#[cfg(feature = "sql")]
const MAX_DEVICE_ALERTS: usize = 100;

/// Watches one side of the link between devices and their hub.
#[derive(Clone)]
pub(crate) struct DeviceFaults {
    side: Side,
    /// How long a fault lasts before it is an alert.
    patience: Duration,
    monitoring: Monitoring,
}

#[derive(Clone)]
enum Side {
    Device(Device),
    #[cfg(feature = "sql")]
    Hub(Hub),
    #[cfg(feature = "sql")]
    Rollouts(Hub),
    #[cfg(feature = "sql")]
    Health(Hub),
}

impl DeviceFaults {
    pub(crate) fn of_device(config: &Config, device: &Device, monitoring: &Monitoring) -> Option<Self> {
        Self::new(Side::Device(device.clone()), config.edge.as_ref()?.sync_alert_after_s, monitoring)
    }

    #[cfg(feature = "sql")]
    pub(crate) fn of_hub(config: &Config, hub: &Hub, monitoring: &Monitoring) -> Option<Self> {
        Self::new(Side::Hub(hub.clone()), config.devices.as_ref()?.silent_alert_after_s, monitoring)
    }

    #[cfg(feature = "sql")]
    pub(crate) fn of_rollouts(hub: &Hub, monitoring: &Monitoring) -> Self {
        Self { side: Side::Rollouts(hub.clone()), patience: Duration::ZERO, monitoring: monitoring.clone() }
    }

    #[cfg(feature = "sql")]
    pub(crate) fn of_health(hub: &Hub, monitoring: &Monitoring) -> Self {
        Self { side: Side::Health(hub.clone()), patience: Duration::ZERO, monitoring: monitoring.clone() }
    }

    fn new(side: Side, seconds: u64, monitoring: &Monitoring) -> Option<Self> {
        (seconds > 0).then(|| Self {
            side,
            patience: Duration::from_secs(seconds),
            monitoring: monitoring.clone(),
        })
    }

    async fn watch(self) -> Result<()> {
        sleep(self.patience.min(MAX_START_DELAY)).await;
        loop {
            let started = Instant::now();
            self.check().await;
            let interval = match self.side {
                #[cfg(feature = "sql")]
                Side::Health(_) | Side::Rollouts(_) => REPORT_INTERVAL,
                _ => self.patience / 4,
            };
            let interval = interval.max(started.elapsed() * REST_FACTOR);
            sleep(interval.min(MAX_CHECK_INTERVAL)).await;
        }
    }

    #[cfg_attr(not(feature = "sql"), expect(clippy::unused_async, reason = "only a hub waits"))]
    async fn check(&self) {
        let seconds = self.patience.as_secs();
        match &self.side {
            Side::Device(device) => {
                let code = device.sync_failing_for(self.patience);
                let message = code
                    .map(|code| format!("the device has failed to sync for {seconds} s, last with {code}"));
                set_faults(
                    &self.monitoring,
                    SYNC_FAILED,
                    message.map(|message| ("hub".into(), message)).into_iter().collect::<Faults>(),
                );
            }
            #[cfg(feature = "sql")]
            Side::Hub(hub) => {
                // While the database cannot be read, the alerts stay as they are.
                let Ok(silent) = hub.silent_devices(self.patience, MAX_DEVICE_ALERTS + 1).await else {
                    return;
                };
                let mut faults = Faults::new();
                for (count, name) in silent.into_iter().enumerate() {
                    match count {
                        MAX_DEVICE_ALERTS => {
                            faults.insert("*".into(), format!("more than {count} devices are silent"))
                        }
                        _ => faults.insert(
                            name.clone(),
                            format!("device `{name}` has been silent for more than {seconds} s"),
                        ),
                    };
                }
                set_faults(&self.monitoring, DEVICE_SILENT, faults);
            }
            #[cfg(feature = "sql")]
            Side::Rollouts(hub) => {
                let Ok(sets) = hub.sets().snapshots(|_| true).await else { return };
                let failed = sets.iter().filter_map(|set| {
                    Some((format!("{DEVICES_KIND}/{}", set.name).into(), set.rollout.fault(&set.devices)?))
                });
                set_faults(&self.monitoring, DEVICE_ROLLOUT_FAILED, failed.map(rollout_fault).collect());
            }
            #[cfg(feature = "sql")]
            Side::Health(hub) => {
                let Ok(faults) = health_faults(hub).await else { return };
                for ((_, kind), faults) in DEVICE_PROBLEMS.into_iter().zip(faults) {
                    set_faults(&self.monitoring, kind, faults);
                }
            }
        }
    }
}

/// Returns the faults for each of [`DEVICE_PROBLEMS`].
#[cfg(feature = "sql")]
async fn health_faults(hub: &Hub) -> Result<[Faults; DEVICE_PROBLEMS.len()]> {
    let mut faults = DEVICE_PROBLEMS.map(|_| Faults::new());
    let mut query = DeviceQuery::default();
    query.only_sick = true;

    loop {
        let page = hub.devices(&query).await?;
        for device in &page.devices {
            for ((kind, _), faults) in DEVICE_PROBLEMS.iter().zip(&mut faults) {
                add_health_fault(faults, device, *kind);
            }
        }

        if page.next.is_none() {
            return Ok(faults);
        }
        query.after = page.next;
    }
}

#[cfg(feature = "sql")]
fn add_health_fault(faults: &mut Faults, device: &DeviceSummary, kind: ProblemKind) {
    let mut problems = device.health.problems.iter().filter(|problem| problem.kind == kind);
    let Some(first) = problems.next() else { return };
    if faults.len() >= MAX_DEVICE_ALERTS {
        let message =
            format!("more than {MAX_DEVICE_ALERTS} devices are sick; see `kailash hub devices --sick`");
        faults.insert("*".into(), message);
        return;
    }

    let others = match problems.count() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    faults.insert(device.name.clone(), format!("device `{}`: {}{others}", device.name, first.message));
}

#[async_trait]
impl HostService for DeviceFaults {
    async fn start(&self, startup: &mut Startup<'_>) {
        let name = match self.side {
            Side::Device(_) => "sync faults",
            #[cfg(feature = "sql")]
            Side::Hub(_) => "silent devices",
            #[cfg(feature = "sql")]
            Side::Rollouts(_) => "failed rollouts",
            #[cfg(feature = "sql")]
            Side::Health(_) => "sick devices",
        };
        let watcher = self.clone();
        startup.tasks.start(name, FailurePolicy::Restart, move |stop| {
            let watching = stop.run_until_cancelled_owned(watcher.clone().watch());
            async move { watching.await.unwrap_or(Ok(())) }
        });
    }
}
