//! One link from a source in one process to a stage in another.

use std::{
    fmt,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{
    Registry, Result,
    locks::MutexExt,
    node::{Context, Emit, Item, Outputs, Stage},
    workflow::Qos,
};
use kailash_runtime::{LinkTransport, PeerConnector};

use super::{
    BenchResult, Workload,
    arrival_stats::{ArrivalRecorder, ArrivalStats, WARM_UP},
    nodes,
    sender::SenderProcess,
    split_flow,
};

/// A link's quality of service and its workload.
#[derive(Clone, Copy)]
pub(super) struct HopConfig {
    pub(super) load: Workload,
    pub(super) qos: Qos,
}

/// A camera: 30 pictures per second.
pub(super) const CAMERA: HopConfig = HopConfig {
    load: Workload { bytes: 50_000, batch: 1, pause: Duration::from_millis(33) },
    qos: Qos::Realtime,
};

impl HopConfig {
    /// Runs the source and serves its items to the other process until that disconnects.
    pub(super) async fn send(self, transport: Box<dyn LinkTransport>, folder: &Path) -> BenchResult {
        let mut registry = Registry::new();
        nodes::register(&mut registry, self.load, Duration::ZERO)?;
        split_flow::send(&nodes::hop(self.qos).build(&registry)?, "from", transport, folder).await
    }

    /// Runs the stage for `time`. It connects to `sender` through `peers`.
    pub(super) async fn receive(
        self,
        sender: SenderProcess,
        peers: impl PeerConnector + 'static,
        folder: &Path,
        time: Duration,
    ) -> BenchResult<ArrivalStats> {
        let recorder = RecordingStage(Arc::new(Mutex::new(ArrivalRecorder::new(self.load))));
        let mut registry = Registry::new();
        let stage = recorder.clone();
        nodes::register_with(&mut registry, self.load, move || Box::new(stage.clone()))?;
        let flow = split_flow::start(&nodes::hop(self.qos).build(&registry)?, &["to"], peers, folder)?;
        tokio::time::sleep(WARM_UP).await;
        *recorder.0.locked() = ArrivalRecorder::new(self.load);
        tokio::time::sleep(time).await;
        let stats = recorder.0.locked().stats();
        split_flow::shutdown(sender, flow).await?;
        stats
    }
}

impl fmt::Display for HopConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { load: Workload { bytes, batch, pause }, qos } = self;
        if pause.is_zero() {
            write!(f, "{bytes} B, {batch} at a time")
        } else {
            write!(f, "{bytes} B every {pause:?}, {qos:?}")
        }
    }
}

/// A stage that records the items that it receives.
#[derive(Clone)]
struct RecordingStage(Arc<Mutex<ArrivalRecorder>>);

#[async_trait]
impl Stage for RecordingStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        let created = items.iter().filter_map(|item| item.origin).map(|origin| origin.at);
        self.0.locked().record(items.len(), created);
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}
