//! Properties: the order of batches does not matter, and no bytes cause a panic.

use kailash_core::value;
use kailash_sync::{Change, MergeType, Replica, SessionId};
use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
    test_runner::RngSeed,
};

use crate::{
    arbitrary_bytes::{feed, samples},
    rng::SimRng,
    site::{MERGE_TYPES, settings, sites, update},
};

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

fn change(merge: MergeType, number: i64) -> Change {
    match (merge, number) {
        (_, 0) => Change::Delete,
        (MergeType::Counter, _) => Change::Add(number),
        (MergeType::Set, 1..3) => Change::Remove(vec![value!(number % 2)]),
        (MergeType::Set, _) => Change::Insert(vec![value!(number % 2)]),
        (MergeType::Map, 1..3) => update(value!({"p": number})),
        (MergeType::Map, _) => update(value!({"q": number})),
        _ => Change::Put(value!(number)),
    }
}

proptest! {
    #![proptest_config(config(150))]

    #[test]
    fn batches_merge_to_the_same_state_in_any_order_and_however_often(
        merge in select(&MERGE_TYPES[..]),
        steps in vec((0..3_usize, 0..6_usize, select(&["x", "y"][..]), 0..6_i64), 1..20),
        seed: u64,
    ) {
        let [a, b, c, mut observer] = sites(merge);
        let mut writers = [a, b, c];
        let mut batches = Vec::new();
        for (writer, source, key, number) in steps {
            if let Ok([writer, source]) = writers.get_disjoint_mut([writer, source]) {
                writer.pull_from(source);
            }
            let writer = &mut writers[writer];
            writer.write(key, change(merge, number));
            batches.extend([1, 100_000].map(|bytes| (writer.host().to_owned(), observer.fetch(writer, bytes))));
        }
        batches.extend(batches.clone());
        SimRng::new(seed).shuffle(&mut batches);
        for (peer, batch) in batches {
            observer.receive(&peer, batch);
        }
        let [mut a, b, c] = writers;
        a.pull_from(&b);
        a.pull_from(&c);
        prop_assert_eq!(observer.replica.digest(), a.replica.digest());
        prop_assert_eq!(observer.replica.merged(), a.replica.merged());
        prop_assert_eq!(observer.replica.list("", "", 2).unwrap(), a.replica.list("", "", 2).unwrap());
        prop_assert_eq!(observer.replica.conflicts("", 2).unwrap(), a.replica.conflicts("", 2).unwrap());
    }
}

proptest! {
    #![proptest_config(config(1000))]

    #[test]
    fn arbitrary_bytes_are_refused(merge in select(&MERGE_TYPES[..]), bytes in vec(any::<u8>(), 0..64)) {
        let envelope = [&[1, 0, 0, 0, bytes.len() as u8 / 2, 0, 0, 0], &bytes[..]].concat();
        prop_assert!(!feed(merge, &envelope) && !feed(merge, &bytes));
    }

    #[test]
    fn mutated_messages_and_records_cause_no_panic(
        merge in select(&MERGE_TYPES[..]),
        sample: Index,
        edits in vec((any::<Index>(), prop_oneof![0..5_u8, any::<u8>(), Just(0xff)], 0..8), 1..4),
    ) {
        let mut bytes = sample.get(&samples(merge)).to_vec();
        for (position, byte, kind) in edits {
            let position = position.index(bytes.len());
            match kind {
                0 => drop(bytes.remove(position)),
                1 => drop(bytes.splice(position..position, [byte; 9])),
                _ => bytes[position] = byte,
            }
        }
        feed(merge, &bytes);
    }
}

#[test]
fn unchanged_samples_are_accepted() {
    for merge in MERGE_TYPES {
        assert!(samples(merge).iter().all(|sample| feed(merge, sample)), "{merge:?}");
    }
}

#[test]
fn snapshot_whose_sequence_would_overflow_is_refused() {
    let [mut a] = sites(MergeType::LastWrite);
    a.compact();
    let mut head = a.records[0].to_vec();
    let position = head.windows(8).position(|name| name == b"sequence").unwrap() + 8;
    // The MessagePack of 0 becomes that of `u64::MAX`, and the header 8 bytes longer.
    head.splice(position..=position, [0xcf].into_iter().chain([0xff; 8]));
    let length = (head.len() as u32 - 8).to_le_bytes();
    head[4..8].copy_from_slice(&length);
    let error =
        Replica::open(settings("a", MergeType::LastWrite), SessionId(1), [head.into()]).err().unwrap();
    assert!(error.code() == "sync.damaged" && error.message().contains("snapshot"), "{error}");
}

#[test]
fn snapshot_whose_records_are_out_of_order_is_refused() {
    let [mut a] = sites(MergeType::LastWrite);
    a.put("x", 1);
    a.put("y", 1);
    a.compact();
    a.put("z", 1);
    for order in [&[1, 0][..], &[0, 1, 1], &[0, 2, 1], &[0, 1, 2, 0]] {
        let records = order.iter().map(|index| a.records[*index].clone());
        let opened = Replica::open(settings("a", MergeType::LastWrite), SessionId(1), records);
        assert_eq!(opened.err().unwrap().code(), "sync.damaged", "{order:?}");
    }
}
