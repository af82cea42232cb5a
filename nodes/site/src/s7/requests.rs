//! Merges variables into items, and items into jobs of the size that a PLC takes.

use std::ops::Range;

use super::{
    message::{ANSWER_OVERHEAD, ITEM_ADDRESS_BYTES, ITEM_HEADER_BYTES, JOB_OVERHEAD, MemoryRange},
    variable::S7Variable,
};

/// The most items in a job that every PLC takes.
const MAX_ITEMS: usize = 20;
/// Reading this many unlisted bytes costs no more than another item.
const MAX_GAP: u32 = (ITEM_ADDRESS_BYTES + ITEM_HEADER_BYTES) as u32;

/// Returns the items that cover `variables`, which are sorted by their location.
pub(super) fn items(variables: &[S7Variable]) -> Vec<MemoryRange> {
    let mut items = Vec::new();
    for variable in variables {
        cover(&mut items, variable);
    }
    items
}

fn cover(items: &mut Vec<MemoryRange>, variable: &S7Variable) {
    let range = variable.range();
    match items.last_mut() {
        Some(last) if last.area == range.area && range.bytes.start <= last.bytes.end + MAX_GAP => {
            last.bytes.end = last.bytes.end.max(range.bytes.end);
        }
        _ => items.push(range),
    }
}

/// Returns whether both the job that reads `items` and its answer have at most `pdu_size` bytes.
pub(super) fn fit(items: &[MemoryRange], pdu_size: usize) -> bool {
    let job = JOB_OVERHEAD + items.len() * ITEM_ADDRESS_BYTES;
    let data: usize = items.iter().map(|item| ITEM_HEADER_BYTES + item.bytes.len().next_multiple_of(2)).sum();
    items.len() <= MAX_ITEMS && job.max(ANSWER_OVERHEAD + data) <= pdu_size
}

/// Returns the variables of each job. One that fits no job stays alone.
pub(super) fn merge(variables: &[S7Variable], pdu_size: usize) -> Vec<Range<usize>> {
    let mut jobs: Vec<Range<usize>> = Vec::new();
    let mut items = Vec::new();
    for (index, variable) in variables.iter().enumerate() {
        cover(&mut items, variable);
        match jobs.last_mut() {
            Some(job) if fit(&items, pdu_size) => job.end = index + 1,
            _ => {
                jobs.push(index..index + 1);
                items = vec![variable.range()];
            }
        }
    }
    jobs
}

/// Returns the most bytes that one job reads. The number is even, so that it divides no wide character.
pub(super) fn max_read_bytes(pdu_size: usize) -> usize {
    (pdu_size - ANSWER_OVERHEAD - ITEM_HEADER_BYTES) & !1
}

/// Returns the most bytes that one job writes.
pub(super) fn max_write_bytes(pdu_size: usize) -> usize {
    (pdu_size - JOB_OVERHEAD - ITEM_ADDRESS_BYTES - ITEM_HEADER_BYTES) & !1
}
