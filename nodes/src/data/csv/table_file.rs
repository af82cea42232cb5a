//! A table on its way into a file: replaced as a whole, or with rows added.
//!
//! ```text
//! rows ──UTF-8──> temporary file ──┬─ a new file, no column came late ──> renamed
//!                                  ├─ a column came late, other encoding ──> copied: new header, rows filled up, encoded
//!                                  └─ append ──> copied behind the rows of the file
//! ```
//! Each way ends with a renaming, so that a crash leaves the file as it was.

use std::{
    fs::File,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
};

use kailash_core::{
    Error, ErrorKind, Map, Result, Text, Value,
    columns::{Cell, Column, Columns},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{
    existing_file::{ExistingFile, check_unpacked},
    row_text::{RowFormat, RowText, in_row},
};
use crate::data::{atomic::AtomicFile, encoding::Encoding, files::make_directory, stream::Sink};

/// What happens to keys that no row before had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Extra {
    /// They become columns; the cells of the rows before stay empty.
    #[default]
    Add,
    /// The run fails.
    Error,
    /// They are left out.
    Ignore,
}

/// How a file is to be written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub(super) headers: bool,
    pub(super) append: bool,
    pub(super) extra: Extra,
    pub(super) encoding: Encoding,
    pub(super) rows: RowFormat,
    /// Whether directories on the way to the file are made if they are not there.
    pub(super) create_directories: bool,
}

enum Shape {
    Maps,
    Lists(usize),
}

/// A table under way.
pub(super) struct TableFile {
    out: AtomicFile,
    options: Options,
    path: PathBuf,
    shape: Option<Shape>,
    columns: Vec<Text>,
    /// How many columns the rows have from which row on.
    widths: Vec<(u64, usize)>,
    /// The file that rows are added to.
    existing: Option<ExistingFile>,
    /// The first row, by which the header of that file is found.
    first: Option<Value>,
    /// Whether the rows written so far stand under a header.
    has_header: bool,
    text: RowText,
    rows: u64,
}

impl TableFile {
    /// Starts a table that is to be `path`. Blocks.
    pub(super) fn create(path: &Path, options: Options) -> Result<Self> {
        if options.create_directories {
            make_directory(path)?;
        }
        if options.append {
            check_unpacked(path)?;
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
            text: RowText::default(),
            rows: 0,
        })
    }

    fn begin(&mut self, first: &Value) -> Result<Shape> {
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
                    return Err(self.error(format!("the row has {width} fields, the file {existing}")));
                }
                if existing.is_none() && self.options.headers && width > 0 {
                    let header = self.options.rows.header(&self.columns);
                    put(&mut self.out, &header, &self.options, &self.path)?;
                    self.has_header = true;
                }
                self.widths = vec![(0, width)];
                Ok(Shape::Maps)
            }
            Value::List(items) => {
                let count = existing.filter(|existing| *existing > 0).unwrap_or(items.len());
                self.widths = vec![(0, count)];
                Ok(Shape::Lists(count))
            }
            other => Err(self.misfit(other, "a map or a list")),
        }
    }

    fn write_map(&mut self, row: &Map) -> Result<()> {
        let known = self.columns.iter().filter(|column| row.contains_key(column)).count();
        if known < row.len() && self.options.extra != Extra::Ignore {
            let new = row.keys().filter(|key| !self.columns.contains(key));
            let new: Vec<Text> = new.cloned().collect();
            if self.options.extra == Extra::Error {
                let message =
                    format!("key `{}` is no column of the first row", new.first().map_or("", |key| key));
                return Err(self
                    .error(message)
                    .with_hint("set `extra` to `add` or `ignore`, or give every row all keys"));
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
        let line = self.text.line(&self.options.rows, cells.iter().copied(), header);
        let line = line.map_err(|error| in_row(error, self.rows + 1))?;
        put(&mut self.out, line, &self.options, &self.path).map_err(|error| placed(error, self.rows + 1))
    }

    fn write_list(&mut self, count: usize, items: &[Value]) -> Result<()> {
        if items.len() != count {
            return Err(self.error(format!("the row has {} fields, the first row {count}", items.len())));
        }
        let line = self.text.line(&self.options.rows, items.iter().map(Cell::from), &[]);
        let line = line.map_err(|error| in_row(error, self.rows + 1))?;
        put(&mut self.out, line, &self.options, &self.path).map_err(|error| placed(error, self.rows + 1))
    }

    fn misfit(&self, row: &Value, wanted: &str) -> Error {
        self.error(format!("a row is {wanted} here, not {}", row.kind()))
    }

    fn error(&self, message: String) -> Error {
        Error::invalid("csv.row", message).at(format!("row {}", self.rows + 1))
    }
}

/// Writes text as UTF-8, once it is sure that the encoding of the file has all its signs.
fn put(out: &mut AtomicFile, text: &str, options: &Options, path: &Path) -> Result<()> {
    if !options.encoding.is_utf_8() {
        options.encoding.encode(text)?;
    }
    out.write_all(text.as_bytes()).map_err(|error| Error::io(path, error))
}

fn placed(error: Error, row: u64) -> Error {
    if error.place().is_some() { error } else { error.at(format!("row {row}")) }
}

impl Sink for TableFile {
    fn write_row(&mut self, row: &Value) -> Result<()> {
        let shape = match self.shape.take() {
            Some(shape) => shape,
            None => self.begin(row)?,
        };
        match (&shape, row) {
            (Shape::Maps, Value::Map(map)) => self.write_map(map)?,
            (Shape::Lists(count), Value::List(items)) => self.write_list(*count, items)?,
            (Shape::Maps, other) => return Err(self.misfit(other, "a map as the first")),
            (Shape::Lists(_), other) => return Err(self.misfit(other, "a list as the first")),
        }
        self.shape = Some(shape);
        self.rows += 1;
        Ok(())
    }

    fn write_columns(&mut self, columns: &Columns, rows: &[u32]) -> Result<()> {
        // All rows have the keys of the first, so only that one can start the file, add columns or be refused for its keys.
        let Some((first, others)) = rows.split_first() else { return Ok(()) };
        self.write_row(&columns.row(*first).into())?;
        let sources: Vec<Option<&Column>> =
            self.columns.iter().map(|name| columns.column(name).map(|column| &**column)).collect();
        let mut cells = vec![Cell::Null; sources.len()];
        for row in others {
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
            self.look_again()?;
        }
        let is_plain = self.options.encoding.is_utf_8() && self.options.encoding.prefix().is_empty();
        match self.existing.is_none() && self.widths.len() == 1 && is_plain {
            true => self.out.commit()?,
            false => self.copy()?,
        }
        Ok(rows)
    }
}

impl TableFile {
    /// Takes the file as other runs have left it since the first row.
    fn look_again(&mut self) -> Result<()> {
        let Some(first) = &self.first else { return Ok(()) };
        let now = ExistingFile::open(&self.path, &self.options, first)?;
        let width = self.widths.first().map_or(0, |(_, width)| *width);
        let fits = match (&now, &self.shape) {
            (None, _) => self.existing.is_none(),
            (Some(now), Some(Shape::Maps)) if self.options.headers => {
                self.columns.get(..width) == Some(&now.columns)
            }
            (Some(now), _) => now.columns.len() <= width,
        };
        if !fits {
            let message = "another run changed the columns of the file while rows were written";
            return Err(Error::new(ErrorKind::Conflict, "csv.append", message)
                .at(self.path.display().to_string())
                .with_hint("run it again: the rows were not added"));
        }
        self.existing = now;
        Ok(())
    }

    /// Makes a new file of the rows of the old one and of those that were written, all of them as long as the longest.
    fn copy(mut self) -> Result<()> {
        let (options, path) = (self.options, &self.path);
        let fail = |error| Error::io(path, error);
        let mut out = AtomicFile::create(path)?;
        match &self.existing {
            Some(file) => file.copy(&mut out, &self.columns, &options)?,
            None => out.write_all(options.encoding.prefix()).map_err(fail)?,
        }
        let mut write = |text: &str| out.write_all(&options.encoding.encode(text)?).map_err(fail);
        let has_names = options.headers && matches!(self.shape, Some(Shape::Maps));
        if self.existing.is_none() && has_names {
            write(&options.rows.header(&self.columns))?;
        }
        let rows = BufReader::new(self.out.reopen()?);
        let (mut widths, mut missing, mut number) = (self.widths.iter().peekable(), String::new(), 0_u64);
        let (width, delimiter) = (self.columns.len(), String::from(char::from(options.rows.delimiter)));
        let mut is_header = self.has_header;
        each_row(rows, path, |row| {
            if std::mem::take(&mut is_header) {
                return Ok(());
            }
            while let Some((_, has)) = widths.next_if(|(from, _)| *from <= number) {
                missing = delimiter.repeat(width.saturating_sub(*has));
            }
            number += 1;
            let end = options.rows.line_end();
            write(&[row.strip_suffix(end).unwrap_or(row), &missing, end].concat())
        })?;
        out.commit()
    }
}

/// Makes other runs wait that add rows to a file of the same directory: of two copies, one would lose the rows of the other.
/// `None` where directories cannot be locked.
fn lock_directory(path: &Path) -> Option<File> {
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    let directory = File::open(directory.unwrap_or(Path::new("."))).ok()?;
    directory.lock().ok()?;
    Some(directory)
}

/// Hands on the rows of text that [`RowFormat`] wrote, each with its line end.
fn each_row(mut source: impl BufRead, path: &Path, mut row: impl FnMut(&str) -> Result<()>) -> Result<()> {
    let (mut text, mut quotes) = (String::new(), 0);
    loop {
        let length = text.len();
        if source.read_line(&mut text).map_err(|error| Error::io(path, error))? == 0 {
            return Ok(());
        }
        quotes += text.bytes().skip(length).filter(|byte| *byte == b'"').count();
        // Within a quoted cell a line end is text.
        if quotes.is_multiple_of(2) {
            row(&text)?;
            text.clear();
        }
    }
}
