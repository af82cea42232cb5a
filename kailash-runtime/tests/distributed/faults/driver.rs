//! A driver in a child process, with a journal from which the next driver resumes its runs.

use std::{path::Path, path::PathBuf, sync::Arc};

use kailash_core::{
    RunId, WorkflowBuilder,
    log::{Folder, FolderBlobStore, LogSettings, SegmentRunLog},
    workflow::Params,
};
use kailash_runtime::{
    DistributedRuntime, Journal, Route, RunControl, RunHandle, Runtime as _, Settings, Summary,
    testing::override_format,
};
use tokio::task::JoinSet;

use super::{
    effect_log::{EffectLog, chain_workflow, registry, services},
    process::{ChildProcess, child_option, stop_on_stdin_close},
};

/// The duration of each node of its workflows, in ms.
const NODE_DURATION_MS: i64 = 20;

/// Spawns a driver for the broker at `url`, with its journal and effect log in `folder`. If `concurrent_runs` is 0, it
/// exits when every run in its journal has ended.
pub(super) fn spawn(
    url: &str,
    folder: &Path,
    major_offset: i32,
    effect_node: &str,
    concurrent_runs: usize,
) -> ChildProcess {
    let vars = [
        ("URL", url.to_owned()),
        ("FOLDER", folder.display().to_string()),
        ("MAJORS_LATER", major_offset.to_string()),
        ("ACTING", effect_node.to_owned()),
        ("FLOWS", concurrent_runs.to_string()),
    ];
    ChildProcess::spawn_test(module_path!(), "driver_process", vars)
}

fn journal(folder: &Path) -> Journal {
    let log =
        Folder::open(folder.join("log")).and_then(|log| SegmentRunLog::open(log, LogSettings::default()));
    let blobs = FolderBlobStore::open(folder.join("blobs")).expect("a folder");
    Journal::new(Arc::new(log.expect("a journal")), Arc::new(blobs))
}

/// Returns the runs in the journal. No driver may be running.
pub(super) async fn runs(folder: &Path) -> Vec<Summary> {
    summaries(&journal(folder)).await
}

async fn summaries(journal: &Journal) -> Vec<Summary> {
    let mut summaries = Vec::new();
    for run in journal.runs(None, usize::MAX).await.expect("the journal is readable") {
        summaries.push(journal.summary(run).await.expect("the journal is readable"));
    }
    summaries
}

/// Not a test: the entry point of the driver process that other tests spawn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "runs a driver until its stdin closes"]
async fn driver_process() {
    override_format(child_option("MAJORS_LATER"));
    let folder = child_option::<PathBuf>("FOLDER");
    let concurrent_runs = child_option::<usize>("FLOWS");
    let stop = stop_on_stdin_close();
    let effects = EffectLog::new(&folder.join("world"), 1);
    let journal = journal(&folder);
    let settings = Settings { journal: Some(journal.clone()), ..DistributedRuntime::settings() };
    let url = child_option::<String>("URL");
    let route = Route::default();
    let runtime = DistributedRuntime::with_settings(&url, &route, services(&effects), settings).await;
    let runtime = runtime.expect("the broker is reachable");
    let mut running = ActiveRuns::default();
    for run in summaries(&journal).await.into_iter().filter(|run| run.end.is_none()) {
        running.add(resume(&runtime, &journal, run.run).await);
    }
    let workflow = chain_workflow(&child_option::<String>("ACTING"), NODE_DURATION_MS);
    while !stop.is_cancelled() && (concurrent_runs > 0 || !running.tasks.is_empty()) {
        while running.tasks.len() < concurrent_runs {
            running.add(runtime.start(&workflow, Params::new()).expect("a worker supports the nodes"));
        }
        let ended = running.tasks.join_next();
        stop.run_until_cancelled(ended).await;
    }
    // Running nodes finish and no others start; the next driver resumes the runs.
    for control in running.controls {
        control.suspend().expect("it has a journal");
    }
    running.tasks.join_all().await;
    runtime.leave().await;
}

/// The runs in progress.
#[derive(Default)]
struct ActiveRuns {
    tasks: JoinSet<()>,
    controls: Vec<RunControl>,
}

impl ActiveRuns {
    fn add(&mut self, handle: RunHandle) {
        self.controls.push(handle.control());
        // The journal records the outcome.
        self.tasks.spawn(async move { drop(handle.await) });
    }
}

async fn resume(runtime: &DistributedRuntime, journal: &Journal, run: RunId) -> RunHandle {
    let journaled = journal.load(run).await.expect("the journal is readable");
    let workflow =
        WorkflowBuilder::from(journaled.document().clone()).build(&registry()).expect("it was built before");
    runtime.resume(&workflow, journaled).expect("the run resumes")
}
