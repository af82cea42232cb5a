//! The side of the dead letters that a running node has: it stores failed items, and takes those that are sent again.
//!
//! Both happen exactly once. The checkpoint counts the letters, so an item that is delivered again after a crash
//! replaces its own letter. It also names the last letter that was taken, whose file a crash may have left.
//!
//! The letters of a batch wait in memory, and are written together before the checkpoint that passes their items.

use std::{
    collections::VecDeque,
    fs,
    path::{Path, PathBuf},
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    exec::WhenFull,
    folders::{rename_durably, sync_parent},
    node::{Item, StageState},
};
use tokio::time::Instant;

use super::{
    node_task::{NodeTask, deferred},
    scope::{FlowPhase, FlowScope},
    stats::NodeCounters,
};
use crate::{
    flow::storage::{
        codec,
        dead_letters::{FORMAT, RESEND_FOLDER, StoredLetter, entries, files, letter_files},
        durable::{CheckpointWriter, LedgerIndex, hash_of},
    },
    task::{blocking, next_tick},
};

/// How often a node looks for letters that were sent again or removed.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);

/// The same for an idle node without letters, to which only a copy of files can bring any.
const IDLE_INTERVAL: Duration = Duration::from_secs(30);
/// The size at which the letters of a node are at their limit, whatever their number.
const MAX_BYTES: u64 = 1 << 30;
/// The state keys of the number of letters so far, and of the last one that was taken again.
const COUNT_KEY: &str = "\0dead letters";
const TAKEN_KEY: &str = "\0resent";

/// Returns whether `key` of a node's state belongs to its dead letters.
pub(in crate::flow) fn is_dead_letter_key(key: &str) -> bool {
    [COUNT_KEY, TAKEN_KEY].contains(&key)
}

/// How much of the room for a node's letters an item may fill.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::flow) enum LetterRoom {
    All,
    /// For late items, which one wrong clock makes in any number. They leave room for the others, and never wait.
    Half,
}

/// A letter of the present batch.
struct UnwrittenLetter {
    id: String,
    bytes: Bytes,
    /// Whether it replaces no letter that a crash has left.
    is_new: bool,
    room: LetterRoom,
    error: Error,
}

/// Stores and takes the dead letters of one replica.
pub(in crate::flow) struct DeadLetterWriter {
    flow: Arc<FlowScope>,
    node_index: usize,
    replica: usize,
    counters: Arc<NodeCounters>,
    folder: PathBuf,
    /// The input of the current batch, if its link is durable or it is a test item.
    pub(in crate::flow) input: Option<usize>,
    /// The ledgers whose items the node gets before they are on disk.
    pub(in crate::flow) early_sources: Vec<Arc<LedgerIndex>>,
    /// The entries for the next checkpoint.
    pub(in crate::flow) state: StageState,
    bytes: u64,
    unwritten: Vec<UnwrittenLetter>,
    unwritten_bytes: u64,
    /// When the folder had last changed at the last count.
    counted_at: Option<SystemTime>,
    next_poll: Instant,
    has_letters: bool,
    queued: VecDeque<PathBuf>,
    /// The letter that is being delivered, with its items that are still to come.
    taking: Option<(PathBuf, Vec<(usize, Item)>)>,
}

impl DeadLetterWriter {
    /// Returns `None` for a flow that has no place for dead letters.
    pub(in crate::flow) fn new(
        flow: &Arc<FlowScope>,
        node_index: usize,
        replica: usize,
        counters: &Arc<NodeCounters>,
        checkpoints: &CheckpointWriter,
    ) -> Option<Self> {
        let saved = [COUNT_KEY, TAKEN_KEY]
            .into_iter()
            .filter_map(|key| Some((key.into(), checkpoints.entry(key)?.clone())));
        Some(Self {
            folder: flow.dead_letters.as_ref()?.node_folder(&flow.plan.members[node_index].id),
            flow: Arc::clone(flow),
            node_index,
            replica,
            counters: Arc::clone(counters),
            // Items that a stage has kept in its state can fail before the first batch.
            input: flow.plan.members[node_index].ports.first().copied(),
            early_sources: Vec::new(),
            state: saved.collect(),
            bytes: 0,
            unwritten: Vec::new(),
            unwritten_bytes: 0,
            counted_at: None,
            next_poll: Instant::now(),
            has_letters: false,
            queued: VecDeque::new(),
            taking: None,
        })
    }

    /// Takes an item of a durable link on which the node has failed, for the next [`flush`](Self::flush). Waits while its
    /// `room` is full, if that is all.
    ///
    /// # Errors
    /// Code `flow.left` if the flow stops meanwhile: the item stays in its link.
    pub(in crate::flow) async fn store(
        &mut self,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
        error: &Error,
        room: LetterRoom,
    ) -> Result<()> {
        let plan = Arc::clone(&self.flow.plan.members[self.node_index]);
        let is_source = plan.ports.is_empty();
        let name = |input: usize| plan.input_names[input].clone();
        let (input, value) = match (joined, self.input) {
            (Some(values), _) => (
                None,
                values.iter().map(|(input, value)| (name(*input), value.clone())).collect::<Map>().into(),
            ),
            (None, Some(input)) => (Some(name(input)), item.value.clone()),
            // A source fails with an empty item if its fault concerns no message.
            (None, None) if is_source && !item.value.is_null() => (Some(Text::default()), item.value.clone()),
            (None, None) => return Ok(()),
        };

        let (origin, meta) = codec::metadata(item);
        let letter = StoredLetter {
            format: FORMAT,
            node: plan.id.clone(),
            replica: self.replica,
            input,
            metadata: (origin, meta.cloned()),
            item: value,
            error: error.into(),
            failed_at: self.flow.clock.now(),
        };
        while let Err(obstacle) = self.try_add(&letter, error, room).await {
            if self.gives_up(room) {
                break;
            }
            // Only a letter that is on disk can be removed to make room.
            self.flush().await?;
            self.wait_behind(&obstacle, error).await?;
        }
        self.counters.is_blocked.store(false, Relaxed);

        // A source can commit in the middle of a pull, where it cannot wait.
        if is_source {
            self.flush().await?;
        }
        Ok(())
    }

    /// Writes the letters that wait in memory. Call it before each checkpoint. Cancel-safe.
    ///
    /// # Errors
    /// Code `flow.left` if the flow stops while they cannot be written: their items stay in their links.
    pub(in crate::flow) async fn flush(&mut self) -> Result<()> {
        if self.unwritten.is_empty() {
            return Ok(());
        }
        self.wait_for_input().await?;

        while let Err(obstacle) = self.try_write().await {
            for letter in self.take_unwritten() {
                if !self.gives_up(letter.room) {
                    self.push_unwritten(letter);
                }
            }
            let Some(letter) = self.unwritten.first() else { break };
            self.wait_behind(&obstacle, &letter.error).await?;
        }
        self.counters.is_blocked.store(false, Relaxed);
        Ok(())
    }

    /// Returns whether the node does without a letter that it cannot store, and counts that.
    fn gives_up(&self, room: LetterRoom) -> bool {
        let plan = &self.flow.plan.members[self.node_index];
        let is_source = plan.ports.is_empty();
        if room == LetterRoom::Half {
            self.counters.drops_late_items.store(true, Relaxed);
            return true;
        }

        // A source that waited would stop the good messages too.
        let drops = is_source || plan.flow.dead_letters.when_full == WhenFull::Drop;
        if drops {
            self.counters.record_dropped(u64::from(is_source));
        }
        drops
    }

    /// Reports the `obstacle` for the letter of an item that has failed with `error`, and waits for the next attempt.
    async fn wait_behind(&self, obstacle: &Error, error: &Error) -> Result<()> {
        let message = format!("{}; the item has failed with: {}", obstacle.message(), error.message());
        let full = Error::new(ErrorKind::Limit, "flow.dead_letters", message);
        self.counters
            .record_failed(0, &full.with_hint("send dead letters again or remove them with `kailash dlq`"));
        if !self.counters.is_blocked.swap(true, Relaxed) {
            let node = &self.flow.plan.members[self.node_index].id;
            tracing::warn!(%node, "flow node waits until it has room for a dead letter");
        }

        tokio::select! {
            () = tokio::time::sleep(RESEND_INTERVAL) => Ok(()),
            () = self.flow.wait_for_phase(FlowPhase::Stopping) => {
                self.counters.is_blocked.store(false, Relaxed);
                Err(deferred())
            }
        }
    }

    /// Waits until the failed items are on disk. After a crash, other items could otherwise replace their letters.
    async fn wait_for_input(&self) -> Result<()> {
        let Some(commits) = &self.flow.commits else { return Ok(()) };
        for source in &self.early_sources {
            commits.commit_within(Duration::ZERO);
            source.flush().await?;
        }
        Ok(())
    }

    /// Returns how often a node that waits for items must look at its letters.
    pub(in crate::flow) fn poll_interval(&self) -> Duration {
        if self.has_letters { RESEND_INTERVAL } else { IDLE_INTERVAL }
    }

    /// Returns whether the node has letters, which may be sent again at any time.
    pub(in crate::flow) fn has_letters(&self) -> bool {
        self.has_letters
    }

    /// Returns whether the node's present item comes from a dead letter.
    pub(in crate::flow) fn is_resending(&self) -> bool {
        self.taking.is_some()
    }

    fn max_letters(&self) -> u64 {
        u64::from(self.flow.plan.members[self.node_index].flow.dead_letters.max)
    }

    fn is_full(&self, room: LetterRoom) -> bool {
        let parts = match room {
            LetterRoom::All => 1,
            LetterRoom::Half => 2,
        };
        let letters =
            self.counters.dead_letters.load(Relaxed) + self.counters.unwritten_letters.load(Relaxed);
        letters >= self.max_letters() / parts || self.bytes + self.unwritten_bytes >= MAX_BYTES / parts
    }

    async fn try_add(&mut self, letter: &StoredLetter, error: &Error, room: LetterRoom) -> Result<()> {
        let number = self.state.get(COUNT_KEY).and_then(Value::as_u64).unwrap_or(0);
        let id = self.id(number);
        if self.is_full(room) {
            self.count().await?;
        }
        let is_new = !self.folder.join(&id).exists();
        if is_new && self.is_full(room) {
            let max = self.max_letters();
            let message =
                format!("its dead letters are at their limit of {max}, or of {} MiB", MAX_BYTES >> 20);
            return Err(Error::new(ErrorKind::Limit, "flow.dead_letters", message));
        }

        self.push_unwritten(UnwrittenLetter {
            id,
            bytes: letter.encode()?,
            is_new,
            room,
            error: error.clone(),
        });
        self.state.set(COUNT_KEY, number + 1);
        Ok(())
    }

    async fn try_write(&mut self) -> Result<()> {
        let folder = self.folder.clone();
        let letters: Vec<_> =
            self.unwritten.iter().map(|letter| (letter.id.clone(), letter.bytes.clone())).collect();
        // The batch that is repeated after a crash uses the same names, and so removes what the crash has left.
        blocking(move || files::write_all(&folder, &letters, "tmp")).await?;

        self.bytes += self.unwritten_bytes;
        let new = self.take_unwritten().iter().filter(|letter| letter.is_new).count();
        self.counters.dead_letters.fetch_add(new as u64, Relaxed);
        self.has_letters = true;
        Ok(())
    }

    fn push_unwritten(&mut self, letter: UnwrittenLetter) {
        self.counters.unwritten_letters.fetch_add(u64::from(letter.is_new), Relaxed);
        self.unwritten_bytes += letter.bytes.len() as u64;
        self.unwritten.push(letter);
    }

    fn take_unwritten(&mut self) -> Vec<UnwrittenLetter> {
        let new = self.unwritten.iter().filter(|letter| letter.is_new).count();
        self.counters.unwritten_letters.fetch_sub(new as u64, Relaxed);
        self.unwritten_bytes = 0;
        std::mem::take(&mut self.unwritten)
    }

    /// Returns the id of this replica's letter `number`. Its ids ascend, and differ from those of other ledgers.
    fn id(&self, number: u64) -> String {
        let name = &self.flow.layout.nodes[self.node_index].ledgers[self.replica];
        let ledger = hash_of(&format!("{} {name}", self.flow.durable_id.unwrap_or(self.flow.id)));
        format!("{}{:08x}", &ledger[..8], number % (1 << 32))
    }

    /// Counts the node's letters, if its folder has changed.
    async fn count(&mut self) -> Result<()> {
        let changed_at = fs::metadata(&self.folder).and_then(|folder| folder.modified()).ok();
        // Two changes may get the same time, so a node that waits does not rely on it.
        if changed_at == self.counted_at && !self.counters.is_blocked.load(Relaxed) {
            return Ok(());
        }
        let folder = self.folder.clone();
        let sizes = blocking(move || {
            Ok(letter_files(&folder)?
                .iter()
                .filter_map(|file| file.metadata().ok())
                .map(|file| file.len())
                .collect::<Vec<_>>())
        });
        let sizes = sizes.await?;
        self.counters.dead_letters.store(sizes.len() as u64, Relaxed);
        self.bytes = sizes.iter().sum();
        self.counted_at = changed_at;
        if !self.is_full(LetterRoom::Half) {
            self.counters.drops_late_items.store(false, Relaxed);
        }
        Ok(())
    }

    /// Looks for letters to take again, unless it has just done so.
    async fn poll(&mut self) -> Result<()> {
        if !self.queued.is_empty() || Instant::now() < self.next_poll {
            return Ok(());
        }
        self.count().await?;
        let stored = self.counters.dead_letters.load(Relaxed);
        if self.counted_at.is_some() {
            let folder = self.folder.join(RESEND_FOLDER);
            let mut files: Vec<PathBuf> =
                blocking(move || entries(&folder)).await?.iter().map(fs::DirEntry::path).collect();
            let replicas = self.flow.plan.members[self.node_index].replicas;
            let replica = |file: &PathBuf| file.extension()?.to_str()?.parse::<usize>().ok();
            files.retain(|file| replica(file).is_some_and(|replica| replica % replicas == self.replica));
            files.sort_unstable();
            self.queued = files.into();
        }
        self.has_letters = stored > 0 || !self.queued.is_empty();
        self.next_poll = next_tick(RESEND_INTERVAL).deadline();
        Ok(())
    }

    /// Returns the items of the letter in `file`, each with its input.
    fn items_of(&self, file: &Path) -> Result<Vec<(usize, Item)>> {
        let StoredLetter { input, metadata, item, .. } = StoredLetter::read(file)?;
        let plan = &self.flow.plan.members[self.node_index];
        // A source emits the item by its first output.
        if plan.ports.is_empty() {
            return Ok(vec![(0, codec::item_from_parts(metadata, item))]);
        }

        let values: Map = match input {
            Some(input) => Map::from_iter([(input, item)]),
            None => item.into_map().unwrap_or_default(),
        };
        let items = values.into_iter().map(|(name, value)| {
            let input = plan.ports.iter().find(|port| plan.input_names[**port] == name);
            // The only input of a node may have another name in a corrected document.
            let input = input.or(plan.ports.first().filter(|_| plan.ports.len() == 1));
            let input = input.ok_or_else(|| {
                Error::invalid("dead_letter.item", format!("the node has no input `{name}`"))
            })?;
            Ok((*input, codec::item_from_parts(metadata.clone(), value)))
        });
        items.collect()
    }
}

fn id_of(file: &Path) -> Text {
    file.file_stem().unwrap_or_default().to_string_lossy().as_ref().into()
}

impl NodeTask {
    /// Returns the next item that was sent again, as a batch. The previous batch must be committed.
    pub(in crate::flow) async fn next_resent(&mut self) -> Result<Option<(usize, Vec<Item>)>> {
        let is_running = self.should_continue();
        loop {
            let (Some(letters), Some(checkpoints)) = (&mut self.outbox.dead_letters, &self.checkpoints)
            else {
                return Ok(None);
            };
            if let Some((file, items)) = &mut letters.taking {
                if let Some((input, item)) = items.pop() {
                    if items.is_empty() {
                        letters.state.set(TAKEN_KEY, id_of(file));
                    }
                    letters.input = Some(input).filter(|_| !self.plan.ports.is_empty());
                    if let Some(origin) = item.origin {
                        self.flow.ageless_until.fetch_max(origin.at.unix_micros(), Relaxed);
                    }
                    let now = self.flow.clock.now();
                    self.errors.counters.record_received([item.origin].into_iter(), now, i64::MAX);
                    self.next_call(None);
                    return Ok(Some((input, vec![item])));
                }
                checkpoints.flush().await?;
                fs::remove_file(&*file)
                    .and_then(|()| sync_parent(file))
                    .map_err(|error| Error::io(file, error))?;
                letters.taking = None;
            }
            if !is_running || self.inbox.repeating_link().is_some() {
                return Ok(None);
            }
            letters.poll().await?;
            let Some(file) = letters.queued.pop_front() else { return Ok(None) };
            let is_taken = letters.state.get(TAKEN_KEY).and_then(Value::as_str) == Some(&id_of(&file));
            match if is_taken { Ok(Vec::new()) } else { letters.items_of(&file) } {
                Ok(items) => letters.taking = Some((file, items)),
                Err(error) => {
                    tracing::warn!(node = %self.plan.id, %error, "cannot take a dead letter again");
                    rename_durably(&file, &letters.folder.join(id_of(&file).as_str()))?;
                }
            }
        }
    }
}
