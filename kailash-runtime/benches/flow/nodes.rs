//! A source that sends as fast as it may, a stage that only takes, and the workflow of both.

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

use super::Load;

/// One hop: a link from `Sends` to `Counts`.
pub(super) fn hop(qos: Qos) -> WorkflowBuilder {
    let mut builder = WorkflowBuilder::new("hop");
    builder.add_node("Sends", "from", Value::Null).add_node("Counts", "to", Value::Null);
    builder.connect("from.out", "to.items").link(qos);
    builder
}

/// Registers `Sends` and `Counts`, which takes `pause` for each item.
pub(super) fn register(registry: &mut Registry, load: Load, pause: Duration) -> Result<()> {
    register_with(registry, load, move || Box::new(Counts(pause)))
}

/// Registers `Sends`, and as `Counts` what `open` gives.
pub(super) fn register_with(
    registry: &mut Registry,
    load: Load,
    open: impl Fn() -> Box<dyn Stage> + Clone + Send + Sync + 'static,
) -> Result<()> {
    let output = Output::new("out", Kind::Any, "").streaming();
    registry.register_body(Spec::new("Sends", "bench", "").outputs([output]), move |_| {
        let payload = Value::bytes(vec![7_u8; load.bytes]);
        Ok(Body::source(move |_: Inputs, _: &Context| {
            Ok(Box::new(Sends { payload: payload.clone(), load }) as Box<dyn Source>)
        }))
    })?;
    let input = Input::required("items", Kind::Any, "").streaming();
    registry.register_body(Spec::new("Counts", "bench", "").inputs([input]), move |_| {
        let open = open.clone();
        Ok(Body::stage(move |_: Inputs, _: &Context| Ok(open())))
    })
}

struct Sends {
    payload: Value,
    load: Load,
}

#[async_trait]
impl Source for Sends {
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

struct Counts(Duration);

#[async_trait]
impl Stage for Counts {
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

/// Waits: tokio's timers are too coarse for microseconds.
pub(super) async fn wait(pause: Duration) {
    if pause >= Duration::from_millis(1) {
        return tokio::time::sleep(pause).await;
    }
    let began = std::time::Instant::now();
    while began.elapsed() < pause {
        tokio::task::yield_now().await;
    }
}
