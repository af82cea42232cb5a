//! Reading a table.

use std::sync::Arc;

use bytes::Bytes;
use kailash_core::{
    Result,
    log::{Disk, DiskFile, disk_error},
};

use super::{
    block,
    cursor::Cursor,
    layout::{
        BlockIndex, END_MARK, FOOTER_BYTES, Footer, HEADER_BYTES, check_header, checksum, damaged, seal,
    },
};

/// A finished table.
pub struct Table {
    name: String,
    file: Box<dyn DiskFile>,
    size: u64,
    index: BlockIndex,
    meta: Bytes,
    entries: u64,
}

impl Table {
    /// Opens the file `name`. Returns `None` if the table is unfinished.
    ///
    /// # Errors
    /// Code `table.damaged` if the header, index or metadata is damaged, `format.newer` for a later format version, or
    /// a storage error. Blocks are verified when they are read.
    pub fn open(disk: &dyn Disk, name: &str) -> Result<Option<Self>> {
        let file = disk.open(name).map_err(|error| disk_error(&error, &format!("table {name}")))?;
        Self::read(name, file, true)
    }

    /// Opens a table that is complete except for its end mark.
    pub(super) fn open_unsealed(name: &str, file: Box<dyn DiskFile>) -> Result<Option<Self>> {
        Self::read(name, file, false)
    }

    /// Writes the end mark of a [copy](super::TableCopy): from now on the file is a finished table.
    ///
    /// # Errors
    /// Storage fails.
    pub(crate) fn seal(&self) -> Result<()> {
        seal(&*self.file, self.size)
            .map_err(|error| disk_error(&error, &format!("writing table {}", self.name)))
    }

    fn read(name: &str, file: Box<dyn DiskFile>, is_sealed: bool) -> Result<Option<Self>> {
        let read_error = |error| disk_error(&error, &format!("table {name}"));
        let size = file.size().map_err(read_error)?;
        let Some(footer_offset) =
            size.checked_sub(FOOTER_BYTES as u64).filter(|offset| *offset >= HEADER_BYTES as u64)
        else {
            return Ok(None);
        };
        let mut footer = file.read(footer_offset, FOOTER_BYTES).map_err(read_error)?;
        if !is_sealed {
            footer[FOOTER_BYTES - END_MARK.len()..].copy_from_slice(END_MARK);
        }
        let Some(footer) = Footer::decode(&footer) else { return Ok(None) };
        let header = file.read(0, HEADER_BYTES).map_err(read_error)?;
        check_header(&header, name)?;
        let index_length = footer.index_length as usize;
        let meta_length = footer.meta_length as usize;
        let meta_end = footer.index_offset.checked_add((index_length + meta_length) as u64);
        if meta_end != Some(footer_offset) {
            return Err(damaged(name, "the footer is invalid"));
        }
        let mut tail =
            file.read(footer.index_offset, index_length + meta_length + FOOTER_BYTES).map_err(read_error)?;
        let (index, rest) = tail.split_at(index_length);
        let (meta, written) = rest.split_at(meta_length);
        let is_valid = written[28..32] == checksum(&[&header, index, meta, &written[..28]]).to_le_bytes();
        let meta = Bytes::copy_from_slice(meta);
        tail.truncate(index_length);
        let Some(index) = BlockIndex::decode(tail, footer.index_offset).filter(|_| is_valid) else {
            return Err(damaged(name, "the index or footer is invalid"));
        };
        Ok(Some(Self { name: name.to_owned(), file, size, index, meta, entries: footer.entries }))
    }

    /// The file's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The file's length in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the metadata that the writer stored.
    #[must_use]
    pub fn meta(&self) -> &Bytes {
        &self.meta
    }

    /// Returns the number of entries.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.entries
    }

    /// Looks up `key` with one read of a few kilobytes.
    ///
    /// # Errors
    /// Code `table.damaged` if the block is damaged, or a storage error.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let Some(index) = self.block_of(key) else { return Ok(None) };
        let block = self.block(index)?;
        let mut offset = 0;
        while let Some((entry_key, value, length)) = block::first(&block[offset..]) {
            if entry_key >= key {
                return Ok((entry_key == key).then(|| block.slice_ref(value)));
            }
            offset += length;
        }
        Ok(None)
    }

    /// Returns a cursor over the entries from `key` onwards.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn cursor(self: &Arc<Self>, key: &[u8]) -> Result<Cursor> {
        Cursor::seek(Arc::clone(self), key)
    }

    /// Reads `length` raw bytes at `offset`, for copying the file.
    ///
    /// # Errors
    /// Storage fails.
    pub fn bytes(&self, offset: u64, length: usize) -> Result<Vec<u8>> {
        self.file.read(offset, length).map_err(|error| disk_error(&error, &format!("table {}", self.name)))
    }

    /// Verifies the checksum of every block.
    ///
    /// # Errors
    /// Code `table.damaged` if a block is damaged, or a storage error.
    pub fn verify(&self) -> Result<()> {
        (0..self.blocks()).try_for_each(|index| self.block(index).map(drop))
    }

    /// Returns the only block that can contain `key`.
    pub(super) fn block_of(&self, key: &[u8]) -> Option<usize> {
        self.index.block_of(key)
    }

    /// Reads the entries of block `index`.
    pub(super) fn block(&self, index: usize) -> Result<Bytes> {
        let Some(handle) = self.index.get(index) else { return Ok(Bytes::new()) };
        let bytes = Bytes::from(self.bytes(handle.offset, handle.length as usize)?);
        let entries = block::open(&bytes, handle.offset).map(|entries| bytes.slice_ref(entries));
        entries.ok_or_else(|| damaged(&self.name, format!("the block at byte {} is damaged", handle.offset)))
    }

    /// Returns the number of blocks.
    pub(super) fn blocks(&self) -> usize {
        self.index.len()
    }
}
