//! The lifecycle of one run: prepare or resume it, drive it, journal its end and return the outcome.

use std::{
    pin::pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Map, RunId, RunStatus, Workflow,
    event::EventKind,
    exec::{Monotonic, Priority, TAKEN_OVER, Timestamp},
    node::BoxFuture,
    workflow::Params,
};
use tokio::{runtime::Handle, sync::Notify};

use super::{
    Engine, Events, OutputRetention, Permit, Prepared, Results, Run, RunError, StartOptions, StopReason,
    Unfinished, WarningLog,
    compensation::terminated_error,
    deadlines::RunDeadlines,
    events::EventHub,
    shared_state::SharedRunState,
    spans::{RunSpans, in_span, instrumented},
};
use crate::{
    journal::{
        EncodedDocuments, FORMAT, JournalRecord, JournalWriter, JournaledRun, PRIORITY_LABEL, Payload,
        PendingNotes, PriorRun, ResumeCondition, SignalBuffer, TIME_LABEL, interruptions::COMPENSATES_LABEL,
        priority_of, run_ended_error,
    },
    plan::Plan,
    schedule::{Schedule, leaves_effects},
    task::current_executor,
};

/// The outcome of a run: its results and id, or an error.
pub type Outcome = Result<(Results, RunId), RunError>;

/// Runs a workflow on the task that awaits this.
pub(crate) async fn execute(engine: &Arc<Engine>, workflow: &Workflow, params: Params) -> Outcome {
    let run = {
        let start = StartOptions { is_on_callers_task: true, ..StartOptions::default() };
        Arc::new(build_run(engine, workflow, &params, &start, None)?.0)
    };
    run_to_end(&run, None).await
}

/// Drives `run` on the calling thread with a dedicated executor.
pub(crate) fn execute_blocking(
    run: BoxFuture<'_, Outcome>,
    executor: fn() -> std::io::Result<tokio::runtime::Runtime>,
) -> Outcome {
    let block_on = || {
        let executor =
            executor().map_err(|error| Error::internal(format!("cannot start an executor: {error}")))?;
        let outcome = executor.block_on(run);
        executor.shutdown_background();
        outcome
    };
    if Handle::try_current().is_err() {
        return block_on();
    }
    // A thread that drives an executor cannot block on another one.
    let span = tracing::Span::current();
    std::thread::scope(|threads| {
        let block_on = || in_span(span, block_on);
        let thread = std::thread::Builder::new().name("kailash-run".into()).spawn_scoped(threads, block_on);
        let thread =
            thread.map_err(|error| Error::internal(format!("cannot spawn a thread for the run: {error}")))?;
        thread.join().unwrap_or_else(|_| Err(Error::internal("the run's thread panicked").into()))
    })
}

/// Prepares a new run.
pub(crate) fn prepare_new(
    engine: &Arc<Engine>,
    workflow: &Workflow,
    params: &Params,
    start: StartOptions,
) -> Result<Prepared, RunError> {
    if start.carried.is_some() && engine.settings.journal.is_none() {
        return Err(Error::invalid("journal.none", "this runtime has no journal for a retry").into());
    }
    let (run, events) = build_run(engine, workflow, params, &start, None)?;
    Ok(Prepared::new(Arc::new(run), events, start.admission))
}

/// Prepares a run that resumes from its journal.
pub(crate) fn prepare_resumed(
    engine: &Arc<Engine>,
    workflow: &Workflow,
    journaled: JournaledRun,
    start: StartOptions,
) -> Result<Prepared, RunError> {
    if engine.settings.journal.is_none() {
        return Err(Error::invalid("journal.none", "this runtime has no journal to resume from").into());
    }
    if journaled.end().is_some() {
        return Err(run_ended_error(journaled.run()).into());
    }
    journaled.versions().check(&engine.plan(workflow)?.versions)?;
    let run = journaled.run();
    let record_count = journaled.record_count;
    let prior = journaled.prior_run();
    let priority = priority_of(journaled.labels());
    let (params, units, signals) = journaled.into_parts();
    let awaited = start.signal.as_ref().is_some_and(|signal| units.awaits_signal(&signal.name));
    let mut writer = JournalWriter::resume(units, record_count);
    writer
        .record_resumed(JournalRecord::Resumed { at: engine.settings.clock.now(), events: prior.next_event });
    let resumed = ResumeState { run, prior, writer, signals, awaited };
    let start = StartOptions { priority, ..start };
    let (run, events) = build_run(engine, workflow, &params, &start, Some(resumed))?;
    Ok(Prepared::new(Arc::new(run), events, start.admission))
}

/// The state that a run resumes with.
struct ResumeState {
    run: RunId,
    prior: PriorRun,
    writer: JournalWriter,
    /// Signals that no unit has consumed.
    signals: SignalBuffer,
    /// Whether a unit waits for the signal that the run is resumed with.
    awaited: bool,
}

fn build_run(
    engine: &Arc<Engine>,
    workflow: &Workflow,
    params: &Params,
    start: &StartOptions,
    resumed: Option<ResumeState>,
) -> Result<(Run, Option<Events>), RunError> {
    let tokio = current_executor()?;
    let plan = engine.plan(workflow)?;
    if resumed.is_none() {
        // Only new runs are checked: a resumed run waits for its workers.
        engine.check_remote(&plan)?;
    }
    let prior = resumed.as_ref().map(|resumed| resumed.prior);
    let bound = match prior {
        Some(prior) => plan.bind_recorded(params, prior.began_before_0_3)?,
        None => plan.bind(params)?,
    };
    let settings = &engine.settings;
    let first_start = prior.map_or_else(|| settings.clock.now(), |prior| prior.started_at);
    let logical_time = prior.map(|prior| prior.logical_time).or(start.logical_time).unwrap_or(first_start);
    let started_at = (prior.is_some() || settings.journal.is_some()).then_some(first_start);
    let (id, mut writer, mut signals, awaited) = match resumed {
        Some(ResumeState { run, writer, signals, awaited, .. }) => (run, Some(writer), signals, awaited),
        None => {
            let first_record =
                started_at.map(|at| run_started_record(&plan, params, at, start)).transpose()?;
            (
                start.id.unwrap_or_else(RunId::generate),
                first_record
                    .map(|record| JournalWriter::start(record, start.carried.clone().unwrap_or_default())),
                SignalBuffer::default(),
                false,
            )
        }
    };
    if let Some(signal) = &start.signal
        && !signals.keys.is_repeat(signal)?
    {
        if awaited {
            signals.force_push(signal.name.clone(), signal.value.clone());
        } else {
            signals.try_push(signal.name.clone(), signal.value.clone())?;
        }
        signals.keys.insert(signal);
        if let Some(writer) = &mut writer {
            writer.record_signal(signal.clone());
        }
    }
    // Decided once, so that an untraced run creates no events for its nodes.
    let is_traced_by_host = settings.tracer.as_ref().is_some_and(|tracer| tracer.creates_run_spans());
    let (spans, has_node_spans) = match is_traced_by_host {
        true => (None, None),
        false => RunSpans::start_in_current(id, (workflow.name(), workflow.nodes().len())).unzip(),
    };
    let node_spans = spans.clone().filter(|_| has_node_spans == Some(true));
    let has_listeners = start.listened || !settings.hooks.is_empty() || node_spans.is_some();
    let (hub, events) = if has_listeners {
        let clock = Arc::clone(&settings.clock);
        let mut hooks = settings.hooks.clone();
        if let Some(spans) = node_spans {
            hooks.push(Arc::new(move |event| spans.on_event(event)));
        }
        let next = prior.map_or(0, |prior| prior.next_event);
        let (hub, events) = EventHub::new(id, clock, hooks, start.listened, next);
        (Some(hub), events)
    } else {
        (None, None)
    };
    let document = workflow.document();
    let lineage = Arc::default();
    let policy = document.on_failure.unwrap_or(settings.on_failure);
    let reads = match settings.keep {
        OutputRetention::All => Vec::new(),
        OutputRetention::Leaves => plan.reads_until_dropped(),
    };
    let mut schedule =
        Schedule::new(Arc::clone(&plan), bound, Arc::clone(&lineage), policy, reads, has_listeners);
    schedule.logical_time = Some(logical_time);
    schedule.limit_values(settings.max_value_bytes);
    let compensates = prior.map_or(plan.scopes[0].has_saga, |prior| prior.compensates);
    let clock = Arc::clone(&settings.clock);
    let elapsed = prior.map_or(Duration::ZERO, |_| clock.now().saturating_since(first_start));
    let mut deadlines = RunDeadlines::new(clock.monotonic(), elapsed);
    // Whether a run waits in memory or is suspended must not decide its result. An open run keeps its former rule.
    let counts_suspensions = start.has_waiting_caller || !prior.is_some_and(|prior| prior.began_before_0_3);
    deadlines.add(document.timeout_ms.map(Duration::from_millis), counts_suspensions);
    deadlines.add(settings.timeout, start.has_waiting_caller);
    let cancelled = AtomicBool::new(false);
    let suspend_requested = AtomicBool::new(false);
    let cancel = Notify::new();
    let shared = Arc::new(SharedRunState {
        run: id,
        prior,
        logical_time,
        started_at,
        ended_at: OnceLock::new(),
        end_recorder: OnceLock::new(),
        priority: start.priority,
        max_value_bytes: settings.max_value_bytes,
        memory: OnceLock::new(),
        plan,
        lineage,
        compensates,
        cancelled,
        interrupted: AtomicBool::new(false),
        suspend_requested,
        cancel,
        clock,
        events: hub,
        warnings: WarningLog::default(),
        notes: PendingNotes::default(),
        spans: spans.map_or_else(OnceLock::new, OnceLock::from),
        tokio,
    });
    let mut run = Run::new(Arc::clone(engine), shared, schedule, deadlines.active, writer, signals);
    run.is_on_callers_task = start.is_on_callers_task;
    run.parks = settings.park && !start.waits_in_memory;
    run.suspended_deadline = deadlines.suspended;
    if compensates {
        run.enable_compensation();
    }
    Ok((run, events))
}

/// Builds the first journal record of a run.
fn run_started_record(
    plan: &Plan,
    params: &Params,
    at: Timestamp,
    start: &StartOptions,
) -> Result<JournalRecord, Error> {
    let mut labels = start.labels.clone();
    if start.priority != Priority::default() {
        labels.insert(PRIORITY_LABEL, start.priority.as_str());
    }
    if let Some(time) = start.logical_time {
        labels.insert(TIME_LABEL, time.unix_micros());
    }
    if plan.scopes[0].has_saga {
        labels.insert(COMPENSATES_LABEL, true);
    }
    let carried = start.carried.as_ref().map(Payload::encode_value).transpose()?;
    let documents = plan.encoded_documents()?;
    let nodes: Map = params.nodes().map(|(id, inputs)| (id.clone(), inputs.clone().into())).collect();
    Ok(JournalRecord::RunStarted {
        format: FORMAT,
        kailash: env!("CARGO_PKG_VERSION").into(),
        at,
        name: plan.workflow.name().clone(),
        document: Payload::Encoded(documents.outermost.clone()),
        files: documents.files.clone().map(|files| Box::new(Payload::Encoded(files))),
        nodes: Payload::Inline(nodes.into()),
        everywhere: Payload::Inline(params.everywhere().clone().into()),
        versions: if carried.is_some() { plan.versions.of_retry() } else { plan.versions.clone() },
        labels,
        carried: carried.map(|carried| Box::new(Payload::Encoded(carried))),
    })
}

pub(super) async fn run_to_end(run: &Arc<Run>, admission: Option<BoxFuture<'static, Permit>>) -> Outcome {
    let shared = &run.shared;
    if run.computes_on_driver() {
        run.start_journal();
    }
    let permit = match admission {
        Some(admission) => run.wait_for_admission(admission).await,
        None => None,
    };
    let guard = RunGuard { run, started: shared.clock.monotonic() };
    if let Some(events) = &shared.events {
        let workflow = shared.plan.workflow.name().clone();
        let nodes = shared.plan.workflow.nodes().len();
        let first = if shared.prior.is_some() {
            // Boxed, as below, because most runs are not resumed.
            Box::pin(run.persist_resume()).await;
            EventKind::RunResumed { workflow, nodes }
        } else {
            EventKind::RunStarted { workflow, nodes }
        };
        in_span(shared.run_span(), || events.emit(None, None, first));
        if let Some(spans) =
            run.engine.settings.tracer.as_ref().and_then(|tracer| tracer.run_spans(shared.run))
        {
            shared.spans.get_or_init(|| spans);
        }
    }
    let reason = {
        let drive = pin!(run.drive());
        instrumented(shared.run_span(), drive).await
    };
    let errors = if matches!(reason, StopReason::Finished) && run.with_schedule(|s| s.failures().is_empty()) {
        Vec::new()
    } else {
        run.errors()
    };
    let (slots, status) = run.with_schedule(Schedule::take_root);
    run.abandon();
    let results = Results::new(
        Arc::clone(&shared.plan),
        slots,
        status,
        errors.clone(),
        shared.warnings.to_vec(),
        shared.max_value_bytes,
        run.engine.settings.keep,
    );
    let uncompensated =
        errors.iter().find(|failure| shared.is_interrupted() && leaves_effects(&failure.error));
    let (status, error) = match reason {
        // The caller must not take the run for undone.
        StopReason::Cancelled | StopReason::TimedOut | StopReason::Finished if uncompensated.is_some() => {
            (RunStatus::Failed, uncompensated.map(|failure| failure.error.clone()))
        }
        StopReason::Cancelled if run.with_schedule(|schedule| schedule.has_open_saga()) => {
            (RunStatus::Cancelled, Some(terminated_error()))
        }
        StopReason::Cancelled => {
            let error = Error::new(ErrorKind::Cancelled, "run.cancelled", "the run was cancelled");
            (RunStatus::Cancelled, Some(error))
        }
        StopReason::TimedOut => {
            let error =
                Error::new(ErrorKind::Timeout, "run.timeout", "the run took longer than its time limit")
                    .with_hint(
                        "raise `timeout_ms` of the workflow, `--timeout`, or `runs.timeout_s` of a host",
                    );
            (RunStatus::Failed, Some(error))
        }
        StopReason::JournalFailed(error) => (RunStatus::Failed, Some(error)),
        // Boxed, like the call below, because most runs never get here and a future is as large as its largest branch.
        StopReason::Suspended(wait) => return Box::pin(guard.suspend(wait)).await,
        StopReason::Finished => match errors.first() {
            Some(first) => (RunStatus::Failed, Some(first.error.clone())),
            None => (RunStatus::Completed, None),
        },
    };
    // The end is persisted before it is reported.
    let written = match shared.end_recorder.get() {
        Some(recorder) => {
            Box::pin(run.record_end(&**recorder, status, error.as_ref(), &results, permit)).await
        }
        None if run.is_journaled() => Box::pin(run.end_journal(status, error.as_ref())).await,
        None => Ok(()),
    };
    let (status, error) = match (written, error) {
        // An end that is not durable is not reported, because the run may resume after a restart.
        (Err(journal_error), _) => (RunStatus::Failed, Some(journal_error)),
        (Ok(()), error) => (status, error),
    };
    let error = match error {
        Some(error) if error.code() == TAKEN_OVER => return guard.release(error),
        error => error,
    };
    guard.finish(status);
    match error {
        None => Ok((results, shared.run)),
        Some(error) => Err(RunError::Unfinished(Box::new(Unfinished {
            run: shared.run,
            status,
            error,
            errors,
            results,
        }))),
    }
}

/// Ends a run on drop, even if its future is dropped early. No further unit starts, and bodies that still run on other
/// threads are cancelled.
struct RunGuard<'r> {
    run: &'r Arc<Run>,
    started: Monotonic,
}

impl RunGuard<'_> {
    /// Journals and reports the suspension of the run.
    async fn suspend(self, wait: ResumeCondition) -> Outcome {
        let id = self.run.shared.run;
        match self.run.suspend_journal(wait.clone()).await {
            Err(error) if error.code() == TAKEN_OVER => return self.release(error),
            Err(error) => return Err(RunError::Lost { run: id, error }),
            Ok(()) => {}
        }
        let until = wait.until.map(|until| self.run.timer_now(&mut self.run.lock()).to_wall(until));
        self.emit_final(EventKind::RunSuspended { until, signals: wait.signals.clone() });
        Err(RunError::Suspended { run: id, wait })
    }

    /// Releases a run that another driver took over. Local listeners see it as suspended.
    fn release(self, error: Error) -> Outcome {
        self.emit_final(EventKind::RunSuspended { until: None, signals: Vec::new() });
        Err(RunError::Lost { run: self.run.shared.run, error })
    }

    fn finish(&self, status: RunStatus) {
        let shared = &self.run.shared;
        let elapsed = match shared.prior {
            Some(prior) => shared.clock.now().saturating_since(prior.started_at),
            None => shared.clock.monotonic().saturating_since(self.started),
        };
        self.emit_final(EventKind::RunFinished { status, duration_ms: elapsed.as_secs_f64() * 1e3 });
    }

    /// Emits the final event.
    fn emit_final(&self, event: EventKind) {
        self.run.shared.warnings.flush();
        if let Some(spans) = self.run.shared.spans.get() {
            spans.on_run_event(&event);
        }
        if let Some(events) = &self.run.shared.events {
            events.end(event);
        }
    }
}

impl Drop for RunGuard<'_> {
    fn drop(&mut self) {
        self.run.abandon();
        self.run.close_journal(None);
        // Has no effect unless the run's future was dropped before the final event.
        self.finish(RunStatus::Cancelled);
    }
}

impl Plan {
    /// Returns the workflow's documents in the journal's encoding. They are encoded only once.
    fn encoded_documents(&self) -> Result<&EncodedDocuments, Error> {
        if let Some(encoded) = self.encoded_documents.get() {
            return Ok(encoded);
        }
        let encoded = EncodedDocuments::of(&self.workflow)?;
        Ok(self.encoded_documents.get_or_init(|| encoded))
    }

    /// Returns, for each slot, the number of reads after which its value may be dropped. Outputs of leaf nodes and
    /// the declared outputs of the workflow are never dropped.
    fn reads_until_dropped(&self) -> Vec<u32> {
        let scope = &self.scopes[0];
        let mut reads = scope.reads.clone();
        for member in &scope.members {
            let slots = member.slots.start as usize..member.slots.end as usize;
            let leaf = reads[slots.clone()].iter().all(|count| *count == 0);
            if leaf {
                reads[slots].fill(u32::MAX);
            }
        }
        for declared in self.workflow.outputs().unwrap_or_default() {
            let member = &scope.members[self.document_order[declared.node] as usize];
            reads[member.slots.start as usize + declared.output] = u32::MAX;
        }
        reads
    }
}
