//! Reads and writes workflow documents as JSON or YAML, in the native dialect and two dialects of the Kailash SDK for
//! Python.
//!
//! ```text
//! text ──read──> Value ──document_of──> Document ──validate──> Workflow
//! text <─to_text─ Value <────write───── Document
//! ```
//!
//! The round trip is lossless. A recognized field becomes a typed field of the [`Document`](crate::workflow::Document);
//! everything else stays in the `extra` map of its level. A field in a non-canonical form (`null`, an explicit default,
//! a partial policy) is also preserved verbatim under its name in `extra`. The writer emits that form again as long as
//! it is still equivalent. Writing a document in its original dialect therefore yields the original value.
//!
//! Names that start with `$` are reserved: in `extra` they hold the metadata of a dialect that is not part of any
//! field.

mod connections;
mod dialects;
mod document;
mod endpoints;
mod extra;
mod inputs;
mod issue_collector;
mod locate;
mod nodes;
mod outputs;
mod place;
#[cfg(feature = "yaml")]
mod python_tags;
mod raw;
mod raw_de;
mod redaction;
mod schema;
mod signature;
mod source_text;
mod sources;
mod text;
mod typed;
mod vars;
#[cfg(feature = "yaml")]
mod yaml_digits;

pub use document::{document_of, write};
pub use locate::{Position, locate};
pub use schema::schema;
#[doc(hidden)]
pub use source_text::SourceText;
pub(crate) use text::read_value;
pub use text::{MAX_CONNECTIONS, MAX_NODES, MAX_TEXT, Syntax, read, to_text, value_to_text};
#[cfg(feature = "yaml")]
pub use yaml_digits::keep_digits;

use crate::FormatVersion;

/// The version of the native format that this release writes, unless a document needs a later one: `inputs`, `outputs`
/// and `place` need 1.1.
pub const FORMAT: FormatVersion = FormatVersion::new(1, 0);

/// The version of the short form, and the newest that this release reads.
pub const SHORT_FORMAT: FormatVersion = FormatVersion::new(2, 0);
