//! Decides whether a node must wait for the disk before it gets the items of its durable links.

use kailash_core::workflow::Qos;

use crate::{flow::storage::durable::Delivery, plan::FlowPlan};

/// Returns when the node at `index` gets its items. `is_local` says for each node whether it runs in this process.
pub(in crate::flow) fn delivery_to(plan: &FlowPlan, is_local: &[bool], index: usize) -> Delivery {
    // Whatever is behind a link in memory cannot wait for the disk, and the last node exists for some effect.
    let mut outgoing = plan.links.iter().filter(|link| link.from == index).peekable();
    let has_only_durable_outputs =
        outgoing.peek().is_some() && outgoing.all(|link| link.link.qos == Qos::Durable);

    let member = &plan.members[index];
    if has_only_durable_outputs && !member.has_effects && member.call_limits().is_none() {
        Delivery::Early
    } else if may_lead_to_machine(plan, is_local, index) {
        Delivery::StoredAtOnce
    } else {
        Delivery::Stored
    }
}

/// Returns whether the node at `index`, or one behind it, writes to a machine. Only its own process knows that of a node.
fn may_lead_to_machine(plan: &FlowPlan, is_local: &[bool], index: usize) -> bool {
    plan.reached_from(index).any(|node| !is_local[node] || plan.members[node].call_limits().is_some())
}
