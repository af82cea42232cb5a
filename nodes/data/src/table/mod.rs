//! The table reader: parses delimited text and workbook sheets into batches of typed columns.
//!
//! ```text
//! TableInput ──decompress, decode──> text ──TextLayout──> RowScanner ──> CellBuffer ──TableSchema──> Batch
//! ```
//! A [`Batch`] provides rows of values or typed columns. Missing settings are detected: the encoding, the delimiter,
//! the header line, and the formats of numbers and dates. If two interpretations are equally likely, the error names
//! both settings. [`Table::format`] returns the detected format.

mod batch;
mod cells;
mod column;
mod column_warnings;
#[doc(hidden)]
pub mod edited;
mod format;
mod former_header;
mod header;
mod header_change;
#[cfg(test)]
mod header_tests;
mod holidays;
mod input;
mod invalid_rows;
mod last_row;
mod layout;
mod names;
mod number;
mod position;
mod profile;
mod reader;
mod repeated_hour;
mod rows;
mod scanner;
mod schema;
mod settings;
mod simple_row;
#[cfg(test)]
mod tests;
mod time;
mod time_column;
#[cfg(test)]
mod time_tests;
mod transcoder;
mod units;
mod workbook;
mod zstd;

pub(super) use former_header::FormerHeader;
pub(super) use header_change::LaterHeaders;
pub(super) use input::{is_cut_off, open_decompressed, read_decompressed, read_error};
pub(super) use transcoder::Transcoder;

pub use batch::{Batch, ColumnData};
pub use column::Column;
pub use format::TableFormat;
pub use holidays::read_holidays;
pub use number::NumberFormat;
pub use reader::Table;
pub use repeated_hour::RepeatedHour;
pub use settings::{ColumnType, Inference, TableSettings};
pub use time::DateFormat;
