//! Worker processes and their Redis, for takeover tests with distributed runs.

use kailash_test_support::redis::RedisServer;

use crate::cli::{redis::WorkerProcess, support::Folder};

/// A private Redis and its workers, which are killed on drop.
pub(super) struct WorkerFleet {
    pub(super) url: String,
    _workers: Vec<WorkerProcess>,
    _redis: RedisServer,
    _folder: Folder,
}

impl WorkerFleet {
    /// Starts `count` workers, each with a lease of one second.
    pub(super) fn start(count: usize) -> Self {
        let folder = Folder::new();
        let redis = RedisServer::start();
        let start = |_| WorkerProcess::start(&folder, &redis, &["--lease", "1", "--concurrency", "16"]);
        let workers = (0..count).map(start).collect();
        Self { url: redis.url(), _workers: workers, _redis: redis, _folder: folder }
    }
}
