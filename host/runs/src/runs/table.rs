//! The in-memory index of a host's runs, for lists, idempotency keys and timers. It takes about 200 bytes per run.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Retry, RunId, RunStatus, Text,
    exec::{Priority, Timestamp},
};

use tokio::sync::watch;

use super::{RunFacts, origin::LIBRARY};

/// The summary of a run.
#[derive(Clone, Debug, PartialEq)]
pub struct RunSummary {
    /// The workflow's name.
    pub workflow: Text,
    /// The registered version of the workflow; 0 for an inline document.
    pub version: u32,
    /// The priority.
    pub priority: Priority,
    /// The status.
    pub status: RunStatus,
    /// The start time.
    pub began: Timestamp,
    /// The end time.
    pub ended: Option<Timestamp>,
    /// The latest time at which a suspended run resumes. This is steady time, which ignores jumps of the wall clock;
    /// [`Runs::waits_for`](super::Runs::waits_for) returns the wall-clock time.
    pub until: Option<Timestamp>,
    /// The idempotency key of the submission.
    pub key: Option<SubmitKey>,
}

/// An idempotency key, which identifies a repeated request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubmitKey {
    /// The hash of the workflow name and the key.
    pub scope: u128,
    /// The hash of the request payload.
    pub payload: u128,
}

impl SubmitKey {
    /// Hashes `key` for a request to `workflow` with the content `payload`.
    #[must_use]
    pub fn new(workflow: &str, key: &str, payload: &[u8]) -> Self {
        let mut scope = blake3::Hasher::new();
        scope
            .update(&(workflow.len() as u64).to_le_bytes())
            .update(workflow.as_bytes())
            .update(key.as_bytes());
        Self { scope: first_bits(scope.finalize()), payload: first_bits(blake3::hash(payload)) }
    }
}

fn first_bits(hash: blake3::Hash) -> u128 {
    hash.as_bytes().first_chunk().map_or(0, |bytes| u128::from_be_bytes(*bytes))
}

/// A filter for lists of runs.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only runs of this workflow.
    pub workflow: Option<String>,
    /// Only runs with this status.
    pub status: Option<RunStatus>,
    /// Only runs that started before this run.
    pub before: Option<RunId>,
}

/// The exclusive right to resume a suspended run.
#[derive(Clone, Copy, Debug)]
pub(super) struct ResumeClaim {
    /// The deadline of the run's timer before the claim.
    pub(super) until: Option<Timestamp>,
}

/// The index of a host's runs.
#[derive(Default)]
pub(super) struct RunTable {
    summaries: BTreeMap<RunId, (RunSummary, RunFacts)>,
    keys: HashMap<u128, RunId>,
    timers: BTreeSet<(Timestamp, RunId)>,
    /// The runs that were already due at startup.
    backlog: BTreeSet<(Priority, Timestamp, RunId)>,
    /// The suspended runs that were due and cannot resume, each with the reason. Any change of a run removes it here.
    unresumable: BTreeMap<RunId, Error>,
    /// The open runs whose end a caller awaits. Dropping a sender wakes those callers.
    awaited: HashMap<RunId, watch::Sender<()>>,
    counts: RunCounts,
}

#[derive(Default)]
struct RunCounts {
    by_status: [usize; STATUS_COUNT],
    suspended_by_workflow: HashMap<Text, usize>,
}

impl RunCounts {
    fn add(&mut self, summary: &RunSummary) {
        self.by_status[summary.status as usize] += 1;
        if summary.status == RunStatus::Suspended {
            *self.suspended_by_workflow.entry(summary.workflow.clone()).or_default() += 1;
        }
    }

    fn subtract(&mut self, summary: &RunSummary) {
        self.by_status[summary.status as usize] -= 1;
        if summary.status == RunStatus::Suspended
            && let Some((workflow, count @ 2..)) = self.suspended_by_workflow.remove_entry(&summary.workflow)
        {
            self.suspended_by_workflow.insert(workflow, count - 1);
        }
    }
}

/// Builds the error for an idempotency key that was used for a different request.
pub(super) fn key_conflict(first: RunId) -> Error {
    let message = format!("this idempotency key was used for another request, that of run {first}");
    Error::new(ErrorKind::Conflict, "submit.key", message).with_hint("use a new key for a new request")
}

const STATUS_COUNT: usize = RunStatus::Cancelled as usize + 1;

impl RunTable {
    pub(super) fn len(&self) -> usize {
        self.summaries.len()
    }

    pub(super) fn get(&self, run: RunId) -> Option<&RunSummary> {
        self.summaries.get(&run).map(|(summary, _)| summary)
    }

    pub(super) fn facts_mut(&mut self, run: RunId) -> Option<&mut RunFacts> {
        self.summaries.get_mut(&run).map(|(_, facts)| facts)
    }

    /// Notes the error with which a run has ended, if it has one.
    pub(super) fn set_error(&mut self, run: RunId, error: Option<&Error>) {
        if let Some(error) = error
            && let Some(facts) = self.facts_mut(run)
        {
            facts.error = Some(Arc::new(error.into()));
        }
    }

    /// Notes why a run that is due cannot resume, unless it has been claimed again meanwhile.
    pub(super) fn mark_unresumable(&mut self, run: RunId, reason: Error) {
        if self.get(run).is_some_and(|summary| summary.status == RunStatus::Suspended) {
            self.unresumable.insert(run, reason);
            self.awaited.remove(&run);
        }
    }

    pub(super) fn unresumable(&self) -> &BTreeMap<RunId, Error> {
        &self.unresumable
    }

    /// Returns whether the run exists and has not ended.
    pub(super) fn is_open(&self, run: RunId) -> bool {
        self.get(run).is_some_and(|summary| !summary.status.is_end())
    }

    /// Returns whether the program that embeds the host has started the run.
    pub(super) fn is_from_program(&self, run: RunId) -> bool {
        self.summaries.get(&run).is_some_and(|(_, facts)| facts.trigger == LIBRARY)
    }

    /// Returns a receiver that closes when the run ends, is removed, or cannot resume.
    pub(super) fn watch_end(&mut self, run: RunId) -> watch::Receiver<()> {
        self.awaited.entry(run).or_default().subscribe()
    }

    /// Returns the run that has an idempotency key with this `scope`, whatever its payload.
    pub(super) fn run_in_scope(&self, scope: u128) -> Option<RunId> {
        self.keys.get(&scope).copied()
    }

    /// Adds a run.
    pub(super) fn insert(&mut self, run: RunId, summary: RunSummary) {
        if let Some(key) = summary.key {
            self.keys.insert(key.scope, run);
        }
        self.unresumable.remove(&run);
        self.timers.extend(summary.until.map(|until| (until, run)));
        self.counts.add(&summary);
        if let Some((before, _)) = self.summaries.insert(run, (summary, RunFacts::default())) {
            self.counts.subtract(&before);
        }
    }

    /// Returns the run that was submitted with `key`.
    ///
    /// # Errors
    /// Kind `Conflict`, code `submit.key`, if the key was used for a different request.
    pub(super) fn run_for_key(&self, key: SubmitKey) -> Result<Option<RunId>> {
        let Some(run) = self.keys.get(&key.scope) else { return Ok(None) };
        let same =
            self.get(*run).and_then(|summary| summary.key).is_some_and(|first| first.payload == key.payload);
        if same {
            return Ok(Some(*run));
        }
        Err(key_conflict(*run))
    }

    /// Updates the status of a run. `until` is the timer of a suspended run.
    pub(super) fn set(
        &mut self,
        run: RunId,
        status: RunStatus,
        ended: Option<Timestamp>,
        until: Option<Timestamp>,
    ) {
        let Some((summary, _)) = self.summaries.get_mut(&run) else { return };
        let priority = summary.priority;
        let before = summary.until.take();
        self.counts.subtract(summary);
        summary.status = status;
        summary.ended = ended;
        summary.until = until;
        self.counts.add(summary);
        self.unresumable.remove(&run);
        self.remove_timer(run, priority, before);
        self.timers.extend(until.map(|until| (until, run)));
        if status.is_end() {
            self.awaited.remove(&run);
        }
    }

    /// Adds a run from the journal at startup. If it is due at `now`, it joins the backlog.
    pub(super) fn recover(&mut self, run: RunId, summary: RunSummary, now: Timestamp) {
        let priority = summary.priority;
        let overdue = summary.until.filter(|until| *until <= now);
        self.insert(run, summary);
        if let Some(until) = overdue {
            self.timers.remove(&(until, run));
            self.backlog.insert((priority, until, run));
        }
    }

    /// Removes a run from the timers and the backlog.
    fn remove_timer(&mut self, run: RunId, priority: Priority, until: Option<Timestamp>) {
        if let Some(until) = until {
            self.timers.remove(&(until, run));
            self.backlog.remove(&(priority, until, run));
        }
    }

    /// Sets the start time of a run, if it is known.
    pub(super) fn set_start_time(&mut self, run: RunId, began: Option<Timestamp>) {
        if let (Some((summary, _)), Some(began)) = (self.summaries.get_mut(&run), began) {
            summary.began = began;
        }
    }

    /// Claims a suspended run for resumption. Only one caller gets the claim.
    pub(super) fn claim(&mut self, run: RunId) -> Option<ResumeClaim> {
        let until = self.get(run).filter(|summary| summary.status == RunStatus::Suspended)?.until;
        self.set(run, RunStatus::Pending, None, None);
        Some(ResumeClaim { until })
    }

    /// Removes a run.
    pub(super) fn remove(&mut self, run: RunId) {
        let Some((summary, _)) = self.summaries.remove(&run) else { return };
        self.counts.subtract(&summary);
        self.unresumable.remove(&run);
        self.awaited.remove(&run);
        self.remove_timer(run, summary.priority, summary.until);
        if let Some(key) = summary.key
            && self.keys.get(&key.scope) == Some(&run)
        {
            self.keys.remove(&key.scope);
        }
    }

    /// Returns the earliest timer and its run.
    pub(super) fn next_timer(&self) -> Option<(Timestamp, RunId)> {
        self.timers.first().copied()
    }

    /// Returns the next run of the backlog, by priority and then by deadline.
    pub(super) fn next_in_backlog(&self) -> Option<RunId> {
        self.backlog.first().map(|(.., run)| *run)
    }

    /// Returns the runs that match `filter`, newest first.
    pub(super) fn list(&self, filter: &Filter) -> impl Iterator<Item = (RunId, &RunSummary, &RunFacts)> {
        let newest_first = match filter.before {
            Some(before) => self.summaries.range(..before).rev(),
            None => self.summaries.range(..).rev(),
        };
        let matching = newest_first.filter(|(_, (summary, _))| {
            filter.workflow.as_ref().is_none_or(|name| *summary.workflow == **name)
                && filter.status.is_none_or(|status| summary.status == status)
        });
        matching.map(|(run, (summary, facts))| (*run, summary, facts))
    }

    /// Returns the ended runs, oldest first.
    pub(super) fn ended(&self) -> impl Iterator<Item = (RunId, Timestamp)> {
        self.summaries.iter().filter_map(|(run, (summary, _))| Some((*run, summary.ended?)))
    }

    /// Returns the ids of all runs.
    pub(super) fn runs(&self) -> Vec<RunId> {
        self.summaries.keys().copied().collect()
    }

    /// Returns the number of runs with `status`.
    pub(super) fn count(&self, status: RunStatus) -> usize {
        self.counts.by_status[status as usize]
    }

    /// Rejects a new run that is likely to suspend, if `limit` runs are suspended. Workflows that never wait are not
    /// affected.
    pub(super) fn check_suspended(&self, new: &RunSummary, limit: usize) -> Result<()> {
        // An inline document can have any name.
        let may_wait = || new.version == 0 || self.counts.suspended_by_workflow.contains_key(&new.workflow);
        if self.count(RunStatus::Suspended) < limit || !may_wait() {
            return Ok(());
        }
        let error =
            Error::new(ErrorKind::Limit, "runs.suspended", format!("{limit} runs are suspended already"));
        Err(error
            .with_retry(Retry::After(Duration::from_secs(60)))
            .with_hint("signal or cancel some, or raise `runs.max_suspended`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: i64) -> Timestamp {
        Timestamp::from_unix_millis(millis)
    }

    fn summary(status: RunStatus) -> RunSummary {
        let key = Some(SubmitKey::new("flow", "k", b"1"));
        let priority = Priority::Normal;
        let began = at(0);
        RunSummary {
            workflow: "flow".into(),
            version: 1,
            priority,
            status,
            began,
            ended: None,
            until: None,
            key,
        }
    }

    const A: RunId = RunId::from_u128(1);
    const B: RunId = RunId::from_u128(2);

    #[test]
    fn a_key_names_its_run_and_conflicts_with_another_payload() {
        let mut table = RunTable::default();
        let key = |payload: &[u8]| SubmitKey::new("flow", "k", payload);
        assert_eq!(table.run_for_key(key(b"1")).unwrap(), None);
        table.insert(A, summary(RunStatus::Running));
        assert_eq!(table.run_for_key(key(b"1")).unwrap(), Some(A));
        let error = table.run_for_key(key(b"2")).unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Conflict, "submit.key"));
        assert_eq!(table.run_for_key(SubmitKey::new("other", "k", b"2")).unwrap(), None);
        table.remove(A);
        assert_eq!(table.run_for_key(key(b"1")).unwrap(), None, "removing a run frees its key");
    }

    #[test]
    fn a_suspended_run_is_claimed_once_and_loses_its_timer() {
        let mut table = RunTable::default();
        table.insert(A, summary(RunStatus::Running));
        assert!(table.claim(A).is_none(), "a running run cannot be claimed");
        table.set(A, RunStatus::Suspended, None, Some(at(7)));
        assert_eq!(table.next_timer(), Some((at(7), A)));
        assert_eq!(table.claim(A).and_then(|claim| claim.until), Some(at(7)));
        assert!(table.claim(A).is_none());
        assert_eq!(table.next_timer(), None);
    }

    #[test]
    fn runs_due_at_startup_join_the_backlog_in_priority_order() {
        let mut table = RunTable::default();
        let suspended_until =
            |until| RunSummary { until: Some(at(until)), key: None, ..summary(RunStatus::Suspended) };
        table.recover(A, suspended_until(10), at(10));
        table.recover(B, RunSummary { priority: Priority::Low, ..suspended_until(3) }, at(10));
        assert_eq!((table.next_in_backlog(), table.next_timer()), (Some(A), None));
        assert_eq!(table.claim(A).and_then(|claim| claim.until), Some(at(10)));
        assert_eq!(table.next_in_backlog(), Some(B));
        table.set(B, RunStatus::Suspended, None, Some(at(3)));
        assert_eq!((table.next_in_backlog(), table.next_timer()), (None, Some((at(3), B))));
    }

    #[test]
    fn runs_are_counted_by_status() {
        let mut table = RunTable::default();
        table.insert(A, summary(RunStatus::Running));
        table.insert(B, RunSummary { key: None, ..summary(RunStatus::Running) });
        table.set(A, RunStatus::Completed, Some(at(1)), None);
        let counts =
            |table: &RunTable| [RunStatus::Running, RunStatus::Completed].map(|status| table.count(status));
        assert_eq!(counts(&table), [1, 1]);
        table.insert(A, summary(RunStatus::Running));
        table.remove(B);
        assert_eq!(counts(&table), [1, 0]);
    }

    #[test]
    fn list_returns_matching_runs_newest_first() {
        let mut table = RunTable::default();
        table.insert(A, summary(RunStatus::Completed));
        table.insert(B, RunSummary { workflow: "other".into(), key: None, ..summary(RunStatus::Failed) });
        let runs = |filter: Filter| table.list(&filter).map(|(run, ..)| run).collect::<Vec<_>>();
        assert_eq!(runs(Filter::default()), [B, A]);
        assert_eq!(runs(Filter { before: Some(B), ..Filter::default() }), [A]);
        assert_eq!(runs(Filter { workflow: Some("other".into()), ..Filter::default() }), [B]);
        assert_eq!(runs(Filter { status: Some(RunStatus::Completed), ..Filter::default() }), [A]);
    }
}
