//! Starts and drains the runs of a host.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_edge::coordination::Coordination;
use kailash_host_base::{
    metrics::Metrics,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
};

use super::{Runs, WeakRuns, backlog::BacklogRamp, cluster, metrics::RunGauges};

/// Takes over, wakes, resumes and deletes runs, and watches their journal.
pub struct RunService {
    runs: Runs,
    coordination: Coordination,
}

impl RunService {
    /// Creates the service of `runs`.
    pub fn new(runs: &Runs, coordination: &Coordination) -> Self {
        Self { runs: runs.clone(), coordination: coordination.clone() }
    }
}

#[async_trait]
impl HostService for RunService {
    fn register_metrics(&self, metrics: &Metrics) {
        metrics.register(RunGauges(self.runs.downgrade()));
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        let Self { runs, coordination } = self;
        let limits = &startup.config.runs;
        let store = Arc::clone(&runs.0.store);
        let weak = Arc::new(runs.downgrade());
        let coordinator = coordination.if_started().cloned();
        startup.tasks.start("takeover", FailurePolicy::Restart, move |stop| {
            cluster::watch_remote_runs(
                Arc::clone(&store),
                Arc::<WeakRuns>::clone(&weak),
                coordinator.clone(),
                stop,
            )
        });
        let resumer = Arc::clone(&runs.0.resumer);
        startup
            .tasks
            .start("timers", FailurePolicy::Restart, move |stop| Arc::clone(&resumer).run_timers(stop));
        let ramp = BacklogRamp {
            max_running: limits.max_running,
            duration: Duration::from_secs(limits.slow_start_s),
        };
        let resumer = Arc::clone(&runs.0.resumer);
        startup.tasks.start("backlog", FailurePolicy::Restart, move |stop| {
            ramp.resume_backlog(Arc::clone(&resumer), stop)
        });
        let retention = runs.0.retention.clone();
        startup.tasks.start("retention", FailurePolicy::Restart, move |stop| {
            retention.clone().enforce_retention(stop)
        });
        let retention = runs.0.retention.clone();
        startup
            .tasks
            .start("journal", FailurePolicy::StopHost, move |stop| retention.clone().watch_journal(stop));
    }

    async fn drain(&self, limit: Duration) {
        self.runs.0.gate.drain(&self.runs.0.store, limit).await;
    }
}
