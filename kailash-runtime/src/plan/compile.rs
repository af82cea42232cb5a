//! Compiles a workflow into a plan.

use std::{
    collections::HashSet,
    sync::{Arc, OnceLock},
};

use kailash_core::{
    Error, Result, Services, Text, Value, Workflow,
    exec::NodeOptions,
    node::{Body, Feed, INNER_NODE, OnItemError, Repeat, SagaPart, Scope, Tap, Warmup},
    validate::{Issue, Issues},
    workflow::{ConnectionField, DocumentFolder, Node},
};

use super::{
    BodyInterceptor, NestedPlan, Plan, RemoteExecution, RemoteNode, ScopePlan, TapPlan, UnitWork,
    bind::{ExtraParams, bind_document_params},
    enum_checks::EnumChecks,
    group::components,
    model::ForEachPlan,
    positions::{position, reserve_scope},
    sagas::mark_sagas,
    scope::{EdgeRole, ScopedEdge, WorkflowSource, node_location, output_names},
    variables::required_variables,
    versions::NodeVersions,
};

impl Plan {
    /// Compiles `workflow` and builds the body of every node with `services`.
    ///
    /// # Errors
    /// Every missing service and every invalid document parameter. Otherwise, a body that cannot be built or an invalid
    /// stream connection.
    pub fn new(workflow: &Workflow, services: &Services) -> Result<Self, Issues> {
        Self::with_remote(workflow, services, None, None)
    }

    /// Compiles a plan whose compute and async bodies are executed by `remote`, if it is set. An `interceptor`
    /// supplies all bodies.
    pub(crate) fn with_remote(
        workflow: &Workflow,
        services: &Services,
        remote: Option<&dyn RemoteExecution>,
        interceptor: Option<&BodyInterceptor>,
    ) -> Result<Self, Issues> {
        // Only the interceptor knows which bodies are built. Building one checks its services.
        let missing = missing_services(workflow, services, &|_| interceptor.is_none());
        if !missing.is_empty() {
            return Err(Issues(missing));
        }
        let mut compiler = PlanCompiler {
            services: services.clone(),
            remote,
            interceptor,
            enclosing: Vec::new(),
            enclosing_rules: Vec::new(),
            scopes: Vec::new(),
            template: Vec::new(),
            versions: NodeVersions::default(),
            remote_nodes: Vec::new(),
            warmups: Vec::new(),
            issues: Vec::new(),
        };
        let mut input_offsets = Vec::with_capacity(workflow.nodes().len());
        let (_, extra) = compiler.compile_workflow(workflow, &[], (&[], Vec::new()), &mut input_offsets)?;
        let PlanCompiler { mut scopes, template, versions, remote_nodes, warmups, issues, .. } = compiler;
        if !issues.is_empty() {
            return Err(Issues(issues));
        }
        let sent: HashSet<_> =
            remote_nodes.iter().map(|node| (node.workflow.number(), node.position)).collect();
        let warmups = warmups.into_iter().filter(|(node, _)| !sent.contains(node)).map(|(_, warmup)| warmup);
        mark_sagas(&mut scopes, 0, false);
        let unsupplied = unsupplied_inputs(workflow, &template, &input_offsets);
        let members = &scopes[0].members;
        let mut document_order: Vec<u32> = (0..position(members.len())).collect();
        document_order.sort_unstable_by_key(|member| members[*member as usize].node);
        Ok(Self {
            workflow: workflow.clone(),
            scopes,
            template: template.into(),
            extra,
            input_offsets,
            unsupplied,
            // A fake needs no variables, and may skip the nodes behind it.
            variables: if interceptor.is_some() { Vec::new() } else { required_variables(workflow) },
            document_order,
            versions,
            remote_nodes,
            warmups: warmups.collect(),
            encoded_documents: OnceLock::new(),
        })
    }
}

/// Reports the services that local nodes require and the host does not provide.
pub(super) fn missing_services(
    workflow: &Workflow,
    services: &Services,
    is_local: &dyn Fn(&Text) -> bool,
) -> Vec<Issue> {
    let mut missing = Vec::new();
    for (index, node) in workflow.nodes().iter().enumerate().filter(|(_, node)| is_local(&node.id)) {
        for requirement in &node.registered.spec().requires {
            if let Err(error) = services.check(requirement) {
                let location = workflow.document().node_place(index);
                missing.push(Issue::from_error(&error).in_node(&node.id, &location));
            }
        }
    }
    missing
}

/// Returns the required inputs that have no forward connection, config value or default.
pub(super) fn unsupplied_inputs(
    workflow: &Workflow,
    template: &[Option<Value>],
    input_offsets: &[u32],
) -> Vec<(u32, u32)> {
    let count = workflow.nodes().len();
    let has_cycles = workflow.edges().iter().any(|edge| edge.cycle.is_some());
    let edges: Vec<_> = workflow.edges().iter().collect();
    let all: Vec<usize> = (0..count).collect();
    // A connection marked as a cycle is a back edge only if it closes a cycle.
    let component = if has_cycles { components(count, &all, &edges) } else { Vec::new() };
    let mut wired = vec![false; template.len()];
    for edge in edges {
        let back = edge.cycle.is_some() && component[edge.from] == component[edge.to];
        wired[input_offsets[edge.to] as usize + edge.input] |= !back;
    }
    let mut missing = Vec::new();
    for (node, base) in (0_u32..).zip(input_offsets) {
        let inputs = workflow.nodes()[node as usize].config.ports.inputs.iter();
        for (input, declared) in (0_u32..).zip(inputs) {
            let index = (base + input) as usize;
            if declared.required && !wired[index] && template[index].is_none() {
                missing.push((node, input));
            }
        }
    }
    missing
}

/// Reports parameters of an inner document for open inputs that no connection names. No node would receive them.
fn unused_param_issues(node: &Node, named: &[(Text, Value)]) -> Vec<Issue> {
    let issue = |(name, _): &(Text, Value)| {
        let message = format!("an inner node has no input `{name}` that is connected or mapped");
        Issue::error("param.unknown", message).in_node(&node.id, "the document's parameters")
    };
    named.iter().map(issue).collect()
}

/// A plan under construction.
pub(super) struct PlanCompiler<'s> {
    /// The services of the workflow being compiled.
    pub(super) services: Services,
    pub(super) remote: Option<&'s dyn RemoteExecution>,
    interceptor: Option<&'s BodyInterceptor>,
    /// The ids of the nodes that hold the workflow being compiled, outermost first.
    enclosing: Vec<Text>,
    /// The rules under `place` of those nodes.
    pub(super) enclosing_rules: Vec<kailash_core::workflow::PlaceRules>,
    pub(super) scopes: Vec<ScopePlan>,
    template: Vec<Option<Value>>,
    versions: NodeVersions,
    pub(super) remote_nodes: Vec<RemoteNode>,
    /// Each warmup with the number of its workflow and the position of its node.
    warmups: Vec<((u64, usize), Arc<Warmup>)>,
    issues: Vec<Issue>,
}

/// Returns for how many elements of its list a run calls a node at a time: as many as a flow would give it replicas.
fn concurrent_elements(options: &NodeOptions) -> usize {
    match &options.flow {
        // Only replicas can keep the items of one key in their order.
        Some(flow) if flow.partition_by.is_none() => flow.replicas.unwrap_or(1) as usize,
        _ => 1,
    }
}

impl PlanCompiler<'_> {
    /// Compiles a whole workflow into a scope. Returns the scope's position and the document's parameters for open
    /// inputs.
    fn compile_workflow(
        &mut self,
        workflow: &Workflow,
        feeds: &[Feed],
        (taps, read_taps): (&[Tap], Vec<Tap>),
        input_offsets: &mut Vec<u32>,
    ) -> Result<(u32, ExtraParams)> {
        let scope_index = reserve_scope(&mut self.scopes);
        let nodes = workflow.nodes();
        let own_services = services_of(workflow, &self.services);
        let outer_services = std::mem::replace(&mut self.services, own_services);
        let is_repeated = workflow.nodes_called_for_each();
        let mut bodies = Vec::with_capacity(nodes.len());
        for (index, node) in nodes.iter().enumerate() {
            let mut body = self.body_of(node)?;
            if let Some(items) = node.item_input().filter(|_| is_repeated[index]) {
                check_only_first_output(workflow, index)?;
                let max_concurrency = concurrent_elements(&node.options);
                let repeat = Repeat::ForEach { items, max_concurrency, on_error: OnItemError::Fail };
                body = Body::scope(node.alone(body, node.options.clone(), repeat));
            }
            if let Some(warmup) = &body.ready {
                self.warmups.push(((workflow.number(), index), Arc::clone(warmup)));
            }
            bodies.push(Some(body));
            self.versions.record(node.registered.spec());
            input_offsets.push(position(self.template.len()));
            self.template.extend(default_inputs(node));
        }
        let (extra, issues) = bind_document_params(workflow, input_offsets, &mut self.template);
        self.issues.extend(issues);
        if scope_index != 0
            && let Some(extra) = &extra
        {
            self.issues.extend(
                extra.iter().flat_map(|(node, named)| unused_param_issues(&nodes[*node as usize], named)),
            );
        }
        let feeds = feeds.iter().filter_map(|feed| {
            let node = workflow.position(&feed.node)?;
            let input = nodes[node].inputs.iter().position(|name| *name == feed.input)?;
            Some(((node, input), position(feed.outer)))
        });
        let outermost = scope_index == 0;
        let feeds = feeds.collect();
        let whole_outputs = whole_outputs(workflow, taps);
        let mut source = WorkflowSource {
            workflow,
            bodies,
            input_offsets,
            outermost,
            feeds,
            whole_outputs,
            read_taps,
            is_repeated,
        };
        let all: Vec<usize> = (0..nodes.len()).collect();
        let scoped_edges: Vec<ScopedEdge> =
            (0..workflow.edges().len()).map(|edge| (edge, EdgeRole::Forward)).collect();
        let scope = self.compile_scope(&mut source, &all, &scoped_edges)?;
        self.scopes[scope_index as usize] = scope;
        self.services = outer_services;
        Ok((scope_index, extra))
    }

    fn body_of(&self, node: &Node) -> Result<Body> {
        let build = || build_body(node, &self.services);
        let Some(intercept) = self.interceptor.filter(|_| !node.is_internal()) else { return build() };
        let enclosing = self.enclosing.iter().filter(|id| *id != INNER_NODE);
        let path: Vec<Text> = enclosing.chain([&node.id]).cloned().collect();
        intercept(&path, &build)
    }

    /// Compiles the nested workflow or the foreach of node `id`, whose inner nodes are read by `read_taps`.
    pub(super) fn compile_nested(
        &mut self,
        id: &Text,
        scope: &Scope,
        read_taps: Vec<Tap>,
    ) -> Result<UnitWork> {
        let workflow = &scope.workflow;
        self.enclosing.push(id.clone());
        let (scope_index, _) =
            self.compile_workflow(workflow, &scope.feeds, (&scope.taps, read_taps), &mut Vec::new())?;
        self.enclosing.pop();

        let plan = &self.scopes[scope_index as usize];
        let tap = |tap: &Tap| {
            let member = plan.members.iter().find(|member| member.id == tap.node);
            let slot = member.map(|member| member.slots.start + position(tap.output)).ok_or_else(|| {
                Error::invalid("scope.tap", format!("the inner workflow has no node `{}`", tap.node))
            })?;
            Ok(TapPlan { slot, path: tap.path.clone() })
        };
        let taps = scope.taps.iter().map(tap).collect::<Result<Vec<_>>>()?;
        let names = output_names(workflow, plan);
        let nested = |taps, results_at, error_at| {
            let enums = EnumChecks::from_scope(scope);
            UnitWork::Nested(Box::new(NestedPlan {
                scope: scope_index,
                enums,
                taps,
                results_at,
                error_at,
                names,
            }))
        };
        Ok(match &scope.repeat {
            Repeat::Once { results_at, error_at } => {
                nested(taps, results_at.map(position), error_at.map(position))
            }
            Repeat::Saga(part) => {
                self.scopes[scope_index as usize].saga_part = Some(*part);
                match part {
                    SagaPart::Whole => nested(taps, None, None),
                    SagaPart::Action | SagaPart::Commit | SagaPart::Compensation => {
                        nested(taps, Some(0), Some(1))
                    }
                }
            }
            Repeat::ForEach { items, max_concurrency, on_error } => {
                let tap = taps.into_iter().next();
                let tap =
                    tap.ok_or_else(|| Error::invalid("scope.tap", "a foreach needs an output to collect"))?;
                UnitWork::ForEach(Box::new(ForEachPlan {
                    scope: scope_index,
                    enums: EnumChecks::from_scope(scope),
                    items: position(*items),
                    tap,
                    max_concurrency: position(*max_concurrency).max(1),
                    on_error: *on_error,
                }))
            }
        })
    }
}

/// Returns the outputs that a non-stream connection or one of `taps` reads. Empty if the workflow has no streams.
fn whole_outputs(workflow: &Workflow, taps: &[Tap]) -> HashSet<(usize, usize)> {
    if workflow.edges().iter().all(|edge| edge.stream.is_none()) {
        return HashSet::new();
    }
    let connected = workflow.edges().iter().filter(|edge| edge.stream.is_none());
    let tapped = taps.iter().filter_map(|tap| Some((workflow.position(&tap.node)?, tap.output)));
    connected.map(|edge| (edge.from, edge.output)).chain(tapped).collect()
}

/// Rejects a connection from another output than the first, which is all that a node called for each element collects.
fn check_only_first_output(workflow: &Workflow, index: usize) -> Result<()> {
    let mut edges = workflow.edges_with_fields().filter(|(_, field)| *field != ConnectionField::After);
    if edges.all(|(edge, _)| edge.from != index || edge.output == 0) {
        return Ok(());
    }
    let error = Error::invalid(
        "connection.form",
        "it is called for each item of a list, and collects only its first output",
    );
    Err(error
        .at(node_location(&workflow.nodes()[index]))
        .with_hint("give it an `into`, which keeps all outputs in the item"))
}

/// Returns the services for the nodes of `workflow`: `services`, with the folder of its document.
pub(super) fn services_of(workflow: &Workflow, services: &Services) -> Services {
    let Some(mut folder) = workflow.document().folder_service() else { return services.clone() };
    if let Some(outer) = services.get::<DocumentFolder>() {
        folder.0 = outer.0.join(folder.0);
    }
    services.overlaid(folder)
}

/// Builds the body of `node`.
pub(super) fn build_body(node: &Node, services: &Services) -> Result<Body> {
    for requirement in &node.registered.spec().requires {
        services.check(requirement).map_err(|error| error.at(node_location(node)))?;
    }
    node.build(services).map_err(|error| {
        let location = error
            .place()
            .map_or_else(|| node_location(node), |inner| format!("{}, {inner}", node_location(node)));
        error.at(location)
    })
}

/// Returns the config value or default of each input of `node`.
pub(super) fn default_inputs(node: &Node) -> impl Iterator<Item = Option<Value>> {
    let ports = node.config.ports.inputs.iter().zip(&node.config.inputs);
    let open = node.inputs.len() - node.config.ports.inputs.len();
    ports
        .map(|(port, config)| config.clone().or_else(|| port.default.clone()))
        .chain(std::iter::repeat_n(None, open))
}
