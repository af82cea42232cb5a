//! A trivial node type, and a worker that runs it.

use std::sync::Arc;

use kailash_core::{
    Kind, Registry, Result, Services,
    node::{Body, BuildContext, Input, NodeType, Output, Outputs, Spec},
};
use kailash_runtime::{Worker, WorkerSettings};
use schemars::JsonSchema;
use serde::Deserialize;
use tokio_util::sync::CancellationToken;

use crate::BenchResult;

/// Returns its input.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PassThroughNode {}

impl NodeType for PassThroughNode {
    fn spec() -> Spec {
        Spec::new("Give", "bench", "Returns its input.")
            .inputs([Input::with_default("x", Kind::Any, 1, "Anything.")])
            .outputs([Output::new("out", Kind::Any, "The input, unchanged.")])
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::compute(|mut inputs, _| Ok(Outputs::one(inputs.value(0)?).into())))
    }
}

pub(crate) fn registry() -> Result<Registry> {
    let mut registry = Registry::new();
    registry.register::<PassThroughNode>()?;
    Ok(registry)
}

/// Runs a worker until the process is killed.
pub(crate) fn run_worker(url: &str) -> BenchResult {
    let executor = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    executor.block_on(async {
        let worker =
            Worker::connect(url, WorkerSettings::default(), Arc::new(registry()?), Services::default())
                .await?;
        Ok(worker.run(CancellationToken::new()).await?)
    })
}
