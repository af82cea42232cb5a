//! Runs one node behind a source in the process.

use std::{ops::Range, time::Instant};

use anyhow::{Result, ensure};
use async_trait::async_trait;
use kailash::{
    FlowRuntime, Kind, Params, Value, Workflow, WorkflowBuilder, format,
    node::{Body, Context, Emit, Inputs, Item, Output, Progress, Source, Spec},
    value,
};

const BATCH_ITEMS: usize = 256;

/// Makes the item with a given number.
pub(crate) type MakeItem = fn(u32) -> Value;

struct NumberedItems {
    numbers: Range<u32>,
    make: MakeItem,
}

#[async_trait]
impl Source for NumberedItems {
    async fn pull(&mut self, _: &Context, out: &mut dyn Emit) -> kailash::Result<Progress> {
        let items = self.numbers.by_ref().take(BATCH_ITEMS).map(self.make).map(Item::from).collect();
        out.emit(0, items).await?;
        Ok(if self.numbers.is_empty() { Progress::End } else { Progress::More })
    }
}

/// A source, the node under test, and a node that counts what leaves its `output`.
pub(crate) struct BenchFlow {
    pub(crate) items: u32,
    pub(crate) make: MakeItem,
    pub(crate) node: Value,
    pub(crate) output: &'static str,
}

impl BenchFlow {
    fn workflow(&self, links: &str) -> Result<Workflow> {
        let mut registry = kailash::catalog();
        let spec = Spec::new("Items", "bench", "Emits numbered items.").outputs([Output::new(
            "items",
            Kind::List,
            "The items.",
        )
        .streaming()]);
        let Self { items, make, .. } = *self;
        registry.register_body(spec, move |_| {
            Ok(Body::source(move |_: Inputs, _: &Context| {
                Ok(Box::new(NumberedItems { numbers: 0..items, make }) as Box<dyn Source>)
            }))
        })?;
        let count = value!({"type": "Aggregate", "from": (format!("node.{}", self.output)),
                            "config": {"metrics": {"n": {"op": "count"}}}});
        let nodes = value!({"source": {"type": "Items"}, "node": (self.node.clone()), "count": count});
        let document = format::document_of(&value!({"format": "2.0", "links": links, "nodes": nodes}))?;
        Ok(WorkflowBuilder::from(document).build(&registry)?)
    }

    /// Returns the items a second on `links`, and the number of results.
    pub(crate) async fn measure(&self, links: &str) -> Result<(f64, u64)> {
        let workflow = self.workflow(links)?;
        let folder = tempfile::tempdir_in(".")?;
        let runtime = FlowRuntime::new(kailash_nodes::default_services()?).in_folder(folder.path());
        let started = Instant::now();
        let flow = runtime.start(&workflow, &Params::new())?;
        let control = flow.control();
        flow.wait().await?;
        let rate = f64::from(self.items) / started.elapsed().as_secs_f64();
        let stats = control.stats();
        ensure!(stats.iter().all(|node| node.failed == 0), "items have failed: {stats:?}");
        Ok((rate, stats.iter().filter(|node| node.node == "count").map(|node| node.taken).sum()))
    }
}
