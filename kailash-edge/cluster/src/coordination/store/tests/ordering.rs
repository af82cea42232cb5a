//! Tests of the order in which writes become durable on a slow disk.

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
use crate::coordination::{raft::Vote, store::LogStore};

/// A log whose writes are queued until the test runs them.
struct DeferredLog {
    disk: SimulatedDisk,
    log: LogStore,
    queued: Arc<Mutex<Vec<Work>>>,
}

impl DeferredLog {
    async fn new() -> Self {
        let disk = SimulatedDisk::default();
        let queued = Arc::<Mutex<Vec<Work>>>::default();
        let queue = Arc::clone(&queued);
        disk.set_runner(Some(Arc::new(move |_, work| queue.lock().unwrap().push(work))));
        Self { log: open(&disk).await.unwrap(), disk, queued }
    }

    /// Returns a log with `count` durable entries.
    async fn with_entries(count: u64) -> Self {
        let deferred = Self::new().await;
        for index in 0..count {
            deferred.append(index, 100).await.unwrap();
        }
        deferred.write();
        deferred
    }

    /// Lets the tasks of the log run until they wait for [`Self::write`].
    async fn run_tasks(&self) {
        tokio::task::yield_now().await;
    }

    async fn append(&self, index: u64, bytes: usize) -> std::io::Result<()> {
        self.log.clone().append([entry(index, bytes)], IOFlushed::noop()).await
    }

    async fn vote(&self) -> std::io::Result<()> {
        self.log.clone().save_vote(&Vote::new(2, 1)).await
    }

    fn write(&self) {
        let queued = std::mem::take(&mut *self.queued.lock().unwrap());
        queued.into_iter().for_each(|work| work());
    }

    async fn after_power_loss(&self) -> (Vec<u64>, Option<Vote>) {
        let mut reopened = open(&self.disk.after_power_loss(1)).await.unwrap();
        (indices(&mut reopened).await, reopened.read_vote().await.unwrap())
    }
}

#[tokio::test]
async fn a_vote_is_saved_after_the_entries_before_it() {
    let deferred = DeferredLog::new().await;
    deferred.append(0, 100).await.unwrap();
    let mut vote = pin!(deferred.vote());
    assert!(vote.as_mut().now_or_never().is_none(), "the entry is only in memory");
    assert_eq!(deferred.after_power_loss().await, (vec![], None));
    deferred.write();
    vote.await.unwrap();
    assert_eq!(deferred.after_power_loss().await, (vec![0], Some(Vote::new(2, 1))));
}

#[tokio::test]
async fn a_vote_fails_if_an_entry_before_it_was_not_written() {
    let deferred = DeferredLog::new().await;
    deferred.append(0, 100).await.unwrap();
    deferred.disk.set_sync_fails(true);
    deferred.write();
    deferred.disk.set_sync_fails(false);
    assert!(deferred.vote().await.is_err());
    assert_eq!(deferred.after_power_loss().await.1, None);
}

#[tokio::test]
async fn writes_after_a_blocked_entry_wait_until_the_member_stops() {
    let deferred = DeferredLog::new().await;
    // Enough space for a vote, but not for the entry.
    deferred.disk.set_capacity(Some(1000));
    deferred.append(0, 100_000).await.unwrap();
    deferred.write();
    let mut vote = pin!(deferred.vote());
    let mut log = deferred.log.clone();
    let mut truncate = pin!(log.truncate_after(None));
    assert!(vote.as_mut().now_or_never().is_none() && truncate.as_mut().now_or_never().is_none());
    deferred.log.close();
    assert!(vote.await.is_err() && truncate.await.is_err());
    assert_eq!(deferred.after_power_loss().await, (vec![], None));
}

#[tokio::test]
async fn an_append_waits_while_the_queue_is_full() {
    let deferred = DeferredLog::new().await;
    for index in 0..20 {
        let mut append = pin!(deferred.append(index, 4 << 20));
        if let Some(appended) = append.as_mut().now_or_never() {
            appended.unwrap();
            continue;
        }
        deferred.write();
        append.await.unwrap();
        assert_eq!(deferred.log.clone().get_log_state().await.unwrap().last_log_id, Some(log_id(index)));
        return;
    }
    panic!("80 MiB were queued without backpressure");
}

#[tokio::test]
async fn a_truncation_follows_the_entries_before_it() {
    let deferred = DeferredLog::new().await;
    for index in 0..3 {
        deferred.append(index, 100).await.unwrap();
    }
    let mut log = deferred.log.clone();
    let mut truncate = pin!(log.truncate_after(Some(log_id(0))));
    assert!(truncate.as_mut().now_or_never().is_none());
    deferred.write();
    truncate.await.unwrap();
    assert_eq!(deferred.after_power_loss().await.0, [0]);
}

#[tokio::test]
async fn a_purge_that_overtakes_its_entries_leaves_no_hole() {
    let deferred = DeferredLog::new().await;
    for index in 0..6 {
        deferred.append(index, 100).await.unwrap();
        if index == 1 {
            deferred.write();
        }
    }
    let mut log = deferred.log.clone();
    log.purge(log_id(3)).await.unwrap();
    deferred.run_tasks().await;
    let mut reopened = open(&deferred.disk.after_power_loss(1)).await.unwrap();
    let state = reopened.get_log_state().await.unwrap();
    assert_eq!((state.last_purged_log_id, state.last_log_id), (Some(log_id(3)), Some(log_id(3))));
    deferred.write();
    log.wait_for_purges().await;
    assert_eq!(deferred.after_power_loss().await.0, [4, 5]);
}

#[tokio::test]
async fn a_purge_returns_before_it_reaches_the_disk() {
    let deferred = DeferredLog::with_entries(4).await;
    let mut log = deferred.log.clone();

    log.purge(log_id(1)).now_or_never().expect("the purge does not wait").unwrap();

    assert_eq!(indices(&mut log).await, [2, 3]);
    assert_eq!(deferred.after_power_loss().await.0, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_purge_of_the_whole_log_follows_the_purges_before_it() {
    let deferred = DeferredLog::with_entries(4).await;
    let mut log = deferred.log.clone();
    log.purge(log_id(0)).await.unwrap();
    log.purge(log_id(1)).await.unwrap();

    let mut purge = pin!(log.purge(log_id(9)));
    while purge.as_mut().now_or_never().is_none() {
        deferred.run_tasks().await;
        deferred.write();
    }
    deferred.run_tasks().await;

    let mut reopened = open(&deferred.disk.after_power_loss(1)).await.unwrap();
    assert_eq!(reopened.get_log_state().await.unwrap().last_purged_log_id, Some(log_id(9)));
}

#[tokio::test]
async fn a_failed_purge_fails_the_next_write() {
    let deferred = DeferredLog::with_entries(4).await;
    deferred.disk.set_sync_fails(true);
    deferred.log.clone().purge(log_id(1)).await.unwrap();
    deferred.log.wait_for_purges().await;
    deferred.disk.set_sync_fails(false);

    let error = deferred.append(4, 100).await.unwrap_err();

    assert!(error.to_string().contains("cannot purge the log"), "{error}");
}
