//! The nodes of a flow and the links between them, made of its plan.

use std::{collections::BTreeMap, sync::Arc};

use kailash_core::{
    Result,
    exec::OnError,
    node::{Context, RunScope, UnitKey},
    workflow::Qos,
};
use tokio::sync::Notify;

use super::{
    circle::{Circle, Seat},
    distinct::Known,
    durable::{Book, Copied, Keeper, Pick, Store, Subscription, Supply, Way},
    failure::Losses,
    inbox::{Arriving, Inbox, Incoming},
    link::{Consumer, Link, Producer},
    member::Member,
    order::Turn,
    outlets::{Outlet, Outlets},
    partitions::Partitions,
    remote::{Arrivals, Destination, Fetch, Offer},
    renewal::Renewals,
    scope::FlowScope,
};
use crate::plan::{FlowLink, FlowPlan};

/// The part of a flow that works in this process, ready to begin.
#[derive(Default)]
pub(super) struct Wiring {
    pub(super) nodes: Vec<Member>,
    /// For each link to a node here, that node.
    pub(super) gauges: Vec<(usize, Gauge)>,
    /// The links to nodes elsewhere, by their numbers, and those from there.
    pub(super) offers: BTreeMap<u32, Offer>,
    pub(super) fetches: Vec<Fetch>,
    /// What gives nodes something else to do.
    pub(super) renewals: Vec<Renewals>,
    /// The cycles, by one of their nodes.
    circles: BTreeMap<usize, Arc<Circle>>,
}

/// Tells how many items are on their way over a link.
pub(super) enum Gauge {
    Memory(Arc<Link>),
    Remote(Arc<Arrivals>),
    /// What a ledger knows, and its reader there: the ledger itself can be opened again once the flow has ended.
    Durable(Arc<Book>, usize),
    Copied(Arc<Copied>),
}

impl Gauge {
    pub(super) fn waiting(&self) -> usize {
        match self {
            Self::Memory(link) => link.len(),
            Self::Remote(arrivals) => arrivals.len(),
            Self::Durable(book, reader) => book.waiting(*reader),
            Self::Copied(copied) => copied.waiting(),
        }
    }
}

/// What a node has before it is made: all of its replicas wait at one bell, which is rung when something arrives.
struct Ends {
    bell: Arc<Notify>,
    replicas: Vec<Replica>,
}

/// What one replica has; without any others it is the node.
#[derive(Default)]
struct Replica {
    keeper: Option<Keeper>,
    arriving: Vec<(usize, Arriving)>,
    leaving: Vec<Outlet>,
}

impl Wiring {
    /// Wires the nodes of `flow` that work here. What its durable links hold lies in `store`.
    ///
    /// # Errors
    /// What keeps a durable link from being read.
    pub(super) fn new(flow: &Arc<FlowScope>, store: Option<&Store>) -> Result<Self> {
        let (plan, mut this) = (&flow.plan, Self::default());
        let ends = (0..plan.members.len()).map(|at| {
            let replica = |number| {
                let keeper = if flow.here[at] { keeper(plan, at, number, store)? } else { None };
                Ok(Replica { keeper, ..Replica::default() })
            };
            let replicas = (0..plan.members[at].replicas).map(replica).collect::<Result<_>>()?;
            Ok(Ends { bell: Arc::default(), replicas })
        });
        let mut ends = ends.collect::<Result<Vec<_>>>()?;
        for (number, link) in (0..).zip(&plan.links) {
            match (flow.here[link.from], flow.here[link.to]) {
                (false, false) => {}
                _ if link.link.qos == Qos::Durable => this.durable(flow, number, link, &mut ends)?,
                _ => this.in_memory(flow, number, link, &mut ends),
            }
        }
        let mut slots = 0..;
        for (at, ends) in ends.into_iter().enumerate() {
            let slots = slots.by_ref().take(ends.replicas.len()).collect();
            if flow.here[at] {
                let losses = Arc::new(Losses::new(&plan.members[at], plan.on_failure));
                this.node(flow, at, &losses, slots, ends);
            }
        }
        Ok(this)
    }

    /// Adds the replicas of the node at `at`, which have the numbers `slots`.
    fn node(
        &mut self,
        flow: &Arc<FlowScope>,
        at: usize,
        losses: &Arc<Losses>,
        slots: Vec<usize>,
        Ends { bell, replicas }: Ends,
    ) {
        let plan = &flow.plan.members[at];
        losses.figures.begin(slots.len());
        let admitted = replicas.iter().flat_map(|replica| &replica.keeper).flat_map(Keeper::admitted);
        let known = Known::new(plan.flow.distinct.as_ref(), admitted).map(Arc::new);
        let order = plan.flow.in_order.then(Arc::default);
        let errors = (plan.flow.on_error == OnError::Output).then(|| plan.outputs.len() - 1);
        let mut renewals = Vec::new();
        for (slot, Replica { keeper, arriving, leaving }) in slots.into_iter().zip(replicas) {
            let run: Arc<dyn RunScope> = Arc::clone(flow) as _;
            let unit = UnitKey { frame: 0, node: flow.node_key(slot, 0) };
            let turn = order.as_ref().map(|order| Arc::new(Turn::new(order)));
            let circle = plan.cycle.and_then(|circle| self.circles.get(&circle));
            let seat = circle.map(|circle| Seat::new(circle, &bell));
            let mut inbox = Inbox::new(arriving, &bell);
            (inbox.seat, inbox.turn) = (seat, turn.clone());
            renewals.push(Arc::clone(&inbox.renewal));
            let mut out = Outlets::new(leaving, durable_outputs(&flow.plan, at), losses, &flow.clock, slot);
            (out.errors, out.turn) = (errors, turn);
            self.nodes.push(Member {
                flow: Arc::clone(flow),
                at,
                plan: Arc::clone(plan),
                slot,
                cx: Context::new(run, unit, 1, None),
                inbox,
                out,
                losses: Arc::clone(losses),
                calls: 0,
                cost: plan.is_bounded().then(Arc::default),
                keeper,
                known: known.clone(),
            });
        }
        self.renewals.push(Renewals::new(at, plan, bell, renewals));
    }

    /// A link in memory: all replicas before it send, and of those behind it one takes an item.
    fn in_memory(&mut self, flow: &Arc<FlowScope>, number: u32, link: &FlowLink, ends: &mut [Ends]) {
        let bell = Arc::clone(&ends[link.to].bell);
        let (is_before_here, is_behind_here) = (flow.here[link.from], flow.here[link.to]);
        let arrivals = (!is_before_here).then(|| Arrivals::new(link.link, &bell));
        let circle =
            flow.plan.members[link.from].cycle.filter(|at| flow.plan.members[link.to].cycle == Some(*at));
        let made = Link::new(link.link, circle.is_some(), &bell);
        let circle = circle.map(|at| Arc::clone(self.circles.entry(at).or_default()));
        if let Some(circle) = &circle {
            let link = Arc::clone(&made);
            circle.add_link(move || link.len());
        }
        for replica in ends[link.from].replicas.iter_mut().filter(|_| is_before_here) {
            let (output, path) = (link.output, link.path.clone());
            replica.leaving.push(Outlet { output, path, link: Producer::of(&made) });
        }
        if !is_behind_here {
            let offer = Offer::of_link(Consumer::of(&made), link.link, bell);
            self.offers.insert(link_number(number, 0, 0), offer);
            return;
        }
        self.gauges.push((
            link.to,
            match &arrivals {
                Some(arrivals) => Gauge::Remote(Arc::clone(arrivals)),
                None => Gauge::Memory(Arc::clone(&made)),
            },
        ));
        if let Some(arrivals) = &arrivals {
            let to = Destination::Memory(Arc::clone(arrivals));
            self.fetches.push(fetch(flow, link_number(number, 0, 0), link, to));
        }
        let incoming = || match &arrivals {
            Some(arrivals) => Incoming::Elsewhere(Arc::clone(arrivals)),
            None => Incoming::Here(Consumer::of(&made)),
        };
        let replicas = &mut ends[link.to].replicas;
        let key = flow.plan.members[link.to].partition_by.as_ref().filter(|_| replicas.len() > 1);
        let partitions = key.map(|key| Partitions::new((incoming(), link.link), key, replicas.len(), &bell));
        if let (Some(circle), Some(partitions)) = (&circle, &partitions) {
            // Which end when nobody takes from them any more.
            let partitions = Arc::downgrade(partitions);
            circle.add_link(move || partitions.upgrade().map_or(0, |partitions| partitions.len()));
        }
        for (at, replica) in replicas.iter_mut().enumerate() {
            let arriving = match &partitions {
                Some(partitions) => Arriving::Partition(Arc::clone(partitions), at),
                None => Arriving::Memory(incoming()),
            };
            replica.arriving.push((link.input, arriving));
        }
    }

    /// A durable link: each replica behind it takes its own items from the ledger of each before it.
    fn durable(
        &mut self,
        flow: &Arc<FlowScope>,
        number: u32,
        link: &FlowLink,
        ends: &mut [Ends],
    ) -> Result<()> {
        let (plan, output, capacity) = (&flow.plan, link.output, link.link.holds());
        for before in 0..ends[link.from].replicas.len() {
            let ledger = ends[link.from].replicas[before].keeper.as_ref().map(Keeper::ledger).cloned();
            let way = way(plan, link, before);
            let Ends { bell, replicas } = &mut ends[link.to];
            let count = replicas.len();
            for (behind, replica) in replicas.iter_mut().enumerate() {
                let number = link_number(number, before, behind);
                let Some(keeper) = &replica.keeper else {
                    if let Some(ledger) = &ledger {
                        self.offers.insert(number, Offer::of_ledger(ledger, output, capacity)?);
                    }
                    continue;
                };
                let place = keeper.place(&way);
                let (supply, place) = if let Some(ledger) = &ledger {
                    Supply::here(ledger, (output, capacity), place, bell)?
                } else {
                    let copied = Copied::new(output, place, bell);
                    let to = Destination::Ledger(Arc::clone(&copied));
                    self.fetches.push(fetch(flow, number, link, to));
                    (Supply::Elsewhere(copied), place)
                };
                let gauge = match &supply {
                    Supply::Here(ledger, reader) => Gauge::Durable(Arc::clone(ledger.book()), *reader),
                    Supply::Elsewhere(copied) => Gauge::Copied(Arc::clone(copied)),
                };
                self.gauges.push((link.to, gauge));
                let key = plan.members[link.to].partition_by.clone();
                let pick = Pick { output, key, replicas: count, replica: behind };
                let durable = |(_, link): &&(usize, Arriving)| matches!(link, Arriving::Durable(_));
                let first = replica.arriving.iter().filter(durable).count() + 1;
                let subscription = Subscription::new(way.clone(), (supply, place), (pick, capacity), first);
                replica.arriving.push((link.input, Arriving::Durable(Box::new(subscription))));
            }
        }
        Ok(())
    }
}

/// What gets the items of a link from the process of the node before it.
fn fetch(flow: &Arc<FlowScope>, link: u32, planned: &FlowLink, to: Destination) -> Fetch {
    Fetch { scope: Arc::clone(flow), link, node: flow.plan.members[planned.from].id.clone(), to }
}

/// The number of a link from one replica to another, by which processes know it. There are 64 replicas at most.
fn link_number(link: u32, before: usize, behind: usize) -> u32 {
    link << 12 | number_of(before) << 6 | number_of(behind)
}

fn number_of(at: usize) -> u32 {
    u32::try_from(at).unwrap_or(u32::MAX)
}

/// The durable links of a flow, as a text that is another one if what lies on disk would be misunderstood.
pub(super) fn described(plan: &FlowPlan) -> String {
    let durable = plan.links.iter().filter(|link| link.link.qos == Qos::Durable);
    let described = |link: &FlowLink| {
        let [from, to] = [link.from, link.to].map(|at| &plan.members[at]);
        let replicas = [from, to].into_iter().filter(|node| node.replicas > 1);
        let partitions: String =
            replicas.map(|node| format!(" {} {} {:?}", node.id, node.replicas, node.partition_by)).collect();
        format!("{:?} {} {:?}{partitions}\n", way(plan, link, 0), link.output, to.id)
    };
    durable.map(described).collect()
}

/// What keeps the turns of a replica of the node at `at`, if it is at a durable link, or a source: what is behind one goes on with
/// its state.
fn keeper(plan: &FlowPlan, at: usize, replica: usize, store: Option<&Store>) -> Result<Option<Keeper>> {
    let member = &plan.members[at];
    let is_durable = |link: &FlowLink| link.link.qos == Qos::Durable && (link.from == at || link.to == at);
    let is_source = !plan.links.iter().any(|link| link.to == at);
    match store {
        Some(store) if is_source || plan.links.iter().any(is_durable) => {
            let inputs = if is_source { member.inputs_debug() } else { String::new() };
            store.keeper(&member.name(replica), member.outputs.len(), &inputs).map(Some)
        }
        _ => Ok(None),
    }
}

/// Which outputs of the node at `at` have durable links.
fn durable_outputs(plan: &FlowPlan, at: usize) -> Vec<bool> {
    let is_durable = |output| {
        let leaves =
            |link: &FlowLink| link.from == at && link.output == output && link.link.qos == Qos::Durable;
        plan.links.iter().any(leaves)
    };
    (0..plan.members[at].outputs.len()).map(is_durable).collect()
}

/// What a durable link from a replica is known by over all processes.
fn way(plan: &FlowPlan, link: &FlowLink, before: usize) -> Way {
    let (from, to) = (&plan.members[link.from], &plan.members[link.to]);
    let (output, input) = (from.outputs[link.output].clone(), to.input_names[link.input].clone());
    Way { from: from.name(before), output, input }
}
