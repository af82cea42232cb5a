//! The sequential specification of one map entry.

use kailash_core::Value;

use super::history::{MapRequest, MapResponse, VersionedEntry};
use crate::coordination::state::Expect;

/// The state of an entry; `None` if it does not exist.
pub(super) type EntryState = Option<VersionedEntry>;

/// Applies `request` to `state`, and returns the new state and the response.
pub(super) fn apply(state: &EntryState, request: &MapRequest) -> (EntryState, MapResponse) {
    let version = state.as_ref().map_or(1, |entry| entry.version + 1);
    let written = |value: Value, length| {
        (Some(VersionedEntry { version, value }), MapResponse::Written { version, length })
    };
    match request {
        MapRequest::Get => (state.clone(), MapResponse::Found(state.clone())),
        MapRequest::Put { expect, .. } | MapRequest::Delete { expect } if !satisfies(state, *expect) => {
            (state.clone(), MapResponse::Refused)
        }
        MapRequest::Put { value, .. } => written(value.clone(), None),
        MapRequest::Append { value } => match list(state) {
            Some(mut list) => {
                list.push(value.clone());
                let length = list.len() as u64;
                written(Value::list(list), Some(length))
            }
            None => (state.clone(), MapResponse::Refused),
        },
        MapRequest::Delete { .. } => (None, MapResponse::Deleted { existed: state.is_some() }),
    }
}

fn satisfies(state: &EntryState, expect: Expect) -> bool {
    match expect {
        Expect::Any => true,
        Expect::Absent => state.is_none(),
        Expect::Present => state.is_some(),
        Expect::Version(version) => state.as_ref().is_some_and(|entry| entry.version == version),
    }
}

/// Returns the list that an append extends, or `None` if the entry is not a list.
fn list(state: &EntryState) -> Option<Vec<Value>> {
    match state {
        Some(entry) => entry.value.clone().into_list().ok(),
        None => Some(Vec::new()),
    }
}
