//! After a crash, takes the newest samples from the saved states of their nodes, which may never run again.

use std::collections::BTreeSet;

use kailash_core::{Result, Text, Value, node::StageState};

use super::{History, recorder::WRITER_KEY, writers::Writers};

impl History {
    /// Seals the samples that a crash has left only in the states of their nodes. Call it before those nodes start, or
    /// their states are deleted.
    ///
    /// `states_of` gets the names of the flows that lack samples, and yields saved states. It is called only if there is
    /// such a flow, and its iterator is dropped once all states are found. Those of other histories are ignored.
    ///
    /// # Errors
    /// Those of [`History::recorder`] and [`History::seal`]; code `flow.state` for a damaged state.
    pub fn rescue<S>(&self, states_of: impl FnOnce(BTreeSet<Text>) -> S) -> Result<()>
    where
        S: IntoIterator<Item = StageState>,
    {
        // The file alone tells that there is nothing to do, and opening all blocks may take seconds.
        let mut interrupted = Writers::read(&self.0.folder, self.now())?.0;
        interrupted.retain(|_, writer| writer.missed_at.is_some());
        if interrupted.is_empty() {
            return Ok(());
        }

        let mut outcome = Ok(());
        for mut state in states_of(interrupted.values().map(|writer| writer.flow.clone()).collect()) {
            let writer = state.get(WRITER_KEY).and_then(Value::as_str);
            if writer.is_some_and(|id| interrupted.remove(id).is_some()) {
                outcome = outcome.and(self.recorder(None, 0)?.resume(&mut state));
            }
            if interrupted.is_empty() {
                break;
            }
        }
        self.seal().and(outcome)
    }
}
