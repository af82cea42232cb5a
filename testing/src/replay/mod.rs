//! Runs a new version of a flow on a recording, on the test clock, and compares its items with the recorded ones.
//!
//! ```text
//! recording ──> Player ──link──> Intake ──> a node that runs ──link──> Intake ──> Player, for a side effect
//!                                  │ compares each item with its twin, and holds it until the node took it live
//!                                  └──> Comparison ──> Tally ──> ReplayReport
//! ```
//! Every reader has its own cursor and a bounded window, so memory does not depend on the length of the recording.

mod comparison;
mod equality;
mod intake;
mod lookahead;
mod player;
pub mod recording;
pub mod report;
mod tally;
mod versions;
mod wiring;

use std::{
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::{Duration, Instant},
};

use kailash_core::{
    Error, ErrorKind, Result, Services, Text, Workflow,
    exec::Clock,
    locks::MutexExt,
    node::{Body, Item},
    validate::Issues,
    workflow::Params,
};
use kailash_runtime::{Flow, FlowControl, FlowRuntime};
use tokio::{sync::mpsc::unbounded_channel, task::JoinSet};

use self::{
    equality::ItemEquality,
    intake::Intake,
    recording::{Cursor, Recording},
    report::{ReplayReport, Verdict},
    tally::{ComparisonRules, GAP_DOUBT},
    versions::Versions,
    wiring::ReplayParts,
};
use super::{clock::TestClock, environment::run_on_test_clock, real_body::observed_body};

/// How long after the recorded flow the new version may end.
const END_LIMIT: Duration = Duration::from_secs(86_400);
/// How far the clock may be ahead of real time, if it follows that.
const PACE_STEP: Duration = Duration::from_millis(10);

/// A replay that has not run yet.
pub struct Replay {
    pub workflow: Workflow,
    pub params: Params,
    pub services: Services,
    /// The nodes that run although they have side effects.
    pub real: Vec<Text>,
    /// The fields that are not compared.
    pub ignored: Vec<Text>,
    /// After how long the nodes no longer depend on earlier items.
    pub warm_up: Option<Duration>,
    pub is_real_time: bool,
    pub max_examples: usize,
}

impl Replay {
    /// Runs the replay. Returns the issues of a refused flow separately.
    pub fn run(self, recording: Recording) -> Result<Result<ReplayReport, Issues>> {
        let start = recording.clock_start();
        let versions = match Versions::new(Arc::new(recording), self.workflow.clone(), &self.real) {
            Ok(versions) => versions,
            Err(error) => return Ok(Err(error.into())),
        };
        run_on_test_clock(start, Duration::MAX, move |clock| self.execute(versions, clock), || ())
    }

    async fn execute(
        self,
        versions: Versions,
        clock: Arc<TestClock>,
    ) -> Result<Result<ReplayReport, Issues>> {
        let rules = ComparisonRules {
            recording: Arc::clone(&versions.recording),
            equality: ItemEquality { ignored: self.ignored, started: versions.header().started },
            first_origin: first_origin(&versions)?,
            warm_up: self.warm_up,
            max_examples: self.max_examples,
        };
        let parts = Arc::new(ReplayParts::new(versions, rules, clock));
        let read_error = Arc::new(OnceLock::new());
        let (sender, mut gates) = unbounded_channel();
        let runtime = intercepting_runtime(self.services, &parts, &read_error)
            .replaying(parts.playlists.keys().cloned().collect(), sender);
        let flow = match runtime.start(&self.workflow, &self.params) {
            Ok(flow) => flow,
            Err(issues) => return Ok(Err(issues)),
        };
        let control = flow.control();
        let intakes = parts.intakes(std::iter::from_fn(|| gates.try_recv().ok()));
        let ended = tokio::select! {
            biased;
            error = run_intakes(intakes) => Err(error),
            ended = run_to_end(flow, &parts) => ended,
            () = follow_real_time(&parts), if self.is_real_time => Err(Error::internal("the clock has stopped")),
        };
        read_error.get().cloned().map_or(ended, Err)?;
        report(&parts, &control).map(Ok)
    }
}

/// Returns the time before which an item may stem from one that a source emitted before the recording.
fn first_origin(versions: &Versions) -> Result<i64> {
    let header = versions.header();
    if header.is_from_start {
        return Ok(i64::MIN);
    }
    let mut latest = None;
    for link in versions.links.iter().filter(|link| !versions.runs[link.from]) {
        let mut emitted = Cursor::new(&versions.recording, versions.emitted_stream(link.from, link.output));
        latest = latest.max(emitted.peek()?.map(|first| first.key.0));
    }
    // A source may date its items before it emits them.
    Ok(latest.unwrap_or(i64::MAX).min(header.started.unix_micros()))
}

fn intercepting_runtime(
    services: Services,
    parts: &Arc<ReplayParts>,
    read_error: &Arc<OnceLock<Error>>,
) -> FlowRuntime {
    let bodies = {
        let parts = Arc::clone(parts);
        move |path: &[Text], build: &dyn Fn() -> Result<Body>| {
            let Some(node) = parts.nodes.iter().find(|node| node.probe.node.path == path) else {
                return build();
            };
            match parts.playlists.get(&path[0]) {
                Some(playlist) => Ok(playlist.body()),
                None => parts.clock.in_real_time(build).map(|body| observed_body(&node.probe, body)),
            }
        }
    };
    let observer = {
        let parts = Arc::clone(parts);
        let read_error = Arc::clone(read_error);
        move |node: &Text, output: usize, items: &[Item]| {
            let Some(comparison) = parts.by_output.get(&(node.clone(), output)) else { return };
            let now = parts.clock.now().unix_micros();
            if let Err(error) = items.iter().try_for_each(|item| comparison.locked().add(item, now).map(drop))
            {
                read_error.get_or_init(|| error);
            }
        }
    };
    let clock = Arc::clone(&parts.clock) as Arc<dyn Clock>;
    FlowRuntime::for_tests(services, clock, Arc::new(bodies), Arc::new(observer))
}

/// Returns only if an intake fails. One whose node has stopped does not, because the flow reports why.
async fn run_intakes(intakes: Vec<Intake>) -> Error {
    let mut tasks: JoinSet<_> = intakes.into_iter().map(Intake::run).collect();
    while let Some(joined) = tasks.join_next().await {
        match joined {
            Ok(Err(error)) if error.kind() != ErrorKind::Cancelled => return error,
            Err(panic) => return Error::internal(format!("a task of the replay failed: {panic}")),
            Ok(_) => {}
        }
    }
    std::future::pending().await
}

/// Runs `flow` to the end of the recording, and on to its own end if the recorded flow ended.
async fn run_to_end(flow: Flow, parts: &ReplayParts) -> Result<()> {
    let recording = &parts.versions.recording;
    let end = recording.clock_time(recording.summary.until.unix_micros());
    let limit = if recording.is_cut() { end } else { end + END_LIMIT };
    let tick = Duration::from_millis(1);
    tokio::select! {
        biased;
        results = flow.wait() => drop(results?),
        () = parts.clock.sleep_until(limit + tick) => {
            let stuck = Error::invalid("replay.stuck", "the new version does not end, as the recorded one did")
                .with_hint("look for a cycle, a long wait or a node that keeps failing");
            return if recording.is_cut() { Ok(()) } else { Err(stuck) };
        }
    }
    // The links to nodes that are switched off may still hold items.
    parts.clock.sleep_until(end.max(parts.clock.elapsed()) + tick).await;
    Ok(())
}

/// Keeps the test clock from running ahead of real time, until the recording ends. Never returns.
async fn follow_real_time(parts: &ReplayParts) {
    let clock = &parts.clock;
    let started = Instant::now();
    while clock.elapsed() < parts.versions.recording.summary.duration() {
        let wait = async {
            tokio::time::sleep((clock.elapsed() + PACE_STEP).saturating_sub(started.elapsed())).await;
        };
        clock.await_in_real_time(None, &AtomicBool::new(false), wait).await;
        clock.sleep(PACE_STEP).await;
    }
    std::future::pending::<()>().await;
}

fn report(parts: &ReplayParts, control: &FlowControl) -> Result<ReplayReport> {
    let versions = &parts.versions;
    let mut doubts = parts.doubts.clone();
    let mut links = Vec::new();
    for comparison in &parts.comparisons {
        let mut comparison = comparison.locked();
        let tally = comparison.finish()?;
        doubts.append(&mut tally.doubts);
        links.push(std::mem::take(&mut tally.report));
    }
    if !versions.recording.summary.gaps.is_empty() {
        doubts.insert(GAP_DOUBT.to_owned());
    }
    if links.iter().all(|link| link.same + link.changed + link.missing + link.new + link.unverified == 0) {
        doubts.insert("the recording has no item to compare".to_owned());
    }
    let failures = control.stats().into_iter().filter_map(|node| {
        Some(format!("`{}` failed on {} item(s), last with: {}", node.node, node.failed, node.error?))
    });
    let switched_off = (0..versions.runs.len()).filter(|node| !versions.runs[*node]);
    Ok(ReplayReport {
        verdict: Verdict::of(&links, &doubts),
        recording: versions.recording.summary.clone(),
        links,
        switched_off: switched_off.map(|node| versions.id(node).clone()).collect(),
        doubts,
        failures: failures.collect(),
    })
}
