//! The benchmark's nodes: a source that emits as fast as it can and a stage that discards its items.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Kind, Registry, Result, Value, WorkflowBuilder,
    node::{
        Backpressure, Body, Context, Emit, Input, Inputs, Item, Output, Outputs, Progress, Source, Spec,
        Stage,
    },
    workflow::Qos,
};

use super::Workload;

/// Builds a workflow with one link, from `Sends` to `Counts`.
pub(super) fn hop(qos: Qos) -> WorkflowBuilder {
    let mut builder = WorkflowBuilder::new("hop");
    builder.add_node("Sends", "from", Value::Null).add_node("Counts", "to", Value::Null);
    builder.connect("from.out", "to.items").link(qos);
    builder
}

/// Registers the node types `Sends` and `Counts`. `Counts` waits for `pause` on each call.
pub(super) fn register(registry: &mut Registry, load: Workload, pause: Duration) -> Result<()> {
    register_with(registry, load, move || Box::new(DiscardStage(pause)))
}

/// Registers `Sends`, and the stage that `open` returns as `Counts`.
pub(super) fn register_with(
    registry: &mut Registry,
    load: Workload,
    open: impl Fn() -> Box<dyn Stage> + Clone + Send + Sync + 'static,
) -> Result<()> {
    let output = Output::new("out", Kind::Any, "").streaming();
    registry.register_body(Spec::new("Sends", "bench", "").outputs([output]), move |_| {
        let payload = Value::bytes(vec![7_u8; load.bytes]);
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(PayloadSource { payload: payload.clone(), load }) as Box<dyn Source>)
        }))
    })?;
    let input = Input::required("items", Kind::Any, "").streaming();
    registry.register_body(Spec::new("Counts", "bench", "").inputs([input]), move |_| {
        let open = open.clone();
        Ok(Body::stage(move |_: Inputs, _: &Context| Ok(open())))
    })
}

struct PayloadSource {
    payload: Value,
    load: Workload,
}

#[async_trait]
impl Source for PayloadSource {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> Result<Progress> {
        wait(self.load.pause).await;
        let items = (0..self.load.batch).map(|_| Item::from(self.payload.clone())).collect();
        out.emit(0, items).await?;
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}

struct DiscardStage(Duration);

#[async_trait]
impl Stage for DiscardStage {
    async fn process(&mut self, _: usize, _: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
        wait(self.0).await;
        Ok(())
    }

    fn keeps_state(&self) -> bool {
        false
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }
}

/// Waits for `pause`. It spins below 1 ms, because tokio's timers are too coarse for microseconds.
pub(super) async fn wait(pause: Duration) {
    if pause >= Duration::from_millis(1) {
        return tokio::time::sleep(pause).await;
    }
    let started = std::time::Instant::now();
    while started.elapsed() < pause {
        tokio::task::yield_now().await;
    }
}
