//! Deploys placed flows by writing their records.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, Text, Value, Workflow,
    format::write,
    nearest,
    workflow::{Dialect, PlaceRules, PlaceSection, validate_place},
};
use kailash_edge::{
    desired::Revised,
    orchestration::{ClusterView, FlowSpec, PartSpec, Succession, place_flow},
    placement::Explanation,
};
use kailash_host_runs::flows::FlowStatus;
use kailash_runtime::{FlowChange, FlowRuntime, task};

use super::{
    PlacedFlow, Placement,
    client::ClusterClient,
    conflict,
    flow_control::{change, started},
    part::FlowBuilder,
    protocol::StreamRequest,
    status::placed_flow,
    succession::{check_can_begin, check_not_renaming, continued_flow, origins_of, wait_for_heir},
};

/// The maximum number of parts of all placed flows. Each has a thread and files on its owner and its standbys.
const MAX_PARTS: usize = 1000;

/// How long a deployment waits for a member to say whether it has a flow of that name.
const NAME_TIMEOUT: Duration = Duration::from_secs(3);

/// How a version relates to the flow that it continues.
#[derive(Default)]
struct Comparison {
    change: FlowChange,
    /// The deployment of that flow, if it has ended. The version then starts from the beginning.
    ended: Option<RunId>,
}

impl Placement {
    /// Deploys `workflow` as a placed flow, and waits until its parts have started. `overrides` replace rules of the
    /// document.
    ///
    /// A running flow keeps its state. It is updated one part at a time, unless its nodes or links change: then all its parts
    /// stop, and those of the new version inherit from them. One that has ended starts from the beginning.
    ///
    /// # Errors
    /// Kind `Conflict`: code `place.no_cluster`, `flow.unfit`, `flow.placed`, `flow.changed` or `place.unsatisfiable`. Kind
    /// `Limit` for too many parts; kind `Unavailable` without a majority, or while the state of a part cannot be read.
    pub async fn deploy(
        &self,
        workflow: &Workflow,
        parameters: Map,
        overrides: PlaceSection,
    ) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        let name = workflow.name();
        let spec = flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &overrides).await?;
        let Comparison { change: FlowChange { changes_links, .. }, ended } =
            self.compare(workflow, &spec).await?;

        let decide = |view: &ClusterView| {
            let continued = continued_flow(view, workflow).filter(|(_, flow)| Some(flow.value.id) != ended);
            let Some((present_name, present)) = continued else {
                check_fits(view, name, &spec)?;
                return Ok((None, change(view, name, spec.clone())?));
            };

            check_fits(view, present_name, &spec)?;
            if present_name == name && present.value.has_topology_of(&spec) && !changes_links {
                return Ok((None, change(view, name, updated(&present.value, spec.clone()))?));
            }

            check_not_renaming(view, present_name)?;
            let mut succession =
                Succession::new(&present.value, spec.clone(), origins_of(&present.value, workflow));
            succession.new_name = Some(name.clone()).filter(|name| name != present_name);
            let change = view.write_flow(present_name, FlowSpec::clone(&present.value), Some(succession));
            Ok((Some(present_name.clone()), Some(change)))
        };
        let (succeeded, _) = cluster.update(decide).await?;
        let Some(former_name) = succeeded else {
            // New rules keep the version, and with it the outcome of an earlier deployment.
            return Ok(PlacedFlow { outcome: Vec::new(), ..started(cluster, name).await? });
        };

        wait_for_heir(cluster, (&former_name, name), spec.id).await?;
        started(cluster, name).await
    }

    /// Deploys `workflow` with the parameters that its placed flow has. Its rules stay too, unless `place` has changed.
    #[doc(hidden)]
    pub async fn update(&self, workflow: &Workflow) -> Result<PlacedFlow> {
        let view = self.0.cluster()?.fresh_view().await?;
        let current = &find_flow(&view, workflow.name())?.value;
        let keeps_rules =
            write(workflow.document(), Dialect::Own)?.get("place") == current.document.get("place");

        let mut rules = PlaceSection::default();
        if keeps_rules {
            for (name, origin) in origins_of(current, workflow) {
                let mut kept = current.parts[&origin].rules.clone();
                kept.apart_from.retain(|other| workflow.nodes().iter().any(|node| node.id == *other));
                rules.insert(name, kept);
            }
        }
        self.deploy(workflow, current.parameters.clone(), rules).await
    }

    /// Returns the name of the placed flow that `workflow` would continue, as far as this host knows.
    #[must_use]
    pub fn continued_flow(&self, workflow: &Workflow) -> Option<Text> {
        let view = self.0.cluster().ok()?.view();
        continued_flow(&view, workflow).map(|(name, _)| name.clone())
    }

    /// Returns what deploying `workflow` would do to each node of the placed flow that it continues. Changes nothing.
    ///
    /// Without `parameters`, those of that flow apply.
    ///
    /// # Errors
    /// As [`Placement::deploy`].
    pub async fn plan(&self, workflow: &Workflow, parameters: Option<Map>) -> Result<FlowChange> {
        let view = self.0.cluster()?.fresh_view().await?;
        let deployed = continued_flow(&view, workflow).map(|(_, flow)| flow.value.parameters.clone());
        let parameters = parameters.or(deployed).unwrap_or_default();

        let spec =
            flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &PlaceSection::default()).await?;
        let Comparison { change, ended } = self.compare(workflow, &spec).await?;
        if ended.is_none() && continued_flow(&view, workflow).is_some() {
            return Ok(change);
        }

        let builder = Arc::clone(&self.0.agent()?.parts.builder);
        task::blocking(move || builder.first_start(&spec)).await
    }

    /// Compares `workflow`, whose record is `next`, with the flow that it continues. A change that cannot work is thus
    /// refused before a part stops.
    async fn compare(&self, workflow: &Workflow, next: &FlowSpec) -> Result<Comparison> {
        let cluster = self.0.cluster()?;
        let view = cluster.fresh_view().await?;
        if !view.flows.contains_key(workflow.name()) {
            check_name_is_free(cluster, workflow).await?;
        }
        let Some((name, present)) = continued_flow(&view, workflow) else { return Ok(Comparison::default()) };

        let state = placed_flow(cluster, name).await?;
        let former_name = Some(name.clone()).filter(|name| name != workflow.name());
        if former_name.is_none() && state.flow.standing == FlowStatus::Ended {
            return Ok(Comparison { ended: Some(present.value.id), ..Comparison::default() });
        }

        let mut nodes = Vec::new();
        for stats in &state.flow.nodes {
            if let Some(health) = state.health.get(&stats.node) {
                nodes.push((stats.clone(), health.clone()));
            }
        }

        let has_same_topology = present.value.has_topology_of(next);
        let builder = Arc::clone(&self.0.agent()?.parts.builder);
        let present = present.clone();
        let next = next.clone();
        let mut change = task::blocking(move || builder.compare(&nodes, &present.value, &next)).await?;
        if former_name.is_some() || !has_same_topology || change.changes_links {
            check_can_begin(cluster, &state).await?;
        }

        change.former_name = former_name;
        Ok(Comparison { change, ended: None })
    }

    /// Checks that [`Placement::deploy`] would accept `workflow`, and returns what it would do to each node.
    #[doc(hidden)]
    pub async fn check_deployable(&self, workflow: &Workflow, parameters: Map) -> Result<FlowChange> {
        let spec =
            flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &PlaceSection::default()).await?;
        let change = self.compare(workflow, &spec).await?.change;

        let view = self.0.cluster()?.view();
        check_fits(&view, change.former_name.as_ref().unwrap_or(workflow.name()), &spec)?;
        Ok(change)
    }

    /// Returns the record of the placed flow `name`, as far as this host knows.
    #[doc(hidden)]
    pub fn definition(&self, name: &str) -> Option<FlowSpec> {
        let view = self.0.cluster().ok()?.view();
        view.flows.get(name).map(|flow| FlowSpec::clone(&flow.value))
    }

    /// Returns, for each part of `workflow`, where it would run and why. Deploys nothing.
    ///
    /// # Errors
    /// As [`Placement::deploy`], except that a part that fits nowhere is no error.
    pub async fn explain(
        &self,
        workflow: &Workflow,
        parameters: Map,
        overrides: PlaceSection,
    ) -> Result<BTreeMap<Text, Explanation>> {
        let mut spec = flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &overrides).await?;
        let view = self.orchestrator().view(true).await?;
        if let Some(current) =
            view.flows.get(workflow.name()).filter(|flow| flow.value.has_topology_of(&spec))
        {
            spec.id = current.value.id;
        }
        place_flow(&view, workflow.name(), &spec)
    }
}

/// Rejects a new flow if a member that answers has a flow of its own under its name or its former name. Both flows would do
/// the same work.
async fn check_name_is_free(cluster: &ClusterClient, workflow: &Workflow) -> Result<()> {
    let view = cluster.view();
    let hosts: Vec<_> = view.hosts.keys().filter(|host| view.is_available(host)).cloned().collect();

    for name in std::iter::once(workflow.name().as_str()).chain(workflow.document().former_name()) {
        let request = StreamRequest::HasFlow(name.into());
        let replies =
            join_all(hosts.iter().map(|host| cluster.peers.call::<bool>(host, &request, NAME_TIMEOUT))).await;
        if let Some((host, _)) = hosts.iter().zip(replies).find(|(_, reply)| matches!(reply, Ok(true))) {
            let error =
                conflict("flow.placed", format!("the host `{host}` has a flow `{name}` that is not placed"));
            return Err(error.with_hint(format!("remove it there first: `kailash flow remove {name}`")));
        }
    }
    Ok(())
}

/// Checks that the cluster has room and hosts for the parts of `next`, in place of those of the flow `name`.
fn check_fits(view: &ClusterView, name: &Text, next: &FlowSpec) -> Result<()> {
    let others = view.flows.iter().filter(|(other, _)| *other != name);
    if others.map(|(_, flow)| flow.value.parts.len()).sum::<usize>() + next.parts.len() > MAX_PARTS {
        let message = format!("the placed flows of a cluster may have {MAX_PARTS} nodes together");
        return Err(Error::new(ErrorKind::Limit, "flow.limit", message)
            .with_retry(Retry::Never)
            .with_fixed_limit("remove a flow that is no longer needed"));
    }
    place_flow(view, name, next)?.values().try_for_each(|decision| decision.require().map(drop))
}

/// Builds the record of a new deployment, and checks that its nodes can run as a flow.
async fn flow_spec(
    builder: &Arc<FlowBuilder>,
    workflow: &Workflow,
    parameters: Map,
    overrides: &PlaceSection,
) -> Result<FlowSpec> {
    parameters.values().try_for_each(Value::check_no_json_tags).map_err(|error| error.at("parameters"))?;
    let parts = parts_of(workflow, overrides)?;
    let document = write(workflow.document(), Dialect::Own)?;
    let builder = Arc::clone(builder);
    task::blocking(move || {
        // From the stored form, as the other hosts will build it.
        let (workflow, params) = builder.build(&document, parameters.clone())?;
        let nodes: Vec<_> = workflow.nodes().iter().map(|node| node.id.clone()).collect();
        let whole = builder.plan(&workflow, &params, &nodes)?;
        let id = RunId::generate();
        let topology = whole.topology();
        let files = workflow.hash_of_files()?;
        Ok(FlowSpec { id, version: 1, document, files, parameters, topology, parts, is_stopped: false })
    })
    .await
}

/// Returns the next version of the deployment `current`, which has the same nodes and links.
fn updated(current: &FlowSpec, new: FlowSpec) -> FlowSpec {
    // New rules alone need no restart.
    let without_rules = |flow: &FlowSpec| {
        flow.document.as_map().map(|document| {
            document
                .iter()
                .filter(|(key, _)| *key != "place")
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect::<Map>()
        })
    };
    let is_same = without_rules(current) == without_rules(&new)
        && current.parameters == new.parameters
        && current.files == new.files;
    let version = current.version + u32::from(!is_same);
    FlowSpec { id: current.id, version, topology: current.topology.clone(), ..new }
}

/// Splits a workflow into parts, each with the rules of its nodes.
fn parts_of(workflow: &Workflow, overrides: &PlaceSection) -> Result<BTreeMap<Text, PartSpec>> {
    let nodes = workflow.nodes();
    let groups = FlowRuntime::cycle_groups(workflow);
    let ids: Vec<Text> = nodes.iter().map(|node| node.id.clone()).collect();
    let mut section = workflow.document().place.clone().unwrap_or_default();
    for (node, rules) in overrides {
        let combined = section.get(node).map_or_else(|| rules.clone(), |own| own.overridden_by(rules));
        section.insert(node.clone(), combined);
    }
    validate_place(&section, &ids)?;
    let part_of = |index: usize| &ids[groups[index]];
    let mut parts: BTreeMap<Text, PartSpec> = BTreeMap::new();
    for (index, node) in nodes.iter().enumerate() {
        let part = parts.entry(part_of(index).clone()).or_default();
        part.nodes.push(node.id.clone());
        part.node_types.insert(node.registered.spec().name.to_string().into());
    }
    for edge in workflow.edges().iter().filter(|edge| groups[edge.from] != groups[edge.to]) {
        for (one, other) in [(edge.from, edge.to), (edge.to, edge.from)] {
            parts.entry(part_of(one).clone()).or_default().neighbours.insert(part_of(other).clone());
        }
    }
    for (name, part) in &mut parts {
        part.rules = PlaceRules::of_group(&section, &part.nodes)?;
        // On another host a reader would miss its file, and a writer would start a second one.
        let mut positions = part.nodes.iter().filter_map(|node| workflow.position(node));
        if part.rules.hosts.is_empty() && positions.any(|position| workflow.uses_files(position)) {
            part.rules.standbys.get_or_insert(0);
        }

        let apart =
            part.rules.apart_from.iter().filter_map(|node| ids.iter().position(|id| id == node)).map(part_of);
        part.rules.apart_from =
            apart.filter(|other| *other != name).cloned().collect::<BTreeSet<_>>().into_iter().collect();
    }
    Ok(parts)
}

pub(super) fn find_flow<'v>(view: &'v ClusterView, name: &str) -> Result<&'v Revised<FlowSpec>> {
    view.flows.get(name).ok_or_else(|| {
        let error = Error::missing("flow.unknown", format!("there is no placed flow `{name}`"));
        match nearest(name, view.flows.keys().map(Text::as_str)) {
            Some(similar) => error.with_hint(format!("did you mean `{similar}`?")),
            None => error.with_hint("`kailash flow list` shows them"),
        }
    })
}
