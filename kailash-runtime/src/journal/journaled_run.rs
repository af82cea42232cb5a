//! Loads the state of a run from its journal: which units need not run again, and which must not.

use std::collections::{HashMap, HashSet};

use kailash_core::{
    Error, ErrorKind, Map, Result, Retry, RunId, RunStatus, Text, UnitId, Value, Workflow, WorkflowBuilder,
    exec::Timestamp,
    format::document_of,
    node::{Outputs, Wake, Woken},
    workflow::{Document, DocumentFiles, Params},
};

use super::{
    CarriedResult, CarriedResults, Journal, RunSignal, SignalBuffer,
    documents::decode_files,
    reader::{RecordReader, unknown_run_error},
    record::{FORMAT, JournalRecord, MemoryChange, UnitPath},
};
use crate::{plan::NodeVersions, run::NodeError, schedule::SuspendedAttempt};

/// The state of a run as recorded in its journal.
pub struct JournaledRun {
    run: RunId,
    started_at: Timestamp,
    /// The release that started the run.
    release: Text,
    document: Document,
    /// Empty also for a run of a release that did not record them.
    files: DocumentFiles,
    params: Params,
    versions: NodeVersions,
    end: Option<RunEnd>,
    units: RecordedUnits,
    /// Signals that no unit has consumed.
    signals: SignalBuffer,
    labels: Map,
    numbering: EventNumbering,
    pub(crate) record_count: u64,
}

/// The gap in event numbers after a crash. It exceeds the number of events that the crashed process can have emitted.
const EVENT_NUMBER_GAP: u64 = 1 << 32;

/// The event numbering of a run, as recorded in its journal.
#[derive(Clone, Copy, Debug)]
enum EventNumbering {
    /// The run is or was running, and its events are numbered from this value.
    From(u64),
    /// The run is suspended, and this is the number of its next event.
    Next(u64),
}

impl EventNumbering {
    /// Applies a suspension of the run. Older releases did not record the next number.
    fn suspend(&mut self, next: Option<u64>) {
        *self = next.map_or(*self, Self::Next);
    }

    /// Returns the next event number, which no listener has seen yet.
    fn next(self) -> u64 {
        match self {
            Self::From(first) => (first / EVENT_NUMBER_GAP + 1) * EVENT_NUMBER_GAP,
            Self::Next(next) => next,
        }
    }
}

/// The state that a resumed run inherits from its earlier execution.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PriorRun {
    /// When the run first started.
    pub(crate) started_at: Timestamp,
    /// The result of `now()`.
    pub(crate) logical_time: Timestamp,
    /// The number of the next event.
    pub(crate) next_event: u64,
    /// Whether the run keeps two rules of those releases: its results count as a reader of reported failures, and an
    /// input takes only the last of its sources.
    pub(crate) began_before_0_3: bool,
    /// Whether its sagas compensate when it is interrupted.
    pub(crate) compensates: bool,
}

/// How a run ended.
#[derive(Clone, Debug)]
pub struct RunEnd {
    /// The time at which the run ended.
    pub at: Timestamp,
    /// The final status.
    pub status: RunStatus,
    /// The error, if the run did not complete.
    pub error: Option<Error>,
}

/// The recorded result of a unit that completed or failed.
pub(crate) struct RecordedResult {
    pub(crate) outputs: Result<Outputs>,
    /// The id of the node that failed, if the unit has several nodes.
    pub(crate) member: Option<Text>,
    /// When and in which process the unit changed in-memory state, if it did.
    pub(crate) memory_change: Option<MemoryChange>,
    /// Whether a `Started` record came before it.
    pub(super) had_started: bool,
}

impl RecordedResult {
    pub(super) fn new(outputs: Result<Outputs>) -> Self {
        Self { outputs, member: None, memory_change: None, had_started: false }
    }
}

/// The recorded state of the units of a run.
#[derive(Default)]
pub(crate) struct RecordedUnits {
    results: HashMap<UnitPath, RecordedResult>,
    started: HashSet<UnitPath>,
    suspended: HashMap<UnitPath, SuspensionState>,
    /// The results of the run that this one retries.
    pub(super) carried: CarriedResults,
}

/// The state of a unit that was suspended and has no result yet.
pub(crate) enum SuspensionState {
    Waiting(Wake, Option<SuspendedAttempt>),
    Woken(Woken),
}

impl RecordedUnits {
    /// Removes and returns the recorded result of `unit`.
    pub(crate) fn take(&mut self, unit: &UnitPath) -> Option<RecordedResult> {
        self.results.remove(unit)
    }

    /// Returns whether `unit` started its side effects, so that its outcome is unknown unless a result is recorded.
    pub(crate) fn is_in_doubt(&self, unit: &UnitPath) -> bool {
        self.started.contains(unit)
    }

    /// Returns whether `unit` has a recorded result that was not taken yet.
    pub(crate) fn has_result(&self, unit: &UnitPath) -> bool {
        self.results.contains_key(unit)
    }

    /// Forgets that `unit` has started, and returns whether it had.
    pub(super) fn take_start(&mut self, unit: &UnitPath) -> bool {
        self.started.remove(unit)
    }

    /// Removes and returns the results of `unit` and of its `members` in the earlier run, unless this run has decided
    /// about it already.
    pub(crate) fn take_carried(
        &mut self,
        unit: &UnitPath,
        members: impl FnOnce() -> Vec<Text>,
    ) -> Vec<CarriedResult> {
        let mut carried = self.carried.remove(unit, members);
        carried.retain(|_| !self.results.contains_key(unit) && !self.suspended.contains_key(unit));
        carried
    }

    /// Returns the units that started side effects, with their results.
    pub(super) fn into_effects(mut self) -> Vec<(UnitPath, Option<RecordedResult>)> {
        self.started.retain(|unit| !self.results.contains_key(unit));
        let ended = self.results.into_iter().filter(|(_, result)| result.had_started);
        let ended = ended.map(|(unit, result)| (unit, Some(result)));
        ended.chain(self.started.into_iter().map(|unit| (unit, None))).collect()
    }

    /// Removes and returns the suspension state of `unit`.
    pub(crate) fn take_suspension(&mut self, unit: &UnitPath) -> Option<SuspensionState> {
        self.suspended.remove(unit)
    }

    /// Returns whether a unit waits for the signal `name`.
    pub(crate) fn awaits_signal(&self, name: &Text) -> bool {
        let waits = |state: &SuspensionState| matches!(state, SuspensionState::Waiting(wake, _) if wake.signal() == Some(name));
        self.suspended.values().any(waits)
    }

    /// Returns whether no unit has any recorded state.
    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty() && self.started.is_empty() && self.suspended.is_empty()
    }

    /// Applies a `Suspended` record. A suspended unit is not in doubt.
    fn suspend(&mut self, unit: UnitPath, wake: Wake, attempt: Option<SuspendedAttempt>) {
        self.started.remove(&unit);
        self.suspended.insert(unit, SuspensionState::Waiting(wake, attempt));
    }

    /// Applies a `Woken` record and removes the consumed signal from `signals`.
    fn wake(&mut self, unit: UnitPath, signal: Option<Value>, signals: &mut SignalBuffer) {
        let woken = match (self.suspended.get(&unit), signal) {
            (Some(SuspensionState::Waiting(wake, _)), Some(value)) => {
                wake.signal().and_then(|name| signals.take(name));
                Woken::Signal(value)
            }
            (_, Some(value)) => Woken::Signal(value),
            (_, None) => Woken::Time,
        };
        self.started.insert(unit.clone());
        self.suspended.insert(unit, SuspensionState::Woken(woken));
    }

    /// Applies a `RunSuspended` record. No unit was in flight at that point.
    fn suspend_run(&mut self) {
        self.started.clear();
    }

    /// Applies a `Done` or `Failed` record.
    fn record_result(&mut self, unit: UnitPath, result: RecordedResult) {
        self.suspended.remove(&unit);
        let had_started = self.started.contains(&unit);
        self.results.insert(unit, RecordedResult { had_started, ..result });
    }
}

impl JournaledRun {
    /// Reads the journal of `run`.
    ///
    /// # Errors
    /// Kind `Missing`, code `run.unknown`; code `format.newer` for a journal of a later release; corrupt storage.
    pub(crate) async fn read(journal: &Journal, run: RunId) -> Result<Self> {
        let mut records = RecordReader::new(journal, run);
        let mut numbering = EventNumbering::From(0);
        let mut first = None;
        let mut units = RecordedUnits::default();
        let mut signals = SignalBuffer::default();
        let mut end = None;
        while let Some(page) = records.next_page().await? {
            for (_, record) in page {
                match record {
                    record @ JournalRecord::RunStarted { .. } => first = Some(record),
                    JournalRecord::Started { unit } => drop(units.started.insert(unit)),
                    JournalRecord::Done { unit, outputs: stored, in_memory, .. } => {
                        let mut outputs = Vec::with_capacity(stored.len());
                        for output in stored {
                            outputs.push(match output {
                                Some(payload) => Some(payload.load(&*journal.blobs).await?),
                                None => None,
                            });
                        }
                        let result = RecordedResult::new(Ok(outputs.into_iter().collect()));
                        units.record_result(unit, RecordedResult { memory_change: in_memory, ..result });
                    }
                    JournalRecord::Failed { unit, error, member, .. } => {
                        units.record_result(
                            unit,
                            RecordedResult { member, ..RecordedResult::new(Err(error.into())) },
                        );
                    }
                    JournalRecord::Suspended { unit, wake, attempt, .. } => {
                        units.suspend(unit, wake, attempt);
                    }
                    JournalRecord::Woken { unit, signal } => {
                        let signal = match signal {
                            Some(payload) => Some(payload.load(&*journal.blobs).await?),
                            None => None,
                        };
                        units.wake(unit, signal, &mut signals);
                    }
                    JournalRecord::Signalled { name, value, key } => {
                        let signal = RunSignal { name, value: value.load(&*journal.blobs).await?, key };
                        signals.keys.insert(&signal);
                        signals.force_push(signal.name, signal.value);
                    }
                    JournalRecord::RunSuspended { events, .. } => {
                        units.suspend_run();
                        numbering.suspend(events);
                    }
                    JournalRecord::Resumed { events, .. } => numbering = EventNumbering::From(events),
                    JournalRecord::Ended { at, status, error } => {
                        end = Some(RunEnd { at, status, error: error.map(Into::into) });
                    }
                }
            }
        }
        let Some(JournalRecord::RunStarted {
            format,
            kailash: release,
            at: started_at,
            document,
            files,
            nodes,
            everywhere,
            versions,
            labels,
            carried,
            ..
        }) = first
        else {
            return Err(unknown_run_error(run));
        };
        FORMAT.check(format)?;
        let document = document.load(&*journal.blobs).await?;
        let document = document_of(&document).map_err(Error::from)?;
        let files = match files {
            Some(stored) => decode_files(*stored, &*journal.blobs).await?,
            None => DocumentFiles::new(),
        };
        let mut params = Params::new();
        for (node, inputs) in expect_map(nodes.load(&*journal.blobs).await?)? {
            for (name, value) in expect_map(inputs)? {
                params.set(node.clone(), name, value);
            }
        }
        for (name, value) in expect_map(everywhere.load(&*journal.blobs).await?)? {
            params.set_everywhere(name, value);
        }
        if let Some(carried) = carried {
            units.carried = carried.decode(&*journal.blobs).await?;
        }
        let record_count = records.count();
        Ok(Self {
            run,
            started_at,
            release,
            document,
            files,
            params,
            versions,
            end,
            units,
            signals,
            labels,
            numbering,
            record_count,
        })
    }

    /// Returns the id of the run.
    #[must_use]
    pub fn run(&self) -> RunId {
        self.run
    }

    /// Returns the time at which the run started.
    #[must_use]
    pub fn began(&self) -> Timestamp {
        self.started_at
    }

    /// Returns the time that the run is for, which `now()` yields: its start, unless it was given another.
    #[must_use]
    pub fn logical_time(&self) -> Timestamp {
        super::summary::logical_time_of(&self.labels).unwrap_or(self.started_at)
    }

    /// Returns the parameters that the run was started with.
    #[must_use]
    pub fn params(&self) -> &Params {
        &self.params
    }

    /// Returns the workflow document of the run.
    #[must_use]
    pub fn document(&self) -> &Document {
        &self.document
    }

    /// Returns a builder for the workflow with which the run began. It reads no `workflow_file` that the run has kept.
    #[must_use]
    pub fn workflow_builder(&self) -> WorkflowBuilder {
        let mut builder = WorkflowBuilder::from(self.document.clone());
        builder.keep_files(self.files.clone());
        builder
    }

    /// Returns whether `workflow` has all documents that the run has kept.
    #[must_use]
    pub fn is_of(&self, workflow: &Workflow) -> bool {
        *workflow.document() == self.document
            && self.files.iter().all(|(path, kept)| workflow.files().get(path) == Some(kept))
    }

    /// Returns the node type versions that the run started with.
    pub(crate) fn versions(&self) -> &NodeVersions {
        &self.versions
    }

    /// Returns the labels that the run was started with.
    #[must_use]
    pub fn labels(&self) -> &Map {
        &self.labels
    }

    /// Returns how the run ended, if it has ended.
    #[must_use]
    pub fn end(&self) -> Option<&RunEnd> {
        self.end.as_ref()
    }

    /// Returns the units that failed permanently, sorted by name.
    #[must_use]
    pub fn failures(&self) -> Vec<NodeError> {
        let failed = self.units.results.iter().filter_map(|(path, result)| {
            let mut path = path.clone();
            let error = result.outputs.as_ref().err()?;
            set_failed_member(&mut path, result.member.clone());
            Some(NodeError::from_unit(UnitId { run: self.run, path }, error.clone()))
        });
        let mut failures: Vec<NodeError> = failed.collect();
        failures.sort_by(|a, b| a.node.cmp(&b.node));
        failures
    }

    /// Returns the number of units that completed or failed permanently.
    #[must_use]
    pub fn finished_units(&self) -> usize {
        self.units.results.keys().filter(|unit| !super::history::is_synthetic(unit)).count()
    }

    /// Returns the state that the run inherits when it resumes.
    pub(crate) fn prior_run(&self) -> PriorRun {
        let logical_time = self.logical_time();
        let began_before_0_3 = self.release.starts_with("0.1.") || self.release.starts_with("0.2.");
        PriorRun {
            started_at: self.started_at,
            logical_time,
            next_event: self.numbering.next(),
            began_before_0_3,
            compensates: super::interruptions::compensates(&self.labels),
        }
    }

    pub(super) fn take_carried(&mut self) -> CarriedResults {
        std::mem::take(&mut self.units.carried)
    }

    pub(crate) fn into_parts(self) -> (Params, RecordedUnits, SignalBuffer) {
        (self.params, self.units, self.signals)
    }
}

/// Puts the id of the failed node into `path`, which otherwise names the first node of a unit with several.
pub(super) fn set_failed_member(path: &mut UnitPath, member: Option<Text>) {
    if let (Some(step), Some(member)) = (path.last_mut(), member) {
        step.node = member;
    }
}

fn expect_map(value: Value) -> Result<Map> {
    value.into_map().map_err(|_| {
        Error::new(ErrorKind::Internal, "journal.record", "the recorded run parameters are not a map")
    })
}

/// The error for an operation on a run that has ended.
pub(crate) fn run_ended_error(run: RunId) -> Error {
    Error::new(ErrorKind::Conflict, "run.ended", format!("run {run} has ended"))
}

/// The error for a node whose side effects were in progress when the process ended. A retry could repeat them.
pub(crate) fn in_doubt_error() -> Error {
    let message =
        "the process ended while this node was running, so it is unknown whether its side effect happened";
    Error::new(ErrorKind::Unavailable, "node.in_doubt", message)
        .with_retry(Retry::Never)
        .with_hint("check the system that the node writes to; a node that sends its idempotency key is retried automatically")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_numbers_continue_after_a_suspension_and_skip_ahead_after_a_crash() {
        let mut numbering = EventNumbering::From(0);
        numbering.suspend(Some(7));
        assert_eq!(numbering.next(), 7);
        let after_crash = EventNumbering::From(numbering.next()).next();
        assert_eq!(after_crash, EVENT_NUMBER_GAP);
        assert_eq!(
            EventNumbering::From(after_crash).next(),
            2 * EVENT_NUMBER_GAP,
            "second crash before another record was written"
        );
        numbering = EventNumbering::From(after_crash + 3);
        numbering.suspend(None);
        assert_eq!(numbering.next(), 2 * EVENT_NUMBER_GAP, "an older release did not record the next number");
    }
}
