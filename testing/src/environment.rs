//! Runs one test on its own thread and executors, sends its signals, and ends a run that cannot finish.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex, OnceLock,
        mpsc::{self, RecvTimeoutError},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Event, Result, RunId, Services, Text, Value, Workflow,
    event::EventKind,
    exec::{Clock, Timestamp},
    locks::MutexExt,
    node::Body,
    validate::Issues,
    workflow::Params,
};
use kailash_runtime::{
    Hook, LocalRuntime, MemoryLimits, RunControl, RunError, Runtime, Settings, StartOptions,
};
use tokio::runtime::Builder;

use super::{
    TestRun,
    behavior::NodeBehavior,
    clock::{TestClock, YEAR},
    fake_body::fake_body,
    node_index::{NodeIndex, listed},
    probe::{CallState, NodeProbe},
    real_body::observed_body,
    render::duration_text,
    test_run::UnitFailure,
};

/// The years of test time after which a run counts as stuck. An idle run reaches them at once.
pub(crate) const MAX_YEARS: u32 = 100;

/// The id of every test run, so that idempotency keys repeat.
const RUN_ID: RunId = RunId::from_u128(0x7000_8000_0000_0000_0001);

/// The stack of a main thread, on which workflows usually run.
const STACK_BYTES: usize = 8 << 20;

/// A test run that ended, or the reasons why the runtime refused it.
pub(crate) type TestOutcome = Result<TestRun, Issues>;

/// A signal that the test sends.
#[derive(Clone)]
pub(crate) struct ScheduledSignal {
    pub(crate) after: Duration,
    pub(crate) name: Text,
    pub(crate) value: Value,
}

/// Everything that one test run needs.
pub(crate) struct TestEnvironment {
    pub(crate) workflow: Workflow,
    pub(crate) params: Params,
    pub(crate) services: Services,
    pub(crate) index: NodeIndex,
    /// Parallel to `index`.
    pub(crate) behaviors: Vec<NodeBehavior>,
    /// Ordered by time.
    pub(crate) signals: Vec<ScheduledSignal>,
    pub(crate) start: Timestamp,
}

/// Runs `work` on a test clock that begins at `start`. Calls `cancel` after `limit` of real time.
///
/// A separate thread works inside any executor, and can be abandoned if a body never returns.
pub(crate) fn run_on_test_clock<T: Send + 'static, F: Future<Output = Result<T>>>(
    start: Timestamp,
    limit: Duration,
    work: impl FnOnce(Arc<TestClock>) -> F + Send + 'static,
    cancel: impl FnOnce(),
) -> Result<T> {
    let (sender, receiver) = mpsc::channel();
    let subscriber = tracing::dispatcher::get_default(Clone::clone);
    let work = move || {
        let outcome = tracing::dispatcher::with_default(&subscriber, || block_on(start, work));
        // Sending only fails after the time limit.
        drop(sender.send(outcome));
    };
    let thread = std::thread::Builder::new().name("kailash-test".into()).stack_size(STACK_BYTES);
    thread.spawn(work).map_err(|error| setup_error(&error))?;
    match receiver.recv_timeout(limit) {
        Ok(outcome) => outcome,
        Err(RecvTimeoutError::Disconnected) => Err(Error::internal("the thread of the test panicked")),
        Err(RecvTimeoutError::Timeout) => {
            cancel();
            let message = format!("the run took longer than {} of real time", duration_text(limit));
            Err(Error::new(ErrorKind::Timeout, "test.timeout", message)
                .with_hint("fake the nodes that wait for real events, or raise the time limit"))
        }
    }
}

fn block_on<T, F: Future<Output = Result<T>>>(
    start: Timestamp,
    work: impl FnOnce(Arc<TestClock>) -> F,
) -> Result<T> {
    let paused = Builder::new_current_thread().enable_all().start_paused(true).build();
    let paused = paused.map_err(|error| setup_error(&error))?;
    let real = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    let real = real.map_err(|error| setup_error(&error))?;
    let clock = Arc::new(TestClock::new(paused.handle().clone(), real.handle().clone(), start));
    let outcome = paused.block_on(work(clock));
    // Abandoned bodies may still occupy threads.
    paused.shutdown_background();
    real.shutdown_background();
    outcome
}

impl TestEnvironment {
    /// Runs the test for at most `limit` of real time.
    pub(crate) fn run(self, limit: Duration) -> Result<TestOutcome> {
        let control = Arc::new(OnceLock::<RunControl>::new());
        let published = Arc::clone(&control);
        let start = self.start;
        let work = move |clock| async move { self.execute(clock, &published).await };
        run_on_test_clock(start, limit, work, || {
            if let Some(control) = control.get() {
                control.terminate();
            }
        })
    }

    async fn execute(self, clock: Arc<TestClock>, control: &OnceLock<RunControl>) -> Result<TestOutcome> {
        let probes = NodeProbe::all(&self.index, self.behaviors, &clock);
        let failures = Arc::default();
        let settings = Settings {
            clock: Arc::clone(&clock) as Arc<dyn Clock>,
            max_value_bytes: MemoryLimits::of(&self.services).run_bytes,
            hooks: vec![failure_hook(Arc::clone(&failures))],
            ..Settings::default()
        };
        let runtime = intercepting_runtime(self.services, settings, &probes)?;
        let options = StartOptions { id: Some(RUN_ID), ..StartOptions::default() };
        let prepared = match runtime.prepare(&self.workflow, self.params.clone(), options) {
            Ok(prepared) => prepared,
            Err(RunError::Refused(issues)) => return Ok(Err(issues)),
            Err(other) => return Err(Error::internal(other.to_string())),
        };
        let control = control.get_or_init(|| prepared.control());
        let outcome = tokio::select! {
            biased;
            outcome = prepared.drive() => outcome,
            sent = send_signals(&self.signals, control, &clock) => {
                sent?;
                return Err(stuck_error(&probes, &self.signals));
            }
        };
        if let Some(mistake) = probes.iter().find_map(|probe| probe.mistake.get()) {
            return Err(mistake.clone());
        }
        let failures = std::mem::take(&mut *failures.locked());
        TestRun::new(outcome, self.index, &probes, failures, clock.elapsed()).map(Ok)
    }
}

/// Returns a runtime whose bodies report to `probes`.
fn intercepting_runtime(
    services: Services,
    settings: Settings,
    probes: &[Arc<NodeProbe>],
) -> Result<LocalRuntime> {
    let by_path: HashMap<Vec<Text>, Arc<NodeProbe>> =
        probes.iter().map(|probe| (probe.node.path.clone(), Arc::clone(probe))).collect();
    let intercept = move |path: &[Text], build: &dyn Fn() -> Result<Body>| {
        let Some(probe) = by_path.get(path) else { return build() };
        match &probe.behavior.fake {
            Some(fake) => Ok(fake_body(probe, fake)),
            None => probe.clock.in_real_time(build).map(|body| observed_body(probe, body)),
        }
    };
    LocalRuntime::for_tests(services, settings, Box::new(intercept))
}

/// Returns a hook that collects the failures of units, including those that their bodies do not see, such as timeouts.
fn failure_hook(failures: Arc<Mutex<HashMap<Text, UnitFailure>>>) -> Hook {
    Arc::new(move |event: &Event| {
        // A cycle reports `node.within` under the id of its first node, which may not have failed.
        if let (Some(unit), EventKind::NodeFailed { kind, code, message }) = (&event.unit, &event.what)
            && code.as_str() != "node.within"
        {
            let failure = UnitFailure { kind: *kind, code: code.clone(), message: message.clone() };
            failures.locked().insert(unit.clone(), failure);
        }
    })
}

/// Sends each signal at its time, then waits until the run counts as stuck.
async fn send_signals(signals: &[ScheduledSignal], control: &RunControl, clock: &TestClock) -> Result<()> {
    let horizon = YEAR * MAX_YEARS;
    for signal in signals.iter().filter(|signal| signal.after < horizon) {
        clock.sleep_until(signal.after).await;
        match control.signal(signal.name.clone(), signal.value.clone()).await {
            // The run is about to return.
            Err(error) if error.code() == "run.over" => break,
            sent => sent?,
        }
    }
    clock.sleep_until(horizon).await;
    Ok(())
}

fn stuck_error(probes: &[Arc<NodeProbe>], signals: &[ScheduledSignal]) -> Error {
    let mut calls = probes.iter().flat_map(|probe| probe.calls());
    let waiting = calls.find_map(|call| match &call.state {
        CallState::Suspended(wake) if wake.at().is_none() => {
            Some((call.unit.to_string(), wake.signal()?.clone()))
        }
        _ => None,
    });
    let Some((node, signal)) = waiting else {
        return Error::invalid("test.stuck", format!("the run does not finish within {MAX_YEARS} years"))
            .with_hint("shorten its waits, or fake the nodes that wait");
    };
    let sent = listed(signals.iter().map(|signal| signal.name.as_str()));
    Error::invalid("test.stuck", format!("the run cannot finish: node `{node}` waits for signal `{signal}`"))
        .with_hint(format!("send that signal in the test, or set a timeout; signals sent: {sent}"))
}

fn setup_error(error: &std::io::Error) -> Error {
    Error::internal(format!("cannot start the test environment: {error}"))
}
