//! Deploys, stops and removes placed flows by writing their records.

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
    orchestration::{ClusterView, FlowSpec, PartSpec, Succession, ViewChange, place_flow},
    placement::Explanation,
};
use kailash_host_runs::flows::FlowStatus;
use kailash_runtime::{FlowChange, FlowRuntime, task};
use tokio::time::{Instant, sleep, timeout};

use super::{
    PartState, PartStatus, PlacedFlow, Placement,
    client::ClusterClient,
    conflict,
    part::FlowBuilder,
    protocol::StreamRequest,
    status::{placed_flow, reports_of},
    succession::{check_can_begin, origins_of, wait_for_heir},
};

/// The maximum number of parts of all placed flows. Each has a thread and files on its owner and its standbys.
const MAX_PARTS: usize = 1000;

/// How long a change waits for the parts to follow. It takes effect either way.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a deployment waits for a member to say whether it has a flow of that name.
const NAME_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a stop waits for parts that have just started.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval at which a change checks the parts.
const SETTLE_POLL_INTERVAL: Duration = Duration::from_millis(20);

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
        let deployed = cluster.fresh_view().await?.flows.get(name).cloned();
        let mut ended = None;
        if let Some(current) = &deployed {
            let state = placed_flow(cluster, name).await?;
            if state.flow.standing == FlowStatus::Ended {
                ended = Some(current.value.id);
            } else {
                self.compare(&state, &current.value, &spec).await?;
            }
        } else {
            check_name_is_free(cluster, workflow).await?;
        }

        let decide = |view: &ClusterView| {
            let current = view.flows.get(name);
            let continued = current.filter(|current| Some(current.value.id) != ended);
            let next = match continued {
                Some(current) => updated(&current.value, spec.clone()),
                None => spec.clone(),
            };
            let others = view.flows.iter().filter(|(other, _)| *other != name);
            if others.map(|(_, flow)| flow.value.parts.len()).sum::<usize>() + next.parts.len() > MAX_PARTS {
                let message = format!("the placed flows of a cluster may have {MAX_PARTS} nodes together");
                return Err(Error::new(ErrorKind::Limit, "flow.limit", message)
                    .with_retry(Retry::Never)
                    .with_fixed_limit("remove a flow that is no longer needed"));
            }
            place_flow(view, name, &next)?.values().try_for_each(|decision| decision.require().map(drop))?;

            let Some(present) = continued.filter(|current| current.value.id != next.id) else {
                return Ok((false, change(view, name, next)));
            };
            let succession = ViewChange::Succession {
                name: name.clone(),
                expected: present.revision,
                present: FlowSpec::clone(&present.value),
                value: Succession::new(&present.value, next, origins_of(&present.value, workflow)),
            };
            Ok((true, Some(succession)))
        };
        let (is_succession, _) = cluster.update(decide).await?;
        if !is_succession {
            return settled(cluster, name).await;
        }

        wait_for_heir(cluster, name, spec.id).await?;
        let mut state = settled(cluster, name).await?;
        let reports = reports_of(cluster, name, spec.id).await;
        state.outcome = reports.into_iter().flat_map(|report| report.outcome).collect();
        Ok(state)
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

    /// Returns what deploying `workflow` would do to each node of its placed flow. Changes nothing.
    ///
    /// # Errors
    /// As [`Placement::deploy`]; kind `Missing`, code `flow.unknown`.
    pub async fn plan(&self, workflow: &Workflow, parameters: Option<Map>) -> Result<FlowChange> {
        let view = self.0.cluster()?.fresh_view().await?;
        let current = &find_flow(&view, workflow.name())?.value;
        let parameters = parameters.unwrap_or_else(|| current.parameters.clone());

        let spec =
            flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &PlaceSection::default()).await?;
        self.compare(&placed_flow(self.0.cluster()?, workflow.name()).await?, current, &spec).await
    }

    /// Compares two versions of the flow that is in `state`, so that a change that cannot work is refused before a part stops.
    async fn compare(&self, state: &PlacedFlow, current: &FlowSpec, next: &FlowSpec) -> Result<FlowChange> {
        if !current.has_topology_of(next) {
            check_can_begin(self.0.cluster()?, state).await?;
        }

        let mut nodes = Vec::new();
        for stats in &state.flow.nodes {
            if let Some(health) = state.health.get(&stats.node) {
                nodes.push((stats.clone(), health.clone()));
            }
        }

        let next = next.clone();
        let builder = Arc::clone(&self.0.agent()?.parts.builder);
        let current = current.clone();
        task::blocking(move || builder.compare(&nodes, &current, &next)).await
    }

    /// Checks that [`Placement::deploy`] would accept `workflow`.
    #[doc(hidden)]
    pub async fn check_deployable(&self, workflow: &Workflow, parameters: Map) -> Result<()> {
        let name = workflow.name();
        let spec =
            flow_spec(&self.0.agent()?.parts.builder, workflow, parameters, &PlaceSection::default()).await?;
        let view = self.0.cluster()?.fresh_view().await?;
        let next = match view.flows.get(name) {
            Some(current) => {
                self.compare(&placed_flow(self.0.cluster()?, name).await?, &current.value, &spec).await?;
                updated(&current.value, spec)
            }
            None => check_name_is_free(self.0.cluster()?, workflow).await.map(|()| spec)?,
        };
        place_flow(&view, name, &next)?.values().try_for_each(|decision| decision.require().map(drop))
    }

    /// Returns the document and the parameters of the placed flow `name`, as far as this host knows.
    #[doc(hidden)]
    pub fn definition(&self, name: &str) -> Option<(Value, Map)> {
        let view = self.0.cluster().ok()?.view();
        view.flows.get(name).map(|flow| (flow.value.document.clone(), flow.value.parameters.clone()))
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

    /// Stops a placed flow until it is restarted or deployed again. Its state and its standbys remain.
    ///
    /// # Errors
    /// Kind `Missing`, code `flow.unknown`; kind `Unavailable` without a majority.
    pub async fn stop(&self, name: &str) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        cluster.fresh_view().await?;
        // A consumer waits only for producers that are recorded as running. The items of others would stay in their links.
        timeout(START_TIMEOUT, starts_recorded(cluster, name)).await.unwrap_or(Ok(()))?;
        self.modify(name, |flow| flow.is_stopped = true).await
    }

    /// Starts a placed flow that was stopped, or restarts the parts of a running one, one at a time.
    ///
    /// # Errors
    /// As [`Placement::stop`].
    pub async fn restart(&self, name: &str) -> Result<PlacedFlow> {
        let has_ended = self.flow(name).await?.flow.standing == FlowStatus::Ended;
        let id = RunId::generate();
        self.modify(name, |flow| {
            flow.version += u32::from(!flow.is_stopped);
            flow.is_stopped = false;
            if has_ended {
                flow.id = id;
                flow.forget_inheritance();
            }
        })
        .await
    }

    /// Deletes a placed flow, with its state, the items in its links and its dead letters.
    ///
    /// # Errors
    /// As [`Placement::stop`].
    pub async fn remove(&self, name: &str) -> Result<()> {
        let this = self.clone();
        let name = Text::from(name);
        // To its end, even if the caller is cancelled.
        let removal = task::spawn(async move { this.stop_and_delete(&name).await });
        removal.await.unwrap_or_else(|error| Err(Error::internal(format!("cannot remove a flow: {error}"))))
    }

    async fn stop_and_delete(&self, name: &str) -> Result<()> {
        self.stop(name).await?;
        let decide = |view: &ClusterView| {
            let expected = view.flows.get(name).map(|flow| flow.revision);
            Ok(((), Some(ViewChange::Flow { name: name.into(), expected, value: None })))
        };
        let cluster = self.0.cluster()?;
        cluster.update(decide).await?;
        cluster.fresh_view().await.map(drop)
    }

    async fn modify(&self, name: &str, modify: impl Fn(&mut FlowSpec) + Sync) -> Result<PlacedFlow> {
        let cluster = self.0.cluster()?;
        cluster.fresh_view().await?;
        let decide = |view: &ClusterView| {
            let current = find_flow(view, name)?;
            let mut next = FlowSpec::clone(&current.value);
            modify(&mut next);
            Ok(((), change(view, name, next)))
        };
        cluster.update(decide).await?;
        settled(cluster, name).await
    }
}

/// Rejects a new flow if a member that answers has a flow of its own under that name, or if it has the former name of a
/// placed flow. Both flows would do the same work.
async fn check_name_is_free(cluster: &ClusterClient, workflow: &Workflow) -> Result<()> {
    let name = workflow.name();
    let view = cluster.view();
    if let Some(former) = workflow.document().former_name().filter(|former| view.flows.contains_key(*former))
    {
        let error = conflict("flow.changed", format!("the placed flow `{former}` cannot be renamed"));
        return Err(error.with_hint("keep its name, or remove `former_name` to start without its state"));
    }

    let hosts: Vec<_> = view.hosts.keys().filter(|host| view.is_available(host)).cloned().collect();
    let request = StreamRequest::HasFlow(name.clone());
    let replies =
        join_all(hosts.iter().map(|host| cluster.peers.call::<bool>(host, &request, NAME_TIMEOUT))).await;
    let Some((host, _)) = hosts.iter().zip(replies).find(|(_, reply)| matches!(reply, Ok(true))) else {
        return Ok(());
    };
    Err(conflict("flow.placed", format!("the host `{host}` has a flow `{name}` that is not placed"))
        .with_hint(format!("remove it there first: `kailash flow remove {name}`")))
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
        Ok(FlowSpec { id, version: 1, document, parameters, topology, parts, is_stopped: false })
    })
    .await
}

/// Waits until each part of a flow that starts or runs has written that to its assignment.
async fn starts_recorded(cluster: &ClusterClient, name: &str) -> Result<()> {
    let is_unrecorded = |part: &PartState| {
        matches!(part.status, PartStatus::Starting | PartStatus::Running) && part.version.is_none()
    };
    while placed_flow(cluster, name).await?.parts.iter().any(is_unrecorded) {
        sleep(SETTLE_POLL_INTERVAL).await;
    }
    Ok(())
}

/// Waits until the parts of a flow do what its record says or have failed, and returns its state.
async fn settled(cluster: &ClusterClient, name: &str) -> Result<PlacedFlow> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    cluster.fresh_view().await?;
    loop {
        let view = cluster.view();
        let state = placed_flow(cluster, name).await?;
        let flow = &find_flow(&view, name)?.value;
        let has_followed = state.parts.iter().all(|part| match part.status {
            PartStatus::Running => !flow.is_stopped && part.version == Some(flow.version),
            PartStatus::Stopped => flow.is_stopped,
            PartStatus::Starting => false,
            _ => true,
        });
        if has_followed || state.flow.standing == FlowStatus::Failed || Instant::now() > deadline {
            return Ok(state);
        }
        sleep(SETTLE_POLL_INTERVAL).await;
    }
}

/// Returns the next version of the deployment `current`. With other nodes or links, `new` stays a deployment of its own.
fn updated(current: &FlowSpec, new: FlowSpec) -> FlowSpec {
    if !current.has_topology_of(&new) {
        return new;
    }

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
    let is_same = without_rules(current) == without_rules(&new) && current.parameters == new.parameters;
    let version = current.version + u32::from(!is_same);
    FlowSpec { id: current.id, version, topology: current.topology.clone(), ..new }
}

/// Returns the write that makes `next` the flow `name`, without a succession, unless it is that already.
fn change(view: &ClusterView, name: &str, next: FlowSpec) -> Option<ViewChange> {
    let current = view.flows.get(name);
    let expected = current.map(|current| current.revision);
    let is_new = current.is_none_or(|current| *current.value != next) || view.successions.contains_key(name);
    is_new.then(|| ViewChange::Flow { name: name.into(), expected, value: Some(next) })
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
