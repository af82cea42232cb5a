//! The runtime whose nodes run on workers.

use std::sync::Arc;

use kailash_core::{Result, RunId, Services};

use super::{
    broker::Broker,
    calls::Calls,
    fleet::{Fleet, Presence},
    staff::Staff,
    stand_in::Sending,
};
use crate::run::{ComputeMode, Engine, Settings};

/// Drives runs here and has their compute and async nodes run by workers elsewhere, over Redis 7.0 or newer.
///
/// Tiny nodes, those that wait for time or signals, and nodes joined by stream connections run here.
#[derive(Clone)]
pub struct DistributedRuntime(pub(crate) Arc<Engine>, Driver);

/// What a driver has beside its engine.
#[derive(Clone)]
struct Driver {
    broker: Broker,
    calls: Calls,
    staff: Staff,
}

/// Where a distributed runtime sends tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// What everything in Redis begins with: drivers and workers of one prefix work together.
    pub prefix: String,
    /// The queue of its tasks.
    pub queue: String,
}

impl Default for Route {
    fn default() -> Self {
        Self { prefix: "kailash".into(), queue: "default".into() }
    }
}

impl DistributedRuntime {
    /// A runtime over the Redis at `url`, with default settings. What it keeps under way lives on the tokio executor around.
    ///
    /// # Errors
    /// Kind `Invalid`, code `broker.url`; kind `Denied`, code `broker.denied`; kind `Unavailable`, codes
    /// `broker.unreachable` and `broker.too_old`.
    pub async fn connect(url: &str, services: Services) -> Result<Self> {
        Self::with_settings(url, &Route::default(), services, Self::settings()).await
    }

    /// The default settings: what is under way waits elsewhere and costs little here.
    #[must_use]
    pub fn settings() -> Settings {
        Settings { max_concurrency: 10_000, ..Settings::default() }
    }

    /// [`DistributedRuntime::connect`] with other settings.
    ///
    /// # Errors
    /// As there, and settings that cannot work.
    pub async fn with_settings(
        url: &str,
        route: &Route,
        services: Services,
        settings: Settings,
    ) -> Result<Self> {
        let tracer = settings.tracer.clone();
        let engine = Engine::new(services, settings, ComputeMode::DriverThread)?;
        let broker = Broker::connect(url, &route.prefix).await?;
        let calls = Calls::new(broker.clone(), &RunId::generate().to_string());
        let staff = Staff::watched(broker.clone(), calls.stopped()).await?;
        let engine = engine.with_remote(Sending::new(calls.clone(), staff.clone(), &route.queue, tracer));
        Ok(Self(Arc::new(engine), Driver { broker, calls, staff }))
    }

    pub(super) fn broker(&self) -> &Broker {
        &self.1.broker
    }

    /// The workers that it knows of.
    #[must_use]
    pub fn workers(&self) -> Vec<Presence> {
        self.1.staff.workers()
    }

    /// What stands in Redis beside the runs, asked for on a connection of its own.
    #[must_use]
    pub fn fleet(&self) -> Fleet {
        Fleet::beside(&self.1.broker)
    }

    /// Ends the driver: workers give up what they do for it, and nothing of it stays in Redis. Runs that are under way
    /// wait in vain from then on. Where the last clone is dropped this happens too, if the executor lives long enough.
    pub async fn leave(&self) {
        self.1.calls.leave().await;
    }
}
