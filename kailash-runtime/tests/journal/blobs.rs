//! Large values whose blob store fails temporarily or permanently.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Result, Retry, RunStatus, Value, WorkflowBuilder,
    exec::{BlobRef, BlobStore, MemoryBlobStore},
    log::{LogSettings, SegmentRunLog},
    testing::SimulatedDisk,
    workflow::Params,
};
use kailash_runtime::Journal;

use super::fixtures::{EffectLog, registry, runtimes};

/// A blob store that fails a given number of times and then works.
struct FailingBlobStore {
    failures_left: AtomicU32,
    error: Error,
    inner: MemoryBlobStore,
}

#[async_trait]
impl BlobStore for FailingBlobStore {
    async fn put(&self, holder: &str, content: Bytes, media: &str) -> Result<BlobRef> {
        let fails = self
            .failures_left
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |failures_left| failures_left.checked_sub(1));
        match fails {
            Ok(_) => Err(self.error.clone()),
            Err(_) => self.inner.put(holder, content, media).await,
        }
    }

    async fn get(&self, blob: &BlobRef) -> Result<Bytes> {
        self.inner.get(blob).await
    }

    async fn release(&self, holder: &str) -> Result<()> {
        self.inner.release(holder).await
    }
}

/// Runs a node with an output of one megabyte. Returns the outcome and the status in the journal.
async fn run_with_large_output(
    runtime_index: usize,
    times: u32,
    error: Error,
) -> (std::result::Result<(), String>, RunStatus) {
    let log = SegmentRunLog::open(SimulatedDisk::default(), LogSettings::default()).expect("the log opens");
    let blobs =
        FailingBlobStore { failures_left: AtomicU32::new(times), error, inner: MemoryBlobStore::default() };
    let journal = Journal::new(Arc::new(log), Arc::new(blobs));
    let mut builder = WorkflowBuilder::new("large");
    builder.add_node("Large", "large", Value::Null);
    let workflow = builder.build(&registry()).expect("the workflow is valid");
    let runtime = &runtimes(&EffectLog::default(), &journal, false)[runtime_index];
    let handle = runtime.start(&workflow, Params::new()).expect("the run starts");
    let run = handle.id();
    let outcome = handle.await.map(drop).map_err(|error| error.to_string());
    let journaled = journal.load(run).await.expect("the run is in the journal");
    (outcome, journaled.end().map_or(RunStatus::Running, |end| end.status))
}

#[tokio::test(start_paused = true)]
async fn run_waits_while_the_disk_is_too_full_for_a_large_value() {
    for runtime_index in 0..2 {
        let full = Error::new(ErrorKind::Limit, "io.full", "the disk is full");
        assert_eq!(run_with_large_output(runtime_index, 3, full).await, (Ok(()), RunStatus::Completed));
    }
}

#[tokio::test]
async fn run_whose_large_value_cannot_be_stored_is_journaled_as_failed() {
    for runtime_index in 0..2 {
        let denied =
            Error::new(ErrorKind::Denied, "io.denied", "the folder is read-only").with_retry(Retry::Never);
        let (outcome, status) = run_with_large_output(runtime_index, u32::MAX, denied).await;
        assert!(outcome.is_err_and(|message| message.contains("read-only")));
        assert_eq!(status, RunStatus::Failed, "the run does not resume after a restart");
    }
}
