//! A writer gets an interrupted batch again before any other, and as it was.

use std::{
    path::Path,
    sync::{Arc, Mutex},
};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Value,
    node::{
        Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage,
        StageState,
    },
    ports, value,
    workflow::{Link, Params, Qos},
};
use kailash_runtime::{
    FlowRuntime,
    testing::{TestWorkflow, registry},
};
use kailash_test_support::wait::wait_until;
use schemars::JsonSchema;
use serde::Deserialize;

use super::durable::steps;

pub(crate) const DURABLE: Link = Link { qos: Qos::Durable, capacity: None };

/// Stands in for the file of [`Writer`].
#[derive(Clone, Default)]
pub(crate) struct Rows {
    batches: Arc<Mutex<Vec<Vec<Item>>>>,
    /// The number of batches after which the writer hangs, before its checkpoint.
    hangs_after: Option<usize>,
}

impl Rows {
    fn batches(&self) -> Vec<Vec<Item>> {
        self.batches.lock().expect("no panic").clone()
    }
}

/// A node type that is declared as the writers of files are.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Writer {
    append: bool,
    /// Whether it stores its state before each batch.
    announces: bool,
    /// An expression that stands for a computed column.
    column: Option<String>,
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The rows.").streaming(),
        FILE as WriteFile: required(Kind::Text, "The file."),
    }
}

impl NodeType for Writer {
    fn spec() -> Spec {
        Spec::new("Writer", "testing", "Records its batches.")
            .ports(In)
            .checks_access()
            .effect(Effect::Idempotent)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if self.append {
            setup.effect = Effect::Effectful;
        }
        if let Some(column) = &self.column {
            setup.expression("column", column)?;
        }
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let rows = cx.services.get::<Rows>().cloned().unwrap_or_default();
        let announces = self.announces;
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            let stage = WriterStage { rows: rows.clone(), announces, state: StageState::default() };
            Ok(Box::new(stage) as Box<dyn Stage>)
        }))
    }
}

struct WriterStage {
    rows: Rows,
    announces: bool,
    state: StageState,
}

#[async_trait]
impl Stage for WriterStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if self.announces {
            self.state.set("attempts", self.state.get("attempts").and_then(Value::as_u64).unwrap_or(0) + 1);
            out.commit(&mut self.state)?;
            out.flush().await?;
        }

        // Each row shows the time and the state with which it was written.
        let row = value!({"now": (cx.logical_time().unix_micros()), "attempts": (self.state.get("attempts").cloned())});
        let items = items.iter().map(|item| item.with_value(row.clone())).collect();
        self.rows.batches.lock().expect("no panic").push(items);
        if self.rows.hangs_after == Some(self.rows.batches().len()) {
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    async fn finish(&mut self, _: &Context, _: &mut dyn Emit) -> Result<Outputs> {
        Ok(Outputs::default())
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }
}

/// Builds a workflow that may have a [`Writer`].
pub(crate) fn with_writers(flow: &TestWorkflow) -> kailash_core::Workflow {
    let mut registry = registry();
    registry.register::<Writer>().expect("the name is unique");
    flow.builder.build(&registry).expect("it is valid")
}

/// Runs `flow` until its writer has got `batches`, and cancels it before the last one has a checkpoint.
async fn crash_after(flow: &TestWorkflow, folder: &Path, batches: usize) -> Vec<Vec<Item>> {
    let rows = Rows { hangs_after: Some(batches), ..Rows::default() };
    let runtime = FlowRuntime::new(flow.services().overlaid(rows.clone())).in_folder(folder);
    let running = runtime.start(&with_writers(flow), &Params::new()).expect("it starts");

    wait_until("the writer hangs", || rows.batches().len() == batches).await;
    running.control().cancel();
    running.wait().await.expect_err("it is cancelled");
    rows.batches()
}

#[tokio::test]
async fn interrupted_batch_comes_first_whichever_link_has_carried_it() {
    let mut flow = TestWorkflow::new();
    flow.builder.add_node("Writer", "log", value!({"file": "all", "append": true}));
    for source in ["hall", "cellar", "roof"] {
        flow.node(source, steps(1_000_000));
        flow.builder.connect(&format!("{source}.out"), "log.data").link(DURABLE);
    }

    let folder = tempfile::tempdir().expect("a folder");
    // The ids of the rows that a file would hold beyond the last checkpoint.
    let mut surplus: Vec<u64> = Vec::new();
    for batches in [2, 3, 1, 2, 4, 3, 1] {
        let written = crash_after(&flow, folder.path(), batches).await;
        let rows: Vec<u64> = written.iter().flatten().filter_map(|item| Some(item.origin?.id)).collect();

        let repeated = rows.len().min(surplus.len());
        assert_eq!(rows[..repeated], surplus[..repeated]);

        surplus.extend(&rows[repeated..]);
        surplus.drain(..rows.len() - written[batches - 1].len());
        assert!(!surplus.is_empty());
    }
}

/// Returns the first batch of a writer with one link and this `config`, and the one that it gets after a crash.
async fn first_batch_twice(config: Value) -> [Vec<Item>; 2] {
    let mut flow = TestWorkflow::new();
    flow.builder.add_node("Writer", "log", config);
    flow.node("hall", steps(1_000_000));
    flow.builder.connect("hall.out", "log.data").link(DURABLE);

    let folder = tempfile::tempdir().expect("a folder");
    let first = crash_after(&flow, folder.path(), 1).await.remove(0);
    [first, crash_after(&flow, folder.path(), 1).await.remove(0)]
}

#[tokio::test]
async fn interrupted_batch_comes_again_with_its_time() {
    let [first, again] = first_batch_twice(value!({"file": "all", "append": true, "column": "now()"})).await;
    assert_eq!(again[0].value, first[0].value);
}

#[tokio::test]
async fn announced_batch_comes_again_alone_and_with_the_stored_state() {
    let [first, again] = first_batch_twice(value!({"file": "all", "append": true, "announces": true})).await;
    assert!(again.len() <= first.len());
    assert_eq!(again[0].value.get("attempts"), Some(&value!(2)));
}
