//! Records the lookups that find nothing, while a failed evaluation is repeated.
//!
//! The engine's undefined value does not know where it comes from. The views of the inputs do, so they report here.
//! Outside of [`trace`] a report costs one check.

use std::cell::RefCell;

use super::budget;
use crate::Value;

/// The maximum number of recorded lookups. The cause of a failure is among the latest.
const MAX_MISSES: usize = 64;
/// The maximum length of a recorded key.
const MAX_KEY_CHARS: usize = 128;

thread_local! {
    static MISSES: RefCell<Option<Vec<FailedLookup>>> = const { RefCell::new(None) };
}

/// A lookup that found nothing.
pub(super) struct FailedLookup {
    pub(super) key: String,
    /// The map or list that lacks the key, or `None` for the names of an item.
    pub(super) container: Option<Value>,
    /// Whether a filter made the lookup, as in `sort(attribute='a')`. Most filters accept items without the key.
    pub(super) in_filter: bool,
}

impl FailedLookup {
    pub(super) fn new(key: &str, container: Option<Value>) -> Self {
        Self { key: key.chars().take(MAX_KEY_CHARS).collect(), container, in_filter: budget::is_in_filter() }
    }
}

/// Runs `evaluate` and returns its failed lookups, oldest first. `evaluate` must not unwind.
pub(super) fn trace(evaluate: impl FnOnce()) -> Vec<FailedLookup> {
    MISSES.set(Some(Vec::new()));
    evaluate();
    MISSES.take().unwrap_or_default()
}

/// Records a failed lookup.
#[cold]
pub(super) fn record(lookup: impl FnOnce() -> FailedLookup) {
    MISSES.with_borrow_mut(|misses| {
        let Some(misses) = misses else { return };
        // A filter may fail to find its key in every item.
        if misses.last().is_some_and(|last| last.in_filter) && budget::is_in_filter() {
            misses.pop();
        } else if misses.len() == MAX_MISSES {
            misses.remove(0);
        }
        misses.push(lookup());
    });
}

/// Forgets the latest lookup if `value` is undefined: a test or a default has handled it.
#[inline]
pub(super) fn dismiss(value: &minijinja::Value) {
    if value.is_undefined() {
        MISSES.with_borrow_mut(|misses| misses.as_mut().and_then(Vec::pop));
    }
}
