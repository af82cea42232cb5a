//! A node type that stands in for the writers of files.

use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result,
    node::{
        Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Setup, Spec, Stage,
        StageState,
    },
    ports,
    workflow::{Link, Qos},
};
use kailash_runtime::testing::{TestWorkflow, registry};
use schemars::JsonSchema;
use serde::Deserialize;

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
        Ok(())
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let rows = cx.services.get::<Rows>().cloned().unwrap_or_default();
        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(WriterStage { rows: rows.clone(), state: StageState::default() }) as Box<dyn Stage>)
        }))
    }
}

struct WriterStage {
    rows: Rows,
    state: StageState,
}

#[async_trait]
impl Stage for WriterStage {
    async fn process(&mut self, _: usize, items: Vec<Item>, _: &Context, _: &mut dyn Emit) -> Result<()> {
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
