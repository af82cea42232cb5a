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
    period::Period,
    reading::SeriesPeriod,
    retention::{Chore, MAX_MERGED_BLOCKS, PeriodFacts, is_settled, next_chore},
    sample::Micros,
    store::{Contents, Store},
};

impl Store {
    /// Does all chores that are due, unless `is_cancelled` is set meanwhile. Only one call may run at a time.
    pub(super) fn tidy(
        &self,
        settings: &HistorySettings,
        now: Micros,
        is_cancelled: &AtomicBool,
    ) -> Result<()> {
        self.forget_deleted_damage();

        // A period whose chore fails must not keep the others from making room.
        let mut failures = BTreeMap::new();
        while !is_cancelled.load(Relaxed) {
            let contents = self.contents.locked();
            let mut periods = Vec::new();
            for (period, blocks) in &contents.periods {
                let has_failed = |part: Period| failures.keys().any(|failed| part.contains(*failed));
                if !has_failed(*period) {
                    let may_join = !has_failed(period.month()) && contents.may_join(*period, now);
                    periods.push(facts_of(*period, blocks, may_join));
                }
            }

            let Some((period, chore)) = next_chore(&periods, settings, now) else { break };
            let mut blocks: Vec<Arc<Block>> =
                contents.blocks().filter(|block| period.contains(block.name.period)).cloned().collect();
            drop(contents);

            blocks.sort_by_key(|block| (block.name.last_seal, block.name.period));
            if let Err(error) = self.carry_out(chore, period, &blocks, is_cancelled) {
                failures.insert(period, error);
            }
        }
        failures.into_values().next().map_or(Ok(()), Err)
    }

    /// Carries out the `chore` of a `period`, which has these `blocks`.
    fn carry_out(
        &self,
        chore: Chore,
        period: Period,
        blocks: &[Arc<Block>],
        is_cancelled: &AtomicBool,
    ) -> Result<()> {
        let (blocks, kind) = match chore {
            Chore::Delete => {
                tracing::info!(target: "kailash_edge::history", %period, "retention deletes a period");
                self.replace(blocks, None);
                return Ok(());
            }
            Chore::Join => (blocks, BlockKind::Samples),
            Chore::Merge(count) => (newest(blocks, count), BlockKind::Samples),
            // Summaries are exact only if they are made from all samples at once.
            Chore::Summarise if blocks.len() > MAX_MERGED_BLOCKS => {
                (newest(blocks, usize::MAX), BlockKind::Samples)
            }
            Chore::Summarise => (blocks, BlockKind::Summaries),
        };

        let last_seal = blocks[blocks.len() - 1].name.last_seal;
        let name = BlockName { period, first_seal: first_seal(blocks), last_seal, kind };
        let is_damaged = || blocks.iter().any(|block| block.damage().is_some());
        let gives_up = |series: &SeriesPeriod<'_>| {
            is_cancelled.load(Relaxed) || chore == Chore::Join && (is_damaged() || !series.has_one_hold())
        };

        match self.merge(blocks, name, gives_up)? {
            Some(merged) => self.replace(blocks, Some(merged)),
            None if chore == Chore::Join => drop(self.contents.locked().unjoinable.insert(period)),
            None => {}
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

    /// Writes one block with all that `blocks` have. Returns `None` if it `gives_up` at a series.
    fn merge(
        &self,
        blocks: &[Arc<Block>],
        name: BlockName,
        gives_up: impl Fn(&SeriesPeriod<'_>) -> bool,
    ) -> Result<Option<Block>> {
        let mut writer = BlockWriter::create(self.folder.path(), name)?;

        let readers = blocks.iter().map(|block| BlockReader::open(block)).collect::<Result<Vec<_>>>()?;
        let mut cursors = Vec::new();
        for reader in &readers {
            let mut entries = reader.entries();
            cursors.push((entries.next().transpose()?, entries));
        }

        loop {
            let names = cursors.iter().filter_map(|(entry, _)| Some(entry.as_ref()?.name.as_str()));
            let Some(first) = names.min().map(Text::from) else { break };

            let mut series = SeriesPeriod { stored: Vec::new(), recent: None };
            for (reader, (next, entries)) in readers.iter().zip(&mut cursors) {
                if let Some(entry) = next.take_if(|entry| entry.name == first) {
                    series.stored.push((reader, entry));
                    *next = entries.next().transpose()?;
                }
            }

            if name.kind == BlockKind::Samples {
                writer.add_samples(&first, series.hold(), series.samples(&(0..Micros::MAX)))?;
            } else {
                summarise(&mut writer, &first, &series)?;
            }
            if gives_up(&series) {
                return Ok(None);
            }
        }
        writer.finish(blocks[blocks.len() - 1].sealed_at).map(Some)
    }

    /// Puts `merged` in the place of `blocks`. A seal may have added newer ones meanwhile.
    fn replace(&self, blocks: &[Arc<Block>], merged: Option<Block>) {
        let contents = &mut *self.contents.locked();
        for block in blocks {
            block.retire();
            if block.damage().is_some() {
                contents.set_aside.push(block.name);
            }
        }

        if let Some(merged) = merged {
            contents.add_block(Arc::new(merged));
        }
        contents.periods.retain(|_, kept| {
            kept.retain(|block| !block.is_retired());
            !kept.is_empty()
        });
    }
}

impl Contents {
    /// Returns whether the state of the store allows to join the month of `day`.
    fn may_join(&self, day: Period, now: Micros) -> bool {
        // An import that is in progress might make the month too large.
        let is_settled = self.periods[&day].iter().all(|block| is_settled(block.sealed_at, now));

        // The month would replace the file with which an operator repairs a day.
        let month = day.month();
        let has_damage = self.set_aside.iter().any(|name| month.contains(name.period));

        (is_settled || self.recorders == 0) && !has_damage && !self.unjoinable.contains(&month)
    }
}

/// Adds the summaries of `series`, or its samples if those take less space, as they do with a sample a minute.
fn summarise(writer: &mut BlockWriter, name: &Text, series: &SeriesPeriod<'_>) -> Result<()> {
    let summaries = series.quarter_hours()?;
    let stored_bytes: u64 = series.stored.iter().map(|(_, entry)| entry.bytes()).sum();

    if series.is_summarised() || (summaries.encode(0).len() as u64) < stored_bytes {
        writer.add_summaries(name, series.hold(), &summaries)
    } else {
        writer.add_samples(name, series.hold(), series.samples(&(0..Micros::MAX)))
    }
}

/// Returns the blocks of the last `count` seals, or of as many as one merge can take.
fn newest(blocks: &[Arc<Block>], count: usize) -> &[Arc<Block>] {
    let mut start = blocks.len();
    for of_a_seal in by_seal(blocks).rev().take(count) {
        if blocks.len() - start + of_a_seal.len() > MAX_MERGED_BLOCKS {
            break;
        }
        start -= of_a_seal.len();
    }

    // The seals of two days interleave if those were merged while the block of their month was set aside.
    while let Some(earlier) = blocks[..start].last()
        && earlier.name.kind == BlockKind::Samples
        && earlier.name.last_seal >= first_seal(&blocks[start..])
    {
        start -= 1;
    }
    &blocks[start..]
}

fn first_seal(blocks: &[Arc<Block>]) -> u64 {
    blocks.iter().map(|block| block.name.first_seal).fold(u64::MAX, u64::min)
}

/// A seal can add a block for each day of a month. Only all of them together can be merged; see [`BlockName`].
fn by_seal(blocks: &[Arc<Block>]) -> impl DoubleEndedIterator<Item = &[Arc<Block>]> {
    blocks.chunk_by(|block, next| block.name.last_seal == next.name.last_seal)
}

fn facts_of(period: Period, blocks: &[Arc<Block>], may_join: bool) -> PeriodFacts {
    let mut facts = PeriodFacts { period, may_join, ..PeriodFacts::default() };
    for of_a_seal in by_seal(blocks) {
        let bytes = of_a_seal.iter().map(|block| block.bytes).sum();
        facts.sealed_at = of_a_seal[0].sealed_at;
        match of_a_seal[0].name.kind {
            BlockKind::Samples => facts.sample_bytes.push(bytes),
            BlockKind::Summaries => facts.summary_bytes = Some(bytes),
        }
    }
    facts
}
