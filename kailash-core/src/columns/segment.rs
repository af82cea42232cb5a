//! Splits a list into ranges of rows from the same batch, so that nodes process lists by column as they do streams.

use super::Columns;
use crate::Value;

/// The minimum number of adjacent rows of a batch that justifies looking up its columns.
const MIN_ROWS: usize = 8;
/// The maximum number of items in a segment without a batch.
const MAX_ITEMS: usize = 1024;

/// Adjacent items of a list.
#[derive(Debug)]
#[non_exhaustive]
pub struct Segment<'a> {
    /// The items.
    pub items: &'a [Value],
    /// The batch and the row of each item, if all items are [shared rows](Columns::shared_rows) of one batch.
    pub batch: Option<(&'a Columns, Vec<u32>)>,
}

/// Splits `list` into segments, in order.
pub fn segments(mut list: &[Value]) -> impl Iterator<Item = Segment<'_>> {
    std::iter::from_fn(move || {
        let segment = first_segment(list)?;
        list = &list[segment.items.len()..];
        Some(segment)
    })
}

fn first_segment(list: &[Value]) -> Option<Segment<'_>> {
    if let Some((columns, _)) = shared_row(list.first()?) {
        let rows: Vec<u32> = rows_of(columns, list).collect();
        if rows.len() >= MIN_ROWS {
            return Some(Segment { items: &list[..rows.len()], batch: Some((columns, rows)) });
        }
    }
    let starts_batch = |index: &usize| {
        shared_row(&list[*index])
            .is_some_and(|(columns, _)| rows_of(columns, &list[*index..]).nth(MIN_ROWS - 1).is_some())
    };
    let max_len = list.len().min(MAX_ITEMS);
    Some(Segment { items: &list[..(1..max_len).find(starts_batch).unwrap_or(max_len)], batch: None })
}

/// Returns the row indices of the leading items of `list` that belong to `columns`.
fn rows_of(columns: &Columns, list: &[Value]) -> impl Iterator<Item = u32> {
    let address = columns.address();
    list.iter().map_while(move |item| {
        shared_row(item).and_then(|(other, row)| (other.address() == address).then_some(row))
    })
}

#[inline]
fn shared_row(item: &Value) -> Option<(&Columns, u32)> {
    item.as_map()?.as_row()
}
