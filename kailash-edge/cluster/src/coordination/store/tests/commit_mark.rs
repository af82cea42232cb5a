//! Tests of the commit mark, through the log store.

use kailash_core::{
    log::{Disk, RESTORED_MARK},
    testing::SimulatedDisk,
};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};

use super::log::{entry, log_id, open};
use crate::coordination::raft::{LeaderTerm, LogId};

/// Returns the disk of a killed process that had written the entries 0 to 9, and had set its mark to `committed`.
async fn disk_with_mark(committed: LogId) -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).await.unwrap();
    log.blocking_append((0..10).map(|index| entry(index, 10))).await.unwrap();

    let syncs = disk.syncs();
    log.save_committed(Some(committed)).await.unwrap();
    assert_eq!(disk.syncs(), syncs, "a commit needs no sync");
    disk
}

async fn read_committed(disk: &SimulatedDisk) -> Option<LogId> {
    open(disk).await.unwrap().read_committed().await.unwrap()
}

#[tokio::test]
async fn mark_outlasts_its_process() {
    let disk = disk_with_mark(log_id(6)).await;

    assert_eq!(read_committed(&disk).await, Some(log_id(6)));
}

#[tokio::test]
async fn mark_ahead_of_the_log_covers_the_entries_of_its_leader() {
    let disk = disk_with_mark(log_id(12)).await;

    assert_eq!(read_committed(&disk).await, Some(log_id(9)));
    assert_eq!(open(&disk).await.unwrap().newest_known(), Some(log_id(12)));
}

#[tokio::test]
async fn mark_of_another_leader_covers_no_entry() {
    for index in [6, 12] {
        let disk = disk_with_mark(LogId::new(LeaderTerm { term: 2, node_id: 1 }, index)).await;

        assert_eq!(read_committed(&disk).await, None, "{index}");
    }
}

#[tokio::test]
async fn torn_mark_is_ignored() {
    let disk = disk_with_mark(log_id(6)).await;
    disk.damage("committed", |bytes| bytes[16] ^= 1).unwrap();

    assert_eq!(read_committed(&disk).await, None);
}

#[tokio::test]
async fn mark_of_a_restored_member_is_ignored() {
    let disk = disk_with_mark(log_id(6)).await;
    disk.create(RESTORED_MARK).unwrap();

    assert_eq!(read_committed(&disk).await, None);
}
