//! Merges a table with later changes into a new table.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use kailash_core::Result;

use super::{Table, TableWriter};

/// New values by key; `None` marks a deleted key.
pub type Changes = BTreeMap<Bytes, Option<Bytes>>;

/// Writes the entries of `base` to `out`, with `changes` applied.
///
/// # Errors
/// Code `table.damaged` if a block of `base` is damaged, or a storage error.
pub fn merge(base: Option<&Arc<Table>>, changes: &Changes, out: &mut TableWriter) -> Result<()> {
    let mut old = base.map(|table| table.cursor(&[])).transpose()?;
    for (key, value) in changes {
        while let Some(cursor) = &mut old
            && let Some((old_key, old_value)) = cursor.entry().filter(|(candidate, _)| *candidate <= key)
        {
            if old_key != key {
                out.add(old_key, old_value)?;
            }
            cursor.advance()?;
        }
        if let Some(value) = value {
            out.add(key, value)?;
        }
    }
    while let Some(cursor) = &mut old
        && let Some((key, value)) = cursor.entry()
    {
        out.add(key, value)?;
        cursor.advance()?;
    }
    Ok(())
}
