//! Reads the pieces of a block. A damaged piece is reported and skipped, and any other failure is an error.

use std::{
    cell::RefCell,
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use kailash_core::{Error, FormatVersion, Result};
use kailash_insights::monitor::varint;

use super::{Block, BlockName, ChunkPlace, Entry, FOOTER_BYTES, FORMAT, MAGIC, index::Piece};
use crate::history::{chunk, plain::read_text, sample::Sample, summary::Summaries};

/// The error number with which a disk reports a sector that it cannot read.
const EIO: i32 = 5;

impl Block {
    /// Reads the directory of a block. Returns `None` if that is damaged.
    ///
    /// # Errors
    /// Code `format.newer`; a file that cannot be opened.
    pub(in crate::history) fn open(path: PathBuf, name: BlockName) -> Result<Option<Self>> {
        let file = File::open(&path).map_err(|error| Error::io(&path, error))?;
        let bytes = file.metadata().map_err(|error| Error::io(&path, error))?.len();
        let Some(directory) = read_directory(&file, bytes, &path)? else { return Ok(None) };

        let directory = &mut &directory[..];
        let Some(format) = read_text(directory).and_then(|text| text.parse::<FormatVersion>().ok()) else {
            return Ok(None);
        };
        FORMAT.check(format).map_err(|error| error.at(path.display().to_string()))?;

        let Some(sealed_at) = varint::read_signed(directory) else { return Ok(None) };
        let mut pages = Vec::new();
        while !directory.is_empty() {
            let Some(page) = read_text(directory).zip(Piece::read(directory)) else { return Ok(None) };
            pages.push(page);
        }
        Ok(Some(Self {
            name,
            path,
            bytes,
            sealed_at,
            pages,
            damage: Default::default(),
            is_retired: false.into(),
        }))
    }
}

/// An open block.
pub(in crate::history) struct BlockReader<'b> {
    block: &'b Block,
    file: File,
    /// The first damage that this reader has met.
    damage: RefCell<Option<String>>,
}

impl<'b> BlockReader<'b> {
    pub(in crate::history) fn open(block: &'b Block) -> Result<Self> {
        let file = File::open(&block.path).map_err(|error| Error::io(&block.path, error))?;
        Ok(Self { block, file, damage: RefCell::default() })
    }

    pub(in crate::history) fn take_damage(&self) -> Option<String> {
        self.damage.take()
    }

    /// Returns the entry of the series `name`.
    pub(in crate::history) fn entry(&self, name: &str) -> Result<Option<Entry>> {
        let pages_before = self.block.pages.partition_point(|(first, _)| first.as_str() <= name);
        let Some(number) = pages_before.checked_sub(1) else { return Ok(None) };
        let page = self.page(number)?;

        let mut rest = &page[..];
        while let Some(entry) = Entry::split(&mut rest) {
            if entry.0 == name.as_bytes() {
                return Ok(self.or_damage(Entry::read(entry, self.block.name.start()), name));
            }
        }
        Ok(None)
    }

    /// Yields all entries in the order of their names, with one page in memory at a time.
    pub(in crate::history) fn entries(&self) -> impl Iterator<Item = Result<Entry>> {
        (0..self.block.pages.len()).flat_map(|number| {
            let page = match self.page(number) {
                Ok(page) => page,
                Err(error) => return vec![Err(error)],
            };

            let mut entries = Vec::new();
            let mut rest = &page[..];
            while let Some(entry) = Entry::split(&mut rest) {
                let entry = Entry::read(entry, self.block.name.start());
                entries.extend(self.or_damage(entry, &self.block.pages[number].0).map(Ok));
            }
            entries
        })
    }

    pub(in crate::history) fn samples(&self, series: &str, place: ChunkPlace) -> Result<Vec<Sample>> {
        let samples = self.read(place.piece)?.and_then(|bytes| chunk::decode(&bytes, place.first));
        Ok(self.or_damage(samples, series).unwrap_or_default())
    }

    /// Returns the summaries of `entry`, if it has any and they are whole.
    pub(in crate::history) fn summaries(&self, entry: &Entry) -> Result<Option<Summaries>> {
        let Some(piece) = entry.summaries else { return Ok(None) };
        let summaries =
            self.read(piece)?.and_then(|bytes| Summaries::decode(&bytes, self.block.name.start()));
        Ok(self.or_damage(summaries, &entry.name))
    }

    /// Returns the bytes of a page of the index. A damaged page is empty.
    fn page(&self, number: usize) -> Result<Vec<u8>> {
        let (first_name, piece) = &self.block.pages[number];
        let page = self.read(*piece)?;
        if page.is_none() {
            self.record_damage(&format!("a page of series that begins with `{first_name}`"));
        }
        Ok(page.unwrap_or_default())
    }

    fn read(&self, piece: Piece) -> Result<Option<Vec<u8>>> {
        if piece.offset.saturating_add(piece.length) > self.block.bytes {
            return Ok(None);
        }
        read_piece(&self.file, piece, &self.block.path)
    }

    fn or_damage<T>(&self, content: Option<T>, series: &str) -> Option<T> {
        if content.is_none() {
            self.record_damage(&format!("a part of `{series}`"));
        }
        content
    }

    fn record_damage(&self, part: &str) {
        self.damage.borrow_mut().get_or_insert(self.block.report_damage(part));
    }
}

fn read_directory(file: &File, file_bytes: u64, path: &Path) -> Result<Option<Vec<u8>>> {
    let Some(end) = file_bytes.checked_sub(FOOTER_BYTES) else { return Ok(None) };
    let Some(footer) = read_range(file, end, FOOTER_BYTES, path)? else { return Ok(None) };
    let [length, checksum, MAGIC] = footer.as_chunks().0 else { return Ok(None) };

    let length = u64::from(u32::from_le_bytes(*length));
    let Some(offset) = end.checked_sub(length) else { return Ok(None) };
    read_piece(file, Piece { offset, length, checksum: u32::from_le_bytes(*checksum) }, path)
}

fn read_piece(file: &File, piece: Piece, path: &Path) -> Result<Option<Vec<u8>>> {
    let bytes = read_range(file, piece.offset, piece.length, path)?;
    Ok(bytes.filter(|bytes| crc32fast::hash(bytes) == piece.checksum))
}

/// Returns `None` if the file is too short, or the disk has lost these bytes.
fn read_range(file: &File, offset: u64, length: u64, path: &Path) -> Result<Option<Vec<u8>>> {
    let mut bytes = vec![0; length as usize];
    match file.read_exact_at(&mut bytes, offset) {
        Ok(()) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof || error.raw_os_error() == Some(EIO) => {
            Ok(None)
        }
        Err(error) => Err(Error::io(path, error)),
    }
}
