//! Brings the folder of a stopped flow to the layout of a new version.
//!
//! No stored ledger is modified. New ledgers and dead letters are written beside the old ones, and count from the moment
//! at which the next layout is stored. Each start then completes that change, or deletes what an interrupted one has left.

use std::path::PathBuf;

use kailash_core::{Result, Text, Workflow, exec::Timestamp, node::is_runtime_entry, workflow::Params};

use super::{
    census::{Census, LiveCensus, StoredCensus},
    leftovers::Leftovers,
    redistribution::redistribute,
    transition::{NodeStep, Transition},
};
use crate::{
    flow::{
        nodes::input_join::renumber_inputs,
        operations::runtime::FlowRuntime,
        part::flow_change::{FlowChange, NodeFate},
        storage::{
            dead_letters::{DeadLetters, LetterBatch},
            durable::{CheckpointStore, LedgerStore, SavedState},
            layout::{FlowLayout, NodeLayout},
            partition_key::PartitionRule,
            set_aside::is_worth_keeping,
            shape::{SHAPE_KEY, StateFit},
        },
    },
    plan::{FlowMember, FlowPlan},
};

impl FlowRuntime {
    /// Brings the folder of `store` to the layout of `plan`. Returns that layout, and what has changed. Blocks.
    ///
    /// # Errors
    /// As [`FlowRuntime::plan_change`]; storage errors. The folder then still holds the stored version.
    pub(in crate::flow) fn migrate(
        &self,
        store: &mut LedgerStore,
        plan: &FlowPlan,
        (workflow, params): (&Workflow, &Params),
    ) -> Result<(FlowLayout, FlowChange)> {
        let stored = FlowLayout::read(store.folder())?;
        let letters = self.dead_letters().unwrap_or_else(|| DeadLetters::in_folder(store.root()));
        let (mut next, change) = match &stored {
            Some(stored) => {
                complete_change(store, stored, &letters)?;
                self.prepare_change(store, stored, plan)?
            }
            None => (FlowLayout::first(plan), FlowChange::of_new_flow(plan)),
        };
        next.is_part = self.is_standalone();
        next.set_version(workflow, params);
        if stored.as_ref() == Some(&next) {
            return Ok((next, change));
        }

        if stored.as_ref().is_some_and(|stored| stored.generation != next.generation) {
            store.mark_changed()?;
            next.write(store.folder())?;
            complete_change(store, &next, &letters)?;
        } else if change.nodes.iter().any(|node| node.fate == NodeFate::Reset) {
            next.write(store.folder())?;
        } else if let Err(error) = next.write(store.folder()) {
            // The ledgers still mean the same, and a flow on a full disk must be able to start and drain.
            tracing::warn!(%error, "cannot store the layout of the flow");
        } else if stored.is_none() && has_partitions_by_spelling(store, &next)? {
            // A release without layouts has written these ledgers. They can change now that a layout describes them.
            return self.migrate(store, plan, (workflow, params));
        }
        Ok((next, change))
    }

    /// Writes what the next layout needs, and returns that layout.
    fn prepare_change(
        &self,
        store: &LedgerStore,
        stored: &FlowLayout,
        plan: &FlowPlan,
    ) -> Result<(FlowLayout, FlowChange)> {
        let census = StoredCensus::for_start(store, self);
        let transition = Transition::between(stored, plan, &census, true)?;
        let mut change = transition.describe_fates();
        // The durable links of a part are those of its first start, and the other ends of some are on other hosts.
        if self.is_standalone() {
            return Ok((FlowLayout::first(plan), change));
        }

        let mut next = transition.next_layout();
        if transition.is_structural() {
            let migration = Migration { transition: &transition, census: &census };
            migration.write(&mut next, &mut change, self.now())?;
        }
        Ok((next, change))
    }

    /// Returns the layout of `plan` if a running flow with the layout `current` can reload it without losing any state.
    pub(in crate::flow) fn layout_after_reload(current: &FlowLayout, plan: &FlowPlan) -> Option<FlowLayout> {
        let has_store = current.ledgers().next().is_some();
        let transition = Transition::between(current, plan, &LiveCensus::default(), has_store).ok()?;
        let resets = transition.steps.iter().any(|step| matches!(step.fit, StateFit::Reset(_)));
        (!resets && !transition.is_structural()).then(|| transition.next_layout())
    }
}

fn has_partitions_by_spelling(store: &LedgerStore, layout: &FlowLayout) -> Result<bool> {
    // The other nodes of a part have their ledgers on other hosts.
    if layout.is_part {
        return Ok(false);
    }

    let census = StoredCensus::new(store);
    for node in &layout.nodes {
        if census.partition_rule(node)? == PartitionRule::Spelling {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Does what follows the switch to `layout`, and deletes what it does not need. Repeating it is harmless.
fn complete_change(store: &LedgerStore, layout: &FlowLayout, letters: &DeadLetters) -> Result<()> {
    for (former, id) in &layout.renamed {
        letters.rename_node(former, id)?;
    }
    letters.absorb(&staged_letters(store, layout))?;
    store.remove_other_ledgers(layout.ledgers())
}

/// Returns the folder in which the dead letters of the change to `layout` wait for its switch.
fn staged_letters(store: &LedgerStore, layout: &FlowLayout) -> PathBuf {
    store.folder().join(format!("letters-{}", layout.generation))
}

/// Returns what each replica of `member` starts with in a new ledger, from the `states` of those of `earlier`.
pub(super) fn converted_states(
    step: &NodeStep<'_>,
    (earlier, member): (&NodeLayout, &FlowMember),
    mut states: Vec<SavedState>,
    has_ended: bool,
) -> Result<Vec<SavedState>> {
    let is_reset = matches!(step.fit, StateFit::Reset(_));
    for state in &mut states {
        state.end = None;
        if is_reset {
            state.entries.retain(|name, _| is_runtime_entry(name) && *name != SHAPE_KEY);
        } else if has_ended {
            // A node that has ended has emitted all that it held.
            state.entries.retain(|name, _| !earlier.shape.has_entry(name));
        }
        renumber_inputs(&mut state.entries, &earlier.inputs, &step.next.inputs)?;
    }

    if earlier.replicas != member.replicas
        || earlier.partition_by != step.next.partition_by
        || step.changes_rule
    {
        return redistribute(states, earlier, member);
    }
    Ok(states)
}

struct Migration<'a> {
    transition: &'a Transition<'a>,
    census: &'a StoredCensus<'a>,
}

impl Migration<'_> {
    fn write(&self, next: &mut FlowLayout, change: &mut FlowChange, now: Timestamp) -> Result<()> {
        let Transition { plan, steps, .. } = self.transition;
        let old = self.transition.old.layout;
        next.generation = self.transition.next_generation();
        if next.links_hash() != old.links_hash() {
            next.earlier_links = Some(old.links_hash());
        }

        next.renamed.clear();
        for (step, member) in steps.iter().zip(&plan.members) {
            let Some(earlier) = step.earlier else { continue };
            if earlier.id != member.id {
                next.renamed.push((earlier.id.clone(), member.id.clone()));
            }
            if !step.keeps_ledgers && !step.next.ledgers.is_empty() {
                self.rewrite_ledgers(step, earlier, member)?;
            }
        }
        self.start_new_links(next)?;
        self.set_aside_removed_nodes(next)?;
        self.keep_backlogs(next)?;

        let store = self.census.store;
        let mut letters =
            LetterBatch::new(staged_letters(store, next), &format!("{} {}", store.id(), next.generation));
        Leftovers {
            transition: self.transition,
            census: self.census,
            next,
            change,
            letters: &mut letters,
            now,
        }
        .write_all()?;
        letters.sync()
    }

    /// Lets each new link start after the items that its producer has already emitted.
    fn start_new_links(&self, next: &mut FlowLayout) -> Result<()> {
        for ((link, continued), layout) in self.transition.links.iter().zip(&mut next.links) {
            if continued.is_none() && self.transition.steps[link.from].keeps_ledgers {
                for feed in &mut layout.feeds {
                    feed.start = self.census.ledger(&feed.ledger)?.end_offset(link.output);
                }
            }
        }
        Ok(())
    }

    /// Writes the state that `earlier` has saved to the new ledgers of `member`.
    fn rewrite_ledgers(&self, step: &NodeStep<'_>, earlier: &NodeLayout, member: &FlowMember) -> Result<()> {
        let has_ended = self.census.end_of(earlier)?.is_some();
        let states = converted_states(step, (earlier, member), self.census.states_of(earlier)?, has_ended)?;
        for (name, state) in step.next.ledgers.iter().zip(states) {
            state.write(self.census.store.open_checkpoints(name, 0, "", None)?)?;
        }
        Ok(())
    }

    /// Copies the state of each removed node to a ledger without its items, which may be many.
    fn set_aside_removed_nodes(&self, next: &mut FlowLayout) -> Result<()> {
        next.removed = self.transition.set_aside_nodes().1.into_iter().cloned().collect();

        for node in self.transition.removed_nodes() {
            let states = self.census.states_of(node)?;
            if !is_worth_keeping(node, &states) {
                continue;
            }

            let mut ledgers = Vec::new();
            for (replica, state) in states.into_iter().enumerate() {
                let name: Text = format!("\0removed/{}/{replica}@{}", node.id, next.generation).into();
                SavedState { end: None, ..state }
                    .write(self.census.store.open_checkpoints(&name, 0, "", None)?)?;
                ledgers.push(name);
            }
            next.removed.push(NodeLayout { ledgers, ..node.clone() });
        }
        Ok(())
    }

    /// Keeps the backlogs of earlier changes that continue and still have items.
    fn keep_backlogs(&self, next: &mut FlowLayout) -> Result<()> {
        let old = &self.transition.old;
        next.backlogs.clear();
        for backlog in old.layout.backlogs.iter().filter(|backlog| self.transition.keeps_backlog(backlog)) {
            let Some((consumer, index)) = old.node(&backlog.to).zip(self.transition.successor(&backlog.to))
            else {
                continue;
            };
            if self.census.waiting_in(backlog, consumer)? > 0 {
                let mut backlog = backlog.clone();
                backlog.to = self.transition.steps[index].next.id.clone();
                next.backlogs.push(backlog);
            }
        }
        Ok(())
    }
}
