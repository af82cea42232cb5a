//! Describes a transition as a [`FlowChange`].

use kailash_core::Result;

use super::{
    census::Census,
    transition::{NodeStep, Transition},
};
use crate::{
    flow::{
        part::flow_change::{FlowChange, NodeChange, NodeFate},
        storage::shape::StateFit,
    },
    plan::FlowMember,
};

/// How the next version of a flow starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Restart {
    /// In the process of the running version, which hands over what it has in memory.
    InProcess,
    /// From the ledgers of the previous version.
    FromDisk,
}

impl Transition<'_> {
    /// Describes the change with the numbers of waiting items.
    pub(super) fn describe(&self, census: &dyn Census, restart: Restart) -> Result<FlowChange> {
        let mut change = self.describe_fates();
        let is_structural = self.is_structural();
        for ((node, step), member) in change.nodes.iter_mut().zip(&self.steps).zip(&self.plan.members) {
            let Some(earlier) = step.earlier.filter(|_| member.has_peer && member.ports.is_empty()) else {
                continue;
            };
            let is_unchanged = can_hand_over(step, member) && earlier.digest == step.next.digest;
            if is_unchanged && restart == Restart::InProcess {
                change.kept_open.push(earlier.id.clone());
            } else if is_structural {
                node.details
                    .push("it reconnects, and misses what its peer does not keep meanwhile".to_owned());
            }
        }
        if !change.is_notable() {
            return Ok(change);
        }

        let earlier = self.steps.iter().map(|step| step.earlier.filter(|_| !step.is_returning));
        for (node, earlier) in change.nodes.iter_mut().zip(earlier.chain(self.removed_nodes().map(Some))) {
            let Some(earlier) = earlier else { continue };
            node.waiting = census.waiting(&self.old, earlier)?;
            if node.fate == NodeFate::Removed && earlier.shape.is_declared() && census.holds_state(earlier)? {
                let is_saved = !earlier.ledgers.is_empty();
                let detail = if is_saved { "its state is set aside" } else { "it emits what it holds" };
                node.details.push(detail.to_owned());
            }
            if self.old.takes_letters(earlier) && census.has_resent_letters(earlier)? {
                node.details.push("it takes its retried dead letters".to_owned());
            }
        }
        Ok(change)
    }

    /// Describes the change without reading any ledger.
    pub(super) fn describe_fates(&self) -> FlowChange {
        let has_new_links = self.links.iter().any(|(_, continued)| continued.is_none());
        let mut change = FlowChange {
            changes_links: has_new_links || !self.closed_links().is_empty(),
            ..FlowChange::default()
        };

        let is_structural = self.is_structural();
        for (step, member) in self.steps.iter().zip(&self.plan.members) {
            let mut node = describe_node(step, member);
            if let Some(file) = &member.file
                && member.replaces_file
                && begins_file(step, is_structural)
            {
                node.details.push(format!("it may replace what is in `{file}`"));
            }
            if !step.is_returning && self.old.removed_node(&member.id).is_some() {
                node.details.push("the state that was set aside for its id is deleted".to_owned());
            }
            change.nodes.push(node);

            if let Some(earlier) = step.earlier.filter(|_| can_hand_over(step, member)) {
                change.handed_over.push((earlier.id.clone(), member.id.clone()));
            }
        }
        change.nodes.extend(self.removed_nodes().map(|node| NodeChange::new(&node.id, NodeFate::Removed)));

        for node in self.set_aside_nodes().0 {
            let details = vec!["the state that an earlier change has set aside is deleted".to_owned()];
            change.nodes.push(NodeChange { details, ..NodeChange::new(&node.id, NodeFate::Removed) });
        }
        change
    }
}

/// Returns whether the node writes its file from the start, because it has no saved position in it.
fn begins_file(step: &NodeStep<'_>, is_structural: bool) -> bool {
    let Some(earlier) = step.earlier else { return true };
    let is_changed = earlier.digest != step.next.digest;
    if !earlier.is_behind_durable_link || !step.next.is_behind_durable_link {
        return is_structural || is_changed;
    }
    matches!(step.fit, StateFit::Reset(_)) || is_changed && earlier.file != step.next.file
}

/// Returns whether what the node has in memory can continue in `member`.
fn can_hand_over(step: &NodeStep<'_>, member: &FlowMember) -> bool {
    let Some(earlier) = step.earlier.filter(|_| !step.is_returning && step.fit == StateFit::Kept) else {
        return false;
    };
    // A source handles other settings itself, as it does with a position from its ledger.
    if member.ports.is_empty() {
        return earlier.inputs.is_empty() && earlier.shape.type_name == member.spec_name;
    }

    let is_keyed = member.state.as_ref().is_some_and(|state| state.key.is_some());
    is_keyed
        && !step.changes_rule
        && earlier.digest == step.next.digest
        && earlier.replicas == step.next.replicas
        && earlier.partition_by == step.next.partition_by
}

fn describe_node(step: &NodeStep<'_>, member: &FlowMember) -> NodeChange {
    let Some(earlier) = step.earlier else { return NodeChange::new(&member.id, NodeFate::New) };
    let mut change = NodeChange::new(&member.id, NodeFate::Kept);
    if earlier.id != member.id {
        change.details.push(format!("it was `{}`", earlier.id));
    }
    if step.is_returning {
        change.details.push("it returns with the state that it had when it was removed".to_owned());
    }

    if earlier.ledgers.is_empty() && earlier.shape.is_declared() && !can_hand_over(step, member) {
        change.fate = NodeFate::Reset;
        change.details.push("its state is only in memory, so it emits what it holds".to_owned());
        return change;
    }
    match &step.fit {
        StateFit::Reset(reason) => {
            change.fate = NodeFate::Reset;
            change.details.push(reason.clone());
            return change;
        }
        StateFit::Converted(settings) => {
            change.fate = NodeFate::Converted;
            change.details.extend(settings.iter().map(|name| format!("`{name}` changes")));
        }
        StateFit::Kept => {}
    }

    if earlier.replicas != member.replicas {
        change.details.push(format!("its replicas change from {} to {}", earlier.replicas, member.replicas));
    }
    if step.changes_rule {
        change.details.push("keys such as 1 and \"1\" now reach the same replica".to_owned());
    }
    let is_repartitioned = step.changes_rule
        || earlier.replicas != member.replicas
        || earlier.partition_by != step.next.partition_by;
    if is_repartitioned && member.state.is_some() {
        change.fate = NodeFate::Converted;
    }
    change
}
