//! Decides whether a node must wait for the disk before it gets the items of its durable links.

use crate::{
    flow::storage::durable::Delivery,
    plan::{FlowLink, FlowPlan},
};

/// Returns when each node gets its items. `is_local` says for each node whether it runs in this process.
pub(in crate::flow) fn deliveries(plan: &FlowPlan, is_local: &[bool]) -> Vec<Delivery> {
    let may_lead_to_machine = may_lead_to_machine(plan, is_local);
    let delivery_to = |index| {
        if may_take_early(plan, index) {
            Delivery::Early
        } else if may_lead_to_machine[index] {
            Delivery::StoredAtOnce
        } else {
            Delivery::Stored
        }
    };
    (0..plan.members.len()).map(delivery_to).collect()
}

/// Returns whether the node at `index` may get items that are not on the disk yet.
pub(in crate::flow) fn may_take_early(plan: &FlowPlan, index: usize) -> bool {
    // Whatever is behind a link in memory cannot wait for the disk, and the last node exists for some effect.
    let mut outgoing = plan.links.outgoing(index).peekable();
    let has_only_durable_outputs = outgoing.peek().is_some() && outgoing.all(FlowLink::is_durable);

    let member = &plan.members[index];
    has_only_durable_outputs && !member.has_effects && member.call_limits().is_none()
}

/// Returns for each node whether it, or one behind it, writes to a machine. Only its own process knows that of a node.
fn may_lead_to_machine(plan: &FlowPlan, is_local: &[bool]) -> Vec<bool> {
    let may_write = |node: &usize| !is_local[*node] || plan.members[*node].call_limits().is_some();
    let mut pending: Vec<usize> = (0..plan.members.len()).filter(may_write).collect();

    let mut leads = vec![false; plan.members.len()];
    while let Some(node) = pending.pop() {
        if !std::mem::replace(&mut leads[node], true) {
            pending.extend(plan.links.incoming(node).map(|link| link.from));
        }
    }
    leads
}
