//! Interrupted sagas with a journal: a crash after any record, and suspended runs.

use std::{sync::Arc, time::Duration};

use kailash::{
    Journal, LocalRuntime, Params, RunError, RunId, RunStatus, Runtime, Services, Settings, StartOptions,
    Workflow,
    exec::{MemoryBlobStore, MemoryRunLog, RunLog},
};

use super::desk::{Desk, HOUR, unfinished};

/// A runtime that suspends idle runs, with its journal.
struct Process {
    log: Arc<MemoryRunLog>,
    journal: Journal,
    runtime: LocalRuntime,
}

impl Process {
    fn new() -> Self {
        let log = Arc::new(MemoryRunLog::default());
        let journal = Journal::new(log.clone(), Arc::new(MemoryBlobStore::default()));
        let settings = Settings { journal: Some(journal.clone()), park: true, ..Settings::default() };
        let runtime = LocalRuntime::with_settings(Services::default(), settings).expect("settings");
        Self { log, journal, runtime }
    }

    /// Returns the process that follows a crash after the first `count` records of `run`.
    async fn crashed_after(&self, run: RunId, count: usize) -> Self {
        let records = self.log.read(run, 0, count).await.expect("the records");
        let next = Self::new();
        let bodies = records.into_iter().map(|record| record.body).collect();
        next.log.append(run, 0, bodies).await.expect("an empty log");
        next
    }

    async fn prepare_resumed(&self, workflow: &Workflow, run: RunId) -> kailash::Prepared {
        let past = self.journal.load(run).await.expect("the run");
        self.runtime.prepare_resumed(workflow, past, StartOptions::default()).expect("the run resumes")
    }
}

#[tokio::test]
async fn cancelled_saga_finishes_its_compensation_after_a_crash_at_any_record() {
    for steps in [&["a", "b"][..], &["a", "b", "c"]] {
        let first = Process::new();
        let desk = Desk::holding("b");
        let run =
            first.runtime.start(&desk.saga(steps).build().expect("a saga"), Params::new()).expect("a run");
        desk.wait_for_call("b").await;
        run.cancel();
        desk.release();
        let run = unfinished(run).await.run;

        let records = first.journal.history_page(run, 0, 1000).await.expect("the history");
        let position = |what: &str, unit: &str| {
            let is_match =
                |entry: &kailash::HistoryEntry| entry.what == what && entry.unit.as_deref() == Some(unit);
            records.iter().position(is_match).expect("the record")
        };
        let results = [
            ("b", position("done", "saga/b/action")),
            ("undo b", position("done", "saga/b:undo/compensation")),
            ("undo a", position("done", "saga/a:undo/compensation")),
        ];

        for count in position("done", "$run/$interruption") + 1..records.len() {
            let next = first.crashed_after(run, count).await;
            let desk = Desk::default();
            let resumed = next.prepare_resumed(&desk.saga(steps).build().expect("a saga"), run).await;

            let end = unfinished(resumed.start()).await;
            let unrecorded: Vec<_> =
                results.iter().filter(|(_, at)| *at >= count).map(|(call, _)| *call).collect();
            assert_eq!(desk.calls(), unrecorded, "after {count} records");
            assert_eq!(end.status, RunStatus::Cancelled, "after {count} records");
            assert!(end.errors[0].error.message().ends_with("compensated: b, a"), "{:?}", end.errors);
        }
    }
}

#[tokio::test]
async fn suspended_saga_compensates_when_it_is_cancelled() {
    let process = Process::new();
    let desk = Desk::default();
    let saga = desk.saga(&["a"]).wait_for("approve", HOUR).build().expect("a saga");
    let Err(RunError::Suspended { run, .. }) = process.runtime.execute_async(&saga, Params::new()).await
    else {
        panic!("the run must wait");
    };

    let resumed = process.prepare_resumed(&saga, run).await;
    resumed.control().cancel();

    assert_eq!(unfinished(resumed.start()).await.status, RunStatus::Cancelled);
    assert_eq!(desk.calls(), ["a", "undo a"]);

    let past = process.journal.load(run).await.expect("the run");
    let recalled = process.runtime.recall(&saga, past).expect("the results");
    assert_eq!(recalled.failures()[0].error.code(), "saga.interrupted");
}

#[tokio::test]
async fn suspended_saga_resumes_and_compensates_at_the_timeout_of_its_workflow() {
    let process = Process::new();
    let desk = Desk::default();
    let saga = desk.saga(&["a"]).wait_for("approve", HOUR).timeout(Duration::from_millis(500));
    let saga = saga.build().expect("a saga");
    let clock = Settings::default().clock;

    let mut outcome = process.runtime.execute_async(&saga, Params::new()).await;
    while let Err(RunError::Suspended { run, wait }) = outcome {
        // A host resumes a run at this time.
        tokio::time::sleep(wait.until.expect("a timer").saturating_since(clock.now())).await;
        outcome = process.prepare_resumed(&saga, run).await.drive().await;
    }

    assert_eq!(kailash::Error::from(outcome.expect_err("it times out")).code(), "run.timeout");
    assert_eq!(desk.calls(), ["a", "undo a"]);
}
