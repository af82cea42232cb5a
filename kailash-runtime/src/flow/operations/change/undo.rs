//! Where the items of a removed node go when a change undoes the last one.
//!
//! ```text
//! undone      read ──> filter ──> count          returns     read ──> count
//!               └────> side
//! ```
//! `count` would have got the items that wait for `filter`, so the link that returns takes them. It has got those that wait
//! for `side` already, through `filter`.

use std::collections::{BTreeSet, HashMap};

use super::transition::Transition;
use crate::{
    flow::storage::layout::{LinkLayout, NodeLayout},
    plan::FlowLink,
};

/// The nodes that both versions have, by their index in the plan.
type LastingNodes = BTreeSet<usize>;

impl Transition<'_> {
    /// Returns for each of the `closed` links the new links that have missed exactly the items that wait in it, by their
    /// position among the durable links of the plan.
    pub(super) fn returning_links(&self, closed: &[(&LinkLayout, &NodeLayout)]) -> Vec<Vec<usize>> {
        let reached: Vec<_> = closed.iter().map(|(link, _)| self.lasting_nodes_behind_stored(link)).collect();

        // The closed links by their producer, their output and each of their goals.
        let mut carriers: HashMap<_, Vec<usize>> = HashMap::new();
        for (number, (link, _)) in closed.iter().enumerate() {
            let Some((producer, output)) = &link.from else { continue };
            let Some(producer) = self.successor(producer) else { continue };
            for goal in goals(&reached[number]) {
                carriers.entry((producer, output, goal)).or_default().push(number);
            }
        }

        let mut returning = vec![Vec::new(); closed.len()];
        for (position, (link, continued)) in self.links.iter().enumerate() {
            if continued.is_some() {
                continue;
            }

            let output = &self.plan.members[link.from].outputs[link.output];
            let wanted = self.lasting_nodes_behind(link);
            let mut found =
                goals(&wanted).filter_map(|goal| carriers.get(&(link.from, output, goal))).flatten();
            // With several durable ways, an item that waits on one may have arrived on another.
            if let Some(only) = found.next()
                && found.all(|other| other == only)
                && reached[*only].is_superset(&wanted)
            {
                returning[*only].push(position);
            }
        }
        returning
    }

    /// Returns the first lasting nodes that the items of a link of the plan reach.
    fn lasting_nodes_behind(&self, link: &FlowLink) -> LastingNodes {
        let mut lasting = LastingNodes::new();
        let mut visited = BTreeSet::new();
        let mut pending = vec![link.to];
        while let Some(index) = pending.pop() {
            let step = &self.steps[index];
            if step.earlier.is_some() && !step.is_returning {
                lasting.insert(index);
            } else if visited.insert(index) {
                pending.extend(self.plan.links.outgoing(index).map(|next| next.to));
            }
        }
        lasting
    }

    /// The same for a stored link. The layout has no links in memory, so a way ends at such a link.
    fn lasting_nodes_behind_stored(&self, link: &LinkLayout) -> LastingNodes {
        let mut lasting = LastingNodes::new();
        let mut visited = BTreeSet::new();
        let mut pending = vec![&link.to];
        while let Some(id) = pending.pop() {
            if let Some(index) = self.successor(id) {
                lasting.insert(index);
            } else if visited.insert(id) {
                pending.extend(self.old.outputs_of(id).iter().map(|next| &next.to));
            }
        }
        lasting
    }
}

/// Returns each of the `lasting` nodes of a branch. One that ends in its own nodes has the goal `None`, so that it stands
/// in for another such branch.
fn goals(lasting: &LastingNodes) -> impl Iterator<Item = Option<usize>> {
    lasting.iter().copied().map(Some).chain(lasting.is_empty().then_some(None))
}
