//! The folder of a history: its blocks, and the seal that turns recent samples into new ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::Range,
    path::Path,
    sync::{Arc, Mutex},
};

use kailash_core::{
    Error, Result, Text,
    folders::{list_paths, sync_parent},
    locks::MutexExt,
    log::Folder,
};

use super::{
    authors::Author,
    block::{Block, BlockKind, BlockName, BlockReader, BlockWriter, DAMAGED, UNFINISHED, set_aside},
    period::Period,
    query::SeriesView,
    sample::{DAY, Micros, Sample, sort_and_replace, within},
    series::{SealedSeries, Series, SeriesTable},
    writers::{Writers, WritersFile},
};

pub(super) struct Store {
    pub(super) folder: Folder,
    pub(super) contents: Mutex<Contents>,
    /// The writers as their file has them. A seal holds the lock throughout, so that blocks appear in the order of their
    /// numbers.
    stored_writers: Mutex<WritersFile>,
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) series: SeriesTable,
    pub(super) writers: Writers,
    /// The blocks of each period, the oldest first. No two periods overlap, so a month also has the later blocks of its days.
    pub(super) periods: BTreeMap<Period, Vec<Arc<Block>>>,
    /// The months whose join has met damage, or several holds of a series, of which a block could keep only one.
    pub(super) unjoinable: BTreeSet<Period>,
    /// The damaged blocks that are no longer read.
    pub(super) set_aside: Vec<BlockName>,
    /// The number of the seal that will take the recent samples.
    pub(super) next_seal: u64,
    /// All seals before this one are on disk.
    pub(super) first_open_seal: u64,
    pub(super) has_seal_failed: bool,
    pub(super) last_author: Author,
    /// The number of nodes that can add samples now.
    pub(super) recorders: usize,
}

impl Store {
    /// Locks the folder, removes what a crash has left over, and reads the index of each block.
    pub(super) fn open(path: &Path, now: Micros) -> Result<Self> {
        let folder = Folder::open(path)?;
        sync_parent(path).map_err(|error| Error::io(path, error))?;
        let file = WritersFile::read(path, now)?;
        let mut contents = Contents { writers: file.writers.clone(), ..Contents::default() };

        let mut months: BTreeMap<Period, Vec<Block>> = BTreeMap::new();
        for path in list_paths(path).map_err(|error| Error::io(path, error))? {
            if let Some(block) = contents.open_file(&path)? {
                months.entry(block.name.period.month()).or_default().push(block);
            }
        }

        for mut blocks in months.into_values() {
            let names: Vec<BlockName> = blocks.iter().map(|block| block.name).collect();
            for left_over in blocks.extract_if(.., |block| names.iter().any(|name| name.replaces(block.name)))
            {
                left_over.retire();
            }

            for block in blocks {
                contents.add_block(Arc::new(block));
            }
        }

        for block in contents.periods.values().flatten() {
            for entry in BlockReader::open(block)?.entries() {
                contents.series.add_stored(entry?);
            }
        }
        contents.series.restore_newest(&file.newest);

        contents.first_open_seal = contents.next_seal;
        Ok(Self { folder, stored_writers: Mutex::new(file), contents: Mutex::new(contents) })
    }

    /// Records durably that the writer `id` of `flow` is about to have samples that only its state keeps.
    pub(super) fn open_writer(&self, id: &Text, flow: &Text, now: Micros) -> Result<()> {
        let open = |writers: &mut Writers| {
            let writer = writers.0.entry(id.clone()).or_default();
            if writer.batches == 0 || !writer.is_open && writer.missed_at.take().is_none() {
                writer.complete_at = now;
            }
            writer.flow = flow.clone();
            writer.is_open = true;
        };

        let mut stored = self.stored_writers.locked();
        open(&mut self.contents.locked().writers);
        open(&mut stored.writers);
        stored.write(self.folder.path())
    }

    /// Writes the recent samples to one new block for each of their days. After a failure they stay for the next seal.
    pub(super) fn seal(&self, now: Micros) -> Result<()> {
        let mut stored_writers = self.stored_writers.locked();
        let mut contents = self.contents.locked();
        let number = contents.next_seal;
        contents.next_seal += 1;
        let sealing = contents.series.begin_seal();
        let writers = WritersFile::new(contents.writers.after_seal(now), contents.series.hidden_newest());
        drop(contents);

        let mut blocks = Vec::new();
        let mut written = self.write_blocks(number, &sealing, now, &mut blocks);
        drop(sealing);
        if written.is_ok() && writers != *stored_writers {
            written = writers.write(self.folder.path());
        }

        // The blocks appear together, because the name of a merged block claims all that its seals have in its period.
        let mut contents = self.contents.locked();
        for block in blocks {
            contents.add_block(Arc::new(block));
        }

        contents.has_seal_failed = written.is_err();
        written?;
        *stored_writers = writers;
        contents.series.end_seal();
        contents.first_open_seal = number + 1;
        Ok(())
    }

    /// Adds each block to `blocks` once it is on disk.
    fn write_blocks(
        &self,
        number: u64,
        sealing: &[SealedSeries],
        now: Micros,
        blocks: &mut Vec<Block>,
    ) -> Result<()> {
        let days: BTreeSet<Period> = sealing.iter().flat_map(|(_, _, samples)| days_of(samples)).collect();

        for period in days {
            let name = BlockName { period, first_seal: number, last_seal: number, kind: BlockKind::Samples };
            let mut writer = BlockWriter::create(self.folder.path(), name)?;
            for (series, hold, samples) in sealing {
                let slices = within(samples, &period.times()).chunks(super::chunk::MAX_SAMPLES);
                writer.add_samples(series, *hold, slices.map(|slice| Ok(slice.to_vec())))?;
            }
            blocks.push(writer.finish(now)?);
        }
        Ok(())
    }
}

impl Contents {
    /// Returns what there is of `series` in `range`.
    pub(super) fn view(&self, series: &Series, range: &Range<Micros>) -> SeriesView {
        let sealing = series.sealing.iter().flat_map(|samples| within(samples, range));
        let recent = series.recent.iter().filter(|sample| range.contains(&sample.time));
        let mut recent: Vec<Sample> = sealing.chain(recent).cloned().collect();
        sort_and_replace(&mut recent);

        let mut periods = BTreeMap::new();
        for (period, blocks) in self.periods.iter().filter(|(period, _)| period.overlaps(range)) {
            periods.insert(*period, blocks.clone());
        }
        for day in days_of(&recent) {
            periods.entry(self.period_around(day)).or_default();
        }

        let lost = self.set_aside.iter().filter(|name| name.period.overlaps(range));
        SeriesView {
            name: series.name.clone(),
            damage: lost.map(|name| set_aside_message(*name)).chain(self.writers.missing_in(range)).collect(),
            periods,
            recent,
            hold: series.hold,
        }
    }

    pub(super) fn blocks(&self) -> impl Iterator<Item = &Arc<Block>> {
        self.periods.values().flatten()
    }

    /// Adds `block` to its period. The first block of a month turns its days into one period.
    pub(super) fn add_block(&mut self, block: Arc<Block>) {
        let period = self.period_around(block.name.period);

        let mut blocks = vec![block];
        for (_, of_a_part) in self
            .periods
            .extract_if(Period::day(period.first_day)..Period::day(period.last_day + 1), |_, _| true)
        {
            blocks.extend(of_a_part);
        }

        blocks.sort_by_key(|block| (block.name.last_seal, block.name.period));
        self.periods.insert(period, blocks);
    }

    /// Returns the month of `period` if that is joined, and otherwise `period` itself.
    fn period_around(&self, period: Period) -> Period {
        let month = period.month();
        if self.periods.contains_key(&month) { month } else { period }
    }

    /// Returns a message for each block that is known to be damaged.
    pub(super) fn damage(&self) -> Vec<String> {
        let in_use = self.blocks().filter_map(|block| block.damage().cloned());
        self.set_aside.iter().map(|name| set_aside_message(*name)).chain(in_use).collect()
    }

    /// Returns the block in the file at `path`, unless it is unfinished, damaged, or none of ours.
    fn open_file(&mut self, path: &Path) -> Result<Option<Block>> {
        let file_name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let (stem, extension) = match file_name.rsplit_once('.') {
            Some((stem, extension @ (UNFINISHED | DAMAGED))) => (stem, extension),
            _ => (file_name, ""),
        };
        let Some(name) = BlockName::parse(stem) else { return Ok(None) };
        self.next_seal = self.next_seal.max(name.last_seal.saturating_add(1));

        match extension {
            UNFINISHED => fs::remove_file(path).map_err(|error| Error::io(path, error))?,
            DAMAGED => self.set_aside.push(name),
            _ => match Block::open(path.to_owned(), name)? {
                Some(block) => return Ok(Some(block)),
                None => {
                    set_aside(path).map_err(|error| Error::io(path, error))?;
                    tracing::warn!(target: "kailash_edge::history", "{}", set_aside_message(name));
                    self.set_aside.push(name);
                }
            },
        }
        Ok(None)
    }
}

/// Yields the days of the sorted `samples`.
fn days_of(samples: &[Sample]) -> impl Iterator<Item = Period> {
    samples.chunk_by(|a, b| a.time / DAY == b.time / DAY).map(|day| Period::day(day[0].time / DAY))
}

fn set_aside_message(name: BlockName) -> String {
    format!("samples may be missing, because the block {name}.{DAMAGED} is damaged")
}
