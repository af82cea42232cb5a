//! What a change must know about the stored version: which nodes hold state, which have ended, and what waits.

use std::{cell::RefCell, collections::HashMap, rc::Rc};

use kailash_core::{Result, Text, node::is_runtime_entry};

use crate::flow::{
    nodes::{health::NodeHealth, stats::NodeStats},
    operations::runtime::FlowRuntime,
    storage::{
        dead_letters::DeadLetters,
        durable::{ClosedLedger, LedgerOffset, LedgerStore, SavedState},
        layout::{LinkFeed, LinkLayout, NodeLayout},
        layout_index::LayoutIndex,
        partition_key::PartitionRule,
    },
};

pub(super) trait Census {
    /// Returns whether `node` holds state that comes from items.
    fn holds_state(&self, node: &NodeLayout) -> Result<bool>;

    /// Returns the hash of the inputs with which `node` has ended, if it has ended.
    fn end_of(&self, node: &NodeLayout) -> Result<Option<Text>>;

    /// Returns the number of items that wait for `node`.
    fn waiting(&self, layout: &LayoutIndex<'_>, node: &NodeLayout) -> Result<u64>;

    /// Returns the states of the replicas of `node`, if they follow [`PartitionRule::Spelling`] and this start may change
    /// that.
    fn states_by_spelling(&self, node: &NodeLayout) -> Result<Option<Vec<SavedState>>>;

    /// Returns whether dead letters were sent to `node` again, and this start may give it new links for them.
    fn has_resent_letters(&self, _node: &NodeLayout) -> Result<bool> {
        Ok(false)
    }
}

/// The census of a flow that runs, from its statistics. A node without any is taken to hold state.
#[derive(Default)]
pub(super) struct LiveCensus<'n>(HashMap<&'n Text, &'n (NodeStats, NodeHealth)>);

impl<'n> LiveCensus<'n> {
    pub(super) fn new(nodes: &'n [(NodeStats, NodeHealth)]) -> Self {
        Self(nodes.iter().map(|node| (&node.0.node, node)).collect())
    }

    fn find(&self, node: &NodeLayout) -> Option<&(NodeStats, NodeHealth)> {
        self.0.get(&node.id).copied()
    }
}

impl Census for LiveCensus<'_> {
    fn holds_state(&self, node: &NodeLayout) -> Result<bool> {
        Ok(self.find(node).is_none_or(|(_, health)| health.holds_state))
    }

    /// Statistics do not tell a node that has ended from one that was stopped.
    fn end_of(&self, _: &NodeLayout) -> Result<Option<Text>> {
        Ok(None)
    }

    fn waiting(&self, _: &LayoutIndex<'_>, node: &NodeLayout) -> Result<u64> {
        Ok(self.find(node).map_or(0, |(stats, _)| stats.waiting as u64))
    }

    fn states_by_spelling(&self, _: &NodeLayout) -> Result<Option<Vec<SavedState>>> {
        Ok(None)
    }
}

/// The census of a stopped flow, from its ledgers. It opens each one when it is first needed.
pub(super) struct StoredCensus<'s> {
    pub(super) store: &'s LedgerStore,
    opened: RefCell<HashMap<Text, Rc<ClosedLedger>>>,
    /// Whether only a change of the document may give the flow new links.
    keeps_links: bool,
}

impl<'s> StoredCensus<'s> {
    /// Creates a census by which no partition rule changes. A drain thus leaves waiting items to the new rule.
    pub(super) fn new(store: &'s LedgerStore) -> Self {
        Self { store, opened: RefCell::default(), keeps_links: true }
    }

    /// Creates the census for a start by `runtime`. Another partition rule needs new links, as does a node that has ended
    /// and gets dead letters. But a drain must read the stored links, and a standalone part shares them with other hosts.
    pub(super) fn for_start(store: &'s LedgerStore, runtime: &FlowRuntime) -> Self {
        Self { keeps_links: runtime.is_draining() || runtime.is_standalone(), ..Self::new(store) }
    }

    pub(super) fn partition_rule(&self, node: &NodeLayout) -> Result<PartitionRule> {
        let mut stored = Vec::new();
        for name in node.ledgers.iter().filter(|_| node.partition_by.is_some()) {
            stored.push(self.ledger(name)?.partition_rule);
        }
        Ok(PartitionRule::of_replicas(stored))
    }

    pub(super) fn states_of(&self, node: &NodeLayout) -> Result<Vec<SavedState>> {
        node.ledgers.iter().map(|name| self.ledger(name)?.read_state()).collect()
    }

    pub(super) fn ledger(&self, name: &Text) -> Result<Rc<ClosedLedger>> {
        if let Some(ledger) = self.opened.borrow().get(name) {
            return Ok(Rc::clone(ledger));
        }

        let ledger = Rc::new(self.store.read_ledger(name)?);
        self.opened.borrow_mut().insert(name.clone(), Rc::clone(&ledger));
        Ok(ledger)
    }

    /// Like [`Census::holds_state`], and also for a type that declares no state, unless it is a source or a plain sink.
    pub(super) fn may_hold_items(&self, node: &NodeLayout) -> Result<bool> {
        if node.shape.is_declared() {
            return self.holds_state(node);
        }
        if node.inputs.is_empty() || node.inputs.len() == 1 && !node.has_consumers {
            return Ok(false);
        }

        for name in &node.ledgers {
            if self.ledger(name)?.read_state()?.entries.keys().any(|entry| !is_runtime_entry(entry)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the offset of each replica of `consumer` in `feed`.
    pub(super) fn offsets(&self, feed: &LinkFeed, consumer: &NodeLayout) -> Result<Vec<LedgerOffset>> {
        let producer = self.ledger(&feed.ledger)?;
        let mut offsets = Vec::new();
        for name in &consumer.ledgers {
            offsets.push(producer.valid_offset(self.ledger(name)?.offset(&feed.id).unwrap_or(feed.start)));
        }
        Ok(offsets)
    }

    /// Returns the number of items in `link` that the slowest replica of `consumer` has not passed.
    pub(super) fn waiting_in(&self, link: &LinkLayout, consumer: &NodeLayout) -> Result<u64> {
        let mut waiting = 0;
        for feed in &link.feeds {
            let producer = self.ledger(&feed.ledger)?;
            let counts =
                self.offsets(feed, consumer)?.into_iter().map(|at| producer.count_after(link.output, at));
            waiting += counts.max().unwrap_or(0);
        }
        Ok(waiting)
    }
}

impl Census for StoredCensus<'_> {
    fn holds_state(&self, node: &NodeLayout) -> Result<bool> {
        for name in &node.ledgers {
            if self.ledger(name)?.read_state()?.entries.keys().any(|entry| node.shape.has_entry(entry)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn end_of(&self, node: &NodeLayout) -> Result<Option<Text>> {
        for name in &node.ledgers {
            if let Some(inputs_hash) = self.ledger(name)?.end() {
                return Ok(Some(inputs_hash.clone()));
            }
        }
        Ok(None)
    }

    fn waiting(&self, layout: &LayoutIndex<'_>, node: &NodeLayout) -> Result<u64> {
        layout.inputs_of(&node.id).iter().map(|link| self.waiting_in(link, node)).sum()
    }

    fn states_by_spelling(&self, node: &NodeLayout) -> Result<Option<Vec<SavedState>>> {
        if self.keeps_links || self.partition_rule(node)? == PartitionRule::Matching {
            return Ok(None);
        }
        self.states_of(node).map(Some)
    }

    fn has_resent_letters(&self, node: &NodeLayout) -> Result<bool> {
        Ok(!self.keeps_links && DeadLetters::in_folder(self.store.root()).has_resent(&node.id)?)
    }
}
