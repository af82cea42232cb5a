//! [`Table`]: opens a table, infers its column types and reads its rows in batches.

use std::{collections::VecDeque, io::Read, path::Path, sync::Arc};

use kailash_core::{Error, Result};
use kailash_nodes_kit::files::{self, MAX_RECORD_BYTES};

use super::{
    batch::Batch,
    cells::CellBuffer,
    column::Column,
    column_warnings::{ambiguous_points, ignored_zones},
    format::TableFormat,
    input::TableInput,
    invalid_rows::InvalidRows,
    position::PositionOffsets,
    profile::ColumnProfile,
    rows::{BodyReader, SAMPLE_BYTES},
    schema::{TableSchema, date_column},
    settings::{ColumnType, Inference, TableSettings, unused_zone},
    time_column::TimeReader,
    workbook,
};
use crate::growth::Growth;

/// Number of rows used to infer the column types of a stream.
const STREAM_INFERENCE_ROWS: usize = 10_000;
/// With fewer rows, a later header of a growing file may still get its row of units.
const MIN_HEADER_SAMPLE_ROWS: usize = 8;
/// A provisional table is read from its start whenever it grows. Beyond this size, fewer lines below a later header must do.
const LARGE_TABLE_BYTES: u64 = 1 << 20;
const LARGE_TABLE_SAMPLE_LINES: u64 = 100;

/// An open table.
pub struct Table {
    input: TableInput,
    settings: TableSettings,
    rows: BodyReader,
    schema: Arc<TableSchema>,
    profiles: Vec<ColumnProfile>,
    format: TableFormat,
    path: Arc<Path>,
    /// Whether the layout or the types were detected from fewer rows than a longer file would offer.
    is_provisional: bool,
    /// The line of the present header, unless that is the first.
    later_header_line: Option<u64>,
    /// Reads the times below later headers in advance. It is kept, so that it reads the file only once.
    lookahead: Option<Box<BodyReader>>,
}

impl Table {
    /// Opens the file at `path`. Blocks.
    ///
    /// # Errors
    /// Fails if the file cannot be read, its layout is ambiguous, or the settings are invalid.
    pub fn open(path: &Path, settings: TableSettings) -> Result<Self> {
        // Buffer input that can be read only once.
        let must_buffer = !settings.is_stream
            && needs_inference(&settings)
            && std::fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
        if must_buffer {
            let mut file = files::open(path)?;
            return Self::read(&mut file, path, settings);
        }
        Self::new(TableInput::File(path.to_owned()), settings)
    }

    /// Reads all of `source`. Messages refer to it as `name`. Blocks.
    ///
    /// # Errors
    /// See [`Table::open`].
    pub fn read(source: &mut dyn Read, name: &Path, settings: TableSettings) -> Result<Self> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).map_err(|error| Error::io(name, error))?;
        Self::new(TableInput::Bytes(bytes.into(), name.to_owned()), settings)
    }

    fn new(mut input: TableInput, mut settings: TableSettings) -> Result<Self> {
        settings.check()?;
        let path: Arc<Path> = input.path().into();
        let mut picked_sheet = None;
        let mut warning = None;
        if let Some(sheet) = workbook::read(&input, &settings)? {
            input = TableInput::Bytes(sheet.text.into(), path.to_path_buf());
            picked_sheet = sheet.picked;
            warning = sheet.warning.map(|warning| warning.at(path.display().to_string()));
            settings.delimiter = Some(',');
            settings.encoding = Some("utf-8".to_owned());
            settings.decimal = settings.decimal.or(sheet.decimal);
            settings.is_sheet = true;
            settings.last_lines = sheet.last_lines;
        } else if let Some(sheet) = &settings.sheet {
            let message = format!("there is no sheet `{sheet}`, because the file is not a workbook");
            let error = Error::invalid("table.sheet", message).at(path.display().to_string());
            return Err(error.with_hint("remove `sheet`"));
        }
        let (rows, names, mut format) = BodyReader::open(&input, &settings)?;
        format.picked_sheet = picked_sheet;
        format.warnings.extend(warning);
        let profiles = vec![ColumnProfile::default(); names.len()];
        let mut schema = TableSchema::new(&names, settings.headers, settings.inference);
        schema.omits_missing = settings.is_plain;
        let length = settings.growth.as_ref().and_then(Growth::length);
        let is_provisional = length.is_some_and(|length| length < SAMPLE_BYTES as u64);
        let mut table = Self {
            input,
            settings,
            rows,
            schema: Arc::default(),
            profiles,
            format,
            path,
            is_provisional,
            later_header_line: None,
            lookahead: None,
        };
        if !names.is_empty() {
            for (name, _) in &table.settings.types {
                schema.position(name).map_err(|error| error.at(table.path.display().to_string()))?;
            }
        }
        table.infer(schema)?;
        let warnings = table.column_warnings();
        table.format.warnings.extend(warnings);
        (0..names.len()).try_for_each(|column| table.find_hour_passes(column))?;
        Ok(table)
    }

    /// Returns a warning if a column that `is_read` accepts has numbers whose point may separate thousands. Call it before
    /// the first batch.
    pub(super) fn ambiguous_point(&self, is_read: impl Fn(usize) -> bool) -> Option<Error> {
        let cells = self.first_rows()?;
        ambiguous_points(cells, self.columns(), &self.settings, self.format.delimiter, is_read)
    }

    /// Returns the first rows, before the first batch is read.
    pub(super) fn first_rows(&self) -> Option<&CellBuffer> {
        self.rows.pending.front()
    }

    /// Returns whether the names of the columns come from an earlier file.
    pub(crate) fn lacks_header(&self) -> bool {
        self.settings.former_names.is_some()
    }

    /// Returns the columns in file order.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.schema.columns
    }

    /// Returns the detected format.
    #[must_use]
    pub fn format(&self) -> &TableFormat {
        &self.format
    }

    /// Returns the index of the column `name`.
    ///
    /// # Errors
    /// Code `csv.column`, with the most similar name as the hint.
    pub fn position(&self, name: &str) -> Result<usize> {
        self.schema.position(name).map_err(|error| error.at(self.path.display().to_string()))
    }

    /// Sets the type of a column to `kind`, overriding inference.
    ///
    /// # Errors
    /// Code `table.ambiguous` if the format of its numbers or dates is ambiguous.
    pub fn set_type(&mut self, column: usize, kind: ColumnType) -> Result<()> {
        let schema = Arc::make_mut(&mut self.schema);
        schema
            .set_type((column, kind), &self.profiles, &self.settings, self.format.delimiter)
            .map_err(|error| error.at(self.path.display().to_string()))?;
        self.find_hour_passes(column)
    }

    /// Returns the column with the dates, if `column` holds times of day. Requires [`Inference::Series`].
    #[must_use]
    pub fn date_column(&self, column: usize) -> Option<usize> {
        date_column(&self.profiles, column, |column| self.columns()[column].name())
    }

    /// Returns whether the numbers of `column` count the rows. Requires [`Inference::Series`].
    #[must_use]
    pub fn is_row_number(&self, column: usize) -> bool {
        self.profiles.get(column).is_some_and(ColumnProfile::is_row_number)
    }

    /// Returns whether all numbers of `column` are equal. Requires [`Inference`].
    #[must_use]
    pub fn is_constant(&self, column: usize) -> bool {
        self.profiles.get(column).is_some_and(ColumnProfile::is_constant)
    }

    /// Reads the next batch of rows. Returns `None` at the end. Blocks.
    ///
    /// # Errors
    /// Fails on an I/O error, a row with too many cells, or an unclosed quote. Errors in a row include its line.
    pub fn next_batch(&mut self) -> Result<Option<Batch>> {
        self.next_into(None)
    }

    /// Like [`Table::next_batch`], but reuses the memory of the batch `recycled`.
    pub(crate) fn next_into(&mut self, recycled: Option<Batch>) -> Result<Option<Batch>> {
        let mut buffer = recycled.map(Batch::into_cells).unwrap_or_default();
        while let Some(mut cells) = self.rows.next(buffer, &self.path)? {
            let invalid = &mut self.rows.scanner.invalid;
            let text = invalid.valid_text(&mut cells, &self.schema.columns, &self.settings, &self.path)?;
            if self.settings.removes_escapes() {
                cells.unescape_formulas(&text);
            }
            if cells.len() > 0 {
                return Ok(Some(Batch {
                    text: Arc::new(text),
                    cells,
                    schema: Arc::clone(&self.schema),
                    path: Arc::clone(&self.path),
                }));
            }
            buffer = cells;
        }
        Ok(None)
    }

    /// Continues below the header at which the batches have ended, with its columns. Returns `false` if they have ended
    /// with the text. Blocks.
    pub(crate) fn adopt_next_header(&mut self) -> Result<bool> {
        let Some(cells) = self.rows.next_header.take() else { return Ok(false) };
        self.is_provisional = cells.len() < MIN_HEADER_SAMPLE_ROWS;
        let line = cells.line(0);
        self.later_header_line = Some(line);
        // The format describes the start of the table.
        let names =
            self.rows.start_at_header(cells, &self.path, &self.settings, &mut TableFormat::default())?;

        // Any other inference would read the file again from its start.
        self.settings.is_stream = true;
        self.profiles = vec![ColumnProfile::default(); names.len()];
        self.infer(TableSchema::new(&names, self.settings.headers, self.settings.inference))?;
        self.find_later_hour_passes(line)?;

        // The check must see neither this header nor the rows below the next.
        if let Some(cells) = self.rows.next(CellBuffer::default(), &self.path)? {
            self.rows.pending.push_front(cells);
        }
        let index = self.rows.warnings.partition_point(|(earlier, _)| *earlier <= line);
        for warning in self.column_warnings() {
            self.rows.warnings.insert(index, (line, warning));
        }
        Ok(true)
    }

    /// Takes the next warning about a later header, unless that is below `line`.
    pub(crate) fn take_header_warning(&mut self, line: u64) -> Option<Error> {
        if self.rows.warnings.front()?.0 > line {
            return None;
        }
        self.rows.warnings.pop_front().map(|(_, warning)| warning)
    }

    /// Returns the errors of the rows that [`TableSettings::skip_invalid`] has skipped since the last call.
    pub fn take_skipped(&mut self) -> Vec<Error> {
        std::iter::from_fn(|| self.invalid_rows().take_up_to(u64::MAX)).map(|row| row.error).collect()
    }

    pub(crate) fn invalid_rows(&mut self) -> &mut InvalidRows {
        &mut self.rows.scanner.invalid
    }

    pub(crate) fn position_offsets(&mut self) -> Option<&mut PositionOffsets> {
        self.rows.offsets.as_mut()
    }

    /// Counts `row` of `batch` as skipped because of `error`.
    ///
    /// # Errors
    /// `error`, unless [`TableSettings::skip_invalid`] is set.
    pub fn reject(&mut self, batch: &Batch, row: usize, error: Error) -> Result<()> {
        if !self.settings.skip_invalid {
            return Err(error);
        }
        let text = batch.text.as_bytes().get(batch.cells.row_range(row)).unwrap_or_default();
        self.rows.scanner.invalid.add(batch.line(row), text, error, &self.path)
    }

    pub(crate) fn is_provisional(&self) -> bool {
        let has_sample = |header: u64| self.rows.scanner.line() > header + LARGE_TABLE_SAMPLE_LINES;
        if self.bytes_read() > LARGE_TABLE_BYTES && self.later_header_line.is_some_and(has_sample) {
            return false;
        }
        self.is_provisional
    }

    /// Returns the number of text bytes read so far.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.rows.bytes_read()
    }

    fn column_warnings(&self) -> Vec<Error> {
        let Some(cells) = self.rows.pending.front() else { return Vec::new() };
        let points = self.ambiguous_point(|_| true);
        let zones = ignored_zones(cells, self.columns(), &self.settings);
        points.into_iter().chain(zones).map(|warning| warning.at(self.path.display().to_string())).collect()
    }

    /// Reads ahead if `column` has times in a zone with summer time, because the later rows decide a repeated hour.
    fn find_hour_passes(&mut self, column: usize) -> Result<()> {
        let times = Arc::make_mut(&mut self.schema)
            .columns
            .get_mut(column)
            .and_then(|column| column.times.as_deref_mut());
        if let Some(times) = times.filter(|times| times.has_transitions() && self.input.can_reopen()) {
            let mut rows = BodyReader::open(&self.input, &self.settings)?.0;
            find_passes(&mut [times], &mut rows, &self.path);
        }
        Ok(())
    }

    /// Like [`Table::find_hour_passes`], for all columns of the later header on `line`.
    fn find_later_hour_passes(&mut self, line: u64) -> Result<()> {
        let columns = Arc::make_mut(&mut self.schema).columns.iter_mut();
        let mut times: Vec<_> = columns
            .filter_map(|column| column.times.as_deref_mut())
            .filter(|times| times.has_transitions())
            .collect();
        if times.is_empty() || !self.input.can_reopen() {
            return Ok(());
        }

        let rows = match &mut self.lookahead {
            Some(rows) => rows,
            unopened => unopened.insert(Box::new(BodyReader::open(&self.input, &self.settings)?.0)),
        };
        if rows.skip_to_header(line, &self.path, &self.settings) {
            find_passes(&mut times, rows, &self.path);
        }
        Ok(())
    }

    /// Infers the column types from the rows.
    fn infer(&mut self, mut schema: TableSchema) -> Result<()> {
        self.schema = Arc::new(schema.clone());
        if schema.columns.is_empty() {
            return Ok(());
        }
        if !needs_inference(&self.settings) {
            return Ok(());
        }
        let is_stream = self.settings.is_stream;
        let has_times = self.settings.has_times();
        let mut buffered = VecDeque::new();
        let mut rows = 0;
        let mut bytes = 0;
        let mut is_complete = false;
        let mut recycled = None;
        loop {
            if is_stream && (rows >= STREAM_INFERENCE_ROWS || bytes > MAX_RECORD_BYTES) {
                break;
            }
            let Some(batch) = self.next_into(recycled.take())? else {
                is_complete = true;
                break;
            };
            let sampled = if is_stream { batch.len().min(STREAM_INFERENCE_ROWS - rows) } else { batch.len() };
            for (column, profile) in self.profiles.iter_mut().enumerate() {
                for row in 0..sampled {
                    profile.add(batch.text(row, column), has_times);
                }
            }
            rows += batch.len();
            bytes += batch.text.len();
            // Buffer a small table to avoid reading it twice.
            if is_stream || bytes <= MAX_RECORD_BYTES {
                buffered.push_back(batch.into_cells());
            } else {
                recycled = Some(batch);
            }
        }
        self.is_provisional |= is_complete;
        self.format.ambiguous_columns = schema
            .resolve_types(&self.profiles, &self.settings, self.format.delimiter)
            .map_err(|error| error.at(self.path.display().to_string()))?;
        if self.settings.infers_times()
            && rows > 0
            && schema.columns.iter().all(|column| column.times.is_none())
        {
            self.format.warnings.push(unused_zone().at(self.path.display().to_string()));
        }
        self.schema = Arc::new(schema);
        if is_stream || (is_complete && bytes <= MAX_RECORD_BYTES) {
            self.rows.pending = buffered;
        } else {
            self.rows = BodyReader::open(&self.input, &self.settings)?.0;
        }
        Ok(())
    }
}

/// Shows `times` all `rows` up to the next header.
fn find_passes(times: &mut [&mut TimeReader], rows: &mut BodyReader, path: &Path) {
    while let Some(cells) = rows.next_quietly(path) {
        for column in times.iter_mut() {
            column.find_passes(&cells);
        }
    }
    for column in times {
        column.close_passes();
    }
}

/// Returns whether the rows must be inspected to determine all column types and formats.
fn needs_inference(settings: &TableSettings) -> bool {
    settings.inference != Inference::Off || settings.types.iter().any(|(_, kind)| *kind != ColumnType::Text)
}
