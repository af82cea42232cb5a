//! Edge models: records with a schema, stored in a SQL table and replicated between hosts.
//!
//! ```text
//! create, read, update, delete ──> collection `model.NAME` <──> other hosts
//!                                        │ changed keys
//!                 query, count ──> table NAME <── other SQL tools
//! ```
//! The collection is the source of truth, and the table is this host's projection of it. A model without
//! `edge_enabled` has only the table.
//!
//! Each program has a [`ModelSchema`]. The stored definition is the union of all versions, so that programs of
//! different versions work side by side.

mod definition;
mod field_type;
mod follower;
mod handle;
mod migration;
mod node;
mod plain;
mod projection;
mod query;
mod record;
mod replicated;
mod schema;
mod service;
mod table;
#[cfg(test)]
mod tests;

pub use field_type::FieldType;
pub use handle::{DynamicModel, RecordConflict, RecordVersion, RejectedRecord};
use kailash_core::{Registry, Result, node::BoxFuture};
pub use node::EdgeModelNode;
pub use query::{MAX_ROWS, ModelQuery, QueryOutcome};
pub use schema::{EdgeStrategy, FieldSchema, ModelSchema};
pub use service::{ModelDatabase, ModelService};

/// Registers the node type `EdgeModel`.
///
/// # Errors
/// Fails if the type name is already registered.
pub fn register(registry: &mut Registry) -> Result<()> {
    registry.register::<EdgeModelNode>()
}

/// Erases the type of a future. Those of the cluster and the databases nest so deeply that callers would exceed the
/// compiler's recursion limit.
fn boxed<'a, T>(future: impl Future<Output = T> + Send + 'a) -> BoxFuture<'a, T> {
    Box::pin(future)
}
