//! Opens the history, the alarm list and the panels of a host, and turns their faults into alerts.

use std::{path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, exec::SystemClock, folders::readable_paths};
use kailash_edge::{
    monitor::{FaultKind, Monitoring},
    plant::{alarms::Alarms, history::History, panels::Panels},
};
use kailash_host_base::{
    config::Config,
    service::{HostPurpose, HostService, Startup},
    supervisor::FailurePolicy,
    unusable_files::UnusableFiles,
};
use kailash_host_fleet::placement::COPIES_FOLDER;
use kailash_host_runs::flows;
use kailash_nodes::plant::{HISTORY_TYPE, Plant};
use kailash_runtime::{standby::PartCopy, task};
use tokio_util::sync::CancellationToken;

use crate::faults::{Faults, set_faults};

const STORAGE_FAILED: FaultKind = FaultKind { name: "plant_storage_failed", tag: "store" };

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Opens the plant in the data folder. An alarm list that cannot be read must not keep the flows from running. Blocks.
pub(crate) fn open(config: &Config, unusable: &UnusableFiles) -> Plant {
    let clock = Arc::new(SystemClock::default());
    let history = History::new(config.host.data.join("history"), config.history, clock.clone());

    let folder = config.host.data.join("alarms");
    let alarms = match Alarms::open(folder.clone(), clock.clone()) {
        Ok((alarms, damage)) => {
            if let Some(damage) = damage {
                let damage = damage
                    .with_hint("stop the host and copy `alarms` from a backup, or continue without them");
                unusable.report(&folder, "past alarms and acknowledgements are missing", damage);
            }
            alarms
        }
        Err(error) => {
            unusable.report(&folder, "the alarm list is only in memory", error);
            Alarms::temporary(clock)
        }
    };
    Plant { history, alarms, panels: Panels::default() }
}

/// Seals the samples that a crash has left in the states of nodes, because their flows may never run here again. Blocks.
fn rescue_samples(history: &History, data: &Path) -> Result<()> {
    let is_deployed = flows::deployed_version(data);

    history.rescue(|names| {
        // The folders of placed flows do not have their names.
        let mut copies = Vec::new();
        if names.iter().any(|name| is_deployed(name).is_none()) {
            copies.extend(readable_paths(&data.join(COPIES_FOLDER)));
        }

        let own = names.into_iter().map(|name| flows::saved_states(data, &name, HISTORY_TYPE));
        let placed = copies.into_iter().map(|copy| PartCopy::saved_states(&copy, HISTORY_TYPE));
        own.chain(placed)
    })
}

/// Stores what time has changed in the alarm list, and keeps an alert active while a store has a fault.
#[derive(Clone)]
pub(crate) struct PlantService {
    pub(crate) plant: Plant,
    pub(crate) monitoring: Monitoring,
}

#[async_trait]
impl HostService for PlantService {
    async fn start(&self, startup: &mut Startup<'_>) {
        if startup.purpose == HostPurpose::Serve {
            let history = self.plant.history.clone();
            let data = startup.config.host.data.clone();
            if let Err(error) = task::blocking(move || rescue_samples(&history, &data)).await {
                tracing::warn!(target: "kailash::host::plant", %error, "cannot seal the samples from before a crash");
            }
        }

        let service = self.clone();
        startup.tasks.start("plant", FailurePolicy::Restart, move |stop| service.clone().watch_until(stop));
    }

    async fn close(&self) {
        if let Err(error) = self.seal().await {
            tracing::warn!(target: "kailash::host::plant", %error, "cannot seal the recent samples");
        }
        if let Err(error) = self.plant.alarms.flush().await {
            tracing::warn!(target: "kailash::host::plant", %error, "cannot store the alarm list");
        }
    }
}

impl PlantService {
    async fn seal(&self) -> Result<()> {
        let history = self.plant.history.clone();
        task::blocking(move || history.seal()).await
    }

    async fn watch_until(self, stop: CancellationToken) -> Result<()> {
        while stop.run_until_cancelled(task::next_tick(CHECK_INTERVAL)).await.is_some() {
            let mut faults = Faults::new();

            self.plant.alarms.pass_time();
            if let Err(error) = self.plant.alarms.flush().await {
                faults.insert("alarms".into(), format!("the alarm list cannot be stored: {}", error.code()));
            }

            // A node that has failed leaves its samples in memory, and no longer seals them.
            if self.plant.history.time_until_seal() == Some(Duration::ZERO)
                && let Err(error) = self.seal().await
            {
                faults.insert("seal".into(), format!("recent samples cannot be sealed: {}", error.code()));
            }

            let history_faults = self.plant.history.faults().len();
            if history_faults > 0 {
                let message =
                    format!("the history has faults ({history_faults}), which `kailash history` lists");
                faults.insert("history".into(), message);
            }
            set_faults(&self.monitoring, STORAGE_FAILED, faults);
        }
        Ok(())
    }
}
