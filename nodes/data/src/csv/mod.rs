//! Nodes that read and write CSV files (RFC 4180).

#[cfg(test)]
mod append_tests;
mod dialect;
mod existing_file;
mod reader;
mod records;
#[cfg(test)]
mod round_trip;
mod row_encoder;
mod row_format;
mod rows;
mod table_file;
mod writer;

pub(super) use reader::CsvReader;
pub(super) use writer::CsvWriter;
