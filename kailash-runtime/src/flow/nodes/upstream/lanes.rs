//! Finds the sources whose items reach a stage, and the places that they pass.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::node::{Item, Lane};

use super::{
    FlowProbes,
    marker::{Waypoint, WaypointKind},
};
use crate::{flow::nodes::outbox::slot_of, plan::FlowLink};

/// The lanes of one replica.
#[derive(Default)]
pub(super) struct LaneMap {
    pub(super) lanes: Vec<Lane>,
    /// The places of each lane, each after all that lead to it.
    pub(super) routes: Vec<Vec<Waypoint>>,
    of_input: BTreeMap<usize, Vec<usize>>,
    /// The lanes by input and by the node at the other end of the link.
    of_sender: BTreeMap<(usize, usize), Vec<usize>>,
    /// The same, also by the slot of the replica that has created the item.
    of_origin: BTreeMap<(usize, usize, usize), Vec<usize>>,
}

/// The links of a flow as one stage sees them.
struct Ancestry<'p> {
    probes: &'p FlowProbes,
    stage: usize,
}

/// The nodes between the heads of the lanes and one input. Its lanes share it, so that each looks only at its own nodes.
struct InputGraph {
    /// The heads, and the other nodes, each after those that lead to it.
    heads: Vec<usize>,
    between: Vec<usize>,
    /// For each producer, the position in `between` of the consumer of each of its links.
    consumers: BTreeMap<usize, Vec<usize>>,
    /// The number of links from each node to the input.
    senders: BTreeMap<usize, usize>,
    /// The numbers of the inlets at those nodes and at the input, by node, replica and sender.
    inlets: BTreeMap<(usize, usize, Option<usize>), Vec<usize>>,
}

impl InputGraph {
    fn new(ancestry: &Ancestry<'_>, input: usize, replica: usize) -> Self {
        let links = ancestry.links_to(ancestry.stage).filter(|link| link.input == input);
        let starts: Vec<usize> = links.map(|link| link.from).collect();
        let nodes = ancestry.walk(&starts, |node| !ancestry.is_head(node));
        let (heads, between): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|node| ancestry.is_head(*node));

        let mut senders = BTreeMap::new();
        for sender in starts {
            *senders.entry(sender).or_default() += 1;
        }

        let mut consumers: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut replicas = vec![(ancestry.stage, replica)];
        for (position, node) in between.iter().enumerate() {
            for link in ancestry.links_to(*node) {
                consumers.entry(link.from).or_default().push(position);
            }
            replicas.extend((0..ancestry.probes.nodes[*node].len()).map(|replica| (*node, replica)));
        }

        let mut inlets: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (node, replica) in replicas {
            for (number, inlet) in ancestry.probes.nodes[node][replica].inlets.iter().enumerate() {
                if node != ancestry.stage || inlet.input == input {
                    inlets.entry((node, replica, inlet.from)).or_default().push(number);
                }
            }
        }
        Self { heads, between, consumers, senders, inlets }
    }

    /// Returns the nodes that the items of `head` pass, in their order, each with the number of links that bring them.
    fn behind(&self, head: usize) -> Vec<(usize, usize)> {
        let mut found = Vec::new();
        let mut pending = BTreeMap::new();
        let mut node = head;
        let mut first_open = 0;
        loop {
            // A link to a node that is already passed closes a cycle.
            for position in self.consumers_of(node).iter().filter(|position| **position >= first_open) {
                *pending.entry(*position).or_default() += 1;
            }

            let Some((position, ways)) = pending.pop_first() else { return found };
            node = self.between[position];
            first_open = position + 1;
            found.push((node, ways));
        }
    }

    fn consumers_of(&self, node: usize) -> &[usize] {
        self.consumers.get(&node).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the numbers of the inlets of a replica that come from one of `senders`, or from a backlog.
    fn inlets_from(&self, (node, replica): (usize, usize), senders: &BTreeSet<usize>) -> Vec<usize> {
        let senders = senders.iter().copied().map(Some).chain([None]);
        let inlets = senders.filter_map(|sender| self.inlets.get(&(node, replica, sender)));
        inlets.flatten().copied().collect::<BTreeSet<_>>().into_iter().collect()
    }
}

impl LaneMap {
    pub(super) fn new(probes: &FlowProbes, stage: usize, replica: usize) -> Self {
        let ancestry = Ancestry { probes, stage };

        let mut map = Self::default();
        let inputs: BTreeSet<usize> =
            probes.nodes[stage][replica].inlets.iter().map(|inlet| inlet.input).collect();
        for input in inputs {
            let graph = InputGraph::new(&ancestry, input, replica);
            // Without a head, only a backlog or a cycle feeds this input.
            let heads = if graph.heads.is_empty() { &[stage] } else { graph.heads.as_slice() };
            for head in heads {
                map.add_lane(&ancestry, (input, replica), &graph, *head);
            }
        }
        map
    }

    /// Adds the lane on which the items of `head` come to `input`, through some nodes of its `graph`.
    fn add_lane(
        &mut self,
        ancestry: &Ancestry<'_>,
        (input, replica): (usize, usize),
        graph: &InputGraph,
        head: usize,
    ) {
        let members = &ancestry.probes.flow.plan.members;
        let number = self.lanes.len();
        let before_head = if head == ancestry.stage { Vec::new() } else { ancestry.walk(&[head], |_| true) };

        let behind_head = graph.behind(head);
        let on_lane: BTreeSet<usize> = behind_head.iter().map(|(node, _)| *node).chain([head]).collect();
        let mut senders_of: BTreeMap<usize, BTreeSet<usize>> = BTreeMap::new();
        for sender in &on_lane {
            for position in graph.consumers_of(*sender) {
                senders_of.entry(graph.between[*position]).or_default().insert(*sender);
            }
        }

        let links_to_input: usize = on_lane.iter().filter_map(|node| graph.senders.get(node)).sum();
        let is_ordered = links_to_input <= 1
            && behind_head.iter().all(|(_, ways)| *ways == 1)
            && on_lane.iter().all(|node| members[*node].replicas == 1);

        let mut route = Vec::new();
        for node in &before_head {
            ancestry.add_whole_node(&mut route, *node);
        }
        for (node, _) in behind_head {
            ancestry
                .add_node(&mut route, node, |replica| graph.inlets_from((node, replica), &senders_of[&node]));
        }
        let stage = (ancestry.stage, replica);
        ancestry.add_inlets(&mut route, stage, graph.inlets_from(stage, &on_lane));

        self.of_input.entry(input).or_default().push(number);
        for sender in on_lane.into_iter().filter(|node| graph.senders.contains_key(node)) {
            self.of_sender.entry((input, sender)).or_default().push(number);
            for slot in before_head.iter().flat_map(|node| ancestry.probes.flow.plan.slots(*node)) {
                self.of_origin.entry((input, sender, slot)).or_default().push(number);
            }
        }
        let is_from_files = members[head].works_on_files;
        self.lanes.push(Lane { input, source: members[head].id.clone(), is_ordered, is_from_files });
        self.routes.push(route);
    }

    /// Returns the lanes on which an `item` from `sender` may have come to `input`.
    pub(super) fn lanes_of(&self, input: usize, sender: Option<usize>, item: &Item) -> &[usize] {
        let mut lanes = self.of_input.get(&input);
        if let Some(sender) = sender {
            lanes = self.of_sender.get(&(input, sender)).or(lanes);
            if let Some(origin) = item.origin {
                lanes = self.of_origin.get(&(input, sender, slot_of(origin))).or(lanes);
            }
        }
        lanes.map(Vec::as_slice).unwrap_or_default()
    }
}

/// Returns the places in this process that items pass on their way to `link`.
pub(super) fn route_to_link(probes: &FlowProbes, link: &FlowLink) -> Vec<Waypoint> {
    let ancestry = Ancestry { probes, stage: link.to };

    let mut route = Vec::new();
    for node in ancestry.walk(&[link.from], |_| true) {
        ancestry.add_whole_node(&mut route, node);
    }
    route
}

impl Ancestry<'_> {
    /// Returns the links to `node`. Those from the stage are left out, so that no way leads around a cycle back to it.
    fn links_to(&self, node: usize) -> impl Iterator<Item = &FlowLink> {
        self.probes.flow.plan.links.incoming(node).filter(|link| link.from != self.stage)
    }

    /// Returns whether a lane starts at `node`: it is a source, or it joins several inputs into items of its own.
    fn is_head(&self, node: usize) -> bool {
        let inputs: BTreeSet<usize> = self.links_to(node).map(|link| link.input).collect();
        inputs.len() != 1
    }

    /// Returns `starts` and the nodes before them, each after those that lead to it. The walk continues only past
    /// nodes for which `continues` holds.
    fn walk(&self, starts: &[usize], continues: impl Fn(usize) -> bool) -> Vec<usize> {
        let mut order = Vec::new();
        let mut visited = BTreeSet::new();
        let mut stack: Vec<(usize, bool)> = starts.iter().rev().map(|node| (*node, false)).collect();
        while let Some((node, is_expanded)) = stack.pop() {
            if is_expanded {
                order.push(node);
            } else if visited.insert(node) {
                stack.push((node, true));
                if continues(node) {
                    stack.extend(self.links_to(node).map(|link| (link.from, false)));
                }
            }
        }
        order
    }

    /// Adds the places of `node`, with all its inlets.
    fn add_whole_node(&self, route: &mut Vec<Waypoint>, node: usize) {
        self.add_node(route, node, |replica| (0..self.probes.nodes[node][replica].inlets.len()).collect());
    }

    /// Adds the places of `node`. `inlets_of` returns the numbers of the wanted inlets of a replica.
    fn add_node(&self, route: &mut Vec<Waypoint>, node: usize, inlets_of: impl Fn(usize) -> Vec<usize>) {
        let flow = &self.probes.flow;
        if !flow.is_local[node] {
            return;
        }

        let replicas = 0..flow.plan.members[node].replicas;
        for replica in replicas.clone() {
            if flow.plan.members[node].ports.is_empty() {
                route.push(Waypoint { node, replica, kind: WaypointKind::Source });
            }
            self.add_inlets(route, (node, replica), inlets_of(replica));
        }
        // Replicas may share a link, so any of them can have the items that have left it.
        route.extend(replicas.map(|replica| Waypoint { node, replica, kind: WaypointKind::Hands }));
    }

    /// Adds the places of the inlets of a replica that have these `numbers`.
    fn add_inlets(&self, route: &mut Vec<Waypoint>, (node, replica): (usize, usize), numbers: Vec<usize>) {
        for number in numbers {
            let inlet = &self.probes.nodes[node][replica].inlets[number];
            let mut add = |kind| route.push(Waypoint { node, replica, kind });
            if inlet.contact.is_some() {
                add(WaypointKind::Remote(number));
            }
            add(WaypointKind::Link(number));
            if inlet.partitioner.is_some() {
                add(WaypointKind::Partition(number));
            }
        }
    }
}
