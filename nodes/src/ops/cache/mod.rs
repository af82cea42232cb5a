//! An in-memory cache shared by nodes and runs.

mod edge_cache;
mod lru;
mod node;
mod service;

pub use edge_cache::{EdgeCache, EdgeCacheStats};
pub use node::CacheNode;
pub use service::{Cache, CacheSettings};
