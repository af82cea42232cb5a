//! Nodes that read and write JSON (RFC 8259) and JSON Lines files.

mod columns;
mod lines_reader;
mod lines_writer;
mod reader;
mod writer;

use std::borrow::Cow;

use kailash_core::{Value, json::arrays_as_lists};
pub(super) use lines_reader::JsonLinesReader;
pub(super) use lines_writer::JsonLinesWriter;
pub(super) use reader::JsonReader;
pub(super) use writer::JsonWriter;

/// Returns `value` as a writer with the setting `arrays_as_lists` writes it.
pub(crate) fn written_form(value: &Value, as_lists: bool) -> Cow<'_, Value> {
    if as_lists { Cow::Owned(arrays_as_lists(value)) } else { Cow::Borrowed(value) }
}
