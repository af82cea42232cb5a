//! Marks the scopes that lie in a saga or contain one.

use kailash_core::node::SagaPart;

use super::ScopePlan;

/// Marks scope `index` and the scopes in it. Returns whether it is a saga or contains one.
pub(super) fn mark_sagas(scopes: &mut [ScopePlan], index: usize, is_in_saga: bool) -> bool {
    let scope = &scopes[index];
    let mut has_saga = scope.saga_part == Some(SagaPart::Whole);
    let is_in_saga = is_in_saga || has_saga;

    let inner: Vec<u32> = scope.units.iter().filter_map(|unit| unit.work.scope()).collect();
    for inner in inner {
        has_saga |= mark_sagas(scopes, inner as usize, is_in_saga);
    }

    scopes[index].is_in_saga = is_in_saga;
    scopes[index].has_saga = has_saga;
    has_saga
}
