//! Builds the node tasks of a flow and the links between them from its plan.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Result,
    exec::OnError,
    expr::Selector,
    node::{Context, RunScope, UnitKey},
    workflow::{Link, Qos},
};
use tokio::sync::Notify;

use super::routing::{Siblings, selectors_of_links};
use crate::{
    flow::{
        links::{
            cycle_termination::{CycleMember, CycleTermination},
            delivery::deliveries,
            lag::LinkContact,
            link_gauge::{LinkGauge, LinkLevel},
            memory_link::{LinkConsumer, LinkProducer, MemoryLink},
            memory_receiver::MemoryReceiver,
            partitioning::Partitioner,
            remote::{LinkClient, LinkDestination, LinkServer, RemoteLinkBuffer},
            replica_order::OrderTicket,
            routed_links::{LinkSender, RoutedLink, RoutedProducer},
        },
        nodes::{
            dead_letter_writer::DeadLetterWriter,
            error_handling::ErrorHandler,
            handover::{Handover, ParkedBody},
            inbox::{Inbox, InputLink},
            node_task::NodeTask,
            outbox::{Outbox, OutputLink},
            reload::NodeReloader,
            replay_gate::REPLAY_ID_BIT,
            scope::FlowScope,
            upstream::{FlowProbes, Inlet, ReplicaProbe, ReplicaProgress, SenderLag, UpstreamView},
        },
        storage::{
            dedup::Deduplicator,
            durable::{
                CheckpointStore, CheckpointWriter, Delivery, ItemFilter, LedgerReplica, LedgerSource,
                LedgerSubscription, RecoveredCheckpoint,
            },
            layout::LinkLayout,
            partition_key::PartitionKey,
            router::Router,
        },
    },
    plan::{FlowLink, FlowPlan},
};

/// The local part of a flow, ready to start.
#[derive(Default)]
pub(in crate::flow) struct FlowWiring {
    pub(in crate::flow) nodes: Vec<NodeTask>,
    /// A gauge for each link to a local node.
    pub(in crate::flow) gauges: Vec<LinkGauge>,
    /// The servers of links to remote nodes, by link number, and the clients of links from remote nodes.
    pub(in crate::flow) servers: BTreeMap<u32, LinkServer>,
    pub(in crate::flow) clients: Vec<LinkClient>,
    /// One reloader for each local node.
    pub(in crate::flow) reloaders: Vec<NodeReloader>,
    /// The cycles, by the index of one of their nodes.
    cycles: BTreeMap<usize, Arc<CycleTermination>>,
    /// The routed links in memory, until their producers get them.
    routed: Vec<(Siblings, Vec<RoutedLink>)>,
}

/// The link ends of a node during wiring. All its replicas wait on one `wakeup`, which arriving items notify.
struct NodeEndpoints {
    wakeup: Arc<Notify>,
    replicas: Vec<ReplicaEndpoints>,
    partition_key: Option<PartitionKey>,
}

/// The link ends and the checkpoint writer of one replica.
#[derive(Default)]
struct ReplicaEndpoints {
    checkpoints: Option<CheckpointWriter>,
    parked: Option<ParkedBody>,
    inputs: Vec<(usize, InputLink)>,
    /// How many of `inputs` are durable.
    durable_count: usize,
    /// What the stages behind the replica see of each of `inputs`, and of the replica itself.
    inlets: Vec<Inlet>,
    progress: Arc<ReplicaProgress>,
    outputs: Vec<OutputLink>,
}

impl ReplicaEndpoints {
    /// Opens the ledger of a replica of the node at `index`, if it has one, and takes what its `predecessor` has left.
    fn open(
        flow: &FlowScope,
        (index, replica): (usize, usize),
        store: Option<&dyn CheckpointStore>,
        predecessor: Option<&Handover>,
    ) -> Result<Self> {
        let member = &flow.plan.members[index];
        let ledger = flow.layout.nodes[index].ledgers.get(replica);
        let (mut parked, known) =
            match predecessor.and_then(|handover| handover.take(member, replica, ledger)) {
                Some(node) => (Some(node.body), node.checkpoint.map(|(_, checkpoint)| checkpoint)),
                None => (None, None),
            };
        let Some((store, ledger)) = store.zip(ledger) else { return Ok(Self { parked, ..Self::default() }) };

        let parked_at = known.as_ref().map_or(0, RecoveredCheckpoint::next_record);
        let inputs = if member.ports.is_empty() { member.inputs_debug() } else { String::new() };
        let checkpoints = store.open_checkpoints(ledger, member.outputs.len(), &inputs, known)?;
        // The ledger is right if anything has written to it since. Nothing but an open source itself moves its position.
        parked.take_if(|body| {
            !matches!(body, ParkedBody::Source(..)) && checkpoints.next_record() != parked_at
        });
        Ok(Self { checkpoints: Some(checkpoints), parked, ..Self::default() })
    }

    fn take_probe(&mut self) -> ReplicaProbe {
        ReplicaProbe { inlets: std::mem::take(&mut self.inlets), progress: Arc::clone(&self.progress) }
    }

    /// Adds a durable link at its `inlet`. It gets the next number among those of the replica.
    fn subscribe(&mut self, inlet: Inlet, subscription: impl FnOnce(usize) -> LedgerSubscription) {
        self.durable_count += 1;
        let subscription = subscription(self.durable_count);
        self.inputs.push((inlet.input, InputLink::Durable(Box::new(subscription))));
        self.inlets.push(inlet);
    }
}

impl FlowWiring {
    /// Wires the local nodes of `flow`. Their ledgers are in `store`.
    ///
    /// # Errors
    /// A durable link cannot be read.
    pub(in crate::flow) fn new(
        flow: &Arc<FlowScope>,
        store: Option<&dyn CheckpointStore>,
        predecessor: Option<&Handover>,
    ) -> Result<Self> {
        let plan = &flow.plan;
        let mut wiring = Self::default();
        let mut endpoints = Vec::new();
        for (index, member) in plan.members.iter().enumerate() {
            let replica = |replica| match flow.is_local[index] {
                true => ReplicaEndpoints::open(flow, (index, replica), store, predecessor),
                false => Ok(ReplicaEndpoints::default()),
            };
            let mut replicas = (0..member.replicas).map(replica).collect::<Result<Vec<_>>>()?;
            let ledgers = replicas.iter_mut().flat_map(|replica| &mut replica.checkpoints).collect();
            let partition_key = PartitionKey::settle(member, ledgers);
            endpoints.push(NodeEndpoints { wakeup: Arc::default(), replicas, partition_key });
        }

        let deliveries = match flow.commits {
            Some(_) => deliveries(plan, &flow.is_local),
            None => vec![Delivery::Stored; plan.members.len()],
        };
        let mut durable_layouts = flow.layout.links.iter();
        for ((number, link), selector) in (0..).zip(&plan.links).zip(selectors_of_links(flow)) {
            let layout = if link.link.qos == Qos::Durable { durable_layouts.next() } else { None };
            match (flow.is_local[link.from] || flow.is_local[link.to], layout) {
                (false, _) => {}
                (true, Some(layout)) => {
                    wiring.connect_durable(
                        flow,
                        number,
                        (link, layout),
                        (deliveries[link.to], selector.as_ref()),
                        &mut endpoints,
                    )?;
                }
                (true, None) => wiring.connect_in_memory(flow, number, link, selector, &mut endpoints),
            }
        }
        wiring.connect_routers(flow, &mut endpoints);
        if let Some(store) = store {
            for backlog in &flow.layout.backlogs {
                wiring.connect_backlog(flow, backlog, store, &mut endpoints)?;
            }
        }

        let probes_of =
            |node: &mut NodeEndpoints| node.replicas.iter_mut().map(ReplicaEndpoints::take_probe).collect();
        let nodes = endpoints.iter_mut().map(probes_of).collect();
        let probes = Arc::new(FlowProbes { flow: Arc::clone(flow), nodes });
        for (number, server) in &mut wiring.servers {
            server.lag = SenderLag::new(&probes, &plan.links[(number >> REPLICA_PAIR_BITS) as usize])
                .map(|lag| Box::new(lag) as _);
        }

        for (index, endpoints) in endpoints.into_iter().enumerate() {
            if flow.is_local[index] {
                let errors = Arc::new(ErrorHandler::new(plan, &plan.members[index], &flow.counters[index]));
                wiring.add_node(&probes, index, &errors, endpoints);
            }
        }
        super::rows::connect_rows(flow, &mut wiring.nodes);
        Ok(wiring)
    }

    /// Adds the replicas of the node at `index`.
    fn add_node(
        &mut self,
        probes: &Arc<FlowProbes>,
        index: usize,
        errors: &Arc<ErrorHandler>,
        NodeEndpoints { wakeup, replicas, partition_key }: NodeEndpoints,
    ) {
        let flow = &probes.flow;
        let plan = &flow.plan.members[index];
        errors.counters.replicas_started(plan.replicas);
        let admitted =
            replicas.iter().flat_map(|replica| &replica.checkpoints).flat_map(CheckpointWriter::admitted);
        let dedup = Deduplicator::new(plan.flow.distinct.as_ref(), admitted).map(Arc::new);
        let order = plan.flow.in_order.then(Arc::default);
        let error_port = (plan.flow.on_error == OnError::Output).then(|| plan.outputs.len() - 1);
        let mut reloads = Vec::new();
        let mut mailboxes = Vec::new();
        for (replica, (slot, endpoints)) in flow.plan.slots(index).zip(replicas).enumerate() {
            let ReplicaEndpoints { checkpoints, parked, inputs, outputs, progress, .. } = endpoints;
            let run: Arc<dyn RunScope> = Arc::clone(flow) as _;
            let unit = UnitKey { frame: 0, node: flow.node_key(slot, 0) };
            let ticket = order.as_ref().map(|order| Arc::new(OrderTicket::new(order)));
            let cycle = plan.cycle.and_then(|cycle| self.cycles.get(&cycle));
            let cycle_member = cycle.map(|cycle| CycleMember::new(cycle, &wakeup));
            let mut inbox = Inbox::new(inputs, &wakeup);
            inbox.cycle = cycle_member;
            inbox.progress = progress;
            inbox.ticket = ticket.clone();
            if let Some(drain) = flow.purpose.drain() {
                inbox.is_drain_over = Arc::clone(&drain.is_over);
            }
            reloads.push(Arc::clone(&inbox.reload));
            mailboxes.push(Arc::clone(&inbox.mailbox));

            let mut outbox =
                Outbox::new(outputs, durable_outputs(&flow.plan, index), errors, &flow.clock, slot);
            outbox.error_port = error_port;
            outbox.ticket = ticket;
            let drops_failed = error_port.is_none() && !errors.fail_fast;
            outbox.holding_flow = (drops_failed && inbox.has_only_durable_links()).then(|| Arc::clone(flow));
            let is_durable_source =
                plan.ports.is_empty() && flow.plan.links.outgoing(index).any(FlowLink::is_durable);
            outbox.dead_letters =
                checkpoints.as_ref().filter(|_| inbox.has_durable_links() || is_durable_source).and_then(
                    |checkpoints| DeadLetterWriter::new(flow, index, replica, &errors.counters, checkpoints),
                );
            if let Some(letters) = &mut outbox.dead_letters {
                letters.early_sources =
                    inbox.durable_links().filter_map(|link| link.early_source()).collect();
            }
            outbox.split_outputs.clone_from(&plan.split_outputs);
            outbox.observer = flow.purpose.test_hooks().map(|hooks| Arc::clone(&hooks.observer));
            if flow.purpose.replay().is_some() {
                outbox.next_id |= REPLAY_ID_BIT;
            }
            let upstream = Arc::new(UpstreamView::new(probes, index, replica));
            self.nodes.push(NodeTask {
                flow: Arc::clone(flow),
                node_index: index,
                plan: Arc::clone(plan),
                replica,
                slot,
                cx: Context::new(run, unit, 1, None).with_upstream(upstream),
                inbox,
                outbox,
                errors: Arc::clone(errors),
                calls: 0,
                cost: (plan.is_bounded() && flow.purpose.test_hooks().is_none()).then(Arc::default),
                checkpoints,
                dedup: dedup.clone(),
                parked,
                is_starting: true,
                row_entry: Arc::default(),
                row_link: None,
            });
        }
        self.reloaders.push(NodeReloader::new(index, plan, wakeup, reloads, mailboxes, partition_key));
    }

    /// Connects an in-memory link. All upstream replicas send to it, and one downstream replica receives each item.
    fn connect_in_memory(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        link: &FlowLink,
        selector: Option<Selector>,
        endpoints: &mut [NodeEndpoints],
    ) {
        let wakeup = Arc::clone(&endpoints[link.to].wakeup);
        let is_upstream_local = flow.is_local[link.from];
        let is_downstream_local = flow.is_local[link.to];
        let buffer = (!is_upstream_local).then(|| RemoteLinkBuffer::new(link.link, &wakeup));
        let cycle = flow.plan.members[link.from]
            .cycle
            .filter(|index| flow.plan.members[link.to].cycle == Some(*index));
        let replay = flow.purpose.replay().filter(|_| cycle.is_none());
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
        if let Some(selector) = selector {
            self.add_routed(Siblings::of(link), (entry, selector));
        } else if is_upstream_local {
            for replica in &mut endpoints[link.from].replicas {
                let producer = LinkSender::Single(LinkProducer::new(&entry));
                replica.outputs.push(OutputLink { output: link.output, path: link.path.clone(), producer });
            }
        }
        if !is_downstream_local {
            let server = LinkServer::for_memory_link(LinkConsumer::new(&queue), link.link, wakeup);
            self.servers.insert(link_number(number, 0, 0), server);
            return;
        }
        let level = match &buffer {
            Some(buffer) => LinkLevel::Remote(Arc::clone(buffer)),
            None => LinkLevel::Memory(Arc::clone(&queue)),
        };
        self.gauges.push(LinkGauge::of_link(link, level.clone()));
        let mut contact = None;
        if let Some(buffer) = &buffer {
            let to = LinkDestination::Memory(Arc::clone(buffer));
            contact = Some(self.add_client(flow, link_number(number, 0, 0), link, to));
        }
        let receiver = || match &buffer {
            Some(buffer) => MemoryReceiver::Remote(Arc::clone(buffer)),
            None => MemoryReceiver::Local(LinkConsumer::new(&queue)),
        };
        let NodeEndpoints { replicas, partition_key, .. } = &mut endpoints[link.to];
        let key = partition_key.as_ref();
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
            replica.inlets.push(Inlet {
                from: Some(link.from),
                input: link.input,
                level: level.clone(),
                partitioner: partitioner.as_ref().map(Arc::downgrade),
                contact: contact.clone(),
            });
        }
    }

    fn add_routed(&mut self, siblings: Siblings, link: RoutedLink) {
        match self.routed.iter_mut().rfind(|(other, _)| *other == siblings) {
            Some((_, links)) => links.push(link),
            None => self.routed.push((siblings, vec![link])),
        }
    }

    /// Connects the routed links in memory to their producers.
    fn connect_routers(&mut self, flow: &FlowScope, endpoints: &mut [NodeEndpoints]) {
        for (Siblings { from, output, path, .. }, links) in std::mem::take(&mut self.routed) {
            let replicas = &mut endpoints[from].replicas;
            let router = Router::new(&flow.counters[from].routing);
            let producers = RoutedProducer::for_replicas(replicas.len(), router, &links);
            for (replica, producer) in replicas.iter_mut().zip(producers) {
                let producer = LinkSender::Routed(producer);
                replica.outputs.push(OutputLink { output, path: path.clone(), producer });
            }
        }
    }

    /// Connects a durable link. Each downstream replica reads its share of the items from the ledger of each upstream
    /// replica.
    fn connect_durable(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        (link, layout): (&FlowLink, &LinkLayout),
        (delivery, selector): (Delivery, Option<&Selector>),
        endpoints: &mut [NodeEndpoints],
    ) -> Result<()> {
        let output = link.output;
        let capacity = link.link.holds();
        for (upstream, feed) in layout.feeds.iter().enumerate() {
            let ledger = endpoints[link.from].replicas[upstream]
                .checkpoints
                .as_ref()
                .map(CheckpointWriter::ledger)
                .cloned();
            let NodeEndpoints { wakeup, replicas, partition_key } = &mut endpoints[link.to];
            let count = replicas.len();
            for (downstream, replica) in replicas.iter_mut().enumerate() {
                let number = link_number(number, upstream, downstream);
                let Some(checkpoints) = &replica.checkpoints else {
                    if let Some(ledger) = &ledger {
                        self.servers.insert(number, LinkServer::for_ledger(ledger, output, capacity));
                    }
                    continue;
                };
                let offset = checkpoints.offset(&feed.id).unwrap_or(feed.start);
                let mut contact = None;
                let (source, offset) = if let Some(ledger) = &ledger {
                    LedgerSource::local(ledger, (output, capacity), offset, wakeup)?
                } else {
                    let ledger_replica = LedgerReplica::new(output, offset, wakeup);
                    let to = LinkDestination::Ledger(Arc::clone(&ledger_replica));
                    contact = Some(self.add_client(flow, number, link, to));
                    (LedgerSource::Remote(ledger_replica), offset)
                };
                let level = level_of(&source);
                self.gauges.push(LinkGauge::of_link(link, level.clone()).of_replica(downstream));
                let inlet =
                    Inlet { from: Some(link.from), input: link.input, level, partitioner: None, contact };

                let key = partition_key.clone();
                let filter =
                    ItemFilter { output, path: link.path.clone(), key, replicas: count, replica: downstream };
                replica.subscribe(inlet, |number| {
                    let mut subscription = LedgerSubscription::new(
                        feed.id.clone(),
                        (source, offset),
                        (filter, capacity),
                        number,
                    );
                    subscription.deliver(delivery);
                    if let Some(selector) = selector {
                        subscription.route(selector, &flow.counters[link.from].routing);
                    }
                    subscription.is_drained =
                        flow.purpose.drain().is_some_and(|drain| drain.plan.reads(&layout.to, &feed.id));
                    subscription
                });
            }
        }
        Ok(())
    }

    /// Connects a backlog to the replicas of its node. One that they have emptied is connected too, because their
    /// checkpoints would otherwise forget its offsets.
    fn connect_backlog(
        &mut self,
        flow: &FlowScope,
        backlog: &LinkLayout,
        store: &dyn CheckpointStore,
        endpoints: &mut [NodeEndpoints],
    ) -> Result<()> {
        let Some(index) = flow.plan.position(&backlog.to) else {
            return Ok(());
        };
        let member = &flow.plan.members[index];
        let input = member.input_names.iter().position(|name| *name == backlog.input);
        let (Some(input), Some(feed), true) = (input, backlog.feeds.first(), flow.is_local[index]) else {
            return Ok(());
        };

        let ledger = Arc::clone(store.open_checkpoints(&feed.ledger, 1, "", None)?.ledger());
        let NodeEndpoints { wakeup, replicas, partition_key } = &mut endpoints[index];
        let offset_of = |replica: &ReplicaEndpoints| {
            replica
                .checkpoints
                .as_ref()
                .and_then(|checkpoints| checkpoints.offset(&feed.id))
                .unwrap_or(feed.start)
        };
        for (number, replica) in replicas.iter_mut().enumerate() {
            let (source, offset) = LedgerSource::local(&ledger, (0, usize::MAX), offset_of(replica), wakeup)?;
            let level = level_of(&source);
            self.gauges.push(LinkGauge::of_backlog(index, level.clone()).of_replica(number));
            let inlet = Inlet { from: None, input, level, partitioner: None, contact: None };

            let key = partition_key.clone();
            let filter =
                ItemFilter { output: 0, path: None, key, replicas: member.replicas, replica: number };
            replica.subscribe(inlet, |number| {
                let mut subscription =
                    LedgerSubscription::new(feed.id.clone(), (source, offset), (filter, usize::MAX), number);
                subscription.backlog_rank = Some(backlog.rank);
                subscription.is_drained =
                    flow.purpose.drain().is_some_and(|drain| drain.plan.reads(&backlog.to, &feed.id));
                subscription
            });
        }
        Ok(())
    }

    /// Adds the client that receives the items of `link` from the process of the upstream node.
    fn add_client(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        link: &FlowLink,
        destination: LinkDestination,
    ) -> Arc<LinkContact> {
        let contact = Arc::<LinkContact>::default();
        self.clients.push(LinkClient {
            local: flow.local_end(),
            link: number,
            node: flow.plan.members[link.from].id.clone(),
            destination,
            contact: Arc::clone(&contact),
        });
        contact
    }
}

fn level_of(source: &LedgerSource) -> LinkLevel {
    match source {
        LedgerSource::Local(ledger, reader) => LinkLevel::Durable(Arc::clone(ledger.index()), *reader),
        LedgerSource::Remote(ledger_replica) => LinkLevel::Replicated(Arc::clone(ledger_replica)),
    }
}

/// The bits of a link's number that hold its two replicas. A node has at most 64.
const REPLICA_PAIR_BITS: u32 = 12;

/// Returns the number by which processes identify a link between two replicas.
fn link_number(link: u32, upstream: usize, downstream: usize) -> u32 {
    link << REPLICA_PAIR_BITS | to_u32(upstream) << 6 | to_u32(downstream)
}

fn to_u32(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

/// Returns which outputs of the node at `index` have durable links.
fn durable_outputs(plan: &FlowPlan, index: usize) -> Vec<bool> {
    let mut is_durable = vec![false; plan.members[index].outputs.len()];
    for link in plan.links.outgoing(index) {
        is_durable[link.output] |= link.is_durable();
    }
    is_durable
}
