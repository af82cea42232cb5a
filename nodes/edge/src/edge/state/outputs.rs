//! The `success` output that all state operations share.

use kailash_core::Value;

use crate::edge::outputs::OperationOutputs;

/// Returns the outputs of a successful operation.
pub(super) fn success(rest: impl IntoIterator<Item = (&'static str, Value)>) -> OperationOutputs {
    [("success", true.into())].into_iter().chain(rest).collect()
}

/// Returns the outputs of a failed operation.
pub(super) fn failure(rest: impl IntoIterator<Item = (&'static str, Value)>) -> OperationOutputs {
    [("success", false.into())].into_iter().chain(rest).collect()
}
