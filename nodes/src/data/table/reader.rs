//! A table that is open: its columns, and its rows batch by batch.

use std::{collections::VecDeque, io::Read, path::Path, sync::Arc};

use kailash_core::{Error, Result};

use super::{
    batch::Batch,
    cells::Cells,
    format::TableFormat,
    input::Input,
    profile::Profile,
    rows::Rows,
    schema::{Column, Schema},
    settings::{ColumnType, Inference, TableSettings},
    workbook,
};
use crate::data::files::MAX_RECORD_BYTES;

/// Rows that decide the types of a stream.
const STREAM_ROWS: usize = 10_000;

/// An open table.
pub struct Table {
    input: Input,
    settings: TableSettings,
    rows: Rows,
    schema: Arc<Schema>,
    profiles: Vec<Profile>,
    format: TableFormat,
    path: Arc<Path>,
}

impl Table {
    /// Opens the file at `path`. Blocks.
    ///
    /// # Errors
    /// A file that cannot be read, or whose layout is ambiguous; settings that make no sense.
    pub fn open(path: &Path, settings: TableSettings) -> Result<Self> {
        // What can be read once only is kept.
        let is_kept = !settings.is_stream
            && is_typed(&settings)
            && std::fs::metadata(path).is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
        if is_kept {
            let mut file = crate::data::files::open(path)?;
            return Self::read(&mut file, path, settings);
        }
        Self::new(Input::File(path.to_owned()), settings)
    }

    /// Reads all of `source`, which messages call `name`. Blocks.
    ///
    /// # Errors
    /// As [`Table::open`].
    pub fn read(source: &mut dyn Read, name: &Path, settings: TableSettings) -> Result<Self> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).map_err(|error| Error::io(name, error))?;
        Self::new(Input::Bytes(bytes.into(), name.to_owned()), settings)
    }

    fn new(mut input: Input, mut settings: TableSettings) -> Result<Self> {
        settings.check()?;
        let path: Arc<Path> = input.path().into();
        let mut picked_sheet = None;
        if let Some(sheet) = workbook::read(&input, &settings)? {
            (input, picked_sheet) = (Input::Bytes(sheet.text.into(), path.to_path_buf()), sheet.picked);
            (settings.delimiter, settings.encoding) = (Some(','), Some("utf-8".to_owned()));
            (settings.decimal, settings.is_sheet) = (settings.decimal.or(sheet.decimal), true);
        } else if let Some(sheet) = &settings.sheet {
            let message = format!("there is no sheet `{sheet}`, because the file is no workbook");
            let error = Error::invalid("table.sheet", message).at(path.display().to_string());
            return Err(error.with_hint("leave `sheet` out"));
        }
        let (rows, names, mut format) = Rows::open(&input, &settings)?;
        format.picked_sheet = picked_sheet;
        let profiles = vec![Profile::default(); names.len()];
        let mut schema = Schema::new(&names, settings.headers, settings.inference);
        schema.omits_missing = settings.is_plain;
        let mut table = Self { input, settings, rows, schema: Arc::default(), profiles, format, path };
        table.infer(schema)?;
        Ok(table)
    }

    /// The columns, in the order of the file.
    #[must_use]
    pub fn columns(&self) -> &[Column] {
        &self.schema.columns
    }

    /// What was recognised.
    #[must_use]
    pub fn format(&self) -> &TableFormat {
        &self.format
    }

    /// The position of the column called `name`.
    ///
    /// # Errors
    /// Code `csv.column`, with the nearest name.
    pub fn position(&self, name: &str) -> Result<usize> {
        self.schema.position(name).map_err(|error| error.at(self.path.display().to_string()))
    }

    /// Reads a column as `kind`, whatever most of its cells look like.
    ///
    /// # Errors
    /// Code `table.ambiguous` if its numbers or dates can be read in two ways.
    pub fn set_type(&mut self, column: usize, kind: ColumnType) -> Result<()> {
        let schema = Arc::make_mut(&mut self.schema);
        schema
            .set_type((column, kind), &self.profiles, &self.settings, self.format.delimiter)
            .map_err(|error| error.at(self.path.display().to_string()))
    }

    /// The next rows; `None` at the end. Blocks.
    ///
    /// # Errors
    /// A failed read; a row with too many cells or a quote that never closes, with its line.
    pub fn next_batch(&mut self) -> Result<Option<Batch>> {
        self.next_into(None)
    }

    /// [`Table::next_batch`], in the memory of a batch that is no longer needed.
    pub(crate) fn next_into(&mut self, used: Option<Batch>) -> Result<Option<Batch>> {
        let memory = used.map(Batch::into_cells).unwrap_or_default();
        let Some(mut cells) = self.rows.next(memory, &self.path)? else { return Ok(None) };
        let text = match String::from_utf8(std::mem::take(&mut cells.text)) {
            Ok(text) => text,
            Err(error) => {
                let at = error.utf8_error().valid_up_to();
                return Err(self.no_text(&cells, at));
            }
        };
        let batch = Batch { text, cells, schema: Arc::clone(&self.schema), path: Arc::clone(&self.path) };
        let columns = self.schema.columns.len();
        for row in 0..batch.len() {
            let cells = batch.cells.row(row);
            if !self.settings.is_plain
                && cells.len() > columns
                && let Some(extra) =
                    (columns..cells.len()).find(|extra| !batch.text(row, *extra).trim().is_empty())
            {
                let first = if self.settings.headers { "header" } else { "first row" };
                let message = format!(
                    "the row has {} fields, the {first} {columns}: `{}` has no column",
                    cells.len(),
                    batch.text(row, extra),
                );
                let hint =
                    "is a delimiter unquoted? `delimiter` and `skip_lines` say how the file is laid out";
                return Err(batch.place(row, Error::invalid("csv.row", message).with_hint(hint)));
            }
        }
        Ok(Some(batch))
    }

    /// How many bytes of text the rows so far took.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.rows.bytes_read()
    }

    /// Decides the types of columns by the rows.
    fn infer(&mut self, mut schema: Schema) -> Result<()> {
        self.schema = Arc::new(schema.clone());
        for (name, _) in &self.settings.types {
            self.position(name)?;
        }
        if !is_typed(&self.settings) {
            return Ok(());
        }
        let (is_stream, has_times) = (self.settings.is_stream, self.settings.has_times());
        let (mut kept, mut rows, mut bytes, mut is_whole) = (VecDeque::new(), 0, 0, false);
        let mut used = None;
        loop {
            if is_stream && (rows >= STREAM_ROWS || bytes > MAX_RECORD_BYTES) {
                break;
            }
            let Some(batch) = self.next_into(used.take())? else {
                is_whole = true;
                break;
            };
            let looked_at = if is_stream { batch.len().min(STREAM_ROWS - rows) } else { batch.len() };
            for (column, profile) in self.profiles.iter_mut().enumerate() {
                for row in 0..looked_at {
                    profile.add(batch.text(row, column), has_times);
                }
            }
            rows += batch.len();
            bytes += batch.text.len();
            // A small table is not read again.
            if is_stream || bytes <= MAX_RECORD_BYTES {
                kept.push_back(batch.into_cells());
            } else {
                used = Some(batch);
            }
        }
        self.format.undecided = schema
            .decide(&self.profiles, &self.settings, self.format.delimiter)
            .map_err(|error| error.at(self.path.display().to_string()))?;
        self.schema = Arc::new(schema);
        if is_stream || (is_whole && bytes <= MAX_RECORD_BYTES) {
            self.rows.waiting = kept;
        } else {
            self.rows = Rows::open(&self.input, &self.settings)?.0;
        }
        Ok(())
    }

    /// The error for bytes at `at` that are no UTF-8.
    fn no_text(&self, cells: &Cells, at: usize) -> Error {
        let place =
            (0..cells.len()).flat_map(|row| (0..cells.row(row).len()).map(move |column| (row, column)));
        let (row, column) = place
            .take_while(|(row, column)| cells.range(*row, *column).start <= at)
            .last()
            .unwrap_or_default();
        let name = self
            .schema
            .columns
            .get(column)
            .map_or_else(|| (column + 1).to_string(), |one| format!("`{}`", one.name()));
        Error::invalid("csv.utf8", format!("column {name} is not UTF-8"))
            .at(format!("{} line {}", self.path.display(), cells.line(row)))
            .with_hint("set `encoding` to the one that the file is in, such as `windows-1252`")
    }
}

/// Whether the rows have to be looked at before the types of all columns are known.
fn is_typed(settings: &TableSettings) -> bool {
    settings.inference != Inference::Off || settings.types.iter().any(|(_, kind)| *kind != ColumnType::Text)
}
