//! Garbage collection at random times, with absent peers and with a host of an earlier release.

use kailash_sync::MergeType;

use super::world::{HOSTS, Verdict, World};

impl World {
    /// Returns whether a host has a release that does not collect.
    pub(super) fn is_outdated(&self, index: usize) -> bool {
        index == 0 && self.tick < self.upgrade_at
    }

    /// Returns whether shares are folded. That is exact unless writes return which no replica had after an unnoticed restore.
    pub(super) fn folds(&self) -> bool {
        self.collects && self.oracle.merge == MergeType::Counter
    }

    /// Takes a step of garbage collection, which must change no reading. Returns whether there was one.
    pub(super) fn collect(&mut self, index: usize, is_careless: bool) -> Result<bool, String> {
        let mut peers = HOSTS[..self.hosts.len()].to_vec();
        let host = peers.remove(index);
        // Tombstones must be safe without a complete list of the replicas.
        if is_careless && !self.folds() && !self.is_outdated(0) {
            peers.clear();
        }
        let step = self.hosts[index].site.garbage_step(&peers).filter(|_| !self.is_outdated(index));
        let Some(record) = step else { return Ok(false) };
        if self.is_outdated(0) {
            return Err(format!("{host} collects while an earlier release takes part"));
        }
        let shown = |world: &Self| -> Vec<_> {
            let readings = world.hosts[index].readings.iter().cloned();
            readings.map(|it| (it.entry.map(|entry| (entry.value, entry.version)), it.conflict)).collect()
        };
        self.observe(index)?;
        let before = shown(self);
        self.commit(index, record);
        self.log(format!("{host} collects with {peers:?}"));
        self.count(format!("collections of {:?}", self.oracle.merge), 1);
        self.observe(index)?;
        if shown(self) == before {
            Ok(true)
        } else {
            Err(format!("a collection has changed {before:?} on {host}"))
        }
    }

    /// Lets all hosts collect and sync until nothing is left, and checks that deleted entries take no memory then.
    pub(super) fn collect_all(&mut self) -> Verdict {
        let mut has_collected = true;
        while std::mem::take(&mut has_collected) {
            // The second interval brings the acknowledgements of the first.
            self.sync_interval()?;
            self.sync_interval()?;
            for index in 0..self.hosts.len() {
                has_collected |= self.collect(index, false)?;
            }
        }
        let host = &self.hosts[0];
        let is_empty = host.readings.iter().all(|it| it.entry.is_none() && it.conflict.is_none());
        let size = host.site.replica.size();
        if is_empty && !self.was_restored && size.keys > 0 {
            return Err(format!("garbage remains: {size:?}"));
        }
        Ok(())
    }
}
