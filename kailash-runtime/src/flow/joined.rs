//! Items that arrive at several inputs of a node, put together for its calls.
//!
//! ```text
//! item ──> size ───> x ─┐
//!   └────> sort ───> y ─┴─> call        origin: what came of the same item, whichever way is longer
//!
//! a 1 ─────────────────> x ─┐
//! b   1 2 3 ───────────> y ─┴─> call    latest: each item with the newest ones of the other inputs
//! ```

use std::collections::VecDeque;

use kailash_core::{Value, exec::Join, node::Item};

/// How many items may wait for what belongs to them, and about how many bytes.
const WAITING: usize = 8192;
const BYTES: usize = 64 << 20;

/// Puts items together.
pub(super) struct Joined {
    /// The inputs that links lead to.
    ports: Vec<usize>,
    join: Join,
    /// The items that lack something, the oldest first; with [`Join::Latest`] one, of the newest items.
    waiting: VecDeque<Waiting>,
    bytes: usize,
}

struct Waiting {
    origin: Option<u64>,
    values: Vec<Option<Value>>,
    bytes: usize,
}

impl Joined {
    pub(super) fn new(ports: &[usize], join: Join) -> Self {
        Self { ports: ports.to_vec(), join, waiting: VecDeque::new(), bytes: 0 }
    }

    /// Takes an item that arrived at input `port`. Gives the values of all inputs if none is lacking, and how many items were given up
    /// because nothing came for them.
    pub(super) fn add(&mut self, port: usize, item: &Item) -> (Option<Vec<(usize, Value)>>, u64) {
        let origin = item.origin.map(|origin| origin.id).filter(|_| self.join == Join::Origin);
        let known = self.waiting.iter().position(|other| other.origin == origin);
        let at = known.unwrap_or_else(|| {
            self.waiting.push_back(Waiting { origin, values: vec![None; self.ports.len()], bytes: 0 });
            self.waiting.len() - 1
        });
        let (waiting, bytes) = (&mut self.waiting[at], weight(&item.value));
        let mut given_up = 0;
        for (known, value) in self.ports.iter().zip(waiting.values.iter_mut()) {
            if *known == port {
                let before = value.replace(item.value.clone());
                given_up += u64::from(before.is_some() && self.join == Join::Origin);
            }
        }
        let all: Option<Vec<Value>> = waiting.values.iter().cloned().collect();
        if self.join == Join::Latest {
            return (self.called(all), 0);
        }
        waiting.bytes += bytes;
        self.bytes += bytes;
        if all.is_some() {
            self.drop_at(at);
        }
        while self.waiting.len() > WAITING || self.bytes > BYTES && self.waiting.len() > 1 {
            self.drop_at(0);
            given_up += 1;
        }
        (self.called(all), given_up)
    }

    fn called(&self, all: Option<Vec<Value>>) -> Option<Vec<(usize, Value)>> {
        all.map(|all| self.ports.iter().copied().zip(all).collect())
    }

    fn drop_at(&mut self, at: usize) {
        self.bytes -= self.waiting.remove(at).map_or(0, |waiting| waiting.bytes);
    }

    /// How many items still lack something.
    pub(super) fn left(&self) -> u64 {
        if self.join == Join::Latest { 0 } else { self.waiting.len() as u64 }
    }
}

/// About how many bytes a value holds: what pictures and series are made of is counted.
pub(super) fn weight(value: &Value) -> usize {
    match value {
        Value::Str(text) => text.len(),
        Value::Bytes(bytes) => bytes.len(),
        Value::Array(array) => 8 * array.len(),
        Value::List(list) => 16 * list.len() + list.first().map_or(0, weight) * list.len(),
        Value::Map(map) => map.iter().map(|(_, value)| 32 + weight(value)).sum(),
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

    fn numbers(given: (Option<Vec<(usize, Value)>>, u64)) -> Option<Vec<(usize, i64)>> {
        Some(given.0?.into_iter().map(|(port, value)| (port, value.as_i64().unwrap())).collect())
    }

    #[test]
    fn what_came_of_the_same_item_belongs_together() {
        let mut joined = Joined::new(&[0, 2], Join::Origin);
        assert_eq!(numbers(joined.add(0, &item(1, 10))), None);
        assert_eq!(numbers(joined.add(0, &item(2, 20))), None);
        assert_eq!(numbers(joined.add(2, &item(2, 21))), Some(vec![(0, 20), (2, 21)]));
        assert_eq!(numbers(joined.add(2, &item(1, 11))), Some(vec![(0, 10), (2, 11)]));
        let given_up: u64 = (3..10_003).map(|id| joined.add(0, &item(id, 0)).1).sum();
        assert_eq!((given_up, joined.left()), (10_000 - 8192, 8192));
        let large = |id| Item { value: Value::bytes(vec![0_u8; 20 << 20]), ..item(id, 0) };
        assert_eq!((20_000..20_009).map(|id| joined.add(0, &large(id)).1).sum::<u64>(), 8192 + 6);
    }

    #[test]
    fn each_item_goes_with_the_newest_of_the_others() {
        let mut joined = Joined::new(&[0, 1], Join::Latest);
        assert_eq!(numbers(joined.add(0, &item(1, 10))), None);
        assert_eq!(numbers(joined.add(0, &item(2, 20))), None);
        assert_eq!(numbers(joined.add(1, &item(9, 1))), Some(vec![(0, 20), (1, 1)]));
        assert_eq!(numbers(joined.add(0, &item(3, 30))), Some(vec![(0, 30), (1, 1)]));
    }
}
