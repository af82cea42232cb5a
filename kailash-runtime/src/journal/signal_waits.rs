//! Reads from a journal how far the waits for one signal have come. A link that answers one of them works until then.

use std::collections::HashSet;

use kailash_core::{Result, RunId};

use super::{Journal, JournalRecord, reader::RecordReader};

/// What has become of the waits of a run for the signals of one name.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SignalWaits {
    /// The number of waits that are over. The next one has this number, counted from 0.
    pub ended: u64,
    /// The number of waits that are over, or whose signal has come ahead of them.
    pub decided: u64,
    /// The number of nodes that wait now.
    pub waiting: usize,
}

impl Journal {
    /// Counts the waits of `run` for the signal `name`.
    ///
    /// # Errors
    /// Same as [`Journal::history`].
    #[doc(hidden)]
    pub async fn signal_waits(&self, run: RunId, name: &str) -> Result<SignalWaits> {
        let mut waits = SignalWaits::default();
        let mut waiting = HashSet::new();
        let mut reader = RecordReader::new(self, run);
        while let Some(page) = reader.next_page().await? {
            for (_, record) in page {
                let (unit, has_signal) = match record {
                    JournalRecord::Signalled { name: sent, .. } if sent == name => {
                        waits.decided += 1;
                        continue;
                    }
                    JournalRecord::Suspended { unit, wake, .. } => {
                        if wake.signal().is_some_and(|awaited| awaited == name) {
                            waiting.insert(unit);
                        }
                        continue;
                    }
                    JournalRecord::Woken { unit, signal } => (unit, signal.is_some()),
                    JournalRecord::Failed { unit, .. } => (unit, false),
                    _ => continue,
                };

                if waiting.remove(&unit) {
                    waits.ended += 1;
                    waits.decided += u64::from(!has_signal);
                }
            }
        }
        Ok(SignalWaits { waiting: waiting.len(), ..waits })
    }
}
