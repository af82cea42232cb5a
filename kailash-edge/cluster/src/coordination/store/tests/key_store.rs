//! Property test of the key store against a `BTreeMap`.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kailash_core::testing::SimulatedDisk;
use proptest::prelude::*;

use crate::{
    coordination::{state::Keys, store::key_store::KeyStore},
    table::{Changes, Table, TableWriter, merge},
};

#[derive(Clone, Debug)]
enum StoreOperation {
    Change(Bytes, Option<Bytes>),
    Freeze,
    ReplaceTable,
    Scan(Bytes, Bytes, usize),
}

fn key() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(prop::sample::select(vec![b'a', b'b']), 0..4).prop_map(Bytes::from)
}

fn steps() -> impl Strategy<Value = Vec<StoreOperation>> {
    let value = prop::option::of(prop::collection::vec(any::<u8>(), 0..30).prop_map(Bytes::from));
    let step = prop_oneof![
        6 => (key(), value).prop_map(|(key, value)| StoreOperation::Change(key, value)),
        1 => Just(StoreOperation::Freeze),
        1 => Just(StoreOperation::ReplaceTable),
        2 => (key(), key(), 0_usize..6).prop_map(|(prefix, after, limit)| StoreOperation::Scan(prefix, after, limit)),
    ];
    prop::collection::vec(step, 0..80)
}

fn write_table(
    disk: &SimulatedDisk,
    number: usize,
    base: Option<&Arc<Table>>,
    changes: &Changes,
) -> Arc<Table> {
    let name = number.to_string();
    let mut writer = TableWriter::create(disk, name.clone()).unwrap();
    merge(base, changes, &mut writer).unwrap();
    writer.finish(b"").unwrap();
    Arc::new(Table::open(disk, &name).unwrap().unwrap())
}

proptest! {
    /// Reads match a single map, whether a key is in the changes, the frozen changes or the table.
    #[test]
    fn key_store_behaves_like_one_map(steps in steps()) {
        let disk = SimulatedDisk::default();
        let mut store = KeyStore::default();
        let mut model: BTreeMap<Bytes, Bytes> = BTreeMap::new();
        let mut frozen = None;
        for (number, step) in steps.into_iter().enumerate() {
            match step {
                StoreOperation::Change(key, Some(value)) => {
                    store.put(key.clone(), value.clone());
                    model.insert(key, value);
                }
                StoreOperation::Change(key, None) => {
                    store.delete(key.clone());
                    model.remove(&key);
                }
                StoreOperation::Freeze => frozen = Some(store.freeze()),
                StoreOperation::ReplaceTable => {
                    if let Some((base, changes)) = frozen.take() {
                        store.replace_table(write_table(&disk, number, base.as_ref(), &changes));
                    }
                }
                StoreOperation::Scan(prefix, after, limit) => {
                    let expected: Vec<_> = model
                        .iter()
                        .filter(|(key, _)| key.starts_with(&prefix) && **key > after)
                        .take(limit)
                        .map(|(key, value)| (key.clone(), value.clone()))
                        .collect();
                    prop_assert_eq!(store.scan(&prefix, &after, limit).unwrap(), expected);
                }
            }
        }
        for key in [&b""[..], b"a", b"b", b"ab", b"aba", b"bbb"] {
            prop_assert_eq!(store.get(key).unwrap(), model.get(key).cloned());
        }
    }
}
