//! Nodes that read and write JSON (RFC 8259) and JSON Lines files.

mod columns;
mod lines_reader;
mod lines_writer;
mod reader;
mod writer;

pub(super) use lines_reader::JsonLinesReader;
pub(super) use lines_writer::JsonLinesWriter;
pub(super) use reader::JsonReader;
pub(super) use writer::JsonWriter;
