//! One reader for tables: delimited text and sheets of workbooks to batches of typed columns.
//!
//! ```text
//! Input ──unpack, decode──> text ──Layout──> Scanner ──> Cells ──Schema──> Batch: rows of values, or typed columns
//! ```
//! Settings that are missing are recognised: encoding, delimiter, the line of the header, how numbers and dates are spelled. If two
//! readings are as likely, the error names both settings. [`Table::format`] tells what was found.

mod batch;
mod cells;
mod format;
mod input;
mod last_row;
mod layout;
mod number;
mod profile;
mod reader;
mod rows;
mod scanner;
mod schema;
mod settings;
mod simple_row;
#[cfg(test)]
mod tests;
mod time;
mod workbook;
mod zstd;

pub(super) use input::{Transcoder, failure, open_unpacked};
pub(super) use workbook::is_workbook;

pub use batch::{Batch, ColumnData};
pub use format::TableFormat;
pub use number::NumberFormat;
pub use reader::Table;
pub use schema::Column;
pub use settings::{ColumnType, Inference, TableSettings};
pub use time::DateFormat;
