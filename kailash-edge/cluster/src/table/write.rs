//! Writing a table.

use kailash_core::{
    Error, ErrorKind, Result, Retry,
    log::{Disk, DiskFile, disk_error},
};

use super::{
    block,
    layout::{self, BlockHandle, END_MARK, FOOTER_BYTES, Footer},
};

/// Buffer size that triggers a write.
const FLUSH_BYTES: usize = 64 << 10;

/// Writes a new table. Readers ignore the file until it is finished.
pub struct TableWriter {
    name: String,
    file: Box<dyn DiskFile>,
    /// Bytes not yet written to the file, starting at offset `written`.
    buffer: Vec<u8>,
    written: u64,
    block: Vec<u8>,
    /// The first key of the current block, and the last key added.
    first_key: Box<[u8]>,
    last_key: Vec<u8>,
    index: Vec<u8>,
    entries: u64,
}

impl TableWriter {
    /// Creates the file `name`.
    ///
    /// # Errors
    /// The file exists, or storage fails.
    pub fn create(disk: &dyn Disk, name: impl Into<String>) -> Result<Self> {
        let name = name.into();
        let file = disk.create(&name).map_err(|error| disk_error(&error, &format!("table {name}")))?;
        Ok(Self {
            name,
            file,
            buffer: layout::header().to_vec(),
            written: 0,
            block: Vec::with_capacity(2 * block::TARGET_BYTES),
            first_key: Box::default(),
            last_key: Vec::new(),
            index: Vec::new(),
            entries: 0,
        })
    }

    /// Adds an entry.
    ///
    /// # Errors
    /// Kind `Limit`, code `table.entry`, for a key over 64 KiB or a value over 64 MiB. Kind `Internal` for a key that
    /// is not greater than the previous one. Otherwise a storage error.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        if key.len() > block::MAX_KEY_BYTES || value.len() > block::MAX_VALUE_BYTES {
            let message = format!(
                "an entry is too large: its key has {} bytes and its value {} bytes",
                key.len(),
                value.len()
            );
            return Err(Error::new(ErrorKind::Limit, "table.entry", message)
                .with_retry(Retry::Never)
                .with_fixed_limit("shorten the key, or split the value"));
        }
        if self.entries > 0 && key <= &*self.last_key {
            return Err(Error::internal("the keys of a table are not in order"));
        }
        if self.block.is_empty() {
            self.first_key = key.into();
        }
        block::push(&mut self.block, key, value);
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        self.entries += 1;
        if self.block.len() >= block::TARGET_BYTES { self.close_block() } else { Ok(()) }
    }

    /// Writes the remaining data and `meta`, and returns when the table is durable.
    ///
    /// # Errors
    /// Storage fails; the file is then unusable.
    pub fn finish(mut self, meta: &[u8]) -> Result<()> {
        if !self.block.is_empty() {
            self.close_block()?;
        }
        let index_offset = self.written + self.buffer.len() as u64;
        let length = |bytes: &[u8]| {
            u32::try_from(bytes.len()).map_err(|_| Error::internal("the index of a table is too long"))
        };
        let footer = Footer {
            index_offset,
            index_length: length(&self.index)?,
            meta_length: length(meta)?,
            entries: self.entries,
        };
        let footer = footer.encode(&self.index, meta);
        self.flush()?;
        self.buffer = std::mem::take(&mut self.index);
        for part in [meta, &footer[..FOOTER_BYTES - END_MARK.len()], &[0; END_MARK.len()]] {
            self.buffer.extend_from_slice(part);
        }
        self.flush()?;
        let sealed = self.file.sync().and_then(|()| layout::seal(&*self.file, self.written));
        sealed.map_err(|error| self.write_error(&error))
    }

    fn close_block(&mut self) -> Result<()> {
        let offset = self.written + self.buffer.len() as u64;
        block::seal(&mut self.block, offset);
        let length = u32::try_from(self.block.len()).map_err(|_| Error::internal("a block is too long"))?;
        BlockHandle { first_key: &self.first_key, offset, length }.encode(&mut self.index);
        self.buffer.extend_from_slice(&self.block);
        self.block.clear();
        if self.buffer.len() >= FLUSH_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<()> {
        self.file.write(self.written, &self.buffer).map_err(|error| self.write_error(&error))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn write_error(&self, error: &std::io::Error) -> Error {
        disk_error(error, &format!("writing table {}", self.name))
    }
}
