//! The `StartRun` node, which asks its host for a run of another workflow.

use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Text,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Spec},
    ports,
};
use kailash_nodes_kit::run_launcher::{RunLauncherSlot, START_RUN};
use schemars::JsonSchema;
use serde::Deserialize;

/// Starts a run of a workflow that the host has, and does not wait for its end.
///
/// The run has a journal of its own, so it can wait for days. A repeated call, as after a crash, returns the run of the
/// first one, for as long as the host retains that run. While the host is full, the node fails with a temporary error.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct StartRun {
    /// The name of a registered workflow. Its newest version runs.
    #[schemars(transform = Role::Selector)]
    workflow_name: Text,
}

ports! {
    inputs In {
        INPUTS as Selector: required(
            Kind::Map,
            "The inputs of the run, except those that its document connects or configures; `{}` for none.",
        ),
    }
    outputs Out {
        RUN_ID: new(Kind::Text, "The id of the run, once its start is on disk."),
    }
}

impl NodeType for StartRun {
    fn spec() -> Spec {
        let spec = Spec::new(START_RUN, "logic", "Starts a durable run of a workflow that the host has.")
            .ports(In)
            .ports(Out)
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
                let launcher = slot.launcher().ok_or_else(no_host)?;
                let key = cx.idempotency_key();
                let run = launcher.launch(&name, inputs.map(In::INPUTS)?, &key).await?;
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
