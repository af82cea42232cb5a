//! Joins the items that arrive at several inputs of a node into the inputs of one call.
//!
//! ```text
//! item ──> size ───> x ─┐
//!   └────> sort ───> y ─┴─> call        origin: items derived from the same item, whichever path is slower
//!
//! a 1 ─────────────────> x ─┐
//! b   1 2 3 ───────────> y ─┴─> call    latest: each item with the newest items of the other inputs
//! ```

use std::collections::{BTreeMap, HashMap};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    exec::Join,
    node::{Item, StageState},
};

use super::node_task::NodeTask;
use crate::flow::storage::{
    codec::{self, estimate_bytes},
    durable::CheckpointWriter,
};

/// The maximum number of incomplete joins, and their approximate maximum size.
const MAX_PENDING_ITEMS: usize = 8192;
const MAX_PENDING_BYTES: usize = 64 << 20;
/// The prefix of the state keys. The sequence number of an incomplete join follows it.
const STATE_KEY_PREFIX: &str = "joining/";

/// The values of a node's linked inputs.
pub(in crate::flow) type JoinedValues = Vec<(usize, Value)>;

/// Joins the items of several inputs.
#[derive(Default)]
pub(in crate::flow) struct InputJoiner {
    /// The number of linked inputs.
    ports: usize,
    join: Join,
    max_pending: usize,
    /// The incomplete joins by sequence number. With [`Join::Latest`], one entry that holds the newest items.
    pending: BTreeMap<u64, PendingJoin>,
    by_origin: HashMap<Option<u64>, u64>,
    bytes: usize,
    /// `None` for a node without checkpoints.
    state: Option<StageState>,
}

/// The origin of an incomplete join, and the values that it has.
type PendingJoin = (Option<u64>, JoinedValues);

/// What an item has changed in a joiner.
#[derive(Default)]
struct JoinStep {
    complete: Option<JoinedValues>,
    /// The number of items that will never be matched.
    unmatched: u64,
    /// The oldest joins, if the others have left no memory for them.
    evicted: Vec<JoinedValues>,
}

fn size(values: &JoinedValues) -> usize {
    values.iter().map(|(_, value)| estimate_bytes(value)).sum()
}

impl InputJoiner {
    fn restore(ports: usize, join: Join, max_pending: usize, state: Option<StageState>) -> Result<Self> {
        let mut joiner = Self { ports, join, max_pending, ..Self::default() };
        for (key, value) in state.iter().flat_map(StageState::iter) {
            let sequence = key.strip_prefix(STATE_KEY_PREFIX).and_then(|sequence| sequence.parse().ok());
            if let Some((sequence, bytes)) = sequence.zip(value.as_bytes()) {
                joiner.insert(sequence, codec::decode(&mut &bytes[..])?);
            }
        }
        Ok(Self { state, ..joiner })
    }

    /// Adds an item that arrived at input `port`.
    fn add(&mut self, port: usize, item: &Item) -> Result<JoinStep> {
        let mut step = JoinStep::default();
        let origin = item.origin.map(|origin| origin.id).filter(|_| self.join == Join::Origin);
        let next = self.pending.last_key_value().map_or(0, |(last, _)| last + 1);
        let sequence = self.by_origin.get(&origin).copied().unwrap_or(next);
        let mut values = self.remove(sequence);
        match values.binary_search_by_key(&port, |(port, _)| *port) {
            Ok(index) => {
                values[index].1 = item.value.clone();
                step.unmatched += u64::from(self.join == Join::Origin);
            }
            Err(index) => values.insert(index, (port, item.value.clone())),
        }
        step.complete = (values.len() == self.ports).then(|| values.clone());
        if step.complete.is_none() || self.join == Join::Latest {
            let pending = (origin, values);
            if let Some(state) = &mut self.state {
                let mut bytes = Vec::new();
                codec::encode(&mut bytes, &pending)?;
                state.set(format!("{STATE_KEY_PREFIX}{sequence}"), Value::bytes(bytes));
            }
            self.insert(sequence, pending);
        }
        while let Some(oldest) = self.pending.keys().next().copied().filter(|_| self.pending.len() > 1) {
            if self.pending.len() > self.max_pending {
                self.remove(oldest);
                step.unmatched += 1;
            } else if self.bytes > MAX_PENDING_BYTES {
                step.evicted.push(self.remove(oldest));
            } else {
                break;
            }
        }
        Ok(step)
    }

    fn insert(&mut self, sequence: u64, pending: PendingJoin) {
        self.bytes += size(&pending.1);
        self.by_origin.insert(pending.0, sequence);
        self.pending.insert(sequence, pending);
    }

    fn remove(&mut self, sequence: u64) -> JoinedValues {
        let Some((origin, values)) = self.pending.remove(&sequence) else { return Vec::new() };
        self.by_origin.remove(&origin);
        self.bytes -= size(&values);
        if let Some(state) = &mut self.state {
            state.remove(&format!("{STATE_KEY_PREFIX}{sequence}"));
        }
        values
    }
}

impl NodeTask {
    /// Returns the joiner of a node with several linked inputs.
    pub(super) fn open_joiner(&mut self) -> Result<Option<InputJoiner>> {
        if self.plan.ports.len() < 2 {
            return Ok(None);
        }
        // One branch can be ahead of another by all that the durable links hold.
        let lead = if self.inbox.has_durable_links() { self.flow.plan.durable_capacity } else { 0 };
        let state = self.checkpoints.as_mut().map(CheckpointWriter::state).transpose()?;
        InputJoiner::restore(self.plan.ports.len(), self.plan.flow.join, MAX_PENDING_ITEMS + lead, state)
            .map(Some)
    }

    /// Adds an item at input `port` to `joiner`, and returns the values of all inputs if that completes a join.
    pub(in crate::flow) async fn join(
        &mut self,
        joiner: Option<&mut InputJoiner>,
        port: usize,
        item: &Item,
    ) -> Result<Option<JoinedValues>> {
        let Some(joiner) = joiner else { return Ok(None) };
        let JoinStep { complete, unmatched, evicted } = joiner.add(port, item)?;
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.record_changes(joiner.state.as_mut());
        }
        self.errors.counters.record_dropped(unmatched);
        for values in evicted {
            if !self.inbox.has_durable_links() {
                self.errors.counters.record_dropped(1);
                continue;
            }
            let message = format!("the items that wait to be joined exceed {} MiB", MAX_PENDING_BYTES >> 20);
            let error = Error::new(ErrorKind::Limit, "flow.inputs", message).with_retry(Retry::Never);
            let error = error.with_hint("chain the nodes with `into` instead of joining their outputs");
            self.outbox.fail(Item::default(), Some(&values), error).await?;
        }
        Ok(complete)
    }

    /// Counts the incomplete joins of a node that ends as dropped, unless it resumes with them.
    pub(super) fn close_joiner(&self, joiner: Option<InputJoiner>) {
        let joiner = joiner.filter(|joiner| joiner.join == Join::Origin && !self.is_pausing());
        self.errors.counters.record_dropped(joiner.map_or(0, |joiner| joiner.pending.len() as u64));
    }
}

/// Gives the values of the incomplete joins in `state` the index that their input has now, and drops those of inputs
/// that have lost their link.
///
/// # Errors
/// A corrupt entry.
pub(in crate::flow) fn renumber_inputs(
    state: &mut HashMap<Text, Value>,
    before: &[(usize, Text)],
    after: &[(usize, Text)],
) -> Result<()> {
    if after.len() < 2 {
        state.retain(|name, _| before.len() < 2 || !name.starts_with(STATE_KEY_PREFIX));
        return Ok(());
    }

    let renumbered = |(port, value): (usize, Value)| {
        let (_, name) = before.iter().find(|(index, _)| *index == port)?;
        let (index, _) = after.iter().find(|(_, other)| other == name)?;
        Some((*index, value))
    };
    for (_, entry) in state.iter_mut().filter(|(name, _)| name.starts_with(STATE_KEY_PREFIX)) {
        let Some(bytes) = entry.as_bytes() else { continue };
        let (origin, values): PendingJoin = codec::decode(&mut &bytes[..])?;
        let mut values: JoinedValues = values.into_iter().filter_map(renumbered).collect();
        values.sort_by_key(|(port, _)| *port);

        let mut bytes = Vec::new();
        codec::encode(&mut bytes, &(origin, values))?;
        *entry = Value::bytes(bytes);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::Timestamp, node::Origin};

    use super::*;

    fn item(id: u64, value: i64) -> Item {
        Item { origin: Some(Origin { id, at: Timestamp::from_unix_micros(0) }), ..Item::from(value) }
    }

    fn joiner(join: Join, state: Option<StageState>) -> InputJoiner {
        InputJoiner::restore(2, join, MAX_PENDING_ITEMS, state).unwrap()
    }

    fn add(joiner: &mut InputJoiner, port: usize, item: &Item) -> Option<Vec<(usize, i64)>> {
        let complete = joiner.add(port, item).unwrap().complete?;
        Some(complete.into_iter().map(|(port, value)| (port, value.as_i64().unwrap())).collect())
    }

    #[test]
    fn origin_join_matches_items_derived_from_the_same_item() {
        let mut joiner = joiner(Join::Origin, None);
        assert_eq!(add(&mut joiner, 0, &item(1, 10)), None);
        assert_eq!(add(&mut joiner, 0, &item(2, 20)), None);
        assert_eq!(add(&mut joiner, 2, &item(2, 21)), Some(vec![(0, 20), (2, 21)]));
        assert_eq!(add(&mut joiner, 2, &item(1, 11)), Some(vec![(0, 10), (2, 11)]));
        let unmatched: u64 = (3..10_003).map(|id| joiner.add(0, &item(id, 0)).unwrap().unmatched).sum();
        assert_eq!((unmatched, joiner.pending.len()), (10_000 - 8192, 8192));
        for id in 20_000..20_009 {
            joiner.add(0, &Item { value: Value::bytes(vec![0_u8; 20 << 20]), ..item(id, 0) }).unwrap();
        }
        assert_eq!(joiner.pending.len(), 3);
    }

    #[test]
    fn latest_join_combines_each_item_with_the_newest_of_the_other_inputs() {
        let mut joiner = joiner(Join::Latest, None);
        assert_eq!(add(&mut joiner, 0, &item(1, 10)), None);
        assert_eq!(add(&mut joiner, 0, &item(2, 20)), None);
        assert_eq!(add(&mut joiner, 1, &item(9, 1)), Some(vec![(0, 20), (1, 1)]));
        assert_eq!(add(&mut joiner, 0, &item(3, 30)), Some(vec![(0, 30), (1, 1)]));
    }

    #[test]
    fn incomplete_joins_continue_from_the_state() {
        let mut first = joiner(Join::Origin, Some(StageState::default()));
        assert_eq!(add(&mut first, 1, &item(7, 71)), None);
        let mut second = joiner(Join::Origin, first.state);
        assert_eq!(add(&mut second, 0, &item(7, 70)), Some(vec![(0, 70), (1, 71)]));
        assert!(second.state.unwrap().is_empty());
    }
}
