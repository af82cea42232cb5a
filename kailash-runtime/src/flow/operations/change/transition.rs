//! Compares the layout of the stored version with the plan of a new one: which nodes and links continue, and which do not.
//!
//! A node *keeps its ledgers* unless they must be rewritten, as for another number of replicas. A link continues only
//! if both its ends do that. Every other stored link *closes*, and its items are handled by `drain` and `leftovers`.

use std::collections::{HashMap, HashSet};

use kailash_core::{Result, Text};

use super::{
    census::Census,
    redistribution::{KeyRouter, can_change_rule},
};
use crate::{
    flow::storage::{
        durable::{changed_error, hash_of},
        layout::{FlowLayout, LinkLayout, NodeLayout, path_of},
        layout_index::LayoutIndex,
        shape::{StateFit, refusal},
    },
    plan::{FlowLink, FlowPlan},
};

/// How many removed nodes keep their state, for a version in which they return.
const MAX_SET_ASIDE_NODES: usize = 16;

/// How one node of the plan follows from the stored version.
pub(super) struct NodeStep<'l> {
    /// The stored node that it continues.
    pub(super) earlier: Option<&'l NodeLayout>,
    /// Whether an earlier change had removed that node.
    pub(super) is_returning: bool,
    pub(super) fit: StateFit,
    /// Whether the node had ended, and gets items again.
    pub(super) is_revived: bool,
    /// Whether the same replicas get their keys by matching form from now on, and no longer by spelling.
    pub(super) changes_rule: bool,
    pub(super) keeps_ledgers: bool,
    pub(super) next: NodeLayout,
}

pub(super) struct Transition<'l> {
    pub(super) old: LayoutIndex<'l>,
    pub(super) plan: &'l FlowPlan,
    /// One for each node of the plan.
    pub(super) steps: Vec<NodeStep<'l>>,
    /// Each durable link of the plan, with the position of the stored link that it continues.
    pub(super) links: Vec<(&'l FlowLink, Option<usize>)>,
    /// The index in the plan of the node that continues each stored node, by the id of that.
    successors: HashMap<&'l str, usize>,
}

impl NodeStep<'_> {
    /// Returns the input that takes the items which have waited in `link`, a stored link to this node.
    pub(super) fn input_for(&self, link: &LinkLayout) -> Option<&Text> {
        let inputs = &self.next.inputs;
        let same_input = inputs.iter().find(|(_, input)| *input == link.input);
        let only_input = inputs.first().filter(|_| inputs.len() == 1);
        same_input.or(only_input).map(|(_, input)| input)
    }
}

impl<'l> Transition<'l> {
    /// Compares the layout `old` with `plan`. Without a store, no node gets a ledger.
    ///
    /// # Errors
    /// Code `flow.state` if the state of a node does not fit; `flow.changed` for a source that has ended with other inputs.
    pub(super) fn between(
        old: &'l FlowLayout,
        plan: &'l FlowPlan,
        census: &dyn Census,
        has_store: bool,
    ) -> Result<Self> {
        let renamed_back = renamed_back(old, plan);
        let old = LayoutIndex::new(old);
        let mut this = Self { old, plan, steps: Vec::new(), links: Vec::new(), successors: HashMap::new() };
        for (index, member) in plan.members.iter().enumerate() {
            let former = || this.old.node(member.flow.former_id.as_deref()?);
            let predecessor = this.old.node(&member.id).or_else(former).or(renamed_back[index]);
            if let Some(node) = predecessor {
                this.successors.entry(&node.id).or_insert(index);
            }

            let step = this.step_of(index, predecessor, census)?;
            this.steps.push(step);
        }

        // A revived node gets new ledgers, so its own links are new too, and may revive the nodes behind it.
        this.match_links();
        while this.revive_ended_nodes(census)? {
            this.match_links();
        }

        for index in (0..plan.members.len()).filter(|_| has_store) {
            this.name_ledgers(index);
        }
        Ok(this)
    }

    fn step_of(
        &self,
        index: usize,
        predecessor: Option<&'l NodeLayout>,
        census: &dyn Census,
    ) -> Result<NodeStep<'l>> {
        let member = &self.plan.members[index];
        let mut step = NodeStep {
            earlier: predecessor,
            is_returning: false,
            fit: StateFit::Kept,
            is_revived: false,
            changes_rule: false,
            keeps_ledgers: false,
            next: NodeLayout::of(self.plan, index, Vec::new()),
        };
        if step.earlier.is_none() {
            step.earlier = self.returning_node(index, &step.next);
            step.is_returning = step.earlier.is_some();
        }
        let Some(earlier) = step.earlier else { return Ok(step) };
        step.next.has_whole_history = earlier.has_whole_history;

        // A state in memory cannot stand in the way: the node emits what it holds when it stops.
        let is_saved = !earlier.ledgers.is_empty();
        let holds_state = || Ok(is_saved && census.holds_state(earlier)?);
        step.fit = earlier.shape.fit(member, holds_state)?;
        if !is_saved || member.setup_step.is_some() {
            return Ok(step);
        }

        let is_reset = matches!(step.fit, StateFit::Reset(_));
        let is_repartitioned = !has_same_partitions(earlier, &step.next);
        if is_repartitioned
            && !is_reset
            && let Err(obstacle) = KeyRouter::new(member, earlier)
            && census.holds_state(earlier)?
        {
            return Err(refusal(member, obstacle));
        }

        if !is_repartitioned && let Some(states) = census.states_by_spelling(earlier)? {
            step.changes_rule = can_change_rule(&states, earlier, member, is_reset);
        }

        let is_changed_source = member.ports.is_empty() && (is_reset || earlier.digest != step.next.digest);
        if is_changed_source && let Some(inputs_hash) = census.end_of(earlier)? {
            if !is_reset && inputs_hash.as_str() != hash_of(&member.inputs_debug()) {
                let error = changed_error("the inputs of a source changed after it had ended");
                let hint = refusal(member, "").hint().unwrap_or_default().to_owned();
                return Err(error.at(format!("node `{}`", member.id)).with_hint(hint));
            }
            // A reader that now follows its file continues at its position.
            step.is_revived = is_reset || member.is_endless;
        }
        if self.old.takes_letters(earlier) && census.has_resent_letters(earlier)? {
            step.is_revived |= census.end_of(earlier)?.is_some();
        }

        // The incomplete joins of a node name its inputs by their index.
        let rejoins = earlier.inputs.len() > 1 && earlier.inputs != step.next.inputs;
        step.keeps_ledgers = !is_repartitioned && !step.changes_rule && !rejoins && !step.is_revived;
        step.next.is_behind_durable_link |= earlier.is_behind_durable_link && member.state.is_some();
        Ok(step)
    }

    /// Returns the removed node whose state fits the node at `index`, which has the layout `next`.
    fn returning_node(&self, index: usize, next: &NodeLayout) -> Option<&'l NodeLayout> {
        let node = self.old.removed_node(&next.id)?;
        let fit = node.shape.fit(&self.plan.members[index], || Ok(true));
        let fits = matches!(fit, Ok(StateFit::Kept | StateFit::Converted(_)))
            && node.shape.type_name == next.shape.type_name
            && has_same_partitions(node, next);
        fits.then_some(node)
    }

    fn match_links(&mut self) {
        let stored = &self.old.layout.links;
        // The positions of the stored links that nothing continues yet, by their producer and consumer.
        let mut open: HashMap<(&Text, &Text), Vec<usize>> = HashMap::new();
        for (position, link) in stored.iter().enumerate() {
            if let Some((producer, _)) = &link.from {
                open.entry((producer, &link.to)).or_default().push(position);
            }
        }

        self.links.clear();
        for link in self.plan.durable_links() {
            let ends = self.kept_id(link.from).zip(self.kept_id(link.to));
            let mut continued = None;
            if let Some(candidates) = ends.and_then(|ends| open.get_mut(&ends))
                && let Some(found) = candidates.iter().position(|at| self.has_same_ports(link, &stored[*at]))
            {
                continued = Some(candidates.remove(found));
            }
            self.links.push((link, continued));
        }
    }

    /// Returns the stored id of the node at `index`, if it keeps its ledgers and thus can keep its links.
    fn kept_id(&self, index: usize) -> Option<&'l Text> {
        let step = &self.steps[index];
        step.earlier.filter(|_| step.keeps_ledgers && !step.is_returning).map(|node| &node.id)
    }

    /// Returns whether `link` carries the same items as `old`, a stored link between the same nodes.
    fn has_same_ports(&self, link: &FlowLink, old: &LinkLayout) -> bool {
        let next = LinkLayout::of(self.plan, link, &self.steps[link.from].next, 0);
        let output = &self.plan.members[link.from].outputs[link.output];
        // Another path would send waiting items to other replicas than before.
        let routes_alike = next.path == old.path || self.plan.members[link.to].replicas == 1;
        old.from.as_ref().is_some_and(|(_, name)| name == output)
            && old.output == link.output
            && old.input == next.input
            && routes_alike
    }

    /// Revives each node that has ended and gets a new link. Returns whether there was one.
    fn revive_ended_nodes(&mut self, census: &dyn Census) -> Result<bool> {
        let mut new_links: Vec<&FlowLink> = Vec::new();
        for (link, _) in self.links.iter().filter(|(_, continued)| continued.is_none()) {
            new_links.push(link);
        }
        // The layout has no links in memory. But no node ends before a producer that records its own end.
        for link in self.plan.links.iter().filter(|link| !link.is_durable()) {
            if self.steps[link.from].earlier.is_none_or(|producer| !producer.ledgers.is_empty()) {
                new_links.push(link);
            }
        }

        let mut has_revived = false;
        for link in new_links {
            let has_ended = |step: &NodeStep<'_>| match step.earlier {
                Some(earlier) if !step.is_revived => Ok(census.end_of(earlier)?.is_some()),
                _ => Ok::<_, kailash_core::Error>(false),
            };
            if has_ended(&self.steps[link.to])? && !has_ended(&self.steps[link.from])? {
                self.steps[link.to].is_revived = true;
                self.steps[link.to].keeps_ledgers = false;
                has_revived = true;
            }
        }
        Ok(has_revived)
    }

    /// A node that has ledgers goes without them only as a setup step, so that a link in memory does not cost its state.
    fn name_ledgers(&mut self, index: usize) {
        let member = &self.plan.members[index];
        let generation = self.next_generation();
        let step = &mut self.steps[index];
        let earlier = step.earlier.map(|node| node.ledgers.as_slice()).unwrap_or_default();

        if step.keeps_ledgers {
            step.next.ledgers = earlier.to_vec();
        } else if self.plan.needs_ledger(index) || !earlier.is_empty() && member.setup_step.is_none() {
            let name = |replica| format!("{}@{generation}", member.name(replica)).into();
            step.next.ledgers = (0..member.replicas).map(name).collect();
        }
    }

    pub(super) fn next_generation(&self) -> u32 {
        self.old.layout.generation + 1
    }

    /// Returns the index in the plan of the node that continues the stored node `id`.
    pub(super) fn successor(&self, id: &str) -> Option<usize> {
        self.successors.get(id).copied()
    }

    /// Returns the stored nodes that the plan does not continue.
    pub(super) fn removed_nodes(&self) -> impl Iterator<Item = &'l NodeLayout> {
        self.old.layout.nodes.iter().filter(|node| self.successor(&node.id).is_none())
    }

    /// Returns the nodes that earlier changes have set aside and whose ids stay unused: first the oldest ones, which make
    /// room for the nodes that this change removes, and then those that stay.
    pub(super) fn set_aside_nodes(&self) -> (Vec<&'l NodeLayout>, Vec<&'l NodeLayout>) {
        let is_unused = |node: &&NodeLayout| self.plan.position(&node.id).is_none();
        let mut oldest: Vec<_> = self.old.layout.removed.iter().filter(is_unused).collect();

        let arriving = self.removed_nodes().filter(|node| !node.ledgers.is_empty()).count();
        // A change that has set aside more than the limit can still be undone.
        let room = if arriving == 0 { usize::MAX } else { MAX_SET_ASIDE_NODES.saturating_sub(arriving) };
        let staying = oldest.split_off(oldest.len().saturating_sub(room));
        (oldest, staying)
    }

    /// Returns the stored links and backlogs that do not continue, each with its consumer.
    pub(super) fn closed_links(&self) -> Vec<(&'l LinkLayout, &'l NodeLayout)> {
        let continued: HashSet<usize> = self.links.iter().filter_map(|(_, continued)| *continued).collect();
        let links =
            self.old.layout.links.iter().enumerate().filter(|(position, _)| !continued.contains(position));
        let backlogs = self.old.layout.backlogs.iter().filter(|backlog| !self.keeps_backlog(backlog));

        let closed = backlogs.chain(links.map(|(_, link)| link));
        closed.filter_map(|link| Some((link, self.old.node(&link.to)?))).collect()
    }

    /// Returns the stored links that continue with another path or to a consumer with other settings, each with that
    /// consumer.
    pub(super) fn links_to_changed_nodes(&self) -> impl Iterator<Item = (&'l LinkLayout, &'l NodeLayout)> {
        self.links.iter().filter_map(|(link, continued)| {
            let stored = &self.old.layout.links[(*continued)?];
            let step = &self.steps[link.to];
            let consumer = step.earlier?;
            let has_same_path = stored.path.as_deref().map(path_of) == link.path;
            (consumer.digest != step.next.digest || !has_same_path).then_some((stored, consumer))
        })
    }

    pub(super) fn keeps_backlog(&self, backlog: &LinkLayout) -> bool {
        let Some(index) = self.successor(&backlog.to) else { return false };
        let step = &self.steps[index];
        step.keeps_ledgers && step.next.inputs.iter().any(|(_, input)| *input == backlog.input)
    }

    /// Returns whether any ledger or link is added, removed or renamed.
    pub(super) fn is_structural(&self) -> bool {
        let is_unchanged = |step: &NodeStep<'_>| {
            let is_same = |node: &NodeLayout| node.id == step.next.id && node.ledgers == step.next.ledgers;
            !step.is_returning && step.earlier.is_some_and(is_same)
        };
        !self.steps.iter().all(is_unchanged)
            || self.removed_nodes().next().is_some()
            || self.links.iter().any(|(_, continued)| continued.is_none())
            || !self.closed_links().is_empty()
    }

    /// Returns the next layout, without what only the ledgers tell: the starts of new links, and new backlogs.
    pub(super) fn next_layout(&self) -> FlowLayout {
        let mut next = self.old.layout.clone();
        next.nodes = self.steps.iter().map(|step| step.next.clone()).collect();

        next.links.clear();
        for (link, continued) in &self.links {
            let mut layout = LinkLayout::of(self.plan, link, &next.nodes[link.from], self.next_generation());
            if let Some(position) = continued {
                layout.feeds.clone_from(&self.old.layout.links[*position].feeds);
            }
            next.links.push(layout);
        }
        next
    }
}

/// Returns for each node of `plan` the stored node that names it as its former id. The version to which an undo returns
/// does not know the later id.
fn renamed_back<'l>(old: &'l FlowLayout, plan: &FlowPlan) -> Vec<Option<&'l NodeLayout>> {
    let former_ids: HashSet<&str> =
        plan.members.iter().filter_map(|member| member.flow.former_id.as_deref()).collect();

    let mut found = vec![None; plan.members.len()];
    for node in &old.nodes {
        let is_claimed = plan.position(&node.id).is_some() || former_ids.contains(node.id.as_str());
        if let Some(index) = node.former_id.as_ref().and_then(|id| plan.position(id))
            && node.shape.type_name == plan.members[index].spec_name
            && !is_claimed
        {
            found[index].get_or_insert(node);
        }
    }
    found
}

fn has_same_partitions(one: &NodeLayout, other: &NodeLayout) -> bool {
    one.replicas == other.replicas && one.partition_by == other.partition_by
}
