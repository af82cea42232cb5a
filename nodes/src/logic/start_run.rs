//! The `StartRun` node, and the port through which a host starts its runs.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, RunId, Text, Value, Workflow,
    node::{Body, BuildContext, Context, Effect, Input, Inputs, NodeType, Output, Outputs, Spec},
};
use schemars::JsonSchema;
use serde::Deserialize;

const TYPE_NAME: &str = "StartRun";

/// Starts runs of the workflows that a host has.
#[async_trait]
pub trait RunLauncher: Send + Sync {
    /// Starts the workflow `name`, unless a call with the same `key` did. Returns the run once it survives a crash.
    ///
    /// # Errors
    /// An unknown workflow, or inputs that it refuses; a temporary error while the host is full or stops.
    async fn launch(&self, name: &str, inputs: Map, key: &str) -> Result<RunId>;
}

/// The service of `StartRun`. A host fills it later, because its runs are built from its services.
#[derive(Clone, Default)]
pub struct RunLauncherSlot(Arc<OnceLock<Box<dyn RunLauncher>>>);

impl RunLauncherSlot {
    /// Sets the launcher, which must not keep the services alive. Only the first call counts.
    pub fn fill(&self, launcher: impl RunLauncher + 'static) {
        self.0.get_or_init(|| Box::new(launcher));
    }
}

/// Starts a run of a workflow that the host has, and does not wait for its end.
///
/// The run has a journal of its own, so it can wait for days. A repeated call, as after a crash, returns the run of the
/// first one, for as long as the host retains that run. While the host is full, the node fails with a temporary error.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StartRun {
    /// The name of a registered workflow. Its newest version runs.
    workflow_name: Text,
}

impl NodeType for StartRun {
    fn spec() -> Spec {
        let inputs =
            "The inputs of the run, as a caller with the scope `execute` may set them; `{}` for none.";
        let spec = Spec::new(TYPE_NAME, "logic", "Starts a durable run of a workflow that the host has.")
            .inputs([Input::required("inputs", Kind::Map, inputs)])
            .outputs([Output::new("run_id", Kind::Text, "The id of the run, once its start is on disk.")])
            .effect(Effect::Effectful)
            .host_local();
        Spec { honours_key: true, ..spec }
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        // Not a required service, so that a document can be validated without a host.
        let slot = cx.services.get::<RunLauncherSlot>().cloned().unwrap_or_default();
        let name = self.workflow_name.clone();
        Ok(Body::future(move |mut inputs: Inputs, cx: Context| {
            let slot = slot.clone();
            let name = name.clone();
            async move {
                let launcher = slot.0.get().ok_or_else(no_host)?;
                let key = cx.idempotency_key();
                let run = launcher.launch(&name, inputs.map(0)?, &key).await?;
                Ok(Outputs::one(run.to_string()).into())
            }
        }))
    }
}

fn no_host() -> Error {
    Error::new(ErrorKind::Unavailable, "service.missing", "only a host can start a run of another workflow")
        .with_retry(Retry::Never)
        .with_hint("register both workflows with `kailash serve`, or nest the other one in a `Workflow` node")
}

/// Returns the names of the workflows that `workflow` can start, also from its nested workflows.
#[must_use]
pub fn started_workflows(workflow: &Workflow) -> Vec<Text> {
    let mut names = Vec::new();
    for (index, node) in workflow.nodes().iter().enumerate() {
        if let Some(scope) = node.config.scope() {
            names.extend(started_workflows(&scope.workflow));
        } else if node.registered.spec().name == TYPE_NAME {
            names.extend(
                workflow.config_of(index).get("workflow_name").and_then(Value::as_str).map(Text::from),
            );
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    #[tokio::test]
    async fn start_without_a_host_names_the_way_out() {
        let config = value!({"workflow_name": "report"});
        let node = NodeTest::from_registry(&crate::catalog(), "StartRun", config, &Services::default(), &[])
            .unwrap();
        let error = node.run(value!({"inputs": {}})).await.unwrap_err();
        assert_eq!(error.code(), "service.missing");
        assert!(error.hint().unwrap().contains("kailash serve"), "{error}");
    }
}
