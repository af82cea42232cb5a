//! [`HostService`]: a part of a host with its own tasks and metrics, and the list that starts and stops all of them.
//!
//! ```text
//! start   metrics and tasks of each service, as it is added    first ──> last
//! drain   all services at once, while their tasks still run
//! stop    the tasks of all services                             first <── last
//!         then `close` of each service                          first <── last
//! ```
//! A service is added after those that it uses. None closes while any task runs, because the tasks of the runs execute
//! nodes, which use later services too.

#[cfg(feature = "otlp")]
mod metrics_export;
#[cfg(test)]
mod tests;

use std::{any::Any, time::Duration};

use async_trait::async_trait;
use futures_util::future::join_all;

use crate::{config::Config, metrics::Metrics, supervisor::Supervisor, unusable_files::UnusableFiles};

/// How long a task may take to stop, and a service to save state that it can do without.
pub const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A part of a host that starts and stops with it. What can fail belongs in its constructor.
#[async_trait]
pub trait HostService: Any + Send + Sync {
    /// Adds its metrics to those of the host.
    fn register_metrics(&self, _metrics: &Metrics) {}

    /// Starts its tasks. The next service waits until this returns.
    async fn start(&self, _startup: &mut Startup<'_>) {}

    /// Takes no new work, and finishes or hands over the work in progress within `limit`.
    async fn drain(&self, _limit: Duration) {}

    /// Saves its state, after the tasks of all services have stopped.
    async fn close(&self) {}
}

/// What a host is started for, which decides what it does by itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HostPurpose {
    /// All that its config and its data folder ask for.
    Serve,
    /// The run of one command. Interrupted runs resume, but no schedule or flow starts.
    Run,
    /// Access to the data folder. Nothing starts, resumes or expires.
    Access,
}

/// A host that is starting. If its start fails, dropping this cancels the tasks and closes no service, as in a crash.
pub struct Startup<'h> {
    /// The config of the host.
    pub config: &'h Config,
    /// What the host is started for.
    pub purpose: HostPurpose,
    /// Collects the stored files that cannot be read.
    pub unusable: &'h UnusableFiles,
    /// The registry to which services add their metrics.
    pub metrics: Metrics,
    /// The tasks of the services so far.
    pub tasks: Supervisor,
    started: Vec<Box<dyn HostService>>,
}

impl<'h> Startup<'h> {
    /// Begins a start without services.
    pub fn new(config: &'h Config, purpose: HostPurpose, unusable: &'h UnusableFiles) -> Self {
        Self {
            config,
            purpose,
            unusable,
            metrics: Metrics::default(),
            tasks: Supervisor::default(),
            started: Vec::new(),
        }
    }

    /// Starts `service`, and appends it to the list.
    pub async fn add(&mut self, service: impl HostService) {
        service.register_metrics(&self.metrics);
        service.start(self).await;
        self.started.push(Box::new(service));
    }

    /// Adds a service that only some hosts have.
    pub async fn add_optional(&mut self, service: Option<impl HostService>) {
        if let Some(service) = service {
            self.add(service).await;
        }
    }

    /// Ends the start, and returns the running services.
    pub fn finish(self) -> HostServices {
        HostServices { tasks: self.tasks, started: self.started }
    }
}

/// The services of a running host, in start order.
pub struct HostServices {
    tasks: Supervisor,
    started: Vec<Box<dyn HostService>>,
}

impl HostServices {
    /// Returns the service of type `S`, if the host has one.
    pub fn get<S: HostService>(&self) -> Option<&S> {
        self.started.iter().find_map(|service| (&**service as &dyn Any).downcast_ref())
    }

    /// Waits until an essential task has failed.
    pub async fn failed(&self) {
        self.tasks.failed().await;
    }

    /// Drains all services at once, so that they share `limit`.
    pub async fn drain(&self, limit: Duration) {
        join_all(self.started.iter().map(|service| service.drain(limit))).await;
    }

    /// Stops all tasks, and then closes the services.
    pub async fn stop(&self) {
        self.tasks.stop(STOP_TIMEOUT).await;
        for service in self.started.iter().rev() {
            service.close().await;
        }
    }
}
