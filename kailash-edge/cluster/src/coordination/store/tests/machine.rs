//! Tests of the state machine store and its snapshots.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::stream;
use kailash_core::{Value, log::Disk, testing::SimulatedDisk, value};
use openraft::{EntryPayload, RaftSnapshotBuilder, entry::RaftEntry, storage::RaftStateMachine};

use crate::coordination::{
    raft::{EncodedProposal, Entry, LogId, StoredMembership},
    state::{
        self, ChangeKind, Command, CommandResult, Encoded, Expect, Hlc, Proposal, Request, Timer, TimerKey,
    },
    store::{MachineStore, SnapshotFile},
};

fn open(disk: &SimulatedDisk) -> MachineStore {
    MachineStore::open(Arc::new(disk.clone())).unwrap()
}

fn log_id(index: u64) -> LogId {
    LogId::new(openraft::impls::leader_id_adv::LeaderId { term: 1, node_id: 1 }, index)
}

async fn put(store: &mut MachineStore, index: u64, key: &str, value: Value) {
    let command = Command::Put {
        key: key.into(),
        value: Encoded::of(&value).unwrap(),
        expect: Expect::Any,
        ttl: None,
        fence: None,
    };
    let proposal = Proposal { request: Request { client: 1, number: index, settled: 0 }, at: index, command };
    let entry = Entry::new(log_id(index), EntryPayload::Normal(EncodedProposal::of(&proposal).unwrap()));
    store.apply(stream::iter([Ok((entry, None))])).await.unwrap();
}

fn get(store: &MachineStore, key: &str) -> Option<Value> {
    let entry = store.with_state(|machine, _| state::Entry::find(&machine.keys, key)).unwrap();
    entry.map(|entry| entry.value.value().unwrap())
}

#[tokio::test]
async fn snapshot_captures_the_frozen_state_and_survives_a_power_loss() {
    let disk = SimulatedDisk::default();
    let mut store = open(&disk);
    for index in 0..500 {
        put(&mut store, index, &format!("k{}", index % 100), value!(index)).await;
    }
    let mut builder = store.get_snapshot_builder().await;
    put(&mut store, 500, "k7", value!("later")).await;
    let snapshot = builder.build_snapshot().await.unwrap();
    assert_eq!(snapshot.meta.last_log_id, Some(log_id(499)));
    assert_eq!(get(&store, "k7"), Some(value!("later")));
    assert_eq!(get(&store, "k8"), Some(value!(408)));
    let mut reopened = open(&disk.after_power_loss(1));
    assert_eq!(reopened.applied_state().await.unwrap().0, Some(log_id(499)));
    assert_eq!(get(&reopened, "k7"), Some(value!(407)));
    assert_eq!(reopened.get_current_snapshot().await.unwrap().unwrap().meta, snapshot.meta);
}

#[tokio::test]
async fn closing_the_store_fails_a_snapshot_that_waits_for_disk_space() {
    let disk = SimulatedDisk::default();
    let mut store = open(&disk);
    put(&mut store, 0, "key", value!(1)).await;
    let mut builder = store.get_snapshot_builder().await;
    disk.set_capacity(Some(0));
    let build = tokio::spawn(async move { builder.build_snapshot().await.map(drop) });
    store.close();
    let result = tokio::time::timeout(std::time::Duration::from_secs(30), build).await;
    assert!(result.expect("the snapshot still waits").unwrap().is_err());
}

/// Builds a snapshot of `source` and returns its bytes.
async fn snapshot_bytes(source: &mut MachineStore) -> Vec<u8> {
    let file = source.get_snapshot_builder().await.build_snapshot().await.unwrap().snapshot;
    file.bytes(0, usize::try_from(file.size()).unwrap()).unwrap()
}

/// Feeds a snapshot to `store`, in chunks that split its end marker.
fn receive(store: &MachineStore, bytes: &[u8]) -> SnapshotFile {
    let mut incoming = store.receive_snapshot().unwrap();
    bytes.chunks(3).for_each(|piece| incoming.write(piece).unwrap());
    incoming.finish().unwrap()
}

/// Installs a snapshot of `source` in `store`.
async fn send(source: &mut MachineStore, store: &mut MachineStore) {
    let received = receive(store, &snapshot_bytes(source).await);
    store.install_snapshot(&received.meta().unwrap(), received).await.unwrap();
}

#[tokio::test]
async fn received_snapshot_is_valid_only_after_installation() {
    let disk = SimulatedDisk::default();
    let mut source = open(&SimulatedDisk::default());
    let store = open(&disk);
    put(&mut source, 0, "k", value!(1)).await;
    let received = receive(&store, &snapshot_bytes(&mut source).await);
    assert_eq!(get(&open(&disk.after_power_loss(1)), "k"), None);
    drop(received);
    assert!(disk.list().unwrap().is_empty(), "a snapshot that Raft ignores is removed");
}

#[tokio::test]
async fn an_outdated_snapshot_under_a_later_name_does_not_replace_the_state() {
    let disk = SimulatedDisk::default();
    let mut store = open(&disk);
    put(&mut store, 0, "k", value!("old")).await;
    let outdated = snapshot_bytes(&mut store).await;
    put(&mut store, 1, "k", value!("new")).await;
    snapshot_bytes(&mut store).await;
    // Version 0.1.0 leaves this if it crashes before it has removed a snapshot that Raft ignored.
    disk.create(&format!("{:020}-0000.snap", 2)).unwrap().write(0, &outdated).unwrap();
    assert_eq!(get(&open(&disk), "k"), Some(value!("new")));
}

#[tokio::test]
async fn a_local_snapshot_keeps_the_file_of_one_that_is_about_to_be_installed() {
    let disk = SimulatedDisk::default();
    let mut source = open(&SimulatedDisk::default());
    let mut store = open(&disk);
    put(&mut store, 0, "k", value!("old")).await;
    put(&mut source, 5, "k", value!("new")).await;
    let received = receive(&store, &snapshot_bytes(&mut source).await);
    snapshot_bytes(&mut store).await;
    store.install_snapshot(&received.meta().unwrap(), received).await.unwrap();
    assert_eq!(disk.list().unwrap().len(), 1);
    assert_eq!(get(&open(&disk.after_power_loss(1)), "k"), Some(value!("new")));
}

#[tokio::test]
async fn snapshot_stores_request_indices_where_the_first_release_ignores_them() {
    /// The snapshot header as version 0.1.0 reads it.
    type HeaderV010 = (
        Option<LogId>,
        StoredMembership,
        (Hlc, (BTreeMap<u64, ClientSessionV010>,), BTreeMap<TimerKey, Timer>),
    );
    type ClientSessionV010 = (u64, u64, BTreeMap<u64, CommandResult>);
    let disk = SimulatedDisk::default();
    let mut store = open(&disk);
    put(&mut store, 7, "k", value!(1)).await;
    let snapshot = store.get_snapshot_builder().await.build_snapshot().await.unwrap().snapshot;
    let request = Request { client: 1, number: 7, settled: 0 };
    assert_eq!(open(&disk).with_state(|machine, _| machine.meta.index_of(request)), Some(7));
    let (_, _, (_, (clients,), _)): HeaderV010 = rmp_serde::from_slice(snapshot.table.meta()).unwrap();
    assert!(clients[&1].2[&7].is_ok());
}

#[tokio::test]
async fn installed_snapshot_replaces_the_whole_state() {
    let local_disk = SimulatedDisk::default();
    let source_disk = SimulatedDisk::default();
    let mut source = open(&source_disk);
    put(&mut source, 0, "new", value!(1)).await;
    let mut store = open(&local_disk);
    put(&mut store, 0, "old", value!(1)).await;
    send(&mut source, &mut store).await;
    assert_eq!((get(&store, "old"), get(&store, "new")), (None, Some(value!(1))));
    assert_eq!(store.history().since(0).unwrap_err().complete, 1, "the history starts after the snapshot");
    assert_eq!(get(&open(&local_disk), "new"), Some(value!(1)));
}

#[tokio::test]
async fn superseded_local_snapshot_does_not_revert_the_state() {
    let local_disk = SimulatedDisk::default();
    let source_disk = SimulatedDisk::default();
    let mut source = open(&source_disk);
    let mut store = open(&local_disk);
    for store in [&mut source, &mut store] {
        put(store, 0, "k", value!("old")).await;
    }
    // This builder is delayed, for example by a full disk.
    let mut late = store.get_snapshot_builder().await;
    put(&mut source, 1, "k", value!("new")).await;
    send(&mut source, &mut store).await;
    assert_eq!(late.build_snapshot().await.unwrap().meta.last_log_id, Some(log_id(1)));
    assert_eq!(store.digest().unwrap(), source.digest().unwrap());
    assert_eq!(
        open(&local_disk).digest().unwrap(),
        source.digest().unwrap(),
        "the newer snapshot is still on disk"
    );
}

#[tokio::test]
async fn open_removes_an_unfinished_snapshot_and_rejects_a_damaged_one() {
    let disk = SimulatedDisk::default();
    let mut store = open(&disk);
    put(&mut store, 0, "k", value!(1)).await;
    store.get_snapshot_builder().await.build_snapshot().await.unwrap();
    let mut partial = store.receive_snapshot().unwrap();
    partial.write(b"KLTB and more").unwrap();
    assert_eq!(get(&open(&disk), "k"), Some(value!(1)));
    let files = disk.list().unwrap();
    let [complete] = &files[..] else { panic!("the unfinished snapshot is removed: {files:?}") };
    disk.damage(complete, |bytes| bytes[30] ^= 1).unwrap();
    let error = MachineStore::open(Arc::new(disk.clone())).err().unwrap();
    assert_eq!(error.code(), "table.damaged");
}

#[tokio::test]
async fn history_returns_changes_in_order_from_any_retained_index() {
    let mut store = open(&SimulatedDisk::default());
    for index in 0..20_000 {
        put(&mut store, index, "k", value!(index)).await;
    }
    let history = store.history();
    assert_eq!(history.next(), 20_000);
    let changes = history.since(19_990).unwrap();
    let versions: Vec<u64> = changes
        .iter()
        .map(|change| match &change.what {
            ChangeKind::Put { version, .. } => *version,
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(versions, (19_991..=20_000).collect::<Vec<_>>());
    let gap = history.since(0).unwrap_err();
    assert!((1000..19_000).contains(&gap.complete), "{gap:?}");
    assert!(history.since(gap.complete).is_ok());
}
