//! A run resumes only with the node type versions that it started with.

use kailash_core::{
    Registry, Result, Value, Workflow, WorkflowBuilder,
    node::{Body, BuildContext, NodeType, Output, Outputs, Spec},
    testing::SimulatedDisk,
    workflow::Params,
};
use kailash_runtime::RunError;
use schemars::JsonSchema;
use serde::Deserialize;

use super::fixtures::{EffectLog, journal, registry, runtimes};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct VersionedNode<const VERSION: u32> {}

impl<const VERSION: u32> NodeType for VersionedNode<VERSION> {
    fn spec() -> Spec {
        Spec::new("Aging", "test", "Outputs its version.")
            .outputs([Output::new("out", kailash_core::Kind::Int, "")])
            .version(VERSION)
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        Ok(Body::inline(|_, _| Ok(Outputs::one(i64::from(VERSION)).into())))
    }
}

fn registry_with<const VERSION: u32>() -> Registry {
    let mut registry = registry();
    registry.register::<VersionedNode<VERSION>>().expect("the name is free");
    registry
}

/// Builds a workflow with a node that waits for the signal `go`, and a node of the type `Aging`.
fn waiting_workflow(registry: &Registry) -> Workflow {
    let mut builder = WorkflowBuilder::new("waits");
    builder.add_node("Pause", "pause", Value::Null).add_node("Aging", "aging", Value::Null);
    builder.build(registry).expect("the workflow is valid")
}

#[tokio::test]
async fn resume_rejects_another_type_version_and_accepts_the_original() {
    let first = registry_with::<1>();
    let second = registry_with::<2>();
    for (runtime_index, original, other) in [(0, &first, &second), (1, &second, &first)] {
        let effects = EffectLog::default();
        let disk = SimulatedDisk::default();
        let run_journal = journal(&disk);
        let runtime = &runtimes(&effects, &run_journal, true)[runtime_index];
        let handle = runtime.start(&waiting_workflow(original), Params::new()).expect("the run starts");
        let run = handle.id();
        assert!(matches!(handle.await, Err(RunError::Suspended { .. })));

        let journaled = run_journal.load(run).await.expect("the run is in the journal");
        let Err(RunError::Refused(issues)) = runtime.resume(&waiting_workflow(other), journaled) else {
            panic!("another version is rejected")
        };
        let message = issues.to_string();
        assert!(message.contains("run.versions") && message.contains("Aging had version"), "{message}");

        let journaled = run_journal.load(run).await.expect("the journal is unchanged");
        let handle =
            runtime.resume(&waiting_workflow(original), journaled).expect("the same version resumes");
        handle.control().signal("go", 7).await.expect("the signal is delivered");
        let (results, _) = handle.await.expect("the run completes");
        assert_eq!(results.get("pause", "out"), Some(&7.into()));
    }
}
