//! Where the items of a removed node go when a change undoes the last one.
//!
//! ```text
//! undone      read ──> filter ──> count          returns     read ──> count
//!               └────> side
//! ```
//! `count` would have got the items that wait for `filter`, so the link that returns takes them. It has got those that wait
//! for `side` already, through `filter`.

use std::collections::BTreeSet;

use super::{layout::LinkLayout, transition::Transition};
use crate::plan::FlowLink;

/// The nodes that both versions have, by their index in the plan.
type LastingNodes = BTreeSet<usize>;

impl Transition<'_> {
    /// Returns whether the new link `returning` has missed exactly the items that wait in the `closed` one.
    pub(super) fn returns_in_place_of(&self, returning: &FlowLink, closed: &LinkLayout) -> bool {
        let output = &self.plan.members[returning.from].outputs[returning.output];
        let has_same_output = |link: &LinkLayout| {
            let Some((producer, name)) = &link.from else { return false };
            self.successor(producer) == Some(returning.from) && name == output
        };
        if !has_same_output(closed) {
            return false;
        }

        let wanted = self.lasting_nodes_behind(returning);
        let mut carriers = Vec::new();
        for (link, _) in self.closed_links().into_iter().filter(|(link, _)| has_same_output(link)) {
            let reached = self.lasting_nodes_behind_stored(link);
            // A branch that ends in its own nodes stands in for another such branch.
            if !reached.is_disjoint(&wanted) || reached.is_empty() && wanted.is_empty() {
                carriers.push((link, reached));
            }
        }

        // With several durable ways, an item that waits on one may have arrived on another.
        matches!(&carriers[..], [(only, reached)] if *only == closed && reached.is_superset(&wanted))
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
                pending.extend(self.plan.links.iter().filter(|next| next.from == index).map(|next| next.to));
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
                let leaves_it =
                    |next: &&LinkLayout| next.from.as_ref().is_some_and(|(producer, _)| producer == id);
                pending.extend(self.old.links.iter().filter(leaves_it).map(|next| &next.to));
            }
        }
        lasting
    }
}
