//! An open commit log with its two threads. It exists from the start of its first flow to the stop of its last.
//!
//! ```text
//! ROOT/_commits/<id>/*.log            the log, which a clean stop removes
//! ROOT/.../<flow>.<links>.<mark>/     the ledgers of each flow, all at the same depth below ROOT
//! ```

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    thread::{self, JoinHandle, Thread},
};

use kailash_core::{
    Error, ErrorKind, Result, RunId,
    folders::{readable_paths, rename_durably, sync_folder, sync_parent},
    locks::MutexExt,
    log::{Preallocation, SegmentLog, create_private_folder},
};

use super::{
    COMMITS_FOLDER, CommitMark, CommitSettings, FlowCommits,
    committer::Committer,
    queue::CommitQueue,
    replay::{self, FlowTree},
    reserve::{RESERVE_BYTES, free_bytes},
    spiller::{self, SpillProgress},
};
use crate::flow::storage::durable::{folder_error, storage::open_commit_log};

pub(super) const SEGMENT_BYTES: u64 = 1 << 20;

/// The committed bytes after which the ledgers are written, and what each ledger adds to that, because it costs a sync.
const SPILL_INTERVAL_BYTES: u64 = 2 << 20;
const SPILL_BYTES_FOR_LEDGER: u64 = 16 << 10;

/// On a disk with less free space, the reserve would take too large a share.
const MIN_FREE_BYTES: u64 = 8 * RESERVE_BYTES;

/// The logs that this process has open. Its lock also keeps two threads from replaying the same log.
static OPEN_LOGS: Mutex<Vec<OpenCommitLog>> = Mutex::new(Vec::new());

struct OpenCommitLog {
    shared: Arc<SharedCommitLog>,
    /// Not in `shared`, which the handles of stopped flows keep: its lock and its disk space must end with the threads.
    log: Arc<SegmentLog>,
    threads: Vec<JoinHandle<()>>,
}

pub(super) struct SharedCommitLog {
    id: RunId,
    tree: FlowTree,
    pub(super) folder: PathBuf,
    pub(super) queue: CommitQueue,
    pub(super) spill: Mutex<SpillProgress>,
    spiller: OnceLock<Thread>,
    flows: Mutex<Vec<Arc<FlowCommits>>>,
    next_start: AtomicU32,
    /// Whether a flow has stopped whose ledgers still lack records. The log must not be cut then.
    has_abandoned_flows: AtomicBool,
    /// Held while such flows are replayed.
    replaying: Mutex<()>,
}

/// Lets the flow with the ledger `folder` use the log of its root, and marks that folder. Returns `None` if the disk has
/// too little room. Blocks.
///
/// # Errors
/// Storage errors.
pub(super) fn join(folder: &Path, settings: &CommitSettings) -> Result<Option<Arc<FlowCommits>>> {
    let tree = FlowTree::around(folder, settings.root.as_deref())?;
    if free_bytes(&tree.root) < MIN_FREE_BYTES {
        return Ok(None);
    }

    let mut open_logs = OPEN_LOGS.locked();
    let usable = open_logs.iter().find(|open| open.shared.tree == tree && !open.shared.queue.has_failed());
    let shared = match usable {
        Some(open) => Arc::clone(&open.shared),
        None => {
            replay_leftovers(&tree, &open_logs);
            let open = OpenCommitLog::create(tree)?;
            Arc::clone(&open_logs.push_mut(open).shared)
        }
    };

    let mark = CommitMark { log: shared.id, start: shared.next_start.fetch_add(1, SeqCst) };
    let flow = Arc::new(FlowCommits::new(&shared, mark, mark.add_to(folder), settings.sync_interval));
    shared.queue.admit(mark.start);
    shared.flows.locked().push(Arc::clone(&flow));
    drop(open_logs);

    if let Err(error) = rename_durably(folder, flow.folder()) {
        flow.close();
        return Err(error);
    }
    Ok(Some(flow))
}

/// Completes the ledgers in the marked `folder` from their commit log, and removes the mark. Blocks.
///
/// # Errors
/// Code `log.locked` while the flow runs; `log.damaged` if the log is missing or damaged; storage errors.
pub(in crate::flow::storage::durable) fn recover(folder: &Path, mark: CommitMark) -> Result<()> {
    let open_logs = OPEN_LOGS.locked();
    let Some(tree) = FlowTree::with_log(folder, mark.log)? else {
        return replay::continue_without_log(folder);
    };

    let open = open_logs.iter().find(|open| open.shared.id == mark.log && open.shared.tree.is_same_as(&tree));
    let failures = match open {
        Some(open) if open.shared.runs(mark.start) => return Err(running_error(folder)),
        Some(open) => open.shared.replay_stopped_flows(&open.log)?,
        None => match replay::replay_and_remove(&tree, mark.log) {
            Err(error) if error.code() == "log.damaged" && replay::has_no_ledger(folder) => {
                return CommitMark::remove_from(folder);
            }
            replayed => replayed?,
        },
    };
    match failures.into_iter().find(|(start, _)| *start == mark.start) {
        Some((_, error)) => Err(error),
        None => Ok(()),
    }
}

/// Replays and removes the logs that crashes have left. A flow for which that fails reports it at its own start.
fn replay_leftovers(tree: &FlowTree, open_logs: &[OpenCommitLog]) {
    for folder in readable_paths(&tree.root.join(COMMITS_FOLDER)) {
        let Some(id) = folder.file_name().and_then(|name| name.to_str()?.parse().ok()) else { continue };
        if open_logs.iter().any(|open| open.shared.id == id && open.shared.tree.is_same_as(tree)) {
            continue;
        }

        if let Err(error) = replay::replay_and_remove(tree, id) {
            tracing::debug!(%error, "cannot replay an earlier commit log");
        }
    }
}

fn running_error(folder: &Path) -> Error {
    let root = folder.parent().unwrap_or(folder);
    Error::new(ErrorKind::Conflict, "log.locked", format!("{} is in use by a running flow", root.display()))
}

impl OpenCommitLog {
    fn create(tree: FlowTree) -> Result<Self> {
        let id = RunId::generate();
        let folder = tree.log_folder(id);
        let created = create_private_folder(&folder).and_then(|()| sync_parent(&folder));
        created.and_then(|()| sync_folder(&tree.root)).map_err(|error| folder_error(&error, &folder))?;

        let log = Arc::new(open_commit_log(&folder, SEGMENT_BYTES)?.with_preallocation(Preallocation::Reuse));
        pollster::block_on(log.restart(0)?)?;

        let spill = SpillProgress { interval_bytes: SPILL_INTERVAL_BYTES, ..SpillProgress::default() };
        let shared = Arc::new(SharedCommitLog {
            id,
            tree,
            folder,
            queue: CommitQueue::new(),
            spill: Mutex::new(spill),
            spiller: OnceLock::new(),
            flows: Mutex::default(),
            next_start: AtomicU32::new(0),
            has_abandoned_flows: AtomicBool::new(false),
            replaying: Mutex::default(),
        });

        let mut open = Self { shared: Arc::clone(&shared), log: Arc::clone(&log), threads: Vec::new() };
        let committer = Committer::new(Arc::clone(&shared), Arc::clone(&log));
        let thread = open.spawn("kailash-commits", move || committer.run())?;
        shared.queue.committer.get_or_init(|| thread);

        let for_spiller = Arc::clone(&shared);
        let thread = open.spawn("kailash-ledgers", move || spiller::run(&for_spiller, &log))?;
        shared.spiller.get_or_init(|| thread);
        Ok(open)
    }

    fn spawn(&mut self, name: &str, work: impl FnOnce() + Send + 'static) -> Result<Thread> {
        let spawned = thread::Builder::new().name(name.to_owned()).spawn(work);
        let handle =
            spawned.map_err(|error| Error::new(ErrorKind::Unavailable, "flow.thread", error.to_string()))?;
        Ok(self.threads.push_mut(handle).thread().clone())
    }
}

impl Drop for OpenCommitLog {
    fn drop(&mut self) {
        let shared = &self.shared;
        shared.queue.close();
        shared.spill.locked().is_closed = true;
        shared.wake_spiller();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread of the commit log has panicked");
            }
        }

        // The reserve is free now, so flows that had no room at their stop may fit.
        if shared.replay_abandoned(&self.log).is_ok() {
            replay::remove_log(&shared.folder);
        }
    }
}

impl SharedCommitLog {
    pub(super) fn flows(&self) -> Vec<Arc<FlowCommits>> {
        self.flows.locked().clone()
    }

    fn runs(&self, start: u32) -> bool {
        self.flows.locked().iter().any(|flow| flow.mark().start == start)
    }

    /// Records that a flow has `count` more ledgers, or fewer.
    pub(super) fn count_ledgers(&self, count: i64) {
        let mut spill = self.spill.locked();
        spill.interval_bytes =
            spill.interval_bytes.saturating_add_signed(count * SPILL_BYTES_FOR_LEDGER.cast_signed());
    }

    /// Records a commit of `bytes`, which its ledgers have in memory. `independent` is its index, if it needs no other.
    pub(super) fn record_commit(&self, bytes: u64, independent: Option<u64>) {
        let mut spill = self.spill.locked();
        spill.committed_bytes += bytes;
        spill.last_independent = independent.unwrap_or(spill.last_independent);
        if spill.committed_bytes - spill.spilled_bytes >= spill.interval_bytes && !spill.lacks_room {
            self.wake_spiller();
        }
    }

    /// Returns whether the ledgers lack so much that commits must wait for them.
    pub(super) fn is_spill_behind(&self) -> bool {
        let spill = self.spill.locked();
        spill.committed_bytes - spill.spilled_bytes >= spill.interval_bytes + 2 * SPILL_INTERVAL_BYTES
    }

    pub(super) fn request_spill(&self) {
        self.spill.locked().is_requested = true;
        self.wake_spiller();
    }

    pub(super) fn wake_spiller(&self) {
        self.spiller.get().into_iter().for_each(Thread::unpark);
    }

    /// Removes a flow that has stopped. Unless its ledgers are `complete`, the log keeps their records.
    pub(super) fn remove_flow(&self, start: u32, is_complete: bool) {
        let _replaying = self.replaying.locked();
        if !is_complete {
            self.has_abandoned_flows.store(true, SeqCst);
        }
        self.flows.locked().retain(|flow| flow.mark().start != start);
    }

    /// Closes the log if no flow uses it. Blocks.
    pub(super) fn close_if_unused(&self) {
        let mut open_logs = OPEN_LOGS.locked();
        if self.flows.locked().is_empty() {
            open_logs.retain(|open| open.shared.id != self.id);
        }
    }

    /// Completes the ledgers of the flows that could not do so at their stop.
    ///
    /// # Errors
    /// The first error of such a flow.
    pub(super) fn replay_abandoned(&self, log: &SegmentLog) -> Result<()> {
        if !self.has_abandoned_flows.load(SeqCst) {
            return Ok(());
        }
        match self.replay_stopped_flows(log)?.into_iter().next() {
            Some((_, error)) => Err(error),
            None => Ok(()),
        }
    }

    fn replay_stopped_flows(&self, log: &SegmentLog) -> Result<Vec<(u32, Error)>> {
        let _replaying = self.replaying.locked();
        let mut marked = self.tree.marked_folders(self.id).folders;
        marked.retain(|(mark, _)| !self.runs(mark.start));

        let failures = replay::replay(log, &marked)?;
        self.has_abandoned_flows.store(!failures.is_empty(), SeqCst);
        Ok(failures)
    }
}
