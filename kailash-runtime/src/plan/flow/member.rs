//! Plans one node of a flow: its stream form, replicas and linked inputs.

use std::{collections::BTreeSet, sync::Arc};

use kailash_core::{
    Error, Kind, Map, Path, Result, Text, Value,
    exec::{FlowOptions, NodeOptions},
    expr::Selector,
    node::{
        Body, CallLimits, Context, Effect, Inputs, Outputs, PeerCheck, Role, RunAsync, StateSpec,
        StreamAdapter, Streaming, Warmup, Whole,
    },
    workflow::{Node, Qos},
};

use super::{FlowGraph, FlowLink, links::split_outputs, node_error, once};
use crate::{
    plan::{bind::ExtraParams, model::StreamForm, positions::position},
    recording::config_digest,
};

/// A node of a flow.
pub(crate) struct FlowMember {
    pub(crate) id: Text,
    /// The type name, and the config with and without the values of vars.
    type_name: Text,
    configs: [Map; 2],
    /// The inputs that it computes, which the first of those configs lacks. They may read vars too.
    computed: Map,
    into: Option<Text>,
    /// The name of its type without any alias, and what that type declares.
    pub(crate) spec_name: &'static str,
    pub(crate) state: Option<StateSpec>,
    pub(crate) has_peer: bool,
    /// Whether it is a source without a limit, such as a reader that follows its file.
    pub(crate) is_endless: bool,
    pub(crate) peer_check: Option<Arc<PeerCheck>>,
    /// How the node processes items; `None` if it runs in another process.
    pub(crate) form: Option<StreamForm>,
    pub(crate) warmup: Option<Arc<Warmup>>,
    /// The values of the inputs that have no link.
    pub(crate) inputs: Inputs,
    pub(crate) options: NodeOptions,
    pub(crate) flow: FlowOptions,
    /// Whether its outputs depend only on its items.
    pub(crate) is_pure: bool,
    /// Whether it changes something that a crash does not take back. A node that only reads does not.
    pub(crate) has_effects: bool,
    /// Whether its calls may reach beyond its host, even if they only read.
    pub(crate) acts_outside: bool,
    /// Whether it works on files of its host, and not with a peer, for which a file would be a certificate.
    pub(crate) works_on_files: bool,
    /// Whether its type writes to files.
    pub(crate) writes_files: bool,
    /// Whether it does, and what it writes may depend on `now()`.
    pub(crate) writes_time: bool,
    /// The file that it writes, if its config names one, and whether it replaces what that holds.
    pub(crate) file: Option<Text>,
    pub(crate) replaces_file: bool,
    /// Whether its whole-value form may suspend, as `Delay` does.
    pub(crate) suspends: bool,
    /// Whether it has a dedicated thread, because it computes or blocks.
    pub(crate) has_thread: bool,
    /// The cycle that the node belongs to, if any. All nodes of a cycle have the same number.
    pub(crate) cycle: Option<usize>,
    /// Its position among the setup steps, which run one after the other before all other nodes.
    pub(crate) setup_step: Option<usize>,
    /// For each output, whether its lists are split into items.
    pub(crate) split_outputs: Vec<bool>,
    /// The inputs that have links.
    pub(crate) ports: Vec<usize>,
    /// The number of replicas, and the path of the item field that selects a replica.
    pub(crate) replicas: usize,
    pub(crate) partition_by: Option<Path>,
    /// The names of its inputs and outputs.
    pub(crate) input_names: Vec<Text>,
    pub(crate) outputs: Vec<Text>,
}

/// Returns the name of one of the `replicas` of the node `id`, which is that id if there is only one.
pub(crate) fn replica_name(id: &Text, replica: usize, replicas: usize) -> Text {
    if replicas == 1 { id.clone() } else { format!("{id}#{}", replica + 1).into() }
}

impl FlowMember {
    /// Returns the name of a replica.
    pub(crate) fn name(&self, replica: usize) -> Text {
        replica_name(&self.id, replica, self.replicas)
    }

    /// Returns whether the replicas compete for items.
    pub(crate) fn competes(&self) -> bool {
        self.replicas > 1 && self.partition_by.is_none()
    }

    /// Formats the values of the inputs that have no link.
    pub(crate) fn inputs_debug(&self) -> String {
        format!("{:?}", self.inputs)
    }

    /// Returns the digest by which a replay notices that the node has changed.
    pub(crate) fn config_digest(&self) -> Text {
        config_digest(&self.type_name, &self.configs[1], self.into.as_ref())
    }

    /// Returns whether the key of its state is read from a field that is named like a secret.
    pub(crate) fn has_secret_key(&self) -> bool {
        let setting = self.state.as_ref().and_then(|state| state.key);
        let Some(key) = setting.and_then(|setting| self.configs[1].get(setting)) else { return false };

        let expressions = key.as_list().unwrap_or(std::slice::from_ref(key)).iter().filter_map(Value::as_str);
        let mut names = expressions.flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '_'));
        names.any(kailash_core::secrets::is_sensitive_name)
    }

    /// Returns whether `other` has the same type, config, options and inputs.
    pub(crate) fn same_behavior(&self, other: &Self) -> bool {
        (&self.type_name, &self.configs, &self.into) == (&other.type_name, &other.configs, &other.into)
            && self.computed == other.computed
            && self.options == other.options
            && self.inputs == other.inputs
    }

    /// Returns whether `other` computes the same from the same items, whatever its id and its options.
    pub(crate) fn same_logic(&self, other: &Self) -> bool {
        (self.spec_name, &self.configs[0], &self.into) == (other.spec_name, &other.configs[0], &other.into)
            && self.computed == other.computed
            && self.inputs == other.inputs
            && self.ports == other.ports
    }

    /// Formats what [`Self::same_logic`] compares.
    pub(crate) fn logic_debug(&self) -> String {
        let logic = (self.spec_name, &self.configs[0], &self.into, &self.inputs, &self.ports);
        // Layouts store the digest of this text, so it stays the same for a node that computes nothing.
        if self.computed.is_empty() { format!("{logic:?}") } else { format!("{logic:?} {:?}", self.computed) }
    }

    /// Returns the value that the config gives to `name`, with those of vars put in.
    pub(crate) fn setting(&self, name: &str) -> Option<&Value> {
        self.configs[0].get(name).filter(|value| !value.is_null())
    }

    /// Returns whether the node is a stage whose type declares a state.
    pub(crate) fn lists_state(&self) -> bool {
        self.state.is_some() && matches!(self.form, Some(StreamForm::Native(Streaming::Stage(_))))
    }

    /// Returns whether the node needs its thread only while its calls are slow. Replicas exist to compute in parallel.
    pub(crate) fn is_bounded(&self) -> bool {
        self.replicas == 1
            && matches!(&self.form, Some(StreamForm::Adapted { body: Whole::Compute(body), .. }) if body.is_bounded())
    }

    /// Returns the comparison with which the node begins, if it has no use for the items that fail it.
    pub(crate) fn selector(&self) -> Option<Selector> {
        match &self.form {
            Some(StreamForm::Adapted {
                body: Whole::Inline(body) | Whole::Compute(body),
                adapter: StreamAdapter::PerBatch,
                ..
            }) => body.selector(&self.inputs),
            _ => None,
        }
    }

    /// Returns the limits of a node that writes to a machine.
    pub(crate) fn call_limits(&self) -> Option<CallLimits> {
        match &self.form {
            Some(StreamForm::Adapted { body: Whole::Future(body), .. }) => body.call_limits(),
            _ => None,
        }
    }

    /// Returns whether `other` can replace this node on the same links.
    pub(super) fn is_replaceable_by(&self, other: &Self) -> bool {
        let topology = |node: &Self| {
            let ports = node.ports.clone();
            let names = (node.input_names.clone(), node.outputs.clone());
            (node.id.clone(), node.has_thread, node.is_bounded(), node.cycle, ports, names)
        };
        topology(self) == topology(other)
            && self.has_effects == other.has_effects
            && self.call_limits().is_some() == other.call_limits().is_some()
            && self.flow == other.flow
            && (self.setup_step.is_none() || self.same_behavior(other))
    }
}

impl FlowGraph<'_> {
    /// Plans the node at `index`. `values` holds the values of its inputs.
    ///
    /// # Errors
    /// The node is not valid in a flow.
    pub(super) fn plan_member(
        &self,
        index: usize,
        body: Option<Body>,
        setup_step: Option<usize>,
        values: &[Option<Value>],
        extra: &ExtraParams,
    ) -> Result<FlowMember> {
        let workflow = self.workflow;
        let node = &workflow.nodes()[index];
        let draft = &workflow.document().nodes[index];
        let mut inputs: Inputs = values.iter().cloned().collect();
        if let Some(extra) = extra.as_ref().and_then(|extra| extra.get(&position(index))) {
            inputs.set_extra(Arc::clone(extra));
        }
        let blocks = body.as_ref().is_some_and(|body| body.blocks);
        let suspends = body.as_ref().is_some_and(|body| body.suspends);
        let warmup = body.as_ref().and_then(|body| body.ready.clone());
        let peer_check =
            body.as_ref().and_then(|body| body.peer_check.clone()).filter(|_| setup_step.is_none());
        let spec = node.registered.spec();
        let form = body.map(|body| self.stream_form(index, body, setup_step.is_some())).transpose()?;
        let ports: Vec<usize> =
            self.incoming(index).map(|link| link.input).collect::<BTreeSet<_>>().into_iter().collect();
        let flow = node.options.flow.clone().unwrap_or_default();
        let replicas = self.replica_count(index, &flow, &ports, form.as_ref())?;
        let split_outputs = split_outputs(workflow, index, &self.links)?;
        let is_stand_in = self.stand_ins.contains(&node.id);
        let is_pure = node.config.effect == Effect::Pure;
        let has_effects = !node.config.only_reads(&without_ports(&inputs, &ports));
        let writes_files = node.registered.roles().find(&|role| role == Role::WriteFile).is_some();
        Ok(FlowMember {
            replicas: if is_stand_in { 1 } else { replicas },
            setup_step,
            // Recorded items are already split.
            split_outputs: if is_stand_in { Vec::new() } else { split_outputs },
            ports,
            cycle: self.cycles[index],
            partition_by: flow.partition_by.as_ref().map(|key| Path::parse(key)),
            id: node.id.clone(),
            type_name: draft.type_name.clone(),
            configs: [workflow.config_of(index).clone(), draft.config.clone()],
            computed: node.computed_sources(),
            into: draft.into.clone(),
            spec_name: spec.name,
            state: spec.state.clone(),
            has_peer: spec.has_peer && setup_step.is_none(),
            is_endless: node.config.is_endless(),
            peer_check,
            has_thread: blocks || matches!(form, Some(StreamForm::Adapted { body: Whole::Compute(_), .. })),
            form,
            warmup,
            inputs,
            options: node.options.clone(),
            flow,
            is_pure,
            has_effects,
            acts_outside: !is_pure && node.registered.reaches_outside(),
            works_on_files: !spec.has_peer && workflow.uses_files(index),
            writes_files,
            writes_time: writes_files && node.config.reads_time,
            file: written_file(node, values),
            // Appending is not idempotent.
            replaces_file: node.config.effect == Effect::Idempotent,
            suspends,
            input_names: node.inputs.clone(),
            outputs: node.config.ports.outputs.iter().map(|output| output.name.clone()).collect(),
        })
    }

    /// Returns the number of replicas of the node at `index`, whose linked inputs are `ports`.
    fn replica_count(
        &self,
        index: usize,
        flow: &FlowOptions,
        ports: &[usize],
        form: Option<&StreamForm>,
    ) -> Result<usize> {
        let node = &self.workflow.nodes()[index];
        let count = flow.replicas.unwrap_or(1) as usize;
        if count > 1 && ports.is_empty() {
            let message = "a source cannot have replicas: each replica would emit all items";
            return Err(node_error(node, "flow.replicas", message));
        }
        if count > 1 && ports.len() > 1 && flow.partition_by.is_none() {
            let message = "items of several inputs that must be joined would reach different replicas";
            let error = node_error(node, "flow.replicas", message);
            return Err(error.with_hint("set `partition_by` to the key that these items share"));
        }
        let is_keyed = matches!(form, Some(StreamForm::Native(Streaming::Stage(stage))) if stage.is_keyed());
        if count > 1 && is_keyed && flow.partition_by.is_none() {
            let message = "the items of one `key` would reach different replicas, each with its own state";
            let error = node_error(node, "flow.replicas", message);
            return Err(error.with_hint("set `partition_by` to the field of the key"));
        }
        if flow.in_order && self.links.has_durable_link(index) {
            let message = "replicas on durable links each have their own ledger and no common order";
            return Err(
                node_error(node, "flow.order", message).with_hint("make the links to and from it `reliable`")
            );
        }
        Ok(count)
    }

    /// Selects the stream form of the node at `index`.
    fn stream_form(&self, index: usize, body: Body, is_setup: bool) -> Result<StreamForm> {
        let node = &self.workflow.nodes()[index];
        let ports = &node.config.ports;
        let incoming: Vec<&FlowLink> = self.incoming(index).collect();
        // A call for each item would start from an empty state, so the link that closes a cycle joins the others.
        let keeps_state =
            node.registered.spec().state.is_some() && incoming.iter().any(|link| link.is_stream);
        let is_streamed = |link: &&&FlowLink| {
            (link.is_stream || link.is_back_edge && keeps_state)
                && ports.inputs.get(link.input).is_some_and(|input| input.streams)
        };
        let streamed_count = incoming.iter().filter(is_streamed).count();
        // A stage computes its inputs once, so one that appends would never move on to the next day's file.
        let is_called_for_each =
            node.is_computed() && node.config.effect == Effect::Effectful && body.whole.is_some();
        let source = match &body.streaming {
            Some(Streaming::Stage(stage)) if incoming.is_empty() => stage.as_source().map(Streaming::Source),
            _ => None,
        };
        match (source.or(body.streaming), body.whole, incoming.first()) {
            (Some(source), ..) if self.stand_ins.contains(&node.id) => Ok(StreamForm::Native(source)),
            (_, Some(whole), None) if is_setup => Ok(StreamForm::Native(once::source_of(whole))),
            (Some(source @ Streaming::Source(_)), _, None) => {
                let emits_list =
                    |link: &FlowLink| !link.is_stream && ports.outputs[link.output].kind == Kind::List;
                if self.links.outgoing(index).any(emits_list) {
                    let error =
                        node_error(node, "flow.list", "it would emit all its items at once, as a list");
                    return Err(error.with_hint("make it a stream connection: `stream: true`"));
                }
                Ok(StreamForm::Native(source))
            }
            (_, Some(whole), None) if self.workflow.document().short_form => {
                Ok(StreamForm::Native(once::source_of(whole)))
            }
            (_, _, None) => {
                Err(node_error(node, "flow.source", "it has no incoming link and is not a source"))
            }
            (Some(stage @ Streaming::Stage(_)), ..)
                if streamed_count == incoming.len() && !is_called_for_each =>
            {
                Ok(StreamForm::Native(stage))
            }
            (Some(Streaming::Source(_)), None, _) => {
                Err(node_error(node, "flow.stage", "it is a source, and cannot process items")
                    .with_hint("remove its link"))
            }
            (_, None, _) => {
                let error = node_error(
                    node,
                    "flow.stage",
                    "it cannot process items at this input, or as whole values",
                );
                Err(error.with_hint("link only its streaming input, with `stream: true` or by `from`"))
            }
            (_, Some(whole), Some(first)) => {
                let is_joined = incoming.iter().any(|link| link.input != first.input);
                if is_joined {
                    self.validate_join(index, &incoming)?;
                }
                self.validate_single_attempt(index, &whole)?;
                let takes_items = ports.inputs.get(first.input).is_some_and(|input| input.takes_items());
                let lift = body.lift.or(takes_items.then_some(StreamAdapter::PerBatch));
                let adapter =
                    lift.filter(|_| streamed_count > 0 && !is_joined).unwrap_or(StreamAdapter::PerItem);
                let port = first.input;
                if !is_joined && let Some(stage) = self.offered_stage(index, &whole, adapter, port) {
                    return Ok(StreamForm::Native(stage));
                }
                Ok(StreamForm::Adapted { body: whole, adapter, port })
            }
        }
    }

    /// Returns the stage that `body` offers in place of a call for each item, if it suits the node at `index`.
    fn offered_stage(
        &self,
        index: usize,
        body: &Whole,
        adapter: StreamAdapter,
        port: usize,
    ) -> Option<Streaming> {
        let Whole::Future(body) = body else { return None };
        let sample =
            body.as_stage(Arc::new(|_, _| Ok(Inputs::new())), Arc::new(|_, outputs, _| Ok(outputs)))?;
        let node = &self.workflow.nodes()[index];

        let emitted = if sample.groups_calls() {
            // Only the loop of calls limits the time of one call, and takes a list apart that it returns.
            if node.options.timeout().is_some() || adapter == StreamAdapter::PerBatch {
                return None;
            }
            (0..node.config.ports.outputs.len()).collect()
        } else {
            // Any other stage exists for the state that it keeps in checkpoints.
            if self.incoming(index).any(|link| link.link.qos != Qos::Durable) {
                return None;
            }
            self.links.outgoing(index).map(|link| link.output).collect()
        };
        Some(stage_of_calls(Arc::clone(body), adapter, port, emitted))
    }

    /// Refuses a node that must act at most once on an item, if a crash could repeat items without its knowledge.
    fn validate_single_attempt(&self, index: usize, body: &Whole) -> Result<()> {
        let Whole::Future(body) = body else { return Ok(()) };
        if body.call_limits().is_none_or(|limits| limits.is_repeatable) {
            return Ok(());
        }
        let is_durable = |link: &FlowLink| link.link.qos == Qos::Durable;
        let mut producers: Vec<usize> =
            self.incoming(index).filter(|link| !is_durable(link)).map(|link| link.from).collect();
        let mut visited = BTreeSet::new();
        while let Some(producer) = producers.pop() {
            if self.incoming(producer).any(is_durable) {
                let message = "after a crash, a durable link further up could make it write an item twice";
                return Err(node_error(&self.workflow.nodes()[index], "flow.write", message)
                    .with_hint("make the links to it `durable` too, or set `idempotent: true`"));
            }
            producers
                .extend(self.incoming(producer).map(|link| link.from).filter(|from| visited.insert(*from)));
        }
        Ok(())
    }
}

/// Returns `inputs` without the values at `ports`, which items replace.
fn without_ports(inputs: &Inputs, ports: &[usize]) -> Inputs {
    let mut constants = inputs.clone();
    for port in ports {
        constants.take(*port);
    }
    constants
}

/// Returns the file that `node` writes, by the `values` of its inputs. A node with two paths transfers files instead.
fn written_file(node: &Node, values: &[Option<Value>]) -> Option<Text> {
    let roles = node.inputs.iter().map(|name| node.registered.role(name));
    let paths = roles.zip(values).filter(|(role, _)| matches!(role, Some(Role::ReadFile | Role::WriteFile)));
    match &paths.collect::<Vec<_>>()[..] {
        [(Some(Role::WriteFile), Some(Value::Str(file)))] => Some(file.clone()),
        _ => None,
    }
}

/// Returns the stage that `body` offers for the items at `port`. It passes on only the `emitted` outputs.
fn stage_of_calls(
    body: Arc<dyn RunAsync>,
    adapter: StreamAdapter,
    port: usize,
    emitted: BTreeSet<usize>,
) -> Streaming {
    let outputs_of = Arc::new(move |_: &Value, mut outputs: Outputs, _: &Context| {
        Ok(Outputs::of(emitted.iter().filter_map(|output| Some((*output, outputs.take(*output)?)))))
    });

    let open = move |inputs: Inputs, _: &Context| {
        let inputs_of = move |item: &Value, _: &Context| {
            let mut inputs = inputs.clone();
            let is_list = adapter == StreamAdapter::PerBatch;
            inputs.set(port, if is_list { Value::list(vec![item.clone()]) } else { item.clone() });
            Ok(inputs)
        };
        let stage = body.as_stage(Arc::new(inputs_of), Arc::clone(&outputs_of) as _);
        stage.ok_or_else(|| Error::internal("a body withdrew its stage"))
    };
    Streaming::Stage(Arc::new(open))
}
