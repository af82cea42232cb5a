//! The rows of a table, one after the other, as values.

use std::path::Path;

use kailash_core::{
    Error, ErrorKind, Result, Text, Value,
    columns::{Cell, Columns},
    node::Context,
};

use crate::data::{
    stream::{Chunk, Rows},
    table::{Batch, Table, TableFormat, TableSettings},
};

/// Fewer rows are cheaper as values than as columns.
const MIN_COLUMN_ROWS: usize = 8;
/// Bounds what later nodes make of one batch of very short rows.
const MAX_COLUMN_ROWS: usize = 8192;
/// Rows of a file that is read whole are shared only once so many bytes were read. A shared row keeps its batch in memory,
/// which is only worth it for large tables.
const OWN_ROWS_BYTES: u64 = 1 << 20;

/// An open table that gives its rows.
pub(super) struct TableRows {
    table: Table,
    batch: Option<Batch>,
    /// The next row of the batch.
    next: usize,
    /// How many bytes of memory further rows may take; `None` if they are not kept.
    memory_left: Option<u64>,
}

impl TableRows {
    /// Opens the file at `path`. Blocks.
    pub(super) fn open(path: &Path, settings: TableSettings) -> Result<Self> {
        let table = Table::open(path, settings)?;
        let format = table.format().to_string();
        if !format.is_empty() {
            tracing::info!(path = %path.display(), format, "a table is read as it was recognised");
        }
        Ok(Self { table, batch: None, next: 0, memory_left: None })
    }

    /// Fails with code `file.too_large` once the rows take more than `bytes` of memory.
    pub(super) fn with_memory(self, bytes: u64) -> Self {
        Self { memory_left: Some(bytes), ..self }
    }

    /// What was recognised.
    pub(super) fn format(&self) -> &TableFormat {
        self.table.format()
    }

    /// The position of the column called `name`.
    pub(super) fn column(&self, name: &str) -> Result<usize> {
        self.table.position(name)
    }

    /// The text in column `index` of the row read last.
    pub(super) fn cell(&self, index: usize) -> Text {
        self.batch
            .as_ref()
            .map_or_else(|| Text::from(""), |batch| Text::from(batch.text(self.next - 1, index)))
    }

    /// `error` with the place of the row read last.
    pub(super) fn place(&self, error: Error) -> Error {
        match &self.batch {
            Some(batch) => batch.place(self.next.saturating_sub(1), error),
            None => error,
        }
    }

    /// Reads the next batch if this one has no more rows. There is none at the end.
    fn fill(&mut self) -> Result<()> {
        if self.batch.as_ref().is_none_or(|batch| self.next == batch.len()) {
            self.next = 0;
            self.batch = self.table.next_into(self.batch.take())?;
        }
        Ok(())
    }

    /// Counts the `bytes` of rows against the limit, if there is one.
    fn charge(&mut self, bytes: impl FnOnce() -> u64) -> Result<()> {
        if let Some(left) = &mut self.memory_left {
            let message = "the rows take too much memory";
            *left = left
                .checked_sub(bytes())
                .ok_or_else(|| Error::new(ErrorKind::Limit, "file.too_large", message))?;
        }
        Ok(())
    }
}

impl Rows for TableRows {
    fn next_row(&mut self) -> Result<Option<Value>> {
        self.fill()?;
        let Some(batch) = &self.batch else { return Ok(None) };
        self.next += 1;
        let row = batch.row(self.next - 1)?;
        self.charge(|| match &row {
            Value::Map(map) => memory(map.values().map(Cell::from)),
            other => memory(other.as_list().unwrap_or_default().iter().map(Cell::from)),
        })?;
        Ok(Some(row))
    }

    fn bytes_read(&self) -> u64 {
        self.table.bytes_read()
    }

    fn columns(&mut self) -> Result<Option<Columns>> {
        self.fill()?;
        let batch = self.batch.as_ref().filter(|batch| batch.len() - self.next >= MIN_COLUMN_ROWS);
        let columns =
            batch.and_then(|batch| batch.to_columns(self.next..batch.len().min(self.next + MAX_COLUMN_ROWS)));
        let Some(columns) = columns else { return Ok(None) };
        self.next += columns.len();
        let row_memory = |row| memory(columns.iter().map(|(_, column)| column.cell(row)));
        self.charge(|| columns.all_rows().into_iter().map(row_memory).sum())?;
        Ok(Some(columns))
    }

    fn all(mut self, cx: &Context) -> Result<Vec<Value>> {
        let mut rows = Vec::new();
        loop {
            cx.check()?;
            match self.chunk(self.bytes_read() > OWN_ROWS_BYTES, usize::MAX)? {
                Chunk::Columns(columns) => columns.shared_rows(&mut rows),
                Chunk::Rows(more) if more.is_empty() => return Ok(rows),
                Chunk::Rows(mut more) => rows.append(&mut more),
            }
        }
    }
}

/// About how many bytes of memory a row takes: the shorter its text, the more of them for each byte of the file.
fn memory<'a>(row: impl Iterator<Item = Cell<'a>>) -> u64 {
    // Measured: a map with its table of keys, and a key, its hash and its value.
    const ROW: usize = 128;
    const CELL: usize = 48;
    // Shorter text is kept in the value.
    let bytes = |cell| match cell {
        Cell::Text(text) if text.len() > 15 => CELL + text.len(),
        _ => CELL,
    };
    (ROW + row.map(bytes).sum::<usize>()) as u64
}
