//! The records that wait for the next commit, and the time at which that is due.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    sync::{Arc, Condvar, Mutex, OnceLock, PoisonError},
    thread::{self, Thread},
    time::{Duration, Instant},
};

use kailash_core::{Error, Result, locks::MutexExt};

use super::{format::CommitEntry, gathering::Gathering};
use crate::{
    flow::storage::{cancelled, durable::Ledger},
    task::chain,
};

/// The most that one flow adds to a commit, beyond its first record. A large snapshot thus takes several, and the other
/// flows join each of them.
const FLOW_SHARE_BYTES: usize = 1 << 20;
const MAX_COMMIT_BYTES: usize = 4 << 20;

/// How long a position waits for a commit that it can join.
pub(super) const POSITION_DELAY: Duration = Duration::from_millis(200);

/// How soon a commit that had no room is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Receives the outcome of a checkpoint.
pub(in crate::flow::storage::durable) type OnWritten = Box<dyn FnOnce(Result<()>) + Send>;

pub(super) struct QueuedRecord {
    pub(super) entry: CommitEntry,
    pub(super) ledger: Arc<Ledger>,
    /// Whether it holds no items and depends only on what is on disk, so that it may pass the records of other ledgers.
    pub(super) may_overtake: bool,
    /// Whether it must be in the same commit as the record before it.
    pub(super) is_tied: bool,
    /// Set for the last record of a checkpoint.
    pub(super) on_written: Option<OnWritten>,
}

/// When a commit is due.
#[derive(Clone, Copy)]
pub(super) struct Deadline {
    pub(super) after_now: Duration,
    pub(super) after_last_commit: Duration,
}

impl Deadline {
    pub(super) const NOW: Self = Self { after_now: Duration::ZERO, after_last_commit: Duration::ZERO };
}

/// Passes records from the nodes to the thread that commits them.
pub(super) struct CommitQueue {
    state: Mutex<QueueState>,
    /// Notified after a commit, if a flow that stops waits for it.
    commit_ended: Condvar,
    pub(super) committer: OnceLock<Thread>,
}

struct QueueState {
    records: VecDeque<QueuedRecord>,
    bytes: usize,
    /// The starts of flows that may add records.
    open_starts: Vec<u32>,
    /// The starts that have records in the commit that is being written.
    starts_in_commit: Vec<u32>,
    stopping_flows: usize,
    gathering: Gathering,
    /// `None` while no record waits.
    due_at: Option<Instant>,
    last_commit: Instant,
    /// When the committer looks at the queue by itself. `None` if it sleeps until it is woken.
    next_look: Option<Instant>,
    /// The error of a full disk, while that keeps records waiting.
    obstacle: Option<Error>,
    /// The error after which the log takes no more records.
    failure: Option<Error>,
    is_closed: bool,
}

impl CommitQueue {
    pub(super) fn new() -> Self {
        let state = QueueState {
            records: VecDeque::new(),
            bytes: 0,
            open_starts: Vec::new(),
            starts_in_commit: Vec::new(),
            stopping_flows: 0,
            gathering: Gathering::default(),
            due_at: None,
            last_commit: Instant::now(),
            next_look: None,
            obstacle: None,
            failure: None,
            is_closed: false,
        };
        Self { state: Mutex::new(state), commit_ended: Condvar::new(), committer: OnceLock::new() }
    }

    pub(super) fn admit(&self, start: u32) {
        self.state.locked().open_starts.push(start);
    }

    /// Returns how long items that the flow `start` has now should wait for those of other flows.
    pub(super) fn gather(&self, start: u32) -> Duration {
        self.state.locked().gathering.join(start, Instant::now())
    }

    /// Adds the `records` of complete checkpoints.
    ///
    /// # Errors
    /// The error that has failed the log; kind `Cancelled` if their flow has left it.
    pub(super) fn push(&self, start: u32, records: Vec<QueuedRecord>, deadline: Deadline) -> Result<()> {
        let mut state = self.state.locked();
        if let Some(error) = &state.failure {
            return Err(error.clone());
        }
        if !state.open_starts.contains(&start) {
            return Err(cancelled());
        }

        state.bytes += records.iter().map(|record| record.entry.stored_bytes()).sum::<usize>();
        state.records.extend(records);
        let deadline = if state.bytes >= FLOW_SHARE_BYTES { Deadline::NOW } else { deadline };
        let must_wake = state.bring_forward(deadline);
        drop(state);

        self.wake_if(must_wake);
        Ok(())
    }

    /// Commits the records that wait by `deadline`, or earlier.
    pub(super) fn hurry(&self, deadline: Deadline) {
        let must_wake = self.state.locked().bring_forward(deadline);
        self.wake_if(must_wake);
    }

    fn wake_if(&self, must_wake: bool) {
        if must_wake && let Some(committer) = self.committer.get() {
            chain::unpark_after_chain(committer);
        }
    }

    /// Takes no more records of `start`, and waits until those so far are written. On a full disk they fail instead.
    pub(super) fn finish(&self, start: u32) {
        let mut state = self.state.locked();
        state.open_starts.retain(|open| *open != start);
        state.gathering.leave(start);
        state.stopping_flows += 1;
        state.bring_forward(Deadline::NOW);
        self.committer.get().into_iter().for_each(Thread::unpark);

        let is_own = |record: &QueuedRecord| record.entry.start == start;
        loop {
            let is_being_written = state.starts_in_commit.contains(&start);
            let will_be_written = state.obstacle.is_none() && state.records.iter().any(is_own);
            if !is_being_written && !will_be_written {
                break;
            }
            state = self.commit_ended.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        state.stopping_flows -= 1;

        let error = state.obstacle.clone().unwrap_or_else(cancelled);
        let unwritten = state.remove(is_own);
        drop(state);
        report(unwritten, &Err(error));
    }

    /// Fails the records that wait, and all later ones.
    pub(super) fn fail(&self, error: &Error) {
        let mut state = self.state.locked();
        state.failure.get_or_insert_with(|| error.clone());
        let unwritten = state.remove(|_| true);
        drop(state);

        report(unwritten, &Err(error.clone()));
        self.commit_ended.notify_all();
    }

    pub(super) fn has_failed(&self) -> bool {
        self.state.locked().failure.is_some()
    }

    pub(super) fn obstacle(&self) -> Option<Error> {
        self.state.locked().obstacle.clone()
    }

    /// Ends the committer.
    pub(super) fn close(&self) {
        self.state.locked().is_closed = true;
        self.committer.get().into_iter().for_each(Thread::unpark);
    }

    /// Blocks the committer until a commit is due. Returns false if the queue is closed.
    pub(super) fn wait_until_due(&self) -> bool {
        loop {
            let now = Instant::now();
            let mut state = self.state.locked();
            if state.is_closed {
                return false;
            }

            // A position usually follows a commit at once, and need not wake a committer that looks again in time.
            let look_for_positions = Some(state.last_commit + POSITION_DELAY).filter(|at| *at > now);
            let next_look = state.due_at.or(look_for_positions);
            state.next_look = next_look;
            drop(state);

            match next_look {
                Some(at) if at <= now => return true,
                Some(at) => thread::park_timeout(at - now),
                None => thread::park(),
            }
        }
    }

    /// Removes the records of the next commit. Without `has_room`, these are only records that may overtake.
    pub(super) fn begin_commit(&self, has_room: bool) -> Vec<QueuedRecord> {
        let mut state = self.state.locked();
        let commit = if has_room { state.remove_fair_shares() } else { state.remove_overtaking() };

        state.starts_in_commit.clear();
        state.starts_in_commit.extend(commit.iter().map(|record| record.entry.start));
        state.starts_in_commit.dedup();
        if !state.records.is_empty() {
            state.due_at = Some(Instant::now() + if has_room { Duration::ZERO } else { RETRY_DELAY });
        }
        commit
    }

    /// Ends a commit. Its `unwritten` records wait again, and `obstacle` is the error of a disk that is full.
    pub(super) fn end_commit(&self, unwritten: Vec<QueuedRecord>, obstacle: Option<Error>) {
        let mut state = self.state.locked();
        let now = Instant::now();
        if !unwritten.is_empty() {
            state.due_at = Some(now + RETRY_DELAY);
        }
        for record in unwritten.into_iter().rev() {
            state.bytes += record.entry.stored_bytes();
            state.records.push_front(record);
        }

        state.obstacle = obstacle.filter(|_| !state.records.is_empty());
        state.starts_in_commit.clear();
        if state.stopping_flows > 0 {
            self.commit_ended.notify_all();
        }
    }

    /// Records that a commit is on disk. Call it before any node learns of that.
    pub(super) fn record_sync(&self) {
        self.state.locked().last_commit = Instant::now();
    }
}

impl QueueState {
    /// Makes the next commit due by `deadline`. Returns whether the committer would look too late for that.
    fn bring_forward(&mut self, deadline: Deadline) -> bool {
        if self.records.is_empty() {
            return false;
        }

        let wanted = (Instant::now() + deadline.after_now).max(self.last_commit + deadline.after_last_commit);
        let due_at = self.due_at.unwrap_or(wanted).min(wanted);
        self.due_at = Some(due_at);
        self.next_look.is_none_or(|look| look > due_at)
    }

    /// Removes the records that `selects` chooses. It sees them in their order.
    fn remove(&mut self, mut selects: impl FnMut(&QueuedRecord) -> bool) -> Vec<QueuedRecord> {
        let mut removed = Vec::with_capacity(self.records.len());
        for _ in 0..self.records.len() {
            let Some(record) = self.records.pop_front() else { break };
            if selects(&record) {
                self.bytes -= record.entry.stored_bytes();
                removed.push(record);
            } else {
                self.records.push_back(record);
            }
        }

        if self.records.is_empty() {
            self.due_at = None;
            self.obstacle = None;
        }
        removed
    }

    /// Removes the oldest records of each flow, up to its share.
    fn remove_fair_shares(&mut self) -> Vec<QueuedRecord> {
        if self.bytes <= FLOW_SHARE_BYTES {
            return self.remove(|_| true);
        }

        let mut shares = HashMap::<u32, usize>::new();
        let mut total = 0;
        let mut is_taken = false;
        self.remove(|record| {
            let bytes = record.entry.stored_bytes();
            let share = shares.entry(record.entry.start).or_default();
            if !record.is_tied {
                is_taken = *share < FLOW_SHARE_BYTES && fits_into_commit(total, bytes);
            }
            if !is_taken {
                // No later record of this flow may pass this one.
                *share = FLOW_SHARE_BYTES;
                return false;
            }

            *share += bytes;
            total += bytes;
            true
        })
    }

    /// Removes the records that may overtake, unless an earlier record of their ledger stays.
    fn remove_overtaking(&mut self) -> Vec<QueuedRecord> {
        let mut waiting_ledgers = HashSet::new();
        let mut total = 0;
        self.remove(|record| {
            let ledger = Arc::as_ptr(&record.ledger);
            if waiting_ledgers.contains(&ledger) {
                return false;
            }
            if !record.may_overtake || !fits_into_commit(total, record.entry.stored_bytes()) {
                waiting_ledgers.insert(ledger);
                return false;
            }

            total += record.entry.stored_bytes();
            true
        })
    }
}

/// Returns whether a commit of `total` bytes takes a record of `bytes`. It takes its first record in any case.
fn fits_into_commit(total: usize, bytes: usize) -> bool {
    total == 0 || total + bytes <= MAX_COMMIT_BYTES
}

/// Passes `outcome` to the checkpoints that end among `records`.
pub(super) fn report(records: Vec<QueuedRecord>, outcome: &Result<()>) {
    let mut ledgers = Vec::new();
    for QueuedRecord { ledger, on_written, .. } in records {
        if let Some(on_written) = on_written {
            on_written(outcome.clone());
            ledgers.push(ledger);
        }
    }

    // A sink that woke earlier would find only a part of its items, and need another sync for the rest.
    ledgers.dedup_by_key(|ledger| Arc::as_ptr(ledger));
    for ledger in ledgers {
        ledger.index().announce_appends();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kailash_core::RunId;

    use super::*;
    use crate::flow::storage::durable::RecoveredCheckpoint;

    /// Queues records, each given as its start, its size and whether it is tied. Returns their positions by commit.
    fn commits_of(records: &[(u32, usize, bool)]) -> Vec<Vec<u64>> {
        let folder = tempfile::tempdir().unwrap();
        let (ledger, _) =
            Ledger::open(folder.path(), (RunId::generate(), 0), RecoveredCheckpoint::default(), None)
                .unwrap();
        let queue = CommitQueue::new();
        for (index, &(start, bytes, is_tied)) in (0..).zip(records) {
            let record = QueuedRecord {
                entry: CommitEntry { start, ledger: Bytes::new(), index, record: vec![0; bytes].into() },
                ledger: Arc::clone(&ledger),
                may_overtake: false,
                is_tied,
                on_written: None,
            };
            queue.admit(start);
            queue.push(start, vec![record], Deadline::NOW).unwrap();
        }

        let next_commit = || Vec::from_iter(queue.begin_commit(true).iter().map(|record| record.entry.index));
        std::iter::repeat_with(next_commit).take_while(|commit| !commit.is_empty()).collect()
    }

    #[test]
    fn large_snapshot_takes_several_commits_and_another_flow_joins_the_first() {
        let large = (1, FLOW_SHARE_BYTES, false);
        assert_eq!(commits_of(&[large, large, large, (2, 100, false)]), [vec![0, 3], vec![1], vec![2]]);
    }

    #[test]
    fn tied_record_is_in_the_commit_of_the_record_before_it() {
        let large = (1, FLOW_SHARE_BYTES, false);
        let tied = (1, 100, true);
        assert_eq!(commits_of(&[large, tied, large, tied, tied]), [vec![0, 1], vec![2, 3, 4]]);
    }
}
