//! Plans the nodes of a part from the record of its flow.

use std::{collections::BTreeSet, path::PathBuf};

use kailash_core::{
    Error, Map, Result, Services, SyncBox, Text, Value, Workflow, format::document_of, workflow::Params,
};
use kailash_edge::orchestration::FlowSpec;
use kailash_host_base::caller_params::{self, InputRights};
use kailash_host_runs::{flows::invalid_flow, workflows::Workflows};
use kailash_nodes_kit::artifacts::NodeArtifacts;
use kailash_nodes_kit::secret::register_secrets_of;
use kailash_runtime::{DeadLetters, FlowChange, FlowRuntime, NodeHealth, NodeStats, standby::MovablePart};

use super::super::conflict;

/// A part in one version of its flow.
pub(super) struct PartDefinition {
    pub(super) version: u32,
    pub(super) part: MovablePart,
    /// The other parts that send items to this one.
    pub(super) producers: BTreeSet<Text>,
}

impl PartDefinition {
    /// Builds the nodes of `part`. Blocks.
    pub(super) fn new(builder: &FlowBuilder, flow: &FlowSpec, part: &Text) -> Result<Self> {
        let (workflow, params) = builder.build(&flow.document, flow.parameters.clone())?;
        register_secrets_of(&workflow);

        let nodes =
            &flow.parts.get(part).ok_or_else(|| Error::internal("a flow lacks one of its parts"))?.nodes;
        let mut planned = builder.plan(&workflow, &params, nodes)?;
        if flow.is_heir() {
            planned = planned.into_heir();
        }

        let id = |index: usize| &workflow.nodes()[index].id;
        let senders: BTreeSet<_> = workflow
            .edges()
            .iter()
            .filter(|edge| nodes.contains(id(edge.to)))
            .map(|edge| id(edge.from))
            .collect();
        let producers = flow
            .parts
            .iter()
            .filter(|(name, spec)| *name != part && spec.nodes.iter().any(|node| senders.contains(node)));
        Ok(Self {
            version: flow.version,
            part: planned,
            producers: producers.map(|(name, _)| name.clone()).collect(),
        })
    }
}

/// Builds placed flows with the node types, the policy and the services of this host.
pub(in super::super) struct FlowBuilder {
    workflows: Workflows,
    runtime: SyncBox<FlowRuntime>,
    artifacts: NodeArtifacts,
    /// The folder of the dead letters of all placed flows. They are not in the copies, which move and are deleted.
    pub(in super::super) letters: PathBuf,
}

impl FlowBuilder {
    pub(in super::super) fn new(workflows: &Workflows, services: &Services, letters: PathBuf) -> Self {
        let runtime = SyncBox::new(FlowRuntime::new(services.clone()));
        let artifacts = services.get().cloned().unwrap_or_default();
        Self { workflows: workflows.clone(), runtime, artifacts, letters }
    }

    /// Copies the artifacts that the nodes in `document` name to this host. The only host that has them may be the one
    /// that fails.
    pub(in super::super) async fn copy_artifacts(&self, document: &Value) -> Result<()> {
        let nodes = document_of(document).map(|document| document.nodes).unwrap_or_default();
        let named = nodes.iter().filter_map(|node| node.config.get("artifact")?.as_str()?.parse().ok());
        for artifact in named.collect::<Vec<_>>() {
            for (_, file) in self.artifacts.files_of(artifact).await? {
                self.artifacts.require(file).await?;
            }
        }
        Ok(())
    }

    /// Returns the folder in which `flow` has its dead letters on this host.
    pub(in super::super) fn letters_folder(&self, flow: &str) -> PathBuf {
        self.letters.join(&blake3::hash(flow.as_bytes()).to_hex()[..16])
    }

    /// Returns what replacing `current` with `next` does to the `nodes`, whose statistics are given as far as known.
    pub(in super::super) fn compare(
        &self,
        nodes: &[(NodeStats, NodeHealth)],
        current: &FlowSpec,
        next: &FlowSpec,
    ) -> Result<FlowChange> {
        let current = match self.build(&current.document, current.parameters.clone()) {
            Ok(built) => built,
            // A version that no longer builds must stay replaceable. Each node still checks its state when it starts.
            Err(_) if current.has_topology_of(next) => return Ok(FlowChange::default()),
            Err(error) => {
                let message =
                    format!("the deployed version no longer builds, so its state cannot be read: {error}");
                return Err(conflict("flow.changed", message)
                    .with_hint("first deploy a version that has its nodes and links, or remove the flow"));
            }
        };
        let next = self.build(&next.document, next.parameters.clone())?;

        let compared = self.runtime.compare_versions(nodes, (&current.0, &current.1), (&next.0, &next.1));
        compared.map_err(|issues| invalid_flow(&issues.into()))
    }

    /// Returns the plan of a `flow` that continues none.
    pub(in super::super) fn first_start(&self, flow: &FlowSpec) -> Result<FlowChange> {
        let (workflow, params) = self.build(&flow.document, flow.parameters.clone())?;
        Ok(self.plan(&workflow, &params, &[])?.first_start())
    }

    /// Builds a stored document and its parameters on this host.
    pub(in super::super) fn build(&self, document: &Value, parameters: Map) -> Result<(Workflow, Params)> {
        let build = || {
            let workflow = self.workflows.build(document_of(document)?)?;
            let params = caller_params::params(&workflow, parameters, InputRights::All)?;
            Ok((workflow, params))
        };
        build().map_err(|issues: kailash_core::validate::Issues| invalid_flow(&issues.into()))
    }

    pub(in super::super) fn plan(
        &self,
        workflow: &Workflow,
        params: &Params,
        nodes: &[Text],
    ) -> Result<MovablePart> {
        let letters = DeadLetters::in_folder(&self.letters_folder(workflow.name()));
        let runtime = FlowRuntime::clone(&self.runtime).with_dead_letters(letters);
        runtime.plan_part(workflow, params, nodes).map_err(|issues| invalid_flow(&issues.into()))
    }
}
