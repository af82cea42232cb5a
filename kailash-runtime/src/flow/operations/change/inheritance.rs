//! Gives a part of a placed flow its first ledgers, from those of the deployment that it replaces.
//!
//! ```text
//! the state of each former node            ──> the first checkpoint of the node that continues it
//! the state of each removed node           ──> entries of the first node; see `set_aside`
//! the items that wait for a former node    ──> the backlog of that input, or else dead letters
//! ```
//! The former deployment has stopped, and is only read. Every link of the new one starts empty, so its parts can inherit
//! independently of each other, each on its own host.

use std::{
    cell::RefCell,
    collections::{HashMap, HashSet},
    path::Path,
    rc::Rc,
};

use kailash_core::{Result, Text, exec::Timestamp};

use super::{
    census::Census,
    leftovers::removed_error,
    migration::converted_states,
    transition::{NodeStep, Transition},
    waiting_items::{FeedReader, WaitingItem},
};
use crate::{
    flow::{
        operations::standby::RecordRange,
        part::flow_change::FlowChange,
        storage::{
            dead_letters::{LetterBatch, stage_renamings},
            durable::{BacklogWriter, CheckpointStore, OPEN_BATCH_KEY, RecoveredCheckpoint, SavedState},
            layout::{FlowLayout, LinkLayout, NodeLayout},
            layout_index::LayoutIndex,
            partition_key::PartitionRule,
            set_aside::{SetAsideNode, carrier_of, is_worth_keeping, put_into, take_from},
        },
    },
    plan::FlowPlan,
};

/// Reads the ledgers of the former deployment, wherever they are.
pub(in crate::flow) trait FormerLedgers {
    /// Calls `visit` with each record in `range` of a `ledger` of the part of `node`, and with whether it is the last.
    fn read(
        &self,
        node: &Text,
        ledger: &Text,
        range: RecordRange,
        visit: &mut dyn FnMut(&[u8], bool) -> Result<()>,
    ) -> Result<()>;
}

/// What one part inherits, and where it puts that.
pub(in crate::flow) struct Inheritance<'a> {
    pub(in crate::flow) former_layout: &'a FlowLayout,
    pub(in crate::flow) former_ledgers: &'a dyn FormerLedgers,
    pub(in crate::flow) plan: &'a FlowPlan,
    pub(in crate::flow) layout: &'a FlowLayout,
    /// The nodes of the part.
    pub(in crate::flow) nodes: &'a [Text],
    /// Its empty ledgers.
    pub(in crate::flow) store: &'a dyn CheckpointStore,
    /// The folder in which its dead letters wait until the new deployment counts.
    pub(in crate::flow) staged_letters: &'a Path,
    pub(in crate::flow) now: Timestamp,
}

impl Inheritance<'_> {
    /// Writes the ledgers, and returns what has become of the items that wait for the nodes of the part. Blocks.
    ///
    /// # Errors
    /// As [`Transition::between`]; a former ledger cannot be read; storage errors.
    pub(in crate::flow) fn write(&self) -> Result<FlowChange> {
        let mut census = FormerCensus {
            layout: LayoutIndex::new(self.former_layout),
            ledgers: self.former_ledgers,
            last_records: RefCell::default(),
            set_aside: Vec::new(),
        };
        if self.needs_set_aside(&census.layout) {
            census.fetch_set_aside()?;
        }

        let mut former = self.former_layout.clone();
        former.removed = census.set_aside.iter().map(|removed| removed.node.clone()).collect();
        let transition = Transition::between(&former, self.plan, &census, true)?;
        let mut change = transition.describe_fates();

        let own: HashSet<&Text> = self.nodes.iter().collect();
        let next = LayoutIndex::new(self.layout);
        let mut closed: HashMap<&Text, Vec<&LinkLayout>> = HashMap::new();
        for (link, consumer) in transition.closed_links() {
            closed.entry(&consumer.id).or_default().push(link);
        }

        let mut renamed = Vec::new();
        for (index, step) in transition.steps.iter().enumerate() {
            if !own.contains(&step.next.id) {
                continue;
            }
            self.write_states(&transition, index, &census)?;
            let closed = step.earlier.and_then(|earlier| closed.remove(&earlier.id)).unwrap_or_default();
            change.nodes[index].left_waiting = self.write_backlogs(step, &closed, &next, &census)?;
            if let Some(earlier) = step.earlier.filter(|earlier| earlier.id != step.next.id) {
                renamed.push((earlier.id.clone(), step.next.id.clone()));
            }
        }

        self.write_letters(&transition, (&own, &next), &census, &mut change)?;
        stage_renamings(self.staged_letters, &renamed)?;
        Ok(change)
    }

    /// Returns whether the part carries the states of removed nodes, or has a node that may be one of them.
    fn needs_set_aside(&self, former: &LayoutIndex<'_>) -> bool {
        let carrier = carrier_of(self.layout).map(|node| &node.id);
        self.nodes.iter().any(|id| carrier == Some(id) || former.node(id).is_none())
    }

    fn write_states(
        &self,
        transition: &Transition<'_>,
        index: usize,
        census: &FormerCensus<'_>,
    ) -> Result<()> {
        let step = &transition.steps[index];
        let member = &self.plan.members[index];

        let mut states = Vec::new();
        if let Some(earlier) = step.earlier.filter(|_| member.setup_step.is_none()) {
            states = census.states_of(earlier)?;
            if !step.keeps_ledgers {
                let has_ended = states.iter().any(|state| state.end.is_some());
                states = converted_states(step, (earlier, member), states, has_ended)?;
            }
        }
        if carrier_of(self.layout).is_some_and(|carrier| carrier.id == member.id) {
            if states.is_empty() {
                states.push(SavedState::default());
            }
            put_into(&mut states[0], &census.set_aside_after(transition)?)?;
        }

        let inputs = if member.ports.is_empty() { member.inputs_debug() } else { String::new() };
        for (name, state) in self.layout.nodes[index].ledgers.iter().zip(states) {
            state.write(self.store.open_checkpoints(name, member.outputs.len(), &inputs, None)?)?;
        }
        Ok(())
    }

    /// Writes the backlogs that the node of `step` has in `next`. Returns how many of their items come from its `closed`
    /// links.
    fn write_backlogs(
        &self,
        step: &NodeStep<'_>,
        closed: &[&LinkLayout],
        next: &LayoutIndex<'_>,
        census: &FormerCensus<'_>,
    ) -> Result<u64> {
        let mut of_closed_links = 0;
        for backlog in backlogs_of(next, &step.next.id) {
            let mut writer = BacklogWriter::new(self.store, &backlog.feeds[0].ledger)?;
            if let Some(consumer) = step.earlier.filter(|_| !step.is_returning) {
                let mut links = census.layout.inputs_of(&consumer.id).to_vec();
                links.retain(|link| step.input_for(link) == Some(&backlog.input));
                // The former backlogs are first, because their items are older.
                links.sort_by_key(|link| link.from.is_some());

                for link in links {
                    let count =
                        census.for_each_waiting(link, consumer, |waiting| writer.push(waiting.with_key()))?;
                    if count > 0 && closed.contains(&link) {
                        of_closed_links += count;
                    }
                }
            }
            writer.finish()?;
        }
        Ok(of_closed_links)
    }

    /// Makes dead letters of the items that have no backlog. The part of the first node does that for removed nodes.
    fn write_letters(
        &self,
        transition: &Transition<'_>,
        (own, next): (&HashSet<&Text>, &LayoutIndex<'_>),
        census: &FormerCensus<'_>,
        change: &mut FlowChange,
    ) -> Result<()> {
        let identity = self.staged_letters.display().to_string();
        let mut letters = LetterBatch::new(self.staged_letters.to_owned(), &identity);
        let error = removed_error();

        let former = self.former_layout;
        for link in former.backlogs.iter().chain(&former.links) {
            let Some(consumer) = census.layout.node(&link.to) else { continue };
            let successor = transition.successor(&consumer.id).map(|index| &self.layout.nodes[index].id);
            let keeper = successor.or(self.layout.nodes.first().map(|node| &node.id));
            if keeper.is_none_or(|id| !own.contains(id)) || has_backlog(transition, next, link) {
                continue;
            }

            let owner = successor.unwrap_or(&consumer.id);
            let add =
                |waiting: WaitingItem| letters.add((owner, &link.input), &waiting.item, &error, self.now);
            let count = census.for_each_waiting(link, consumer, add)?;
            if count > 0
                && let Some(node) = change.nodes.iter_mut().find(|node| node.node == *owner)
            {
                node.dead_letters += count;
            }
        }
        letters.sync()
    }
}

fn backlogs_of<'l>(layout: &LayoutIndex<'l>, id: &str) -> impl Iterator<Item = &'l LinkLayout> {
    // They follow the links, of which a node may have thousands.
    let inputs = layout.inputs_of(id);
    inputs[inputs.partition_point(|input| input.from.is_some())..].iter().copied()
}

/// Returns whether a backlog of `next` takes the items of a former `link`.
fn has_backlog(transition: &Transition<'_>, next: &LayoutIndex<'_>, link: &LinkLayout) -> bool {
    let Some(index) = transition.successor(&link.to) else { return false };
    let step = &transition.steps[index];
    backlogs_of(next, &step.next.id).any(|backlog| step.input_for(link) == Some(&backlog.input))
}

/// The census of the former deployment. It fetches what it is asked for.
struct FormerCensus<'a> {
    layout: LayoutIndex<'a>,
    ledgers: &'a dyn FormerLedgers,
    /// The last record of each ledger, which has its offsets and its end.
    last_records: RefCell<HashMap<Text, Rc<RecoveredCheckpoint>>>,
    /// The nodes that earlier changes have removed.
    set_aside: Vec<SetAsideNode>,
}

impl FormerCensus<'_> {
    fn fetch_set_aside(&mut self) -> Result<()> {
        let Some(carrier) = carrier_of(self.layout.layout) else { return Ok(()) };
        let mut state = self.fetch(carrier, &carrier.ledgers[0], RecordRange::State)?.into_saved_state()?;

        self.set_aside = take_from(&mut state)?;
        // An earlier release passes these entries on unread, also while it adds a node with such an id.
        self.set_aside.retain(|removed| self.layout.node(&removed.node.id).is_none());
        Ok(())
    }

    fn find_set_aside(&self, node: &NodeLayout) -> Option<&SetAsideNode> {
        self.set_aside.iter().find(|removed| removed.node.id == node.id)
    }

    /// Returns the nodes that are set aside once `transition` has been made.
    fn set_aside_after(&self, transition: &Transition<'_>) -> Result<Vec<SetAsideNode>> {
        let (_, staying) = transition.set_aside_nodes();
        let mut nodes = Vec::new();
        for node in staying.into_iter().chain(transition.removed_nodes()) {
            let states = self.states_of(node)?;
            if is_worth_keeping(node, &states) {
                nodes.push(SetAsideNode { node: node.clone(), states });
            }
        }
        Ok(nodes)
    }

    fn fetch(&self, node: &NodeLayout, ledger: &Text, range: RecordRange) -> Result<RecoveredCheckpoint> {
        let mut checkpoint = RecoveredCheckpoint::default();
        self.ledgers
            .read(&node.id, ledger, range, &mut |record, is_last| checkpoint.receive(record, is_last))?;
        Ok(checkpoint)
    }

    fn last_record(&self, node: &NodeLayout, ledger: &Text) -> Result<Rc<RecoveredCheckpoint>> {
        if let Some(known) = self.last_records.borrow().get(ledger) {
            return Ok(Rc::clone(known));
        }

        let fetched = Rc::new(self.fetch(node, ledger, RecordRange::Last)?);
        self.last_records.borrow_mut().insert(ledger.clone(), Rc::clone(&fetched));
        Ok(fetched)
    }

    fn partition_rule(&self, node: &NodeLayout) -> Result<PartitionRule> {
        if let Some(removed) = self.find_set_aside(node).filter(|_| node.partition_by.is_some()) {
            return Ok(PartitionRule::of_replicas(removed.states.iter().map(|state| state.partition_rule)));
        }

        let mut stored = Vec::new();
        for ledger in node.ledgers.iter().filter(|_| node.partition_by.is_some()) {
            stored.push(self.last_record(node, ledger)?.partition_rule);
        }
        Ok(PartitionRule::of_replicas(stored))
    }

    fn states_of(&self, node: &NodeLayout) -> Result<Vec<SavedState>> {
        if let Some(removed) = self.find_set_aside(node) {
            return Ok(removed.states.clone());
        }

        let mut states = Vec::new();
        for ledger in &node.ledgers {
            let mut state = self.fetch(node, ledger, RecordRange::State)?.into_saved_state()?;
            // These entries belong to the former deployment: its carrier may be another, and its links count from elsewhere.
            take_from(&mut state)?;
            state.entries.remove(OPEN_BATCH_KEY);
            states.push(state);
        }
        Ok(states)
    }

    /// Calls `visit` with each item of `link` that `consumer` has not taken, as it would get it. Returns their number.
    fn for_each_waiting(
        &self,
        link: &LinkLayout,
        consumer: &NodeLayout,
        mut visit: impl FnMut(WaitingItem) -> Result<()>,
    ) -> Result<u64> {
        // A backlog belongs to the part of its consumer.
        let holder = link.from.as_ref().map_or(&consumer.id, |(producer, _)| producer);
        let mut count = 0;
        let mut visit_part = |waiting: WaitingItem| {
            let Some(part) = waiting.part_at(link.path.as_deref()) else { return Ok(()) };
            count += 1;
            visit(part)
        };

        let rule = self.partition_rule(consumer)?;
        for feed in &link.feeds {
            let mut offsets = Vec::new();
            for ledger in &consumer.ledgers {
                offsets.push(self.last_record(consumer, ledger)?.offset(&feed.id).unwrap_or(feed.start));
            }

            let mut reader = FeedReader::new(&self.layout, (link, feed), (consumer, rule), &offsets);
            let range = RecordRange::From(reader.first_record);
            self.ledgers
                .read(holder, &feed.ledger, range, &mut |record, _| reader.read(record, &mut visit_part))?;
        }
        Ok(count)
    }
}

impl Census for FormerCensus<'_> {
    fn holds_state(&self, node: &NodeLayout) -> Result<bool> {
        let states = self.states_of(node)?;
        Ok(states.iter().flat_map(|state| state.entries.keys()).any(|entry| node.shape.has_entry(entry)))
    }

    fn end_of(&self, node: &NodeLayout) -> Result<Option<Text>> {
        for ledger in node.ledgers.iter().filter(|_| self.find_set_aside(node).is_none()) {
            if let Some(inputs_hash) = self.last_record(node, ledger)?.end() {
                return Ok(Some(inputs_hash.clone()));
            }
        }
        Ok(None)
    }

    fn waiting(&self, layout: &LayoutIndex<'_>, node: &NodeLayout) -> Result<u64> {
        layout.inputs_of(&node.id).iter().map(|link| self.for_each_waiting(link, node, |_| Ok(()))).sum()
    }

    fn states_by_spelling(&self, node: &NodeLayout) -> Result<Option<Vec<SavedState>>> {
        match self.partition_rule(node)? {
            PartitionRule::Matching => Ok(None),
            PartitionRule::Spelling => self.states_of(node).map(Some),
        }
    }
}
