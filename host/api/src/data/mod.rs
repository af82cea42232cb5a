//! Handlers for edge data: collections, their entries and their conflicts.

mod collections;
mod query;
pub mod reads;
mod write_schemas;
pub mod writes;

use serde_json::json;

#[cfg(feature = "sql")]
pub(crate) use self::query::ListConflictsQuery;
use crate::{openapi::Operation, route::Topic};

pub(crate) const TOPIC: Topic = Topic {
    name: "data",
    description: "Collections whose replicas take writes on every host, with their entries and conflicts.",
    routes: &[collections::routes, reads::routes, writes::routes],
};

fn collection_in_path(mut api: Operation) -> Operation {
    let name = json!({
        "type": "string", "pattern": "^[a-z0-9][a-z0-9._-]*$", "minLength": 1, "maxLength": 64, "examples": ["stock"],
    });
    let name = api.define("CollectionName", name);
    api.parameter("path", "collection", "The name of the collection.", name)
        .error(404, "There is no such collection.")
}

fn key_in_path(api: Operation) -> Operation {
    let description =
        "The key of the entry: up to 1,024 bytes, percent-encoded. Slashes may stay as they are.";
    api.parameter(
        "path",
        "key",
        description,
        json!({ "type": "string", "minLength": 1, "examples": ["bolt"] }),
    )
}
