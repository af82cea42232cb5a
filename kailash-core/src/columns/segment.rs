//! Finds the batches whose rows a list holds, so that nodes work on lists as they do on streams.

use super::Columns;
use crate::Value;

/// Fewer neighbouring rows of a batch are not worth looking up its columns.
const MIN_ROWS: usize = 8;
/// The most items of a segment without a batch.
const MAX_ITEMS: usize = 1024;

/// Neighbouring items of a list.
#[derive(Debug)]
#[non_exhaustive]
pub struct Segment<'a> {
    /// The items.
    pub items: &'a [Value],
    /// If all are [shared rows](Columns::shared_rows) of one batch: the batch, and the row of each item.
    pub batch: Option<(&'a Columns, Vec<u32>)>,
}

/// Cuts `list` into segments, in order.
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
    let starts_batch = |at: &usize| {
        shared_row(&list[*at])
            .is_some_and(|(columns, _)| rows_of(columns, &list[*at..]).nth(MIN_ROWS - 1).is_some())
    };
    let most = list.len().min(MAX_ITEMS);
    Some(Segment { items: &list[..(1..most).find(starts_batch).unwrap_or(most)], batch: None })
}

/// The rows of the items that `list` starts with, as long as they belong to `columns`.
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
