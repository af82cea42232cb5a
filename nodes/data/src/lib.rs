//! Node types for files, tables and lists, and for time, state and logging in flows ([`stream`]).
//!
//! All tables are parsed by [`table`], so CSV files and workbooks follow one set of rules.

mod appending;
mod blocking_rows;
mod columns;
mod cr_endings;
mod csv;
#[cfg(test)]
mod damage_tests;
mod data_types;
mod directory;
mod encoding;
mod formula;
mod growing_file;
mod growth;
mod invalid_line;
mod json;
mod keyed;
mod lines;
mod list;
mod rotation;
#[cfg(feature = "series")]
mod series;
#[cfg(test)]
mod source_fixture;
mod static_input;
pub mod stream;
pub mod table;
mod text;
mod transfer;
mod xml;

pub use data_types::register as register_data_types;
pub use formula::needs_formula_escape;
use kailash_core::{Registry, Result};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.set_table_reader(table::edited::read_instances);
    data_types::register(registry)?;
    #[cfg(feature = "series")]
    series::register(registry)?;
    stream::register(registry)
}
