//! Node types for files, tables and lists ([`data`]), and for time, state and logging in flows ([`stream`]).
//!
//! All tables are parsed by [`data::table`], so CSV files and workbooks follow one set of rules.

pub mod data;
mod keyed;
#[cfg(feature = "series")]
mod series;
pub mod stream;

use kailash_core::{Registry, Result};

/// Registers the node types of this family.
///
/// # Errors
/// Fails if a type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    data::register(registry)?;
    #[cfg(feature = "series")]
    series::register(registry)?;
    stream::register(registry)
}
