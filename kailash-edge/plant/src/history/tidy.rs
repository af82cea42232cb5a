//! Carries out the chores that retention decides on.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kailash_core::{Result, Text, locks::MutexExt};

use super::{
    HistorySettings,
    block::{Block, BlockKind, BlockName, BlockReader, BlockWriter, DAMAGED},
    day::SeriesDay,
    retention::{Chore, DayFacts, next_chore},
    sample::Micros,
    store::Store,
};

/// The most blocks that are open at once for a merge.
const MAX_MERGED_BLOCKS: usize = 64;

impl Store {
    /// Does all chores that are due, unless `is_cancelled` is set meanwhile. Only one call may run at a time.
    pub(super) fn tidy(
        &self,
        settings: &HistorySettings,
        now: Micros,
        is_cancelled: &AtomicBool,
    ) -> Result<()> {
        self.forget_deleted_damage();

        // A day whose chore fails must not keep the others from making room.
        let mut failures = BTreeMap::new();
        while !is_cancelled.load(Relaxed) {
            let contents = self.contents.locked();
            let days = contents.days.iter().filter(|(day, _)| !failures.contains_key(*day));
            let days: Vec<DayFacts> = days.map(|(day, blocks)| facts_of(*day, blocks)).collect();
            let Some((day, chore)) = next_chore(&days, settings, now) else { break };
            let blocks = contents.days[&day].clone();
            drop(contents);

            if let Err(error) = self.carry_out(chore, &blocks, is_cancelled) {
                failures.insert(day, error);
            }
        }
        failures.into_values().next().map_or(Ok(()), Err)
    }

    /// Carries out the `chore` of the day that has these `blocks`.
    fn carry_out(&self, chore: Chore, blocks: &[Arc<Block>], is_cancelled: &AtomicBool) -> Result<()> {
        let (count, kind) = match chore {
            Chore::Delete => {
                self.replace(blocks, None);
                return Ok(());
            }
            Chore::Merge(count) => (count.min(MAX_MERGED_BLOCKS), BlockKind::Samples),
            // Hours are exact only if they are made from all samples at once.
            Chore::Summarise if blocks.len() > MAX_MERGED_BLOCKS => (MAX_MERGED_BLOCKS, BlockKind::Samples),
            Chore::Summarise => (blocks.len(), BlockKind::Summaries),
        };

        let blocks = &blocks[blocks.len() - count..];
        if let Some(merged) = self.merge(blocks, kind, is_cancelled)? {
            self.replace(blocks, Some(merged));
        }
        Ok(())
    }

    /// Ends the reports of damaged blocks whose files an operator has deleted.
    fn forget_deleted_damage(&self) {
        self.contents.locked().set_aside.retain(|name| {
            let path = self.folder.path().join(name.to_string());
            path.exists() || path.with_added_extension(DAMAGED).exists()
        });
    }

    /// Writes one block with all that the consecutive `blocks` of a day have. Returns `None` if it is cancelled.
    fn merge(
        &self,
        blocks: &[Arc<Block>],
        kind: BlockKind,
        is_cancelled: &AtomicBool,
    ) -> Result<Option<Block>> {
        let newest = &blocks[blocks.len() - 1];
        let name = BlockName { first_seal: blocks[0].name.first_seal, kind, ..newest.name };
        let mut writer = BlockWriter::create(self.folder.path(), name)?;

        let readers = blocks.iter().map(|block| BlockReader::open(block)).collect::<Result<Vec<_>>>()?;
        let mut cursors = Vec::new();
        for reader in &readers {
            let mut entries = reader.entries();
            cursors.push((entries.next().transpose()?, entries));
        }

        loop {
            let names = cursors.iter().filter_map(|(entry, _)| Some(entry.as_ref()?.name.as_str()));
            let Some(series) = names.min().map(Text::from) else { break };
            if is_cancelled.load(Relaxed) {
                return Ok(None);
            }

            let mut day = SeriesDay { stored: Vec::new(), recent: None };
            for (reader, (next, entries)) in readers.iter().zip(&mut cursors) {
                if let Some(entry) = next.take_if(|entry| entry.name == series) {
                    day.stored.push((reader, entry));
                    *next = entries.next().transpose()?;
                }
            }

            match kind {
                BlockKind::Samples => {
                    writer.add_samples(&series, day.hold(), day.samples(&(0..Micros::MAX)))?;
                }
                BlockKind::Summaries => writer.add_hours(&series, day.hold(), &day.hours()?)?,
            }
        }
        writer.finish(newest.sealed_at).map(Some)
    }

    /// Puts `merged` in the place of the consecutive `blocks` of a day. A seal may have added newer ones meanwhile.
    fn replace(&self, blocks: &[Arc<Block>], merged: Option<Block>) {
        let contents = &mut *self.contents.locked();
        let day = blocks[0].name.day;
        let Some(of_the_day) = contents.days.get_mut(&day) else { return };

        let start = of_the_day.partition_point(|block| block.name.last_seal < blocks[0].name.last_seal);
        for block in of_the_day.splice(start..start + blocks.len(), merged.map(Arc::new)) {
            block.retire();
            if block.damage().is_some() {
                contents.set_aside.push(block.name);
            }
        }
        if of_the_day.is_empty() {
            contents.days.remove(&day);
        }
    }
}

fn facts_of(day: i64, blocks: &[Arc<Block>]) -> DayFacts {
    let mut facts = DayFacts { day, ..DayFacts::default() };
    for block in blocks {
        facts.sealed_at = block.sealed_at;
        match block.name.kind {
            BlockKind::Samples => facts.sample_bytes.push(block.bytes),
            BlockKind::Summaries => facts.summary_bytes = Some(block.bytes),
        }
    }
    facts
}
