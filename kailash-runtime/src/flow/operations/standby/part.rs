//! [`MovablePart`]: the plan of some nodes of a flow, ready to start on a copy of their state.

use std::sync::Arc;

use kailash_core::{
    RunId, Text, Workflow,
    validate::Issues,
    workflow::{Params, Qos},
};

use super::Primary;
use crate::{
    flow::{
        links::remote::PeerConnector,
        operations::runtime::{FlowRuntime, Launch},
        part::{flow_change::FlowChange, handle::Flow},
        storage::{durable::hash_of, layout::FlowLayout},
    },
    plan::{FlowEnvironment, FlowPlan},
};

/// The nodes of a flow that run together and can move to another host. It is planned once, so that a takeover only has to
/// start it.
pub struct MovablePart {
    pub(super) runtime: FlowRuntime,
    pub(super) plan: FlowPlan,
    pub(super) layout: FlowLayout,
    pub(super) nodes: Vec<Text>,
}

impl FlowRuntime {
    /// Plans `nodes` of `workflow` as a part that can move. With no nodes, this only validates the flow.
    ///
    /// # Errors
    /// As [`FlowRuntime::check`].
    pub fn plan_part(
        &self,
        workflow: &Workflow,
        params: &Params,
        nodes: &[Text],
    ) -> Result<MovablePart, Issues> {
        let environment = FlowEnvironment { has_storage: true, ..self.environment() };
        let plan = FlowPlan::new(workflow, environment, params, |node| nodes.contains(node))?;
        let layout = FlowLayout::of_movable(&plan);
        Ok(MovablePart { runtime: self.clone(), plan, layout, nodes: nodes.to_vec() })
    }
}

impl MovablePart {
    /// Makes it a part of a deployment that [inherits](Self::inherit) from another, which needs further ledgers.
    #[must_use]
    pub fn into_heir(self) -> Self {
        Self { layout: FlowLayout::of_heir(&self.plan), ..self }
    }

    pub(in crate::flow) fn plan(&self) -> &FlowPlan {
        &self.plan
    }

    /// Returns what a start without any earlier state means for the nodes of the whole flow.
    #[must_use]
    pub fn first_start(&self) -> FlowChange {
        FlowChange::of_new_flow(&self.plan)
    }

    /// Returns whether items wait for a node of the part in a link that is not durable.
    #[must_use]
    pub fn has_inputs_in_memory(&self) -> bool {
        let mut in_memory = self.plan.links.iter().filter(|link| link.link.qos != Qos::Durable);
        in_memory.any(|link| self.nodes.contains(&self.plan.members[link.to].id))
    }

    /// Returns the names of the part's ledgers.
    #[must_use]
    pub fn ledgers(&self) -> Vec<Text> {
        let local = self.plan.members.iter().filter(|member| self.nodes.contains(&member.id));
        let of_nodes = local.flat_map(|member| (0..member.replicas).map(|replica| member.name(replica)));

        let backlogs = self.layout.backlogs.iter().filter(|backlog| self.nodes.contains(&backlog.to));
        of_nodes.chain(backlogs.flat_map(|backlog| &backlog.feeds).map(|feed| feed.ledger.clone())).collect()
    }

    /// Returns a hash of the nodes and links of the whole flow. Parts of versions with the same hash can be connected, and
    /// can continue from each other's ledgers.
    #[must_use]
    pub fn topology(&self) -> Text {
        let path = |path: Option<&kailash_core::Path>| {
            path.iter().flat_map(|path| path.segments()).map(Text::as_str).collect::<Vec<_>>().join(".")
        };
        let nodes = self.plan.members.iter().map(|node| {
            format!("{:?} {} {:?}\n", node.id.as_str(), node.replicas, path(node.partition_by.as_ref()))
        });
        let links = self.plan.links.iter().map(|link| {
            let output = &self.plan.members[link.from].outputs[link.output];
            let input = &self.plan.members[link.to].input_names[link.input];
            let from = link.from;
            let to = link.to;
            let qos = link.link.qos;
            format!("{from} {} {:?} {to} {:?} {qos:?}\n", link.output, output.as_str(), input.as_str())
        });
        hash_of(&nodes.chain(links).collect::<String>()).into()
    }

    /// Starts the nodes from the state in `primary`, as part of the deployment `flow`. Call it once for each primary, after
    /// its awaited standbys have [caught up](super::Standby::catch_up). Blocks while it reads the ledgers.
    ///
    /// # Errors
    /// A corrupt record; code `flow.changed` for a source that has ended with other inputs.
    ///
    /// # Panics
    /// Outside of a tokio executor.
    pub fn start(
        &self,
        flow: RunId,
        primary: &Primary,
        peers: Arc<dyn PeerConnector>,
    ) -> Result<Flow, Issues> {
        let runtime = self.runtime.clone().movable(&self.nodes, peers);
        let launch = Launch {
            fingerprint: flow.to_string().into(),
            durable_id: Some(flow),
            layout: self.layout.clone(),
            ledger_folder: None,
            commits: None,
            change: FlowChange::default(),
        };
        runtime.launch(self.plan.clone(), launch, Some(primary))
    }
}
