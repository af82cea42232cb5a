//! Adds the samples of one node to the history, and keeps them in the node's state until they are sealed.
//!
//! The flow commits that state with the node's position, so recent samples are durable without a sync of their own.
//! An item that comes again after a crash gives the same samples, which replace themselves.

use std::{collections::VecDeque, sync::Arc};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, Value, locks::MutexExt, node::StageState};

use super::{
    History,
    authors::Author,
    batch::{BatchDecoder, BatchEncoder},
    sample::{Micros, Sample},
    store::Store,
};

/// The start of the state entries with batches. The number of the batch follows.
pub const BATCH_PREFIX: &str = "recent/";

/// The state entry with the id under which the history knows the node.
pub(super) const WRITER_KEY: &str = "writer";

/// Records the samples of one node.
pub struct Recorder {
    history: History,
    store: Arc<Store>,
    /// `None` in a run, which has no state.
    flow: Option<Text>,
    id: Text,
    author: Author,
    /// Whether the history has stored that this writer is open.
    is_open: bool,
    hold: Micros,
    /// The stored batches, the oldest first: the number of each, and that of the seal which takes its samples.
    batches: VecDeque<(u64, u64)>,
    next_batch: u64,
    /// The seal of the last batch, and the encoder of its batches. They are removed together.
    encoder: (u64, BatchEncoder),
}

impl Recorder {
    pub(super) fn new(history: History, store: Arc<Store>, flow: Option<Text>, hold: Micros) -> Self {
        let mut contents = store.contents.locked();
        contents.last_author += 1;
        contents.recorders += 1;
        let author = contents.last_author;
        drop(contents);

        Self {
            history,
            store,
            flow,
            id: RunId::generate().to_string().into(),
            author,
            is_open: false,
            hold,
            batches: VecDeque::new(),
            next_batch: 0,
            encoder: Default::default(),
        }
    }

    /// Returns whether [`Recorder::open`] must precede the next samples.
    #[must_use]
    pub fn needs_opening(&self) -> bool {
        self.flow.is_some() && !self.is_open
    }

    /// Stores that the node may have recent samples, so that queries can say when a crash has left them out. Blocks.
    ///
    /// # Errors
    /// A storage failure.
    pub fn open(&mut self) -> Result<()> {
        if let Some(flow) = &self.flow {
            self.store.open_writer(&self.id, flow, self.history.now())?;
            self.is_open = true;
        }
        Ok(())
    }

    /// Adds the samples that a checkpoint has saved in `state`, unless the history has them.
    ///
    /// # Errors
    /// Code `flow.state` for a state that is not that of a recorder.
    pub fn resume(&mut self, state: &mut StageState) -> Result<()> {
        match state.get(WRITER_KEY).and_then(Value::as_str) {
            Some(id) => self.id = id.into(),
            None => state.set(WRITER_KEY, self.id.clone()),
        }

        let mut stored = Vec::new();
        for (key, batch) in state.iter() {
            if let Some(number) = key.strip_prefix(BATCH_PREFIX) {
                stored.push((number.parse::<u64>().map_err(|_| foreign_state())?, batch));
            }
        }
        stored.sort_unstable_by_key(|(number, _)| *number);

        let now = self.history.now();
        let contents = &mut *self.store.contents.locked();
        let table = &mut contents.series;
        table.batches += 1;
        let writer = contents.writers.0.entry(self.id.clone()).or_default();

        let mut decoder = BatchDecoder::default();
        for (number, batch) in stored {
            self.batches.push_back((number, contents.next_seal));
            if number < writer.batches {
                continue;
            }

            let (hold, samples) =
                batch.as_bytes().and_then(|bytes| decoder.decode(bytes)).ok_or_else(foreign_state)?;
            for (name, sample) in samples {
                // These samples were accepted before, so a limit that was lowered since must not lose them.
                let id = table.find(&name, 0).unwrap_or_else(|| table.insert(&name, sample.clone(), hold));
                table.add_sample(id, self.author, sample, hold, now, None);
            }
            table.recent_since.get_or_insert(self.history.steady());
            writer.batches = number + 1;
        }
        writer.missed_at = None;

        // A crash may have taken a batch from the state that a block has already. Its number is not used again.
        self.next_batch = writer.batches;
        self.history.announce_change();
        Ok(())
    }

    /// Returns whether [`History::seal`] must precede `samples`, because one of them replaces an unsealed sample of
    /// another node, which a crash could bring back.
    #[must_use]
    pub fn needs_seal_before(&self, samples: &[(Text, Sample)]) -> bool {
        let table = &mut self.store.contents.locked().series;

        let mut expected = 0;
        for (name, sample) in samples {
            let Some(id) = table.find(name, expected) else { continue };
            if table.all[id].is_contradicted(self.author, sample) {
                return true;
            }
            expected = id + 1;
        }
        false
    }

    /// Adds `samples`, and stores them in `state` if there is one. Returns the positions of those that were refused,
    /// because their series would exceed the limit.
    pub fn record(&mut self, samples: &[(Text, Sample)], state: Option<&mut StageState>) -> Vec<usize> {
        let now = self.history.now();
        let steady = self.history.steady();
        let mut ids = Vec::with_capacity(samples.len());
        let mut refused = Vec::new();

        let mut contents = self.store.contents.locked();
        let seal = contents.next_seal;
        let table = &mut contents.series;
        table.batches += 1;
        let mut expected = 0;
        for (position, (name, sample)) in samples.iter().enumerate() {
            let id = match table.find(name, expected) {
                Some(id) => id,
                None if table.all.len() < self.history.settings().max_series => {
                    table.insert(name, sample.clone(), self.hold)
                }
                None => {
                    refused.push(position);
                    continue;
                }
            };
            table.add_sample(id, self.author, sample.clone(), self.hold, now, Some(steady));
            ids.push((id, position));
            expected = id + 1;
        }
        if ids.is_empty() {
            return refused;
        }
        table.recent_since.get_or_insert(steady);
        if let Some(writer) = contents.writers.0.get_mut(&self.id) {
            writer.batches = self.next_batch + 1;
        }
        drop(contents);
        self.history.announce_change();

        if let Some(state) = state {
            if state.get(WRITER_KEY).is_none() {
                state.set(WRITER_KEY, self.id.clone());
            }
            if self.encoder.0 != seal {
                self.encoder = (seal, BatchEncoder::default());
            }

            let batch = self.encoder.1.encode(self.hold, &ids, samples);
            state.set(format!("{BATCH_PREFIX}{}", self.next_batch), Value::bytes(batch));
            self.batches.push_back((self.next_batch, seal));
            self.next_batch += 1;
        }
        refused
    }

    /// Returns the error for a sample of the series `name` that [`Recorder::record`] has refused.
    #[must_use]
    pub fn limit_error(&self, name: &str) -> Error {
        let limit = self.history.settings().max_series;
        let message = format!("`{name}` would be a new series, and the history has its limit of {limit}");
        Error::new(ErrorKind::Limit, "history.series", message)
            .with_retry(Retry::Never)
            .with_hint("keep ids and times out of the names, or raise `history.max_series`")
    }

    /// Removes the batches from `state` whose samples are in blocks by now.
    pub fn forget_sealed(&mut self, state: &mut StageState) {
        let first_open_seal = self.store.contents.locked().first_open_seal;
        while let Some((number, _)) = self.batches.pop_front_if(|(_, seal)| *seal < first_open_seal) {
            state.remove(&format!("{BATCH_PREFIX}{number}"));
        }
    }
}

impl Drop for Recorder {
    /// All its samples are in memory, so the next seal leaves none only in the state.
    fn drop(&mut self) {
        let mut contents = self.store.contents.locked();
        contents.recorders -= 1;
        if let Some(writer) = contents.writers.0.get_mut(&self.id) {
            writer.is_open = false;
        }
    }
}

fn foreign_state() -> Error {
    Error::invalid("flow.state", "the stored state belongs to another node type, or to a newer release")
        .with_hint("start the flow with its previous version, or raise the node's `flow.state_version`")
}
