//! Handlers for edge data: collections, their entries and their conflicts.

pub(super) mod collections;
mod query;
pub(super) mod reads;
pub(super) mod writes;

#[cfg(feature = "sql")]
pub(super) use query::ListConflictsQuery;
pub(super) use query::{DEFAULT_PAGE_SIZE, DEFAULT_TRANSFER_MS, MAX_TIMEOUT_MS};

use super::route::Topic;

pub(super) const TOPIC: Topic = Topic {
    name: "data",
    description: "Collections whose replicas take writes on every host, with their entries and conflicts.",
    routes: &[collections::routes, reads::routes, writes::routes],
};
