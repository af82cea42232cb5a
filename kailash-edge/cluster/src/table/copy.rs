//! Writing a copy of a table from the bytes of its file.

use kailash_core::{
    Result,
    log::{Disk, DiskFile, disk_error},
};

use super::{Table, layout::END_MARK};

/// A copy in progress. Its file lacks the end mark until [`Table::seal`], so [`Table::open`] treats it as unfinished.
pub(crate) struct TableCopy {
    name: String,
    file: Box<dyn DiskFile>,
    written: u64,
    /// The last bytes, which may be the end mark.
    tail: Vec<u8>,
}

impl TableCopy {
    /// Creates the file `name`.
    ///
    /// # Errors
    /// The file exists, or storage fails.
    pub(crate) fn create(disk: &dyn Disk, name: &str) -> Result<Self> {
        let file = disk.create(name).map_err(|error| disk_error(&error, &format!("table {name}")))?;
        Ok(Self { name: name.to_owned(), file, written: 0, tail: Vec::new() })
    }

    /// Appends the next bytes.
    ///
    /// # Errors
    /// Storage fails.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.tail.extend_from_slice(bytes);
        let length = self.tail.len().saturating_sub(END_MARK.len());
        self.file.write(self.written, &self.tail[..length]).map_err(|error| self.write_error(&error))?;
        self.tail.drain(..length);
        self.written += length as u64;
        Ok(())
    }

    /// Syncs and opens the copy. Returns `None` if the bytes are not a finished table.
    ///
    /// # Errors
    /// As [`Table::open`].
    pub(crate) fn finish(self) -> Result<Option<Table>> {
        if self.tail != END_MARK {
            return Ok(None);
        }
        // Zeros reserve the space for the mark.
        let written = self.file.write(self.written, &[0; END_MARK.len()]).and_then(|()| self.file.sync());
        written.map_err(|error| self.write_error(&error))?;
        Table::open_unsealed(&self.name, self.file)
    }

    fn write_error(&self, error: &std::io::Error) -> kailash_core::Error {
        disk_error(error, &format!("writing table {}", self.name))
    }
}
