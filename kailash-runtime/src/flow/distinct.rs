//! Items that come again, and are left out.
//!
//! A node at a durable link writes the fingerprints of the items that it admits into its ledger, in the same record as their
//! results. After a crash an item is therefore either known and processed, or neither.

use std::{
    collections::{HashSet, VecDeque},
    hash::Hasher,
    sync::{Mutex, PoisonError},
};

use kailash_core::{Path, exec::Distinct, node::Item};

use super::packed;

/// How many items are remembered.
pub(super) const REMEMBERED: usize = 1 << 16;

/// An item that was admitted: its sequence number among those of all replicas, and its fingerprint.
pub(super) type Admitted = (u64, u64);

/// Knows the items that a node took lately.
pub(super) struct Known {
    /// The key that identifies items, as written and as a path; none if their numbers do.
    key: Option<(String, Path)>,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    known: HashSet<u64>,
    /// The same, the oldest first.
    by_age: VecDeque<u64>,
    /// The sequence number of the next one.
    next: u64,
}

impl Known {
    /// None for a node that takes what comes. `saved` is what the ledgers of its replicas hold, in any order.
    pub(super) fn new(distinct: Option<&Distinct>, saved: impl Iterator<Item = Admitted>) -> Option<Self> {
        let key = match distinct? {
            Distinct::Number(false) => return None,
            Distinct::Number(true) => None,
            Distinct::Key(key) => Some((key.clone(), Path::parse(key))),
        };
        let (mut saved, mut seen) = (saved.collect::<Vec<_>>(), Seen::default());
        saved.sort_unstable();
        for (sequence, fingerprint) in &saved[saved.len().saturating_sub(REMEMBERED)..] {
            seen.add(*fingerprint);
            seen.next = sequence + 1;
        }
        Some(Self { key, seen: Mutex::new(seen) })
    }

    /// Leaves out those of `items` that came before to the same `input`, and calls `admit` for the new ones. Returns how many
    /// were left out.
    pub(super) fn sift(&self, input: usize, items: &mut Vec<Item>, mut admit: impl FnMut(Admitted)) -> u64 {
        let (before, mut seen) = (items.len(), self.seen.lock().unwrap_or_else(PoisonError::into_inner));
        let mut bytes = Vec::new();
        items.retain(|item| match self.fingerprint(input, item, &mut bytes) {
            Some(fingerprint) => seen.add(fingerprint).map(&mut admit).is_some(),
            None => true,
        });
        (before - items.len()) as u64
    }

    /// The hash of an item's key or number; none if it lacks that. `bytes` is a scratch buffer.
    fn fingerprint(&self, input: usize, item: &Item, bytes: &mut Vec<u8>) -> Option<u64> {
        bytes.clear();
        let written = match &self.key {
            Some((name, path)) => packed::put(bytes, &(input, name, path.resolve(&item.value).ok()?)),
            // Numbers alone can repeat after a restart with the clock set back.
            None => packed::put(bytes, &(input, packed::known(item).0?)),
        };
        written.ok()?;
        #[expect(
            deprecated,
            reason = "fingerprints are stored, and `DefaultHasher` may change with the compiler"
        )]
        let mut hasher = std::hash::SipHasher::new();
        hasher.write(bytes);
        Some(hasher.finish())
    }
}

impl Seen {
    /// Admits an item, unless it is known.
    fn add(&mut self, fingerprint: u64) -> Option<Admitted> {
        if !self.known.insert(fingerprint) {
            return None;
        }
        self.by_age.push_back(fingerprint);
        if self.by_age.len() > REMEMBERED
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.known.remove(&oldest);
        }
        self.next += 1;
        Some((self.next - 1, fingerprint))
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use kailash_core::{exec::Timestamp, node::Origin, value};

    use super::*;

    #[test]
    fn what_came_lately_is_left_out_by_its_number_or_by_what_is_in_it() {
        let item = |id, order: i64| Item {
            origin: Some(Origin { id, at: Timestamp::from_unix_micros(0) }),
            ..Item::from(value!({"order": {"id": order}}))
        };
        let sifted = |distinct, items: &[Item]| {
            let (known, mut items) = (Known::new(Some(&distinct), empty()).unwrap(), items.to_vec());
            let missed = known.sift(0, &mut items, drop);
            (missed, items.iter().map(|item| item.origin.unwrap().id).collect::<Vec<_>>())
        };
        let items = [item(1, 7), item(2, 7), item(1, 8)];
        assert_eq!(sifted(Distinct::Number(true), &items), (1, vec![1, 2]));
        assert_eq!(sifted(Distinct::Key("order.id".into()), &items), (1, vec![1, 1]));
        assert_eq!(sifted(Distinct::Key("nothing".into()), &items), (0, vec![1, 2, 1]));
        assert!(Known::new(Some(&Distinct::Number(false)), empty()).is_none());
    }

    #[test]
    fn no_more_is_remembered_than_there_is_room_for() {
        let mut seen = Seen::default();
        assert!((0..=REMEMBERED as u64).all(|fingerprint| seen.add(fingerprint).is_some()));
        assert!(seen.add(1).is_none() && seen.add(0).is_some());
        assert_eq!((seen.known.len(), seen.by_age.len()), (REMEMBERED, REMEMBERED));
    }

    #[test]
    fn the_newest_fingerprints_of_all_replicas_are_restored() {
        let count = REMEMBERED as u64 + 10;
        let [even, odd] = [0, 1].map(|first| (first..count).step_by(2).map(|number| (number, number)));
        let known = Known::new(Some(&Distinct::Number(true)), odd.chain(even)).unwrap();
        let mut seen = known.seen.into_inner().unwrap();
        assert_eq!([seen.add(10), seen.add(11), seen.add(9)], [None, None, Some((count, 9))]);
    }

    #[test]
    fn stored_fingerprints_stay_valid() {
        let known = Known::new(Some(&Distinct::Key("id".into())), empty()).unwrap();
        let fingerprint = known.fingerprint(0, &value!({"id": "a"}).into(), &mut Vec::new());
        assert_eq!(fingerprint, Some(0x1ec8_5f45_2363_e86c));
    }
}
