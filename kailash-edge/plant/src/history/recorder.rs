//! Adds the samples of one node to the history, and keeps them in the node's state until they are sealed.
//!
//! The flow commits that state with the node's position, so recent samples are durable without a sync of their own.
//! An item that comes again after a crash gives the same samples, which replace themselves.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use kailash_core::{Error, ErrorKind, Result, Retry, RunId, Text, Value, locks::MutexExt, node::StageState};
use kailash_insights::monitor::varint;

use super::{
    History,
    authors::Author,
    plain::{PlainCodec, read_text},
    sample::{Micros, Sample},
    series::SeriesId,
    store::Store,
};

/// The start of the state entries with batches. The number of the batch follows.
pub const BATCH_PREFIX: &str = "recent/";

/// The state entry with the id under which the history knows the node.
const WRITER_KEY: &str = "writer";

/// The first byte of a stored batch, which a later encoding must change.
const BATCH_FORMAT: u8 = 1;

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
    /// The seal of the last batch, and by id whether one of its batches has the name of a series. Later batches have only
    /// the id, and are removed together with that one.
    named: (u64, Vec<bool>),
}

impl Recorder {
    pub(super) fn new(history: History, store: Arc<Store>, flow: Option<Text>, hold: Micros) -> Self {
        let mut contents = store.contents.locked();
        contents.last_author += 1;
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
            named: (0, Vec::new()),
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
        writer.missed_at = None;

        let mut names = HashMap::new();
        for (number, batch) in stored {
            self.batches.push_back((number, contents.next_seal));
            if number < writer.batches {
                continue;
            }

            let (hold, samples) = decode(batch, &mut names).ok_or_else(foreign_state)?;
            for (name, sample) in samples {
                // These samples were accepted before, so a limit that was lowered since must not lose them.
                let id = table.find(&name, 0).unwrap_or_else(|| table.insert(&name, sample.clone(), hold));
                table.add_sample(id, self.author, sample, hold, now, None);
            }
            table.recent_since.get_or_insert(self.history.steady());
            writer.batches = number + 1;
        }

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
            let batch = self.encode(seal, &ids, samples);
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

    /// Encodes the `samples` at the positions in `ids`. Each has the distance of its id from the one before, with a bit
    /// that announces its name.
    fn encode(&mut self, seal: u64, ids: &[(SeriesId, usize)], samples: &[(Text, Sample)]) -> Vec<u8> {
        if self.named.0 != seal {
            self.named = (seal, Vec::new());
        }
        let is_named = &mut self.named.1;

        let mut out = vec![BATCH_FORMAT];
        varint::put_signed(&mut out, self.hold);
        let mut codec = PlainCodec::default();
        let mut previous = 0;
        for &(id, position) in ids {
            if is_named.len() <= id {
                is_named.resize(id + 1, false);
            }
            let needs_name = !std::mem::replace(&mut is_named[id], true);
            varint::put_signed(&mut out, (id as i64 - previous) << 1 | i64::from(needs_name));
            previous = id as i64;

            let (name, sample) = &samples[position];
            if needs_name {
                varint::put_bytes(&mut out, name.as_bytes());
            }
            codec.write(&mut out, sample);
        }
        out.shrink_to_fit();
        out
    }
}

impl Drop for Recorder {
    /// All its samples are in memory, so the next seal leaves none only in the state.
    fn drop(&mut self) {
        if let Some(writer) = self.store.contents.locked().writers.0.get_mut(&self.id) {
            writer.is_open = false;
        }
    }
}

/// Returns the hold and the samples of a batch. `names` has those that earlier batches have announced.
fn decode(batch: &Value, names: &mut HashMap<i64, Text>) -> Option<(Micros, Vec<(Text, Sample)>)> {
    let bytes = &mut batch.as_bytes()?.strip_prefix(&[BATCH_FORMAT])?;
    let hold = varint::read_signed(bytes)?;

    let mut samples = Vec::new();
    let mut codec = PlainCodec::default();
    let mut id: i64 = 0;
    while !bytes.is_empty() {
        let head = varint::read_signed(bytes)?;
        id = id.checked_add(head >> 1)?;
        if head & 1 == 1 {
            names.insert(id, read_text(bytes)?);
        }
        samples.push((names.get(&id)?.clone(), codec.read(bytes)?));
    }
    Some((hold, samples))
}

fn foreign_state() -> Error {
    Error::invalid("flow.state", "the stored state belongs to another node type, or to a newer release")
        .with_hint("start the flow with its previous version, or raise the node's `flow.state_version`")
}
