//! Joins the items that arrive at several inputs of a node into the inputs of one call.
//!
//! ```text
//! item ──> size ───> x ─┐
//!   └────> sort ───> y ─┴─> call        origin: items derived from the same item, whichever path is slower
//!
//! a 1 ─────────────────> x ─┐
//! b   1 2 3 ───────────> y ─┴─> call    latest: each item with the newest items of the other inputs
//! ```

use std::collections::VecDeque;

use kailash_core::{Value, exec::Join, node::Item};

/// The maximum number of incomplete joins, and their approximate maximum size.
const MAX_PENDING_ITEMS: usize = 8192;
const MAX_PENDING_BYTES: usize = 64 << 20;

/// Joins the items of several inputs.
pub(super) struct InputJoiner {
    /// The linked inputs.
    ports: Vec<usize>,
    join: Join,
    /// The incomplete joins, oldest first. With [`Join::Latest`], one entry that holds the newest items.
    pending: VecDeque<PendingJoin>,
    bytes: usize,
}

struct PendingJoin {
    origin: Option<u64>,
    values: Vec<Option<Value>>,
    bytes: usize,
}

impl InputJoiner {
    pub(super) fn new(ports: &[usize], join: Join) -> Self {
        Self { ports: ports.to_vec(), join, pending: VecDeque::new(), bytes: 0 }
    }

    /// Adds an item that arrived at input `port`. Returns the values of all inputs if the join is complete, and the
    /// number of unmatched items that were dropped.
    pub(super) fn add(&mut self, port: usize, item: &Item) -> (Option<Vec<(usize, Value)>>, u64) {
        let origin = item.origin.map(|origin| origin.id).filter(|_| self.join == Join::Origin);
        let existing = self.pending.iter().position(|other| other.origin == origin);
        let index = existing.unwrap_or_else(|| {
            self.pending.push_back(PendingJoin { origin, values: vec![None; self.ports.len()], bytes: 0 });
            self.pending.len() - 1
        });
        let pending = &mut self.pending[index];
        let bytes = estimate_bytes(&item.value);
        let mut dropped = 0;
        for (input, value) in self.ports.iter().zip(pending.values.iter_mut()) {
            if *input == port {
                let replaced = value.replace(item.value.clone());
                dropped += u64::from(replaced.is_some() && self.join == Join::Origin);
            }
        }
        let complete: Option<Vec<Value>> = pending.values.iter().cloned().collect();
        if self.join == Join::Latest {
            return (self.with_ports(complete), 0);
        }
        pending.bytes += bytes;
        self.bytes += bytes;
        if complete.is_some() {
            self.remove(index);
        }
        while self.pending.len() > MAX_PENDING_ITEMS
            || self.bytes > MAX_PENDING_BYTES && self.pending.len() > 1
        {
            self.remove(0);
            dropped += 1;
        }
        (self.with_ports(complete), dropped)
    }

    fn with_ports(&self, complete: Option<Vec<Value>>) -> Option<Vec<(usize, Value)>> {
        complete.map(|complete| self.ports.iter().copied().zip(complete).collect())
    }

    fn remove(&mut self, index: usize) {
        self.bytes -= self.pending.remove(index).map_or(0, |pending| pending.bytes);
    }

    /// Returns the number of incomplete joins.
    pub(super) fn incomplete(&self) -> u64 {
        if self.join == Join::Latest { 0 } else { self.pending.len() as u64 }
    }
}

/// Estimates the size of a value in bytes, including the data of images and arrays.
pub(super) fn estimate_bytes(value: &Value) -> usize {
    match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(array) => 8 * array.len(),
        Value::List(list) => 16 * list.len() + list.first().map_or(0, estimate_bytes) * list.len(),
        Value::Map(map) => map.iter().map(|(_, value)| 32 + estimate_bytes(value)).sum(),
        _ => 16,
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::Timestamp, node::Origin};

    use super::*;

    fn item(id: u64, value: i64) -> Item {
        Item { origin: Some(Origin { id, at: Timestamp::from_unix_micros(0) }), ..Item::from(value) }
    }

    fn numbers(joined: (Option<Vec<(usize, Value)>>, u64)) -> Option<Vec<(usize, i64)>> {
        Some(joined.0?.into_iter().map(|(port, value)| (port, value.as_i64().unwrap())).collect())
    }

    #[test]
    fn origin_join_matches_items_derived_from_the_same_item() {
        let mut joiner = InputJoiner::new(&[0, 2], Join::Origin);
        assert_eq!(numbers(joiner.add(0, &item(1, 10))), None);
        assert_eq!(numbers(joiner.add(0, &item(2, 20))), None);
        assert_eq!(numbers(joiner.add(2, &item(2, 21))), Some(vec![(0, 20), (2, 21)]));
        assert_eq!(numbers(joiner.add(2, &item(1, 11))), Some(vec![(0, 10), (2, 11)]));
        let dropped: u64 = (3..10_003).map(|id| joiner.add(0, &item(id, 0)).1).sum();
        assert_eq!((dropped, joiner.incomplete()), (10_000 - 8192, 8192));
        let large = |id| Item { value: Value::bytes(vec![0_u8; 20 << 20]), ..item(id, 0) };
        assert_eq!((20_000..20_009).map(|id| joiner.add(0, &large(id)).1).sum::<u64>(), 8192 + 6);
    }

    #[test]
    fn latest_join_combines_each_item_with_the_newest_of_the_other_inputs() {
        let mut joiner = InputJoiner::new(&[0, 1], Join::Latest);
        assert_eq!(numbers(joiner.add(0, &item(1, 10))), None);
        assert_eq!(numbers(joiner.add(0, &item(2, 20))), None);
        assert_eq!(numbers(joiner.add(1, &item(9, 1))), Some(vec![(0, 20), (1, 1)]));
        assert_eq!(numbers(joiner.add(0, &item(3, 30))), Some(vec![(0, 30), (1, 1)]));
    }
}
