//! Writes a table to a CSV file, either replacing the file or appending to it.
//!
//! ```text
//! rows ──UTF-8──> temporary file ──┬─ new file, no columns added later ──> renamed
//!                                  ├─ columns added later, or not UTF-8 ──> copied: new header, rows padded, encoded
//!                                  └─ append ──> copied after the existing rows
//! ```
//! Every path ends with a rename, so a crash leaves the file unchanged.

use std::{
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    columns::{Cell, Column, Columns},
};
use kailash_nodes_kit::{atomic::AtomicFile, files::create_parent_dirs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    existing_file::{ExistingFile, check_uncompressed},
    row_format::{RowBuffer, RowFormat, row_error},
};
use crate::{blocking_rows::RowWriter, encoding::Encoding, growing_file::lock_directory};

/// How to handle keys that no earlier row had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ExtraKeys {
    /// Add them as columns. Their cells in earlier rows are empty.
    #[default]
    Add,
    /// Fail the run.
    Error,
    /// Ignore them.
    Ignore,
}

/// Options for writing a CSV file.
#[derive(Clone, Copy, Debug)]
pub(super) struct CsvWriteOptions {
    pub(super) headers: bool,
    pub(super) append: bool,
    pub(super) extra: ExtraKeys,
    pub(super) encoding: Encoding,
    pub(super) rows: RowFormat,
    /// Whether to create missing parent directories.
    pub(super) create_directories: bool,
}

enum RowShape {
    Maps,
    Lists(usize),
}

/// A CSV file that is being written.
pub(super) struct CsvFileWriter {
    out: AtomicFile,
    options: CsvWriteOptions,
    path: PathBuf,
    shape: Option<RowShape>,
    columns: Vec<Text>,
    /// Each change of the row width, as the index of the first row and its column count.
    widths: Vec<(u64, usize)>,
    /// The file that rows are appended to.
    existing: Option<ExistingFile>,
    /// The first row, used to locate the header of the existing file.
    first: Option<Value>,
    /// Whether a header precedes the rows written so far.
    has_header: bool,
    text: RowBuffer,
    rows: u64,
}

impl CsvFileWriter {
    /// Starts writing a table to `path`. Blocks.
    pub(super) fn create(path: &Path, options: CsvWriteOptions) -> Result<Self> {
        if options.create_directories {
            create_parent_dirs(path)?;
        }
        if options.append {
            check_uncompressed(path)?;
        }
        Ok(Self {
            out: AtomicFile::create(path)?,
            options,
            path: path.to_owned(),
            shape: None,
            widths: vec![(0, 0)],
            columns: Vec::new(),
            existing: None,
            first: None,
            has_header: false,
            text: RowBuffer::default(),
            rows: 0,
        })
    }

    /// Starts the table with the columns `names`, if there are any, so that it has a header even without rows.
    pub(super) fn with_columns(mut self, names: &[String]) -> Result<Self> {
        if !names.is_empty() {
            let row: Map = names.iter().map(|name| (Text::from(name.as_str()), Value::Null)).collect();
            self.shape = Some(self.start_table(&row.into())?);
        }
        Ok(self)
    }

    fn start_table(&mut self, first: &Value) -> Result<RowShape> {
        if self.options.append && matches!(first, Value::Map(_) | Value::List(_)) {
            self.existing = ExistingFile::open(&self.path, &self.options, first)?;
            self.first = Some(first.clone());
        }
        let existing = self.existing.as_ref().map(|file| file.columns.len());
        match first {
            Value::Map(map) => {
                self.columns = match &self.existing {
                    Some(file) if self.options.headers => file.columns.clone(),
                    _ => map.keys().cloned().collect(),
                };
                let width = self.columns.len();
                if let Some(existing) = existing.filter(|existing| *existing > width) {
                    return Err(
                        self.error(format!("the row has {width} fields, but the file has {existing}"))
                    );
                }
                if existing.is_none() && self.options.headers && width > 0 {
                    let header = self.options.rows.format_header(&self.columns);
                    write_text(&mut self.out, &header, &self.options, &self.path)?;
                    self.has_header = true;
                }
                self.widths = vec![(0, width)];
                Ok(RowShape::Maps)
            }
            Value::List(items) => {
                let count = existing.filter(|existing| *existing > 0).unwrap_or(items.len());
                self.widths = vec![(0, count)];
                Ok(RowShape::Lists(count))
            }
            other => Err(self.shape_error(other, "a map or a list")),
        }
    }

    fn write_map(&mut self, row: &Map) -> Result<()> {
        let matched = self.columns.iter().filter(|column| row.contains_key(column)).count();
        if matched < row.len() && self.options.extra != ExtraKeys::Ignore {
            let new = row.keys().filter(|key| !self.columns.contains(key));
            let new: Vec<Text> = new.cloned().collect();
            if self.options.extra == ExtraKeys::Error {
                let message =
                    format!("key `{}` is not a column of the first row", new.first().map_or("", |key| key));
                return Err(self
                    .error(message)
                    .with_hint("set `extra` to `add` or `ignore`, or use the same keys in every row"));
            }
            self.columns.extend(new);
            self.widths.push((self.rows, self.columns.len()));
        }
        let cells: Vec<Cell<'_>> =
            self.columns.iter().map(|column| row.cell(column).unwrap_or(Cell::Null)).collect();
        self.write_cells(&cells)
    }

    /// Writes a row that has a cell for each column of the file.
    fn write_cells(&mut self, cells: &[Cell<'_>]) -> Result<()> {
        let header = if self.options.headers { &self.columns[..] } else { &[] };
        let line = self.text.format_line(&self.options.rows, cells.iter().copied(), header);
        let line = line.map_err(|error| row_error(error, self.rows + 1))?;
        write_text(&mut self.out, line, &self.options, &self.path)
            .map_err(|error| with_row_location(error, self.rows + 1))
    }

    fn write_list(&mut self, count: usize, items: &[Value]) -> Result<()> {
        if items.len() != count {
            return Err(
                self.error(format!("the row has {} fields, but the first row has {count}", items.len()))
            );
        }
        let line = self.text.format_line(&self.options.rows, items.iter().map(Cell::from), &[]);
        let line = line.map_err(|error| row_error(error, self.rows + 1))?;
        write_text(&mut self.out, line, &self.options, &self.path)
            .map_err(|error| with_row_location(error, self.rows + 1))
    }

    fn shape_error(&self, row: &Value, expected: &str) -> Error {
        self.error(format!("a row must be {expected}, not {}", row.kind()))
    }

    fn error(&self, message: String) -> Error {
        Error::invalid("csv.row", message).at(format!("row {}", self.rows + 1))
    }
}

/// Writes `text` as UTF-8, after checking that the file's encoding can represent it.
fn write_text(out: &mut AtomicFile, text: &str, options: &CsvWriteOptions, path: &Path) -> Result<()> {
    if !options.encoding.is_utf_8() {
        options.encoding.encode(text)?;
    }
    out.write_all(text.as_bytes()).map_err(|error| Error::io(path, error))
}

fn with_row_location(error: Error, row: u64) -> Error {
    if error.place().is_some() { error } else { error.at(format!("row {row}")) }
}

impl RowWriter for CsvFileWriter {
    fn write_row(&mut self, row: &Value) -> Result<()> {
        let shape = match self.shape.take() {
            Some(shape) => shape,
            None => self.start_table(row)?,
        };
        match (&shape, row) {
            (RowShape::Maps, Value::Map(map)) => self.write_map(map)?,
            (RowShape::Lists(count), Value::List(items)) => self.write_list(*count, items)?,
            (RowShape::Maps, other) => return Err(self.shape_error(other, "a map like the first row")),
            (RowShape::Lists(_), other) => return Err(self.shape_error(other, "a list like the first row")),
        }
        self.shape = Some(shape);
        self.rows += 1;
        Ok(())
    }

    fn write_columns(&mut self, columns: &Columns, rows: &[u32]) -> Result<()> {
        // All rows have the same keys, so only the first can start the file, add columns or be rejected for its keys.
        let Some((first, rest)) = rows.split_first() else { return Ok(()) };
        self.write_row(&columns.row(*first).into())?;
        let sources: Vec<Option<&Column>> =
            self.columns.iter().map(|name| columns.column(name).map(|column| &**column)).collect();
        let mut cells = vec![Cell::Null; sources.len()];
        for row in rest {
            for (cell, source) in cells.iter_mut().zip(&sources) {
                *cell = source.map_or(Cell::Null, |column| column.cell(*row));
            }
            self.write_cells(&cells)?;
            self.rows += 1;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<u64> {
        let rows = self.rows;
        let _lock = self.options.append.then(|| lock_directory(&self.path));
        if self.options.append {
            if rows == 0 && std::fs::metadata(&self.path).is_ok_and(|metadata| metadata.len() > 0) {
                return Ok(0);
            }
            self.reload_existing()?;
        }
        let is_plain = self.options.encoding.is_utf_8() && self.options.encoding.bom().is_empty();
        match self.existing.is_none() && self.widths.len() == 1 && is_plain {
            true => self.out.commit()?,
            false => self.rewrite()?,
        }
        Ok(rows)
    }
}

impl CsvFileWriter {
    /// Reloads the existing file, which other runs may have changed since the first row.
    fn reload_existing(&mut self) -> Result<()> {
        let Some(first) = &self.first else { return Ok(()) };
        let current = ExistingFile::open(&self.path, &self.options, first)?;
        let width = self.widths.first().map_or(0, |(_, width)| *width);
        let is_compatible = match (&current, &self.shape) {
            (None, _) => self.existing.is_none(),
            (Some(current), Some(RowShape::Maps)) if self.options.headers => {
                self.columns.get(..width) == Some(&current.columns)
            }
            (Some(current), _) => current.columns.len() <= width,
        };
        if !is_compatible {
            let message = "another run changed the columns of the file while rows were written";
            return Err(Error::new(ErrorKind::Conflict, "csv.append", message)
                .at(self.path.display().to_string())
                .with_hint("retry the run; no rows were appended"));
        }
        self.existing = current;
        Ok(())
    }

    /// Writes a new file with the existing rows and the new rows, all padded to the same width.
    fn rewrite(mut self) -> Result<()> {
        let options = self.options;
        let path = &self.path;
        let fail = |error| Error::io(path, error);
        let mut out = AtomicFile::create(path)?;
        match &self.existing {
            Some(file) => file.copy(&mut out, &self.columns, &options)?,
            None => out.write_all(options.encoding.bom()).map_err(fail)?,
        }
        let mut write = |text: &str| out.write_all(&options.encoding.encode(text)?).map_err(fail);
        let has_names = options.headers && matches!(self.shape, Some(RowShape::Maps));
        if self.existing.is_none() && has_names {
            write(&options.rows.format_header(&self.columns))?;
        }
        let rows = BufReader::new(self.out.reopen()?);
        let mut widths = self.widths.iter().peekable();
        let mut padding = String::new();
        let mut number = 0_u64;
        let width = self.columns.len();
        let delimiter = String::from(char::from(options.rows.delimiter));
        let mut is_header = self.has_header;
        for_each_row(rows, path, |row| {
            if std::mem::take(&mut is_header) {
                return Ok(());
            }
            while let Some((_, row_width)) = widths.next_if(|(from, _)| *from <= number) {
                padding = delimiter.repeat(width.saturating_sub(*row_width));
            }
            number += 1;
            let end = options.rows.line_end();
            write(&[row.strip_suffix(end).unwrap_or(row), &padding, end].concat())
        })?;
        out.commit()
    }
}

/// Calls `on_row` for each row that [`RowFormat`] wrote, including its line ending.
fn for_each_row(
    mut source: impl BufRead,
    path: &Path,
    mut on_row: impl FnMut(&str) -> Result<()>,
) -> Result<()> {
    let mut text = String::new();
    let mut quotes = 0;
    loop {
        let length = text.len();
        if source.read_line(&mut text).map_err(|error| Error::io(path, error))? == 0 {
            return Ok(());
        }
        quotes += text.bytes().skip(length).filter(|byte| *byte == b'"').count();
        // A line ending inside a quoted cell is part of the cell.
        if quotes.is_multiple_of(2) {
            on_row(&text)?;
            text.clear();
        }
    }
}
