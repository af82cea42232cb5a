//! Runs whose ends wait for the disk of an [`EndRecorder`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures_util::{FutureExt, future::try_join_all};
use kailash_core::{Result, workflow::Params};
use kailash_runtime::{
    EndRecorder, LocalRuntime, Permit, RunEnding, Runtime, StartOptions,
    testing::{TestNode, TestWorkflow, one},
};
use tokio::sync::Semaphore;

struct StalledRecorder {
    arrived: AtomicUsize,
    disk: Semaphore,
}

#[async_trait]
impl EndRecorder for StalledRecorder {
    async fn record(&self, _: RunEnding<'_>) -> Result<()> {
        self.arrived.fetch_add(1, Relaxed);
        drop(self.disk.acquire().await);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn limited_number_of_runs_wait_for_the_disk_without_their_permit() {
    let mut workflow = TestWorkflow::new();
    workflow.node("one", TestNode::inline(|_, _| one(1)));
    let runtime = LocalRuntime::new(workflow.services());
    let recorder = Arc::new(StalledRecorder { arrived: AtomicUsize::new(0), disk: Semaphore::new(0) });
    let permits = Arc::new(Semaphore::new(2));
    let start = |_| {
        let admission = Arc::clone(&permits).acquire_owned().map(|permit| Box::new(permit) as Permit);
        let options = StartOptions { admission: Some(admission.boxed()), ..StartOptions::default() };
        let mut run = runtime.prepare(&workflow.workflow(), Params::new(), options).expect("it is valid");
        run.end_with(Arc::clone(&recorder) as _);
        tokio::spawn(run.drive())
    };
    let runs: Vec<_> = (0..100).map(start).collect();
    // The paused clock advances only when no run can.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(recorder.arrived.load(Relaxed), 64 + 2);
    assert!(!runs.iter().any(|run| run.is_finished()));

    recorder.disk.add_permits(1);
    assert!(try_join_all(runs).await.expect("no run panics").iter().all(Result::is_ok));
}
