//! A driver in a process of its own, with a journal: what it had under way the next one goes on with.

use std::{path::Path, path::PathBuf, sync::Arc};

use kailash_core::{
    RunId, WorkflowBuilder,
    log::{Folder, FolderBlobStore, LogSettings, SegmentRunLog},
    workflow::Params,
};
use kailash_runtime::{
    DistributedRuntime, Journal, Route, RunControl, RunHandle, Runtime as _, Settings, Summary,
    testing::speak_as_of,
};
use tokio::task::JoinSet;

use super::{
    process::{Process, stopped, told},
    world::{World, flow, registry, services},
};

/// How long each node of its flows takes, in ms.
const PACE: i64 = 20;

/// Begins a driver for the broker at `url`, with journal and world in `folder`. Without flows of its own it ends when every run
/// of its journal has.
pub(super) fn begin(url: &str, folder: &Path, majors_later: i32, acting: &str, flows: usize) -> Process {
    let told = [
        ("URL", url.to_owned()),
        ("FOLDER", folder.display().to_string()),
        ("MAJORS_LATER", majors_later.to_string()),
        ("ACTING", acting.to_owned()),
        ("FLOWS", flows.to_string()),
    ];
    Process::begin_as(module_path!(), "drives", told)
}

fn journal(folder: &Path) -> Journal {
    let log =
        Folder::open(folder.join("log")).and_then(|log| SegmentRunLog::open(log, LogSettings::default()));
    let blobs = FolderBlobStore::open(folder.join("blobs")).expect("a folder");
    Journal::new(Arc::new(log.expect("a journal")), Arc::new(blobs))
}

/// The runs in the journal of drivers that are gone.
pub(super) async fn runs(folder: &Path) -> Vec<Summary> {
    summaries(&journal(folder)).await
}

async fn summaries(journal: &Journal) -> Vec<Summary> {
    let mut summaries = Vec::new();
    for run in journal.runs(None, usize::MAX).await.expect("a sound journal") {
        summaries.push(journal.summary(run).await.expect("a sound journal"));
    }
    summaries
}

/// Not a test by itself: a driver that other tests begin.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "drives until its input ends"]
async fn drives() {
    speak_as_of(told("MAJORS_LATER"));
    let (folder, flows, stop) = (told::<PathBuf>("FOLDER"), told::<usize>("FLOWS"), stopped());
    let (world, journal) = (World::new(&folder.join("world"), 1), journal(&folder));
    let settings = Settings { journal: Some(journal.clone()), ..DistributedRuntime::settings() };
    let (url, route) = (told::<String>("URL"), Route::default());
    let runtime = DistributedRuntime::with_settings(&url, &route, services(&world), settings).await;
    let runtime = runtime.expect("it finds the broker");
    let mut running = Running::default();
    for run in summaries(&journal).await.into_iter().filter(|run| run.end.is_none()) {
        running.add(resume(&runtime, &journal, run.run).await);
    }
    let flow = flow(&told::<String>("ACTING"), PACE);
    while !stop.is_cancelled() && (flows > 0 || !running.ends.is_empty()) {
        while running.ends.len() < flows {
            running.add(runtime.start(&flow, Params::new()).expect("a worker knows the nodes"));
        }
        let ended = running.ends.join_next();
        stop.run_until_cancelled(ended).await;
    }
    // What is under way ends, and nothing more begins: the next driver goes on.
    for control in running.controls {
        control.suspend().expect("it has a journal");
    }
    running.ends.join_all().await;
    runtime.leave().await;
}

/// Flows under way.
#[derive(Default)]
struct Running {
    ends: JoinSet<()>,
    controls: Vec<RunControl>,
}

impl Running {
    fn add(&mut self, handle: RunHandle) {
        self.controls.push(handle.control());
        // The journal says how it ended.
        self.ends.spawn(async move { drop(handle.await) });
    }
}

async fn resume(runtime: &DistributedRuntime, journal: &Journal, run: RunId) -> RunHandle {
    let past = journal.load(run).await.expect("a sound journal");
    let workflow =
        WorkflowBuilder::from(past.document().clone()).build(&registry()).expect("it was built before");
    runtime.resume(&workflow, past).expect("it goes on")
}
