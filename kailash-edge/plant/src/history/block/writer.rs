//! Writes a block series by series, with one chunk in memory at a time.

use std::{
    fs::{self, File},
    io::{BufWriter, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, Result, Text, folders::rename_durably, log::disk_error};
use kailash_insights::monitor::varint;

use super::{Block, BlockName, ChunkPlace, Entry, FOOTER_BYTES, FORMAT, MAGIC, UNFINISHED, index::Piece};
use crate::history::{
    chunk,
    sample::{HOUR, Micros, Sample},
    summary::Summaries,
};

const SERIES_ON_A_PAGE: usize = 128;

/// With fewer samples a day, a query summarises them about as quickly as it reads stored hours.
const MIN_SAMPLES_FOR_HOURS: usize = 1500;

/// A block that is being written. Dropping it removes the file.
pub(in crate::history) struct BlockWriter {
    name: BlockName,
    path: PathBuf,
    file: BufWriter<File>,
    length: u64,
    pages: Vec<(Text, Piece)>,
    /// The entries of the page that is not written yet.
    entries: Vec<Entry>,
}

impl BlockWriter {
    pub(in crate::history) fn create(folder: &Path, name: BlockName) -> Result<Self> {
        let path = folder.join(name.to_string());
        let mut options = File::options();
        options.create(true).write(true).truncate(true).mode(0o600);
        let file =
            options.open(path.with_added_extension(UNFINISHED)).map_err(|error| write_error(&error))?;

        let file = BufWriter::with_capacity(1 << 16, file);
        Ok(Self { name, path, file, length: 0, pages: Vec::new(), entries: Vec::new() })
    }

    /// Adds a series whose name follows those of the earlier ones. Its `slices` are in the order of time.
    pub(in crate::history) fn add_samples(
        &mut self,
        name: &Text,
        hold: Micros,
        slices: impl Iterator<Item = Result<Vec<Sample>>>,
    ) -> Result<()> {
        let mut chunks = Vec::new();
        let mut hours = Summaries::default();
        let mut waiting = Vec::new();
        let mut count = 0;

        for slice in slices {
            let slice = slice?;
            count += slice.len();
            waiting.extend(slice);

            // The newest sample stays, so that the last chunk is never empty.
            let whole = waiting.len().saturating_sub(1) / chunk::MAX_SAMPLES * chunk::MAX_SAMPLES;
            for samples in waiting[..whole].chunks(chunk::MAX_SAMPLES) {
                hours.add_samples(samples, hold, HOUR);
                chunks.push(self.write_chunk(samples)?);
            }
            waiting.drain(..whole);
        }

        let Some(newest) = waiting.last().cloned() else { return Ok(()) };
        chunks.push(self.write_chunk(&waiting)?);

        let mut entry = Entry { name: name.clone(), hold, newest, chunks, summaries: None };
        if count >= MIN_SAMPLES_FOR_HOURS * self.name.period.days() {
            hours.add_samples(&waiting, hold, HOUR);
            entry.summaries = Some(self.write(&hours.encode(self.name.start()))?);
        }
        self.add_entry(entry)
    }

    /// Like [`BlockWriter::add_samples`], for a series of which only the `summaries` stay.
    pub(in crate::history) fn add_summaries(
        &mut self,
        name: &Text,
        hold: Micros,
        summaries: &Summaries,
    ) -> Result<()> {
        let Some(last) = summaries.0.last() else { return Ok(()) };
        let newest = Sample { time: last.last, value: last.last_value.clone(), is_uncertain: false };

        let summaries = Some(self.write(&summaries.encode(self.name.start()))?);
        self.add_entry(Entry { name: name.clone(), hold, newest, chunks: Vec::new(), summaries })
    }

    /// Makes the block durable under its name.
    pub(in crate::history) fn finish(mut self, sealed_at: Micros) -> Result<Block> {
        self.write_page()?;

        let mut directory = Vec::new();
        varint::put_bytes(&mut directory, FORMAT.to_string().as_bytes());
        varint::put_signed(&mut directory, sealed_at);
        for (first_name, page) in &self.pages {
            varint::put_bytes(&mut directory, first_name.as_bytes());
            page.write(&mut directory);
        }
        let directory = self.write(&directory)?;

        let footer =
            [(directory.length as u32).to_le_bytes(), directory.checksum.to_le_bytes(), MAGIC].concat();
        self.file.write_all(&footer).map_err(|error| write_error(&error))?;
        self.file.flush().map_err(|error| write_error(&error))?;
        self.file.get_ref().sync_data().map_err(|error| write_error(&error))?;
        rename_durably(&self.path.with_added_extension(UNFINISHED), &self.path)?;

        Ok(Block {
            name: self.name,
            path: self.path.clone(),
            bytes: self.length + FOOTER_BYTES,
            sealed_at,
            pages: std::mem::take(&mut self.pages),
            damage: Default::default(),
            is_retired: false.into(),
        })
    }

    fn add_entry(&mut self, entry: Entry) -> Result<()> {
        self.entries.push(entry);
        if self.entries.len() == SERIES_ON_A_PAGE {
            self.write_page()?;
        }
        Ok(())
    }

    fn write_page(&mut self) -> Result<()> {
        let entries = std::mem::take(&mut self.entries);
        let Some(first) = entries.first() else { return Ok(()) };

        let mut page = Vec::new();
        for entry in &entries {
            entry.write(&mut page, self.name.start());
        }
        let piece = self.write(&page)?;
        self.pages.push((first.name.clone(), piece));
        Ok(())
    }

    fn write_chunk(&mut self, samples: &[Sample]) -> Result<ChunkPlace> {
        let piece = self.write(&chunk::encode(samples)?)?;
        Ok(ChunkPlace { first: samples[0].time, last: samples[samples.len() - 1].time, piece })
    }

    fn write(&mut self, bytes: &[u8]) -> Result<Piece> {
        self.file.write_all(bytes).map_err(|error| write_error(&error))?;

        let piece =
            Piece { offset: self.length, length: bytes.len() as u64, checksum: crc32fast::hash(bytes) };
        self.length += piece.length;
        Ok(piece)
    }
}

impl Drop for BlockWriter {
    fn drop(&mut self) {
        // A finished block has another name by now. What cannot be removed here is removed at the next start.
        fs::remove_file(self.path.with_added_extension(UNFINISHED)).ok();
    }
}

fn write_error(error: &std::io::Error) -> Error {
    disk_error(error, "writing a block of the history")
}
