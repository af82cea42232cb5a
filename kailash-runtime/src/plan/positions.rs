//! Assigns positions in the plan's arrays.

use super::ScopePlan;

/// Reserves a position for a scope.
pub(super) fn reserve_scope(scopes: &mut Vec<ScopePlan>) -> u32 {
    scopes.push(ScopePlan::default());
    position(scopes.len() - 1)
}

/// Converts an index to a position in the plan's arrays. Documents are limited to far fewer than `u32::MAX` of
/// anything.
pub(super) fn position(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}
