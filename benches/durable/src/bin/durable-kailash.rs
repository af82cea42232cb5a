//! A chain of functions on a host with its default settings. A function counts as having effects.

use anyhow::Result;
use kailash::prelude::*;
use kailash_durable::Load;

#[tokio::main]
async fn main() -> Result<()> {
    let load = Load::from_arguments()?;
    let mut registry = catalog();
    registry.function("Step", async |count: u64| count + 1)?;

    let mut builder = WorkflowBuilder::new("chain");
    builder.add_node("Step", "step1", value!({"item": 0}));
    for step in 2..=load.steps {
        builder.add_node("Step", format!("step{step}"), ()).source(&format!("step{}", step - 1));
    }
    let workflow = builder.build(&registry)?;
    let host = Host::builder("bench").node_types(registry).start().await?;

    load.apply(move |_id| {
        let host = host.clone();
        let workflow = workflow.clone();
        async move {
            let (results, _) = host.execute_async(&workflow, Params::new()).await?;
            Ok(results.read(&format!("step{}", load.steps))?)
        }
    })
    .await
}
