//! Passes the state of a key of 0.2.0 to the first of its spellings that arrives.

use std::collections::HashSet;

use kailash_core::{Result, node::StageState};
use kailash_nodes_kit::key::FormerKeys;

use super::{KeyTable, SNAPSHOT_PREFIX};
use crate::keyed::{
    Emitted, Key, KeyedLogic,
    timeline::{KeyOffset, Timeline},
};

impl<L: KeyedLogic> KeyTable<L> {
    /// Finds the former keys among the restored ones. A key that the settings expect keeps its state, or else nothing
    /// would watch it.
    pub(super) fn read_former_keys(&mut self, state: &StageState) {
        let expected: HashSet<Key> = self.logic.initial(0).into_iter().map(|(key, _)| key).collect();
        let stored = self.entries.keys().filter(|key| !expected.contains(*key));
        self.former = FormerKeys::read(state, stored.cloned());
    }

    /// Gives the `key` of an item the state of a former key, if it is the first of its spellings.
    #[inline]
    pub(in crate::keyed) fn inherit(
        &mut self,
        key: &Key,
        state: &mut StageState,
        timeline: &mut Timeline,
        out: &Emitted,
    ) -> Result<()> {
        self.former.mark(state);
        if self.former.is_empty() {
            return Ok(());
        }

        match self.former.take(key) {
            Some(former) if !self.contains(key) => self.rename(&former, key, state, timeline, out),
            _ => Ok(()),
        }
    }

    /// Moves all that belongs to `former` to `heir`: its state, its snapshot, its clock and its listed alarms.
    #[cold]
    fn rename(
        &mut self,
        former: &Key,
        heir: &Key,
        state: &mut StageState,
        timeline: &mut Timeline,
        out: &Emitted,
    ) -> Result<()> {
        let former_snapshot = snapshot_name(former)?;
        let heir_snapshot = snapshot_name(heir)?;

        let Some((index, _, entry)) = self.entries.get_full_mut(former) else { return Ok(()) };
        let seen = entry.seen;
        let Some(own) = entry.state.take() else { return Ok(()) };
        self.settle(index, KeyOffset::NONE);

        timeline.rename(former, heir);
        if let Some(snapshot) = state.remove(&former_snapshot) {
            state.set(heir_snapshot, snapshot);
        }

        if let Some(listing) = &mut self.listing {
            let times = out.for_times(timeline.offset_of(heir).shift);
            listing.report_key(&self.logic, former, None, &times);
            listing.report_key(&self.logic, heir, Some(&own), &times);
        }
        self.insert(heir, own, seen, timeline);
        Ok(())
    }
}

fn snapshot_name(key: &Key) -> Result<String> {
    let mut name = SNAPSHOT_PREFIX.to_owned();
    key.write_json(&mut name)?;
    Ok(name)
}
