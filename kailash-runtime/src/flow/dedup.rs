//! Deduplication of items, for the node option `distinct`.
//!
//! A node with durable links writes the fingerprints of admitted items to its ledger, in the same record as their
//! results. After a crash, an item is therefore either both recorded and processed, or neither.

use std::{
    collections::{HashSet, VecDeque},
    hash::Hasher,
    sync::Mutex,
};

use kailash_core::{Path, exec::Distinct, locks::MutexExt, node::Item, reading::matching_form};
use serde::Serialize;

use super::codec;

/// The number of recent items whose fingerprints are stored.
pub(super) const DEDUP_WINDOW: usize = 1 << 16;

/// An admitted item: its sequence number across all replicas, and its fingerprint.
pub(super) type DedupEntry = (u64, u64);

/// Drops items that a node has received recently.
pub(super) struct Deduplicator {
    /// The key that identifies items, as text and as a path. `None` if their origin ids identify them.
    key: Option<(String, Path)>,
    window: Mutex<FingerprintWindow>,
}

#[derive(Default)]
struct FingerprintWindow {
    fingerprints: HashSet<u64>,
    /// The same fingerprints, oldest first.
    by_age: VecDeque<u64>,
    next_sequence: u64,
}

impl Deduplicator {
    /// Returns `None` for a node that does not deduplicate. `saved` holds the entries from the ledgers of all replicas,
    /// in any order.
    pub(super) fn new(distinct: Option<&Distinct>, saved: impl Iterator<Item = DedupEntry>) -> Option<Self> {
        let key = match distinct? {
            Distinct::Number(false) => return None,
            Distinct::Number(true) => None,
            Distinct::Key(key) => Some((key.clone(), Path::parse(key))),
        };
        let mut saved = saved.collect::<Vec<_>>();
        let mut window = FingerprintWindow::default();
        saved.sort_unstable();
        for (sequence, fingerprint) in &saved[saved.len().saturating_sub(DEDUP_WINDOW)..] {
            window.insert(*fingerprint);
            window.next_sequence = sequence + 1;
        }
        Some(Self { key, window: Mutex::new(window) })
    }

    /// Drops the `items` that `input` has received before, and calls `admit` for each new one. Returns the number of
    /// dropped items.
    pub(super) fn retain_new(
        &self,
        input: usize,
        items: &mut Vec<Item>,
        mut admit: impl FnMut(DedupEntry),
    ) -> u64 {
        let before = items.len();
        let mut window = self.window.locked();
        let mut bytes = Vec::new();
        items.retain(|item| match self.fingerprints(input, item, &mut bytes) {
            Some((_, Some(as_written))) if window.fingerprints.contains(&as_written) => false,
            Some((fingerprint, _)) => window.insert(fingerprint).map(&mut admit).is_some(),
            None => true,
        });
        (before - items.len()) as u64
    }

    /// Hashes the key or the origin of an item. Returns `None` if the item has none. `bytes` is a scratch buffer.
    ///
    /// A key such as `"1"` has a second fingerprint, of its spelling, which ledgers before format 1.2 hold.
    fn fingerprints(&self, input: usize, item: &Item, bytes: &mut Vec<u8>) -> Option<(u64, Option<u64>)> {
        let Some((name, path)) = &self.key else {
            // Ids alone can repeat after a restart with the clock set back.
            return Some((hash(&(input, codec::metadata(item).0?), bytes)?, None));
        };

        let key = path.resolve(&item.value).ok()?;
        // An empty cell identifies nothing, so such items are no duplicates of each other.
        if key.is_null() || key.as_str() == Some("") {
            return None;
        }

        let as_written = hash(&(input, name, &key), bytes)?;
        match matching_form(&key) {
            Some(matched) => Some((hash(&(input, name, matched), bytes)?, Some(as_written))),
            None => Some((as_written, None)),
        }
    }
}

/// Hashes the encoding of `content`. `bytes` is a scratch buffer.
fn hash(content: &impl Serialize, bytes: &mut Vec<u8>) -> Option<u64> {
    bytes.clear();
    codec::encode(bytes, content).ok()?;

    #[expect(
        deprecated,
        reason = "fingerprints are stored, and `DefaultHasher` may change with the compiler"
    )]
    let mut hasher = std::hash::SipHasher::new();
    hasher.write(bytes);
    Some(hasher.finish())
}

impl FingerprintWindow {
    /// Admits an item, unless it is a duplicate.
    fn insert(&mut self, fingerprint: u64) -> Option<DedupEntry> {
        if !self.fingerprints.insert(fingerprint) {
            return None;
        }
        self.by_age.push_back(fingerprint);
        if self.by_age.len() > DEDUP_WINDOW
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.fingerprints.remove(&oldest);
        }
        self.next_sequence += 1;
        Some((self.next_sequence - 1, fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use kailash_core::{Value, exec::Timestamp, node::Origin, value};

    use super::*;

    #[test]
    fn duplicates_are_dropped_by_origin_or_by_key() {
        let item = |id, order: i64| Item {
            origin: Some(Origin { id, at: Timestamp::from_unix_micros(0) }),
            ..Item::from(value!({"order": {"id": order}}))
        };
        let deduplicate = |distinct, items: &[Item]| {
            let dedup = Deduplicator::new(Some(&distinct), empty()).unwrap();
            let mut items = items.to_vec();
            let dropped = dedup.retain_new(0, &mut items, drop);
            (dropped, items.iter().map(|item| item.origin.unwrap().id).collect::<Vec<_>>())
        };
        let items = [item(1, 7), item(2, 7), item(1, 8)];
        assert_eq!(deduplicate(Distinct::Number(true), &items), (1, vec![1, 2]));
        assert_eq!(deduplicate(Distinct::Key("order.id".into()), &items), (1, vec![1, 1]));
        assert_eq!(deduplicate(Distinct::Key("nothing".into()), &items), (0, vec![1, 2, 1]));
        assert!(Deduplicator::new(Some(&Distinct::Number(false)), empty()).is_none());
    }

    #[test]
    fn window_evicts_the_oldest_fingerprint() {
        let mut window = FingerprintWindow::default();
        assert!((0..=DEDUP_WINDOW as u64).all(|fingerprint| window.insert(fingerprint).is_some()));
        assert!(window.insert(1).is_none() && window.insert(0).is_some());
        assert_eq!((window.fingerprints.len(), window.by_age.len()), (DEDUP_WINDOW, DEDUP_WINDOW));
    }

    #[test]
    fn the_newest_fingerprints_of_all_replicas_are_restored() {
        let count = DEDUP_WINDOW as u64 + 10;
        let [even, odd] = [0, 1].map(|first| (first..count).step_by(2).map(|number| (number, number)));
        let dedup = Deduplicator::new(Some(&Distinct::Number(true)), odd.chain(even)).unwrap();
        let mut window = dedup.window.into_inner().unwrap();
        assert_eq!([window.insert(10), window.insert(11), window.insert(9)], [None, None, Some((count, 9))]);
    }

    #[test]
    fn stored_fingerprints_stay_valid() {
        let dedup = Deduplicator::new(Some(&Distinct::Key("id".into())), empty()).unwrap();
        let fingerprints = dedup.fingerprints(0, &value!({"id": "a"}).into(), &mut Vec::new());
        assert_eq!(fingerprints, Some((0x1ec8_5f45_2363_e86c, None)));
    }

    /// Returns the JSON of those `ids` that pass a node which has stored the fingerprints `saved`.
    fn passing(saved: &[u64], ids: &Value) -> String {
        let saved = (0..).zip(saved.iter().copied());
        let dedup = Deduplicator::new(Some(&Distinct::Key("id".into())), saved).unwrap();
        let mut items = Item::all(ids.as_list().unwrap().iter().map(|id| value!({"id": (id.clone())})));
        dedup.retain_new(0, &mut items, drop);
        items.iter().map(|item| item.value["id"].clone()).collect::<Value>().to_json().unwrap()
    }

    #[test]
    fn spellings_of_a_number_are_one_id() {
        assert_eq!(passing(&[], &value!(["1", 1, 1.0, "01", 2, "2"])), r#"["1","01",2]"#);
    }

    #[test]
    fn items_with_an_empty_id_pass() {
        assert_eq!(passing(&[], &value!([null, null, "", ""])), r#"[null,null,"",""]"#);
    }

    #[test]
    fn stored_fingerprint_of_a_number_as_text_stays_valid() {
        let stored = hash(&(0, "id", "7"), &mut Vec::new()).unwrap();
        assert_eq!(passing(&[stored], &value!(["7", "8"])), r#"["8"]"#);
    }
}
