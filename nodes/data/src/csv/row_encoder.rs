//! The rows of a CSV file that grows in place, and therefore cannot gain columns.

use std::path::Path;

use kailash_core::{Error, Map, Result, Text, Value, columns::Cell};

use super::{
    existing_file::{ExistingFile, check_uncompressed},
    row_format::RowBuffer,
    table_file::{CsvWriteOptions, ExtraKeys},
};
use crate::growing_file::RowEncoder;

/// The code for a row that needs another column.
pub(super) const NEW_COLUMN: &str = "csv.column";

pub(super) struct CsvEncoder {
    options: CsvWriteOptions,
    /// The columns of the config, and those of the file.
    configured: Vec<Text>,
    columns: Vec<Text>,
    text: RowBuffer,
}

impl CsvEncoder {
    pub(super) fn new(options: CsvWriteOptions, columns: &[String]) -> Self {
        Self {
            options,
            configured: columns.iter().map(Text::from).collect(),
            columns: Vec::new(),
            text: RowBuffer::default(),
        }
    }
}

impl RowEncoder for CsvEncoder {
    fn start(&mut self, path: &Path, next: Option<&Value>, is_empty: bool) -> Result<Vec<u8>> {
        check_uncompressed(path)?;
        let options = &self.options;
        let keys = next.and_then(Value::as_map).into_iter().flat_map(Map::keys);
        self.columns =
            if self.configured.is_empty() { keys.cloned().collect() } else { self.configured.clone() };
        if !is_empty {
            let existing = next.map(|next| ExistingFile::open(path, options, next)).transpose()?.flatten();
            existing.into_iter().filter(|_| options.headers).for_each(|file| self.columns = file.columns);
            return Ok(Vec::new());
        }
        let header =
            (options.headers && !self.columns.is_empty()).then(|| options.rows.format_header(&self.columns));
        Ok([options.encoding.bom(), &options.encoding.encode(&header.unwrap_or_default())?].concat())
    }

    fn encode(&mut self, row: &Value) -> Result<Vec<u8>> {
        let options = &self.options;
        let header = if options.headers { &self.columns[..] } else { &[] };
        let line = match row {
            Value::Map(row) => {
                if let Some(key) =
                    row.keys().find(|key| options.extra != ExtraKeys::Ignore && !self.columns.contains(key))
                {
                    let error = Error::invalid(
                        NEW_COLUMN,
                        format!("the file has no column `{key}`, and cannot get one while it grows"),
                    );
                    return Err(error.with_hint(
                        "list all columns in `columns`, and start a new file; or set `extra: ignore`",
                    ));
                }
                self.text.format_line(
                    &options.rows,
                    self.columns.iter().map(|column| row.cell(column).unwrap_or(Cell::Null)),
                    header,
                )?
            }
            Value::List(cells) if self.columns.is_empty() || cells.len() == self.columns.len() => {
                self.text.format_line(&options.rows, cells.iter().map(Cell::from), &[])?
            }
            other => {
                return Err(Error::invalid(
                    "csv.row",
                    format!(
                        "a row must be a map, or a list with a cell for each column, not this {}",
                        other.kind()
                    ),
                ));
            }
        };
        options.encoding.encode(line).map(Into::into)
    }

    fn line_end(&self) -> Vec<u8> {
        self.options.encoding.encode(self.options.rows.line_end()).map(Into::into).unwrap_or_default()
    }
}
