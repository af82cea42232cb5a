//! An in-memory cache shared by nodes and runs.

mod edge_cache;
mod lru;
mod service;

pub use edge_cache::{EdgeCache, EdgeCacheStats};
pub(crate) use lru::ReplayedChange;
pub(crate) use service::too_large;
pub use service::{Cache, CacheSettings};
