//! The order in which services start, drain and close.

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::*;
use crate::{keys::Keys, supervisor::FailurePolicy};

/// Reports each of its steps. Each `ID` is a type of its own.
#[derive(Clone)]
struct Probe<const ID: u8>(UnboundedSender<String>);

impl<const ID: u8> Probe<ID> {
    fn report(&self, step: &str) {
        self.0.send(format!("{step} {ID}")).unwrap();
    }
}

#[async_trait]
impl<const ID: u8> HostService for Probe<ID> {
    fn register_metrics(&self, _: &Metrics) {
        self.report("metrics");
    }

    async fn start(&self, startup: &mut Startup<'_>) {
        self.report("start");
        let probe = self.clone();
        startup.tasks.start("probe", FailurePolicy::Restart, move |stop| {
            let probe = probe.clone();
            async move {
                stop.cancelled().await;
                probe.report("stop");
                Ok(())
            }
        });
    }

    async fn drain(&self, _: Duration) {
        self.report("drain");
        tokio::task::yield_now().await;
        self.report("drained");
    }

    async fn close(&self) {
        self.report("close");
    }
}

/// Starts the probes 1 and 2, and passes the unfinished start to `then`. Also returns their further steps.
async fn start_probes<T>(then: fn(Startup<'_>) -> T) -> (T, UnboundedReceiver<String>) {
    let data = tempfile::tempdir().unwrap();
    let config = Config::default();
    let unusable = UnusableFiles::new(Keys::open_unchecked(data.path()));
    let (sender, mut steps) = unbounded_channel();
    let mut startup = Startup::new(&config, HostPurpose::Serve, &unusable);
    startup.add(Probe::<1>(sender.clone())).await;
    startup.add_optional(Some(Probe::<2>(sender))).await;
    startup.add_optional(None::<Probe<3>>).await;
    assert_eq!(reported(&mut steps), ["metrics 1", "start 1", "metrics 2", "start 2"]);
    (then(startup), steps)
}

fn finish(startup: Startup<'_>) -> HostServices {
    startup.finish()
}

fn reported(steps: &mut UnboundedReceiver<String>) -> Vec<String> {
    std::iter::from_fn(|| steps.try_recv().ok()).collect()
}

#[tokio::test]
async fn services_drain_together_and_close_in_reverse_after_all_tasks() {
    let (services, mut steps) = start_probes(finish).await;
    services.drain(Duration::ZERO).await;
    assert_eq!(reported(&mut steps), ["drain 1", "drain 2", "drained 1", "drained 2"]);
    services.stop().await;
    assert_eq!(reported(&mut steps), ["stop 2", "stop 1", "close 2", "close 1"]);
}

#[tokio::test]
async fn failed_start_stops_the_tasks_and_releases_the_services() {
    let ((), mut steps) = start_probes(|_unfinished| ()).await;
    let mut last_steps = Vec::new();
    while let Some(step) = steps.recv().await {
        last_steps.push(step);
    }
    last_steps.sort();
    assert_eq!(last_steps, ["stop 1", "stop 2"]);
}

#[tokio::test]
async fn service_is_found_by_its_type() {
    let (services, _steps) = start_probes(finish).await;
    assert!(services.get::<Probe<2>>().is_some());
    assert!(services.get::<Probe<3>>().is_none());
    services.stop().await;
}
