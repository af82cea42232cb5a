//! After a crash, takes the newest samples from the saved states of their nodes, which may never run again.

use std::collections::BTreeSet;

use kailash_core::{Result, Text, Value, node::StageState};

use super::{History, recorder::WRITER_KEY, writers::WritersFile};

impl History {
    /// Seals the samples that a crash has left only in the states of their nodes. Call it before those nodes start, or
    /// their states are deleted.
    ///
    /// `states_of` gets the names of the flows that lack samples, and yields the saved states of each place that may have
    /// them. It is called only if there is such a flow, and not read beyond the last state that is needed. States of
    /// other histories are ignored. A place that cannot be read is logged, and queries still report its samples as missing.
    ///
    /// # Errors
    /// Those of [`History::recorder`] and [`History::seal`]; code `flow.state` for a damaged state.
    pub fn rescue<S>(&self, states_of: impl FnOnce(BTreeSet<Text>) -> S) -> Result<()>
    where
        S: IntoIterator<Item = Result<Vec<StageState>>>,
    {
        // The file alone tells that there is nothing to do, and opening all blocks may take seconds.
        let mut interrupted = WritersFile::read(&self.0.folder, self.now())?.writers.0;
        interrupted.retain(|_, writer| writer.missed_at.is_some());
        if interrupted.is_empty() {
            return Ok(());
        }

        let mut outcome = Ok(());
        for states in states_of(interrupted.values().map(|writer| writer.flow.clone()).collect()) {
            if let Err(error) = &states {
                tracing::warn!(target: "kailash_edge::history", %error, "cannot look for the samples from before a crash");
            }

            for mut state in states.unwrap_or_default() {
                let writer = state.get(WRITER_KEY).and_then(Value::as_str);
                if writer.is_some_and(|id| interrupted.remove(id).is_some()) {
                    outcome = outcome.and(self.recorder(None, 0)?.resume(&mut state));
                }
            }
            if interrupted.is_empty() {
                break;
            }
        }
        self.seal().and(outcome)
    }
}
