//! Finds the links along which a pure node calls the next one directly; see `nodes/row.rs`.

use kailash_core::workflow::Qos;

use crate::{
    flow::{
        links::delivery::may_take_early,
        nodes::{node_task::NodeTask, pure_loop::is_quick_and_pure, row::RowLink, scope::FlowScope},
    },
    plan::{FlowLink, FlowMember},
};

/// Gives each of the local `nodes` its follower, if it has one.
pub(super) fn connect_rows(flow: &FlowScope, nodes: &mut [NodeTask]) {
    // A replay decides at each link when its items pass.
    if flow.purpose.replay().is_some() {
        return;
    }

    let mut task_of = vec![None; flow.plan.members.len()];
    for (task, node) in nodes.iter().enumerate() {
        task_of[node.node_index] = Some(task);
    }

    let links = &flow.plan.links;
    let is_alone =
        |link: &&FlowLink| links.outgoing(link.from).len() == 1 && links.incoming(link.to).len() == 1;
    for link in links.iter().filter(is_alone) {
        if let (Some(producer), Some(follower)) = (task_of[link.from], task_of[link.to])
            && can_skip(flow, link)
        {
            nodes[producer].row_link = Some(RowLink::new(link, &nodes[follower]));
        }
    }
}

/// Returns whether the items lose nothing that the user has asked for if they do not pass `link`.
fn can_skip(flow: &FlowScope, link: &FlowLink) -> bool {
    let is_plain = |node: &FlowMember| {
        is_quick_and_pure(node) && node.replicas == 1 && node.cycle.is_none() && !node.flow.in_order
    };
    let follower = &flow.plan.members[link.to];
    if !is_plain(&flow.plan.members[link.from]) || !is_plain(follower) {
        return false;
    }
    if follower.flow.distinct.is_some()
        || follower.flow.trace
        || link.path.is_some()
        || link.link.capacity.is_some()
    {
        return false;
    }

    match link.link.qos {
        Qos::Reliable => true,
        // Only a commit log can store the checkpoints of two nodes at once, and the follower must not need the disk first.
        Qos::Durable => flow.commits.is_some() && may_take_early(&flow.plan, link.to),
        Qos::Balanced | Qos::Realtime => false,
    }
}
