//! An in-memory cache shared by nodes and runs.

mod lru;
mod node;
mod service;

pub use node::CacheNode;
pub use service::{Cache, CacheSettings};
