//! Tests of what only MySQL and MariaDB have. The other modules also run their statements on MariaDB.

mod addresses;
mod server;
mod statements;
mod upserts;
mod values;

use kailash_core::{Error, ErrorKind, Retry};

/// Asserts that `error` has `code`, and that a flow keeps its items and tries again.
#[track_caller]
fn assert_keeps_items(error: &Error, code: &str) {
    assert_eq!(error.code(), code, "{error:?}");
    assert!(matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Limit), "{error:?}");
    assert_ne!(error.retry(), Retry::Never, "{error:?}");
}

/// Asserts that `error` has `code`, and that a flow gives the item up.
#[track_caller]
fn assert_blames_item(error: &Error, code: &str) {
    assert_eq!(error.code(), code, "{error:?}");
    assert_eq!(error.retry(), Retry::Never, "{error:?}");
}
