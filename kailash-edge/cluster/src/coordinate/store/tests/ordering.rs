//! The order in which writes become durable, when the disk is late.

use std::{
    pin::pin,
    sync::{Arc, Mutex},
};

use futures_util::FutureExt;
use kailash_core::{log::Work, testing::SimulatedDisk};
use openraft::{
    RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
};

use super::log::{entry, indices, log_id, open};
use crate::coordinate::{raft::Vote, store::LogStore};

/// A log that is written only when the test says so.
struct LateLog {
    disk: SimulatedDisk,
    log: LogStore,
    held: Arc<Mutex<Vec<Work>>>,
}

impl LateLog {
    async fn new() -> Self {
        let (disk, held) = (SimulatedDisk::default(), Arc::<Mutex<Vec<Work>>>::default());
        let holding = Arc::clone(&held);
        disk.set_runner(Some(Arc::new(move |_, work| holding.lock().unwrap().push(work))));
        Self { log: open(&disk).await.unwrap(), disk, held }
    }

    async fn append(&self, index: u64, bytes: usize) -> std::io::Result<()> {
        self.log.clone().append([entry(index, bytes)], IOFlushed::noop()).await
    }

    async fn vote(&self) -> std::io::Result<()> {
        self.log.clone().save_vote(&Vote::new(2, 1)).await
    }

    fn write(&self) {
        let held = std::mem::take(&mut *self.held.lock().unwrap());
        held.into_iter().for_each(|work| work());
    }

    async fn after_power_loss(&self) -> (Vec<u64>, Option<Vote>) {
        let mut found = open(&self.disk.after_power_loss(1)).await.unwrap();
        (indices(&mut found).await, found.read_vote().await.unwrap())
    }
}

#[tokio::test]
async fn a_vote_is_saved_after_the_entries_before_it() {
    let late = LateLog::new().await;
    late.append(0, 100).await.unwrap();
    let mut vote = pin!(late.vote());
    assert!(vote.as_mut().now_or_never().is_none(), "the entry is only in memory");
    assert_eq!(late.after_power_loss().await, (vec![], None));
    late.write();
    vote.await.unwrap();
    assert_eq!(late.after_power_loss().await, (vec![0], Some(Vote::new(2, 1))));
}

#[tokio::test]
async fn a_vote_fails_if_an_entry_before_it_was_not_written() {
    let late = LateLog::new().await;
    late.append(0, 100).await.unwrap();
    late.disk.set_sync_fails(true);
    late.write();
    late.disk.set_sync_fails(false);
    assert!(late.vote().await.is_err());
    assert_eq!(late.after_power_loss().await.1, None);
}

#[tokio::test]
async fn writes_behind_an_entry_without_room_wait_until_the_member_stops() {
    let late = LateLog::new().await;
    // Room for a vote, but not for the entry.
    late.disk.set_capacity(Some(1000));
    late.append(0, 100_000).await.unwrap();
    late.write();
    let (mut vote, mut log) = (pin!(late.vote()), late.log.clone());
    let mut truncate = pin!(log.truncate_after(None));
    assert!(vote.as_mut().now_or_never().is_none() && truncate.as_mut().now_or_never().is_none());
    late.log.close();
    assert!(vote.await.is_err() && truncate.await.is_err());
    assert_eq!(late.after_power_loss().await, (vec![], None));
}

#[tokio::test]
async fn an_append_waits_while_the_queue_is_full() {
    let late = LateLog::new().await;
    for index in 0..20 {
        let mut append = pin!(late.append(index, 4 << 20));
        if let Some(appended) = append.as_mut().now_or_never() {
            appended.unwrap();
            continue;
        }
        late.write();
        append.await.unwrap();
        assert_eq!(late.log.clone().get_log_state().await.unwrap().last_log_id, Some(log_id(index)));
        return;
    }
    panic!("80 MiB wait in memory");
}

#[tokio::test]
async fn a_truncation_follows_the_entries_before_it() {
    let late = LateLog::new().await;
    for index in 0..3 {
        late.append(index, 100).await.unwrap();
    }
    let mut log = late.log.clone();
    let mut truncate = pin!(log.truncate_after(Some(log_id(0))));
    assert!(truncate.as_mut().now_or_never().is_none());
    late.write();
    truncate.await.unwrap();
    assert_eq!(late.after_power_loss().await.0, [0]);
}

#[tokio::test]
async fn a_purge_that_overtakes_its_entries_leaves_no_hole() {
    let late = LateLog::new().await;
    for index in 0..6 {
        late.append(index, 100).await.unwrap();
        if index == 1 {
            late.write();
        }
    }
    let mut log = late.log.clone();
    let mut purge = pin!(log.purge(log_id(3)));
    assert!(purge.as_mut().now_or_never().is_none());
    let mut found = open(&late.disk.after_power_loss(1)).await.unwrap();
    let state = found.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(3)), Some(log_id(3))));
    late.write();
    purge.await.unwrap();
    assert_eq!(late.after_power_loss().await.0, [4, 5]);
}
