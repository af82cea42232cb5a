//! A signal with its idempotency key, and the keys by which a run recognises a repeated one.

use std::collections::BTreeMap;

use kailash_core::{Error, ErrorKind, Map, Result, RunId, Text, Value};

use super::{Journal, JournalRecord, Payload, reader::RecordReader};

/// A named value that is sent to a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RunSignal {
    /// The name that a node waits for.
    pub name: Text,
    /// The value that the node receives.
    pub value: Value,
    /// The idempotency key. A run takes only the first signal with each key.
    pub key: Option<Text>,
}

impl RunSignal {
    /// Creates a signal that counts each time that it is sent.
    #[must_use]
    pub fn new(name: impl Into<Text>, value: impl Into<Value>) -> Self {
        Self { name: name.into(), value: value.into(), key: None }
    }

    /// Sets the idempotency key.
    #[must_use]
    pub fn with_key(self, key: Option<Text>) -> Self {
        Self { key, ..self }
    }

    pub(super) fn into_record(self) -> JournalRecord {
        JournalRecord::Signalled { name: self.name, value: Payload::Inline(self.value), key: self.key }
    }

    /// A value that cannot be encoded fails its run at the journal, so its hash is never compared.
    fn content_hash(&self) -> blake3::Hash {
        blake3::hash(&rmp_serde::to_vec(&(&self.name, with_sorted_maps(&self.value))).unwrap_or_default())
    }
}

/// Makes equal values alike, although a `HashMap` lists its entries in another order each time.
fn with_sorted_maps(value: &Value) -> Value {
    if let Some(map) = value.as_map() {
        let sorted: BTreeMap<_, _> =
            map.iter().map(|(name, field)| (name.clone(), with_sorted_maps(field))).collect();
        return sorted.into_iter().collect::<Map>().into();
    }
    match value.as_list() {
        Some(items) => items.iter().map(with_sorted_maps).collect(),
        None => value.clone(),
    }
}

/// The keys of the signals that a run has taken, each with the hash of its name and value.
#[derive(Default)]
pub(crate) struct SignalKeys(BTreeMap<Text, blake3::Hash>);

impl SignalKeys {
    pub(crate) fn insert(&mut self, signal: &RunSignal) {
        if let Some(key) = &signal.key {
            self.0.insert(key.clone(), signal.content_hash());
        }
    }

    /// Returns whether `signal` repeats one that the run has taken.
    ///
    /// # Errors
    /// Kind `Conflict`, code `signal.key`, if its key belongs to another name or value.
    pub(crate) fn is_repeat(&self, signal: &RunSignal) -> Result<bool> {
        let Some(first) = signal.key.as_ref().and_then(|key| self.0.get(key)) else { return Ok(false) };
        if *first != signal.content_hash() {
            let message = "this idempotency key was used for a signal with another name or value";
            let error = Error::new(ErrorKind::Conflict, "signal.key", message);
            return Err(error.with_hint("use a new key for a new signal"));
        }
        Ok(true)
    }
}

impl Journal {
    /// Returns whether `signal` repeats one that the journal of `run` has. Loads the value of no other signal.
    ///
    /// # Errors
    /// Kind `Conflict`, code `signal.key`, if its key belongs to another name or value; those of [`Journal::history`].
    pub async fn has_signal(&self, run: RunId, signal: &RunSignal) -> Result<bool> {
        if signal.key.is_none() {
            return Ok(false);
        }

        let mut keys = SignalKeys::default();
        let mut reader = RecordReader::new(self, run);
        while let Some(page) = reader.next_page().await? {
            for (_, record) in page {
                if let JournalRecord::Signalled { name, value, key } = record
                    && key == signal.key
                {
                    keys.insert(&RunSignal { name, value: value.load(&*self.blobs).await?, key });
                }
            }
        }
        keys.is_repeat(signal)
    }
}
