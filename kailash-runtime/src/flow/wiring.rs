//! Builds the node tasks of a flow and the links between them from its plan.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Result,
    exec::OnError,
    node::{Context, RunScope, UnitKey},
    workflow::{Link, Qos},
};
use tokio::sync::Notify;

use super::{
    cycle_termination::{CycleMember, CycleTermination},
    dead_letters::DeadLetterWriter,
    dedup::Deduplicator,
    durable::{
        CheckpointStore, CheckpointWriter, DurableLinkId, ItemFilter, LedgerIndex, LedgerReplica,
        LedgerSource, LedgerSubscription,
    },
    error_handling::ErrorHandler,
    inbox::{Inbox, InputLink, MemoryReceiver},
    memory_link::{LinkConsumer, LinkProducer, MemoryLink},
    node_task::NodeTask,
    outbox::{Outbox, OutputLink},
    partitioning::Partitioner,
    recording::REPLAY_ID_BIT,
    reload::NodeReloader,
    remote::{LinkClient, LinkDestination, LinkServer, RemoteLinkBuffer},
    replica_order::OrderTicket,
    scope::FlowScope,
};
use crate::plan::{FlowLink, FlowPlan};

/// The local part of a flow, ready to start.
#[derive(Default)]
pub(super) struct FlowWiring {
    pub(super) nodes: Vec<NodeTask>,
    /// A gauge for each link to a local node, with the index of that node.
    pub(super) gauges: Vec<(usize, LinkGauge)>,
    /// The servers of links to remote nodes, by link number, and the clients of links from remote nodes.
    pub(super) servers: BTreeMap<u32, LinkServer>,
    pub(super) clients: Vec<LinkClient>,
    /// One reloader for each local node.
    pub(super) reloaders: Vec<NodeReloader>,
    /// The cycles, by the index of one of their nodes.
    cycles: BTreeMap<usize, Arc<CycleTermination>>,
}

/// Reports the number of items in flight on a link.
pub(super) enum LinkGauge {
    Memory(Arc<MemoryLink>),
    Remote(Arc<RemoteLinkBuffer>),
    /// A ledger's index and a reader in it. It does not hold the ledger, so that this can be reopened after the flow
    /// has ended.
    Durable(Arc<LedgerIndex>, usize),
    Replicated(Arc<LedgerReplica>),
}

impl LinkGauge {
    pub(super) fn backlog(&self) -> usize {
        match self {
            Self::Memory(link) => link.len(),
            Self::Remote(buffer) => buffer.len(),
            Self::Durable(ledger_index, reader) => ledger_index.backlog(*reader),
            Self::Replicated(ledger_replica) => ledger_replica.backlog(),
        }
    }
}

/// The link ends of a node during wiring. All its replicas wait on one `wakeup`, which arriving items notify.
struct NodeEndpoints {
    wakeup: Arc<Notify>,
    replicas: Vec<ReplicaEndpoints>,
}

/// The link ends and the checkpoint writer of one replica.
#[derive(Default)]
struct ReplicaEndpoints {
    checkpoints: Option<CheckpointWriter>,
    inputs: Vec<(usize, InputLink)>,
    outputs: Vec<OutputLink>,
}

impl FlowWiring {
    /// Wires the local nodes of `flow`. Their ledgers are in `store`.
    ///
    /// # Errors
    /// A durable link cannot be read.
    pub(super) fn new(flow: &Arc<FlowScope>, store: Option<&dyn CheckpointStore>) -> Result<Self> {
        let plan = &flow.plan;
        let mut wiring = Self::default();
        let endpoints = (0..plan.members.len()).map(|index| {
            let replica = |number| {
                let checkpoints =
                    if flow.is_local[index] { open_checkpoints(flow, index, number, store)? } else { None };
                Ok(ReplicaEndpoints { checkpoints, ..ReplicaEndpoints::default() })
            };
            let replicas = (0..plan.members[index].replicas).map(replica).collect::<Result<_>>()?;
            Ok(NodeEndpoints { wakeup: Arc::default(), replicas })
        });
        let mut endpoints = endpoints.collect::<Result<Vec<_>>>()?;
        for (number, link) in (0..).zip(&plan.links) {
            match (flow.is_local[link.from], flow.is_local[link.to]) {
                (false, false) => {}
                _ if link.link.qos == Qos::Durable => {
                    wiring.connect_durable(flow, number, link, &mut endpoints)?;
                }
                _ => wiring.connect_in_memory(flow, number, link, &mut endpoints),
            }
        }
        let mut slots = 0..;
        for (index, endpoints) in endpoints.into_iter().enumerate() {
            let slots = slots.by_ref().take(endpoints.replicas.len()).collect();
            if flow.is_local[index] {
                let errors = Arc::new(ErrorHandler::new(&plan.members[index], plan.on_failure));
                wiring.add_node(flow, index, &errors, slots, endpoints);
            }
        }
        Ok(wiring)
    }

    /// Adds the replicas of the node at `index`, numbered by `slots`.
    fn add_node(
        &mut self,
        flow: &Arc<FlowScope>,
        index: usize,
        errors: &Arc<ErrorHandler>,
        slots: Vec<usize>,
        NodeEndpoints { wakeup, replicas }: NodeEndpoints,
    ) {
        let plan = &flow.plan.members[index];
        errors.counters.replicas_started(slots.len());
        let admitted =
            replicas.iter().flat_map(|replica| &replica.checkpoints).flat_map(CheckpointWriter::admitted);
        let dedup = Deduplicator::new(plan.flow.distinct.as_ref(), admitted).map(Arc::new);
        let order = plan.flow.in_order.then(Arc::default);
        let error_port = (plan.flow.on_error == OnError::Output).then(|| plan.outputs.len() - 1);
        let mut reloads = Vec::new();
        for (replica, (slot, endpoints)) in slots.into_iter().zip(replicas).enumerate() {
            let ReplicaEndpoints { checkpoints, inputs, outputs } = endpoints;
            let run: Arc<dyn RunScope> = Arc::clone(flow) as _;
            let unit = UnitKey { frame: 0, node: flow.node_key(slot, 0) };
            let ticket = order.as_ref().map(|order| Arc::new(OrderTicket::new(order)));
            let cycle = plan.cycle.and_then(|cycle| self.cycles.get(&cycle));
            let cycle_member = cycle.map(|cycle| CycleMember::new(cycle, &wakeup));
            let mut inbox = Inbox::new(inputs, &wakeup);
            inbox.cycle = cycle_member;
            inbox.ticket = ticket.clone();
            reloads.push(Arc::clone(&inbox.reload));
            let mut outbox =
                Outbox::new(outputs, durable_outputs(&flow.plan, index), errors, &flow.clock, slot);
            outbox.error_port = error_port;
            outbox.ticket = ticket;
            let drops_failed = error_port.is_none() && !errors.fail_fast;
            outbox.holding_flow = (drops_failed && inbox.has_only_durable_links()).then(|| Arc::clone(flow));
            outbox.dead_letters =
                checkpoints.as_ref().filter(|_| inbox.has_durable_links()).and_then(|checkpoints| {
                    DeadLetterWriter::new(flow, index, replica, &errors.counters, checkpoints)
                });
            outbox.split_outputs.clone_from(&plan.split_outputs);
            outbox.observer.clone_from(&flow.observer);
            if flow.replay.is_some() {
                outbox.next_id |= REPLAY_ID_BIT;
            }
            self.nodes.push(NodeTask {
                flow: Arc::clone(flow),
                node_index: index,
                plan: Arc::clone(plan),
                slot,
                cx: Context::new(run, unit, 1, None),
                inbox,
                outbox,
                errors: Arc::clone(errors),
                calls: 0,
                cost: (plan.is_bounded() && flow.observer.is_none()).then(Arc::default),
                checkpoints,
                dedup: dedup.clone(),
            });
        }
        self.reloaders.push(NodeReloader::new(index, plan, wakeup, reloads));
    }

    /// Connects an in-memory link. All upstream replicas send to it, and one downstream replica receives each item.
    fn connect_in_memory(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        link: &FlowLink,
        endpoints: &mut [NodeEndpoints],
    ) {
        let wakeup = Arc::clone(&endpoints[link.to].wakeup);
        let is_upstream_local = flow.is_local[link.from];
        let is_downstream_local = flow.is_local[link.to];
        let buffer = (!is_upstream_local).then(|| RemoteLinkBuffer::new(link.link, &wakeup));
        let cycle = flow.plan.members[link.from]
            .cycle
            .filter(|index| flow.plan.members[link.to].cycle == Some(*index));
        let replay = flow.replay.as_ref().filter(|_| cycle.is_none());
        let settings = if replay.is_some() { Link::default() } else { link.link };
        let queue = MemoryLink::new(settings, cycle.is_some(), &wakeup);
        let entry = replay.map_or_else(
            || Arc::clone(&queue),
            |replay| {
                let has_consumer = !replay.stand_ins.contains(&flow.plan.members[link.to].id);
                replay.add_gate(link, has_consumer.then_some(&queue))
            },
        );
        let cycle = cycle.map(|index| Arc::clone(self.cycles.entry(index).or_default()));
        if let Some(cycle) = &cycle {
            let link = Arc::clone(&queue);
            cycle.add_link(move || link.len());
        }
        for replica in endpoints[link.from].replicas.iter_mut().filter(|_| is_upstream_local) {
            let output = link.output;
            let path = link.path.clone();
            replica.outputs.push(OutputLink { output, path, producer: LinkProducer::new(&entry) });
        }
        if !is_downstream_local {
            let server = LinkServer::for_memory_link(LinkConsumer::new(&queue), link.link, wakeup);
            self.servers.insert(link_number(number, 0, 0), server);
            return;
        }
        self.gauges.push((
            link.to,
            match &buffer {
                Some(buffer) => LinkGauge::Remote(Arc::clone(buffer)),
                None => LinkGauge::Memory(Arc::clone(&queue)),
            },
        ));
        if let Some(buffer) = &buffer {
            let to = LinkDestination::Memory(Arc::clone(buffer));
            self.clients.push(link_client(flow, link_number(number, 0, 0), link, to));
        }
        let receiver = || match &buffer {
            Some(buffer) => MemoryReceiver::Remote(Arc::clone(buffer)),
            None => MemoryReceiver::Local(LinkConsumer::new(&queue)),
        };
        let replicas = &mut endpoints[link.to].replicas;
        let key = flow.plan.members[link.to].partition_by.as_ref().filter(|_| replicas.len() > 1);
        let partitioner =
            key.map(|key| Partitioner::new((receiver(), settings), key, replicas.len(), &wakeup));
        if let (Some(cycle), Some(partitioner)) = (&cycle, &partitioner) {
            // A weak reference, so that the partitions are dropped with their last consumer.
            let partitioner = Arc::downgrade(partitioner);
            cycle.add_link(move || partitioner.upgrade().map_or(0, |partitioner| partitioner.len()));
        }
        for (index, replica) in replicas.iter_mut().enumerate() {
            let input = match &partitioner {
                Some(partitioner) => InputLink::Partition(Arc::clone(partitioner), index),
                None => InputLink::Memory(receiver()),
            };
            replica.inputs.push((link.input, input));
        }
    }

    /// Connects a durable link. Each downstream replica reads its share of the items from the ledger of each upstream
    /// replica.
    fn connect_durable(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        link: &FlowLink,
        endpoints: &mut [NodeEndpoints],
    ) -> Result<()> {
        let plan = &flow.plan;
        let output = link.output;
        let capacity = link.link.holds();
        for upstream in 0..endpoints[link.from].replicas.len() {
            let ledger = endpoints[link.from].replicas[upstream]
                .checkpoints
                .as_ref()
                .map(CheckpointWriter::ledger)
                .cloned();
            let id = link_id(plan, link, upstream);
            let NodeEndpoints { wakeup, replicas } = &mut endpoints[link.to];
            let count = replicas.len();
            for (downstream, replica) in replicas.iter_mut().enumerate() {
                let number = link_number(number, upstream, downstream);
                let Some(checkpoints) = &replica.checkpoints else {
                    if let Some(ledger) = &ledger {
                        self.servers.insert(number, LinkServer::for_ledger(ledger, output, capacity));
                    }
                    continue;
                };
                let offset = checkpoints.offset(&id);
                let (source, offset) = if let Some(ledger) = &ledger {
                    LedgerSource::local(ledger, (output, capacity), offset, wakeup)?
                } else {
                    let ledger_replica = LedgerReplica::new(output, offset, wakeup);
                    let to = LinkDestination::Ledger(Arc::clone(&ledger_replica));
                    self.clients.push(link_client(flow, number, link, to));
                    (LedgerSource::Remote(ledger_replica), offset)
                };
                let gauge = match &source {
                    LedgerSource::Local(ledger, reader) => {
                        LinkGauge::Durable(Arc::clone(ledger.index()), *reader)
                    }
                    LedgerSource::Remote(ledger_replica) => LinkGauge::Replicated(Arc::clone(ledger_replica)),
                };
                self.gauges.push((link.to, gauge));
                let key = plan.members[link.to].partition_by.clone();
                let filter =
                    ItemFilter { output, path: link.path.clone(), key, replicas: count, replica: downstream };
                let durable = |(_, link): &&(usize, InputLink)| matches!(link, InputLink::Durable(_));
                let link_position = replica.inputs.iter().filter(durable).count() + 1;
                let subscription =
                    LedgerSubscription::new(id.clone(), (source, offset), (filter, capacity), link_position);
                replica.inputs.push((link.input, InputLink::Durable(Box::new(subscription))));
            }
        }
        Ok(())
    }
}

/// Creates the client that receives a link's items from the process of the upstream node.
fn link_client(flow: &Arc<FlowScope>, link: u32, link_plan: &FlowLink, to: LinkDestination) -> LinkClient {
    LinkClient {
        scope: Arc::clone(flow),
        link,
        node: flow.plan.members[link_plan.from].id.clone(),
        destination: to,
    }
}

/// Returns the number by which processes identify a link between two replicas. A node has at most 64 replicas.
fn link_number(link: u32, upstream: usize, downstream: usize) -> u32 {
    link << 12 | to_u32(upstream) << 6 | to_u32(downstream)
}

fn to_u32(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Describes the durable links of a flow. The text differs whenever the stored ledgers would be misread.
///
/// Its hash names the ledger folder, so the format must not change, including the literal `Way`.
pub(super) fn link_signature(plan: &FlowPlan) -> String {
    let durable = plan.links.iter().filter(|link| link.link.qos == Qos::Durable);
    let describe = |link: &FlowLink| {
        let [from, to] = [link.from, link.to].map(|index| &plan.members[index]);
        let replicas = [from, to].into_iter().filter(|node| node.replicas > 1);
        let partitions: String =
            replicas.map(|node| format!(" {} {} {:?}", node.id, node.replicas, node.partition_by)).collect();
        let key = link_id(plan, link, 0);
        let prefix =
            format!("Way {{ from: {:?}, output: {:?}, input: {:?} }}", key.from, key.output, key.input);
        format!("{prefix} {} {:?}{partitions}\n", link.output, to.id)
    };
    durable.map(describe).collect()
}

fn is_source(plan: &FlowPlan, index: usize) -> bool {
    !plan.links.iter().any(|link| link.to == index)
}

/// Whether the node at `index` writes checkpoints: it has a durable link or is a source. A source needs them because its
/// downstream nodes resume with their state.
fn has_ledger(plan: &FlowPlan, index: usize) -> bool {
    let is_durable =
        |link: &FlowLink| link.link.qos == Qos::Durable && (link.from == index || link.to == index);
    is_source(plan, index) || plan.links.iter().any(is_durable)
}

/// Opens the checkpoint writer for a replica of the node at `index`, if it has a ledger. Every node that can move has one,
/// so that its saved state and its end move with it.
fn open_checkpoints(
    flow: &FlowScope,
    index: usize,
    replica: usize,
    store: Option<&dyn CheckpointStore>,
) -> Result<Option<CheckpointWriter>> {
    let plan = &flow.plan;
    let member = &flow.plan.members[index];
    match store {
        // A setup step runs at each start.
        Some(store) if member.setup_step.is_none() && (flow.is_movable || has_ledger(plan, index)) => {
            let inputs = if is_source(plan, index) { member.inputs_debug() } else { String::new() };
            store.open_checkpoints(&member.name(replica), member.outputs.len(), &inputs).map(Some)
        }
        _ => Ok(None),
    }
}

/// Returns which outputs of the node at `index` have durable links.
fn durable_outputs(plan: &FlowPlan, index: usize) -> Vec<bool> {
    let is_durable = |output| {
        let is_durable_output =
            |link: &FlowLink| link.from == index && link.output == output && link.link.qos == Qos::Durable;
        plan.links.iter().any(is_durable_output)
    };
    (0..plan.members[index].outputs.len()).map(is_durable).collect()
}

/// Returns the id of a durable link from replica `upstream`. It is stable across processes.
fn link_id(plan: &FlowPlan, link: &FlowLink, upstream: usize) -> DurableLinkId {
    let from = &plan.members[link.from];
    let to = &plan.members[link.to];
    let output = from.outputs[link.output].clone();
    let input = to.input_names[link.input].clone();
    DurableLinkId { from: from.name(upstream), output, input }
}
