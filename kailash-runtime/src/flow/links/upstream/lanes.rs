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
    /// The links to each node. Those from the stage are left out, so that no way leads around a cycle back to it.
    links_to: Vec<Vec<&'p FlowLink>>,
}

impl LaneMap {
    pub(super) fn new(probes: &FlowProbes, stage: usize, replica: usize) -> Self {
        let ancestry = Ancestry::new(probes, stage);

        let mut map = Self::default();
        let inputs: BTreeSet<usize> =
            probes.nodes[stage][replica].inlets.iter().map(|inlet| inlet.input).collect();
        for input in inputs {
            let links = ancestry.links_to[stage].iter().filter(|link| link.input == input);
            let senders: Vec<usize> = links.map(|link| link.from).collect();

            let mut heads = ancestry.walk(&senders, |node| !ancestry.is_head(node));
            heads.retain(|node| ancestry.is_head(*node));
            if heads.is_empty() {
                // Only a backlog or a cycle feeds this input.
                heads.push(stage);
            }
            for head in heads {
                map.add_lane(&ancestry, (input, replica), &senders, head);
            }
        }
        map
    }

    /// Adds the lane on which the items of `head` come to `input`, through some of its `senders`.
    fn add_lane(
        &mut self,
        ancestry: &Ancestry<'_>,
        (input, replica): (usize, usize),
        senders: &[usize],
        head: usize,
    ) {
        let members = &ancestry.probes.flow.plan.members;
        let number = self.lanes.len();
        let before_head = if head == ancestry.stage { Vec::new() } else { ancestry.walk(&[head], |_| true) };

        let mut on_lane: BTreeSet<usize> = [head].into();
        let mut is_ordered = members[head].replicas == 1;
        let mut behind_head = Vec::new();
        for node in ancestry.walk(senders, |node| !ancestry.is_head(node)) {
            let ways = ancestry.links_to[node].iter().filter(|link| on_lane.contains(&link.from)).count();
            if ways > 0 && !ancestry.is_head(node) {
                is_ordered &= ways == 1 && members[node].replicas == 1;
                on_lane.insert(node);
                behind_head.push(node);
            }
        }
        let senders: Vec<usize> = senders.iter().copied().filter(|sender| on_lane.contains(sender)).collect();
        is_ordered &= senders.len() <= 1;

        let mut route = Vec::new();
        for node in &before_head {
            ancestry.add_node(&mut route, *node, |_| true);
        }
        for node in behind_head {
            ancestry.add_node(&mut route, node, |sender| on_lane.contains(&sender));
        }
        ancestry.add_inlets(&mut route, (ancestry.stage, replica), |inlet_input, sender| {
            inlet_input == input && sender.is_none_or(|sender| on_lane.contains(&sender))
        });

        self.of_input.entry(input).or_default().push(number);
        for sender in senders.into_iter().collect::<BTreeSet<_>>() {
            self.of_sender.entry((input, sender)).or_default().push(number);
            for slot in before_head.iter().flat_map(|node| ancestry.slots(*node)) {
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
    let ancestry = Ancestry::new(probes, link.to);

    let mut route = Vec::new();
    for node in ancestry.walk(&[link.from], |_| true) {
        ancestry.add_node(&mut route, node, |_| true);
    }
    route
}

impl<'p> Ancestry<'p> {
    fn new(probes: &'p FlowProbes, stage: usize) -> Self {
        let plan = &probes.flow.plan;
        let mut links_to = vec![Vec::new(); plan.members.len()];
        for link in plan.links.iter().filter(|link| link.from != stage) {
            links_to[link.to].push(link);
        }
        Self { probes, stage, links_to }
    }

    /// Returns whether a lane starts at `node`: it is a source, or it joins several inputs into items of its own.
    fn is_head(&self, node: usize) -> bool {
        let inputs: BTreeSet<usize> = self.links_to[node].iter().map(|link| link.input).collect();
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
                    stack.extend(self.links_to[node].iter().map(|link| (link.from, false)));
                }
            }
        }
        order
    }

    fn slots(&self, node: usize) -> std::ops::Range<usize> {
        let members = &self.probes.flow.plan.members;
        let first: usize = members[..node].iter().map(|member| member.replicas).sum();
        first..first + members[node].replicas
    }

    /// Adds the places of `node`, with its links from the senders that are `wanted`.
    fn add_node(&self, route: &mut Vec<Waypoint>, node: usize, wanted: impl Fn(usize) -> bool) {
        let flow = &self.probes.flow;
        if !flow.is_local[node] {
            return;
        }

        let replicas = 0..flow.plan.members[node].replicas;
        for replica in replicas.clone() {
            if flow.plan.members[node].ports.is_empty() {
                route.push(Waypoint { node, replica, kind: WaypointKind::Source });
            }
            self.add_inlets(route, (node, replica), |_, sender| sender.is_none_or(&wanted));
        }
        // Replicas may share a link, so any of them can have the items that have left it.
        route.extend(replicas.map(|replica| Waypoint { node, replica, kind: WaypointKind::Hands }));
    }

    /// Adds the places of the inlets of a replica whose input and sender are `wanted`.
    fn add_inlets(
        &self,
        route: &mut Vec<Waypoint>,
        (node, replica): (usize, usize),
        wanted: impl Fn(usize, Option<usize>) -> bool,
    ) {
        for (number, inlet) in self.probes.nodes[node][replica].inlets.iter().enumerate() {
            if !wanted(inlet.input, inlet.from) {
                continue;
            }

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
