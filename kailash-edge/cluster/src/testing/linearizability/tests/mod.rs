//! Tests of the checker, with helpers that build histories.

mod examples;
mod generated;

use kailash_core::Value;

use super::{DEFAULT_MAX_STEPS, History, MapRequest, MapResponse, Verdict, VersionedEntry, check};
use crate::coordination::state::Expect;

/// An operation on `k`: client, call time, response time (0 for unknown), request and response.
type OperationRow = (u64, u64, u64, MapRequest, MapResponse);

fn history(rows: impl IntoIterator<Item = OperationRow>) -> History {
    let mut history = History::default();
    for (client, called, at, request, response) in rows {
        let index = history.call(client, "k", request, called);
        if at > 0 {
            history.complete(index, response, at);
        }
    }
    history
}

fn verdict(rows: impl IntoIterator<Item = OperationRow>) -> Verdict {
    check(&history(rows), DEFAULT_MAX_STEPS)
}

fn put(value: u64) -> MapRequest {
    MapRequest::Put { value: Value::from(value), expect: Expect::Any }
}

fn append(value: u64) -> MapRequest {
    MapRequest::Append { value: Value::from(value) }
}

fn swap(version: u64, value: u64) -> MapRequest {
    MapRequest::Put { value: Value::from(value), expect: Expect::Version(version) }
}

fn delete() -> MapRequest {
    MapRequest::Delete { expect: Expect::Any }
}

fn written(version: u64) -> MapResponse {
    MapResponse::Written { version, length: None }
}

fn appended(version: u64, length: u64) -> MapResponse {
    MapResponse::Written { version, length: Some(length) }
}

fn found(version: u64, value: impl Into<Value>) -> MapResponse {
    MapResponse::Found(Some(VersionedEntry { version, value: value.into() }))
}

const NOT_FOUND: MapResponse = MapResponse::Found(None);
