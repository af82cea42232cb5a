//! Deduplication of items, for the node option `distinct`.
//!
//! A node with durable links writes the fingerprints of admitted items to its ledger, in the same record as their
//! results. After a crash, an item is therefore either both recorded and processed, or neither.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::Hasher,
    sync::Mutex,
};

use kailash_core::{
    Path, Value,
    exec::Distinct,
    locks::MutexExt,
    node::Item,
    reading::{coarse_form, matching_form},
};
use serde::Serialize;

use super::codec;

/// The number of recent items whose fingerprints are stored.
pub(super) const DEDUP_WINDOW: usize = 1 << 16;

/// An admitted item: its sequence number across all replicas, and its fingerprint.
///
/// The numbers are odd. 0.2.0 uses every number, so an even one shows how far its fingerprints reach, also after a
/// rollback.
pub(in crate::flow) type DedupEntry = (u64, u64);

/// Drops items that a node has received recently.
pub(in crate::flow) struct Deduplicator {
    /// The key that identifies items, as text and as a path. `None` if their origin ids identify them.
    key: Option<(String, Path)>,
    window: Mutex<FingerprintWindow>,
}

struct FingerprintWindow {
    fingerprints: HashSet<u64>,
    /// The fingerprints of 0.2.0, of which one may stand for several ids, such as `"1.1"` and `"1.10"`. The first
    /// spelling that arrives inherits it, and is noted here with its own fingerprint.
    former: HashMap<u64, Option<u64>>,
    /// The fingerprints of both kinds, oldest first. The former ones precede the others.
    by_age: VecDeque<u64>,
    next_sequence: u64,
}

impl Deduplicator {
    /// Returns `None` for a node that does not deduplicate. `saved` holds the entries from the ledgers of all replicas,
    /// in any order.
    pub(in crate::flow) fn new(
        distinct: Option<&Distinct>,
        saved: impl Iterator<Item = DedupEntry>,
    ) -> Option<Self> {
        let key = match distinct? {
            Distinct::Number(false) => return None,
            Distinct::Number(true) => None,
            Distinct::Key(key) => Some((key.clone(), Path::parse(key))),
        };
        Some(Self { key, window: Mutex::new(FingerprintWindow::restore(saved.collect())) })
    }

    /// Drops the `items` that `input` has received before, and calls `admit` for each new one. Returns the number of
    /// dropped items.
    pub(in crate::flow) fn retain_new(
        &self,
        input: usize,
        items: &mut Vec<Item>,
        mut admit: impl FnMut(DedupEntry),
    ) -> u64 {
        let before = items.len();
        let mut window = self.window.locked();
        let mut bytes = Vec::new();
        items.retain(|item| {
            let Some((name, path)) = &self.key else {
                // Ids alone can repeat after a restart with the clock set back.
                let origin = codec::metadata(item).0.and_then(|origin| hash(&(input, origin), &mut bytes));
                let Some(fingerprint) = origin else { return true };
                return !window.former.contains_key(&fingerprint)
                    && window.insert(fingerprint).map(&mut admit).is_some();
            };

            // An empty cell identifies nothing, so such items are no duplicates of each other.
            let Ok(id) = path.resolve(&item.value) else { return true };
            if id.is_null() || id.as_str() == Some("") {
                return true;
            }

            let mut hash_id = |form: &Value| hash(&(input, name, form), &mut bytes);
            let Some(fingerprint) = hash_id(matching_form(&id).as_ref().unwrap_or(&id)) else { return true };
            !window.has_former(&id, fingerprint, hash_id)
                && window.insert(fingerprint).map(&mut admit).is_some()
        });
        (before - items.len()) as u64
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
    fn restore(mut saved: Vec<DedupEntry>) -> Self {
        saved.sort_unstable();
        let saved = &saved[saved.len().saturating_sub(DEDUP_WINDOW)..];

        // 0.2.0 has ended with its last even number, or with the one after it.
        let last_even = saved.iter().rfind(|(sequence, _)| sequence.is_multiple_of(2));
        let former_end = last_even.map_or(0, |(sequence, _)| sequence + 2);

        let mut window = Self {
            fingerprints: HashSet::new(),
            former: HashMap::new(),
            by_age: VecDeque::new(),
            next_sequence: saved.last().map_or(1, |(sequence, _)| (sequence + 2) | 1),
        };
        for &(sequence, fingerprint) in saved {
            let is_new = if sequence < former_end {
                window.former.insert(fingerprint, None).is_none()
            } else {
                window.fingerprints.insert(fingerprint)
            };
            if is_new {
                window.by_age.push_back(fingerprint);
            }
        }
        window
    }

    /// Returns whether an earlier release has admitted `id`, which now has `fingerprint`.
    fn has_former(
        &mut self,
        id: &Value,
        fingerprint: u64,
        mut hash_id: impl FnMut(&Value) -> Option<u64>,
    ) -> bool {
        // An id that was admitted since must not inherit the fingerprint of another spelling.
        if self.former.is_empty() || self.fingerprints.contains(&fingerprint) {
            return false;
        }

        let mut coarse = fingerprint;
        if let Some(of_form) = coarse_form(id).and_then(|form| hash_id(&form)) {
            coarse = of_form;
            // These name one spelling: the first in ledgers before format 1.2, and the second from before a rollback.
            let mut exact = [hash_id(id), Some(fingerprint)].into_iter().flatten();
            if exact.any(|exact| exact != coarse && self.former.contains_key(&exact)) {
                return true;
            }
        }

        let heir = self.former.get_mut(&coarse);
        heir.is_some_and(|heir| *heir.get_or_insert(fingerprint) == fingerprint)
    }

    /// Admits an item, unless it is a duplicate.
    fn insert(&mut self, fingerprint: u64) -> Option<DedupEntry> {
        if !self.fingerprints.insert(fingerprint) {
            return None;
        }

        self.by_age.push_back(fingerprint);
        if self.by_age.len() > DEDUP_WINDOW
            && let Some(oldest) = self.by_age.pop_front()
        {
            if self.former.is_empty() {
                self.fingerprints.remove(&oldest);
            } else {
                self.former.remove(&oldest);
            }
        }

        let sequence = self.next_sequence;
        self.next_sequence += 2;
        Some((sequence, fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use kailash_core::{exec::Timestamp, node::Origin, value};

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
        let mut window = FingerprintWindow::restore(Vec::new());
        assert!((0..=DEDUP_WINDOW as u64).all(|fingerprint| window.insert(fingerprint).is_some()));
        assert!(window.insert(1).is_none() && window.insert(0).is_some());
        assert_eq!((window.fingerprints.len(), window.by_age.len()), (DEDUP_WINDOW, DEDUP_WINDOW));
    }

    #[test]
    fn the_newest_fingerprints_of_all_replicas_are_restored() {
        let count = DEDUP_WINDOW as u64 + 10;
        let [even, odd] =
            [0, 1].map(|first| (first..count).step_by(2).map(|number| (2 * number + 1, number)));
        let dedup = Deduplicator::new(Some(&Distinct::Number(true)), odd.chain(even)).unwrap();
        let mut window = dedup.window.into_inner().unwrap();
        assert_eq!(
            [window.insert(10), window.insert(11), window.insert(9)],
            [None, None, Some((2 * count + 1, 9))]
        );
    }

    #[test]
    fn stored_fingerprints_stay_valid() {
        assert_eq!(passing(&[0x1ec8_5f45_2363_e86c], &value!(["a", "b"])), r#"["b"]"#);
    }

    /// Returns the JSON of those `ids` that pass a node which starts from `ledger`, and adds them to it.
    fn passing_after(ledger: &mut Vec<DedupEntry>, ids: &Value) -> String {
        let dedup = Deduplicator::new(Some(&Distinct::Key("id".into())), ledger.iter().copied()).unwrap();
        let mut items = Item::all(ids.as_list().unwrap().iter().map(|id| value!({"id": (id.clone())})));
        dedup.retain_new(0, &mut items, |entry| ledger.push(entry));
        items.iter().map(|item| item.value["id"].clone()).collect::<Value>().to_json().unwrap()
    }

    /// The same for a node in which 0.2.0 has stored the fingerprints `saved`.
    fn passing(saved: &[u64], ids: &Value) -> String {
        passing_after(&mut (0..).zip(saved.iter().copied()).collect(), ids)
    }

    fn fingerprint_of(id: impl Into<Value>) -> u64 {
        hash(&(0, "id", id.into()), &mut Vec::new()).unwrap()
    }

    #[test]
    fn texts_that_differ_are_two_ids_also_after_a_restart() {
        let mut ledger = Vec::new();
        assert_eq!(
            passing_after(&mut ledger, &value!(["1.1", "2.10", "2.1", 1.1])),
            r#"["1.1","2.10","2.1"]"#
        );
        assert_eq!(passing_after(&mut ledger, &value!(["1.10", "1.1", "2.10"])), r#"["1.10"]"#);
    }

    #[test]
    fn first_spelling_inherits_a_former_fingerprint() {
        let saved = [fingerprint_of(1.1), fingerprint_of(2.1)];
        let ids = value!(["1.10", "1.1", "1.10", "1.1", "2.1", "2.10", "2.1"]);
        assert_eq!(passing(&saved, &ids), r#"["1.1","2.10"]"#);
    }

    #[test]
    fn former_and_exact_fingerprints_stay_apart_after_a_restart() {
        let mut ledger = vec![(0, fingerprint_of(1.1))];
        assert_eq!(passing_after(&mut ledger, &value!(["1.10", "1.1", "2.1"])), r#"["1.1","2.1"]"#);
        assert_eq!(passing_after(&mut ledger, &value!(["1.1", "1.10", "2.10"])), r#"["2.10"]"#);
    }

    #[test]
    fn fingerprints_from_the_time_of_a_rollback_are_former_ones() {
        let mut ledger = Vec::new();
        passing_after(&mut ledger, &value!(["1.10"]));
        ledger.extend([(2, fingerprint_of(2.1)), (3, fingerprint_of(3.1))]);

        assert_eq!(passing_after(&mut ledger, &value!(["1.10", "2.10", "3.10", "4.10"])), r#"["4.10"]"#);
    }

    #[test]
    fn former_fingerprints_are_evicted_first() {
        let mut window = FingerprintWindow::restore(vec![(0, 0)]);
        for fingerprint in 0..DEDUP_WINDOW as u64 {
            window.insert(fingerprint);
        }

        assert!(window.former.is_empty());
        assert_eq!(window.insert(0), None);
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
        assert_eq!(passing(&[fingerprint_of("7")], &value!(["7", "8"])), r#"["8"]"#);
    }
}
