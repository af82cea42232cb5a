//! Reads the rows of a table sequentially as values.

use std::path::Path;

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    columns::{Cell, Columns},
    node::Context,
};

use crate::{
    blocking_rows::{MIN_COLUMN_ROWS, RowChunk, RowReader},
    invalid_line::{InvalidLine, SkipPolicy},
    table::{Batch, FormerHeader, LaterHeaders, Table, TableFormat, TableSettings},
};

/// Limits the work that downstream nodes do for one batch of very short rows.
const MAX_COLUMN_ROWS: usize = 8192;
/// Limits the memory of one batch. Short rows are filled up to the width of the header.
const MAX_BATCH_CELLS: usize = 1 << 18;
/// When a file is read at once, rows share their batch only after this many bytes. A shared row keeps its batch in
/// memory, which pays off only for large tables.
const SHARED_ROWS_THRESHOLD_BYTES: u64 = 1 << 20;

/// A row reader over an open table.
pub(super) struct TableRowReader {
    table: Table,
    /// Receives the warnings.
    cx: Context,
    batch: Option<Batch>,
    /// The index of the next row in the batch.
    next: usize,
    /// The last line that was returned or passed over, except as columns.
    last_line: u64,
    /// The remaining memory budget in bytes, or `None` if rows are not retained.
    memory_left: Option<u64>,
    /// Whether the rows were read before, and so their headers were reported.
    is_skipping: bool,
    /// The present header of a followed file.
    header: Option<Value>,
}

impl TableRowReader {
    /// Opens the file at `path`. Blocks.
    pub(super) fn open(
        path: &Path,
        settings: TableSettings,
        former: &FormerHeader,
        cx: &Context,
    ) -> Result<Self> {
        let keeps_header =
            settings.later_headers == LaterHeaders::Anywhere && settings.headers && !settings.is_plain;
        let table = if keeps_header { former.open(path, settings)? } else { Table::open(path, settings)? };
        let header = (keeps_header && !table.columns().is_empty()).then(|| table.header());
        Ok(Self {
            table,
            cx: cx.clone(),
            batch: None,
            next: 0,
            last_line: 0,
            memory_left: None,
            is_skipping: false,
            header,
        })
    }

    /// Logs what was detected about the file at `path`, and warns of what is doubtful.
    pub(super) fn report_format(&self, path: &Path) {
        let format = self.format().to_string();
        if !format.is_empty() {
            tracing::info!(
                target: "kailash_nodes::data::csv::rows",
                path = %path.display(),
                format,
                "detected table format"
            );
        }
        for warning in self.format().warnings() {
            self.cx.warn(warning.code(), 1, || warning.clone());
        }
    }

    /// Sets a limit: reads fail with code `file.too_large` once the rows use more than `bytes` of memory.
    pub(super) fn with_memory_limit(self, bytes: u64) -> Self {
        Self { memory_left: Some(bytes), ..self }
    }

    /// Returns the detected format.
    pub(super) fn format(&self) -> &TableFormat {
        self.table.format()
    }

    /// Returns the index of the column `name`. An empty file has no row that could lack it.
    pub(super) fn column(&self, name: &str) -> Result<usize> {
        if self.table.columns().is_empty() { Ok(0) } else { self.table.position(name) }
    }

    /// Returns the text in column `index` of the most recent row.
    pub(super) fn cell(&self, index: usize) -> Text {
        self.batch
            .as_ref()
            .map_or_else(|| Text::from(""), |batch| Text::from(batch.text(self.next - 1, index)))
    }

    /// Adds the location of the most recent row to `error`.
    pub(super) fn locate(&self, error: Error) -> Error {
        match &self.batch {
            Some(batch) => batch.locate(self.next.saturating_sub(1), error),
            None => error,
        }
    }

    /// Reads the next batch if the current one is exhausted. At the end, the batch is `None`.
    fn fill(&mut self) -> Result<()> {
        if self.batch.as_ref().is_none_or(|batch| self.next == batch.len()) {
            if let Some((count, first)) = self.batch.as_ref().and_then(Batch::missing_markers) {
                self.cx.warn("table.missing", count, || first);
            }
            self.next = 0;
            self.batch = self.table.next_into(self.batch.take())?;
            while self.batch.is_none() && self.table.adopt_next_header()? {
                if let Some(header) = &mut self.header {
                    *header = self.table.header();
                }
                self.batch = self.table.next_into(None)?;
            }
        }

        // A header is reported with the first row below it, which happens once.
        let Some(batch) = &self.batch else { return Ok(()) };
        let line = batch.line(batch.len() - 1);
        while !self.is_skipping
            && let Some(warning) = self.table.take_header_warning(line)
        {
            self.cx.warn(warning.code(), 1, || warning.clone());
        }
        Ok(())
    }

    /// Returns the line of the next row, valid or not, or `u64::MAX` at the end.
    fn next_line(&mut self) -> Result<u64> {
        self.fill()?;
        let valid = self.batch.as_ref().map_or(u64::MAX, |batch| batch.line(self.next));
        Ok(valid.min(self.table.invalid_rows().first_line().unwrap_or(u64::MAX)))
    }

    /// Returns how many of the next `limit` rows of the batch come before an invalid line.
    fn valid_rows(&mut self, limit: usize) -> usize {
        let Some(batch) = &self.batch else { return 0 };
        let rows = self.next..batch.len().min(self.next + limit);
        match self.table.invalid_rows().first_line() {
            Some(line) => rows.take_while(|row| batch.line(*row) < line).count(),
            None => rows.len(),
        }
    }

    /// Counts the `bytes` of rows against the limit, if there is one.
    fn charge(&mut self, bytes: impl FnOnce() -> u64) -> Result<()> {
        if let Some(remaining) = &mut self.memory_left {
            let message = "the rows exceed the memory limit";
            *remaining = remaining
                .checked_sub(bytes())
                .ok_or_else(|| Error::new(ErrorKind::Limit, "file.too_large", message))?;
        }
        Ok(())
    }
}

impl RowReader for TableRowReader {
    fn next_row(&mut self) -> Result<Option<Value>> {
        self.fill()?;
        let is_valid = self.valid_rows(1) > 0;
        let Some(batch) = self.batch.as_ref().filter(|_| is_valid) else { return Ok(None) };
        self.last_line = batch.line(self.next);
        self.next += 1;
        let row = match batch.row(self.next - 1) {
            Ok(row) => row,
            Err(error) => return self.table.reject(batch, self.next - 1, error).map(|()| None),
        };
        self.charge(|| match &row {
            Value::Map(map) => estimate_memory(map.values().map(Cell::from)),
            other => estimate_memory(other.as_list().unwrap_or_default().iter().map(Cell::from)),
        })?;
        Ok(Some(row))
    }

    fn take_invalid(&mut self) -> Option<InvalidLine> {
        self.last_line = self.table.invalid_rows().first_line()?;
        self.table.invalid_rows().take_up_to(u64::MAX)
    }

    fn is_provisional(&self) -> bool {
        self.table.is_provisional()
    }

    fn header(&self) -> Option<&Value> {
        self.header.as_ref()
    }

    fn lacks_header(&self) -> bool {
        self.table.lacks_header()
    }

    fn take_position_offset(&mut self) -> i64 {
        self.table.position_offsets().map_or(0, |offsets| offsets.take_up_to(self.last_line))
    }

    fn skip_rows(&mut self, count: u64, cx: &Context) -> Result<bool> {
        self.is_skipping = true;
        let mut position = 0_u64;
        while position < count {
            cx.check()?;
            // The position may lie among the header rows above the next row.
            self.last_line = self.next_line()?.saturating_sub(1);
            position = position.saturating_add_signed(self.take_position_offset());
            if position < count {
                let Some(chunk) = self.read_chunk(false, 1)? else { break };
                position = (position + chunk.rows()).saturating_add_signed(self.take_position_offset());
            }
        }
        self.is_skipping = false;
        while self.table.take_header_warning(self.last_line).is_some() {}

        if position < count {
            return Ok(false);
        }
        if let Some(offsets) = self.table.position_offsets() {
            offsets.put_back(position - count);
        }
        Ok(true)
    }

    fn bytes_read(&self) -> u64 {
        self.table.bytes_read()
    }

    fn max_rows(&self) -> usize {
        (MAX_BATCH_CELLS / self.table.columns().len().max(1)).clamp(1, MAX_COLUMN_ROWS)
    }

    fn read_columns(&mut self) -> Result<Option<Columns>> {
        self.fill()?;
        let rows = self.valid_rows(self.max_rows());
        let batch = self.batch.as_ref().filter(|_| rows >= MIN_COLUMN_ROWS.min(self.max_rows()));
        let columns = batch.and_then(|batch| batch.to_columns(self.next..self.next + rows));
        let Some(columns) = columns else { return Ok(None) };
        self.next += columns.len();
        let row_memory = |row| estimate_memory(columns.iter().map(|(_, column)| column.cell(row)));
        self.charge(|| columns.all_rows().into_iter().map(row_memory).sum())?;
        Ok(Some(columns))
    }

    fn read_all(mut self, skip: SkipPolicy, cx: &Context) -> Result<Vec<Value>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        loop {
            cx.check()?;
            let start = rows.len();
            match self.read_chunk(self.bytes_read() > SHARED_ROWS_THRESHOLD_BYTES, usize::MAX)? {
                Some(RowChunk::Columns(columns)) => columns.shared_rows(&mut rows),
                Some(RowChunk::Rows(mut more)) => rows.append(&mut more),
                Some(RowChunk::Invalid(line)) => skip.apply(&line, cx)?,
                None => return Ok(rows),
            }
            bytes += rows[start..].iter().map(min_bytes).sum::<u64>();
            cx.check_value_bytes("the rows", bytes)?;
        }
    }
}

/// Returns what `row` counts at least against the limit of a run, without visiting its cells.
pub(super) fn min_bytes(row: &Value) -> u64 {
    let cells = row.as_map().map_or_else(|| row.as_list().unwrap_or_default().len(), Map::len);
    (cells * size_of::<Value>()) as u64
}

/// Estimates the memory use of a row in bytes. Short cells cost more memory per byte of the file.
fn estimate_memory<'a>(row: impl Iterator<Item = Cell<'a>>) -> u64 {
    // Measured sizes: a map with its key table, and one entry (key, hash and value).
    const ROW_BYTES: usize = 128;
    const CELL_BYTES: usize = 48;
    // Shorter text is stored inline.
    let bytes = |cell| match cell {
        Cell::Text(text) if text.len() > 15 => CELL_BYTES + text.len(),
        _ => CELL_BYTES,
    };
    (ROW_BYTES + row.map(bytes).sum::<usize>()) as u64
}
