//! Tests of the model cache, with a hub that they start themselves.

mod downloads;
mod memory;
pub(crate) mod mock_hub;
mod storage;

use std::{fs, path::PathBuf};

use kailash_core::Result;
use tempfile::TempDir;

use super::{CachedModel, ModelCache, ModelDownload};
use mock_hub::MockHub;

struct CacheFixture {
    hub: MockHub,
    cache: ModelCache,
    folder: TempDir,
}

impl CacheFixture {
    async fn new(max_bytes: u64) -> Self {
        let hub = MockHub::start().await;
        let folder = tempfile::tempdir().unwrap();
        let cache = ModelCache::open(folder.path().join("cache"), max_bytes).unwrap();
        Self { cache: cache.with_hub_url(&hub.url).unwrap().with_token("hf_secret"), hub, folder }
    }

    async fn download(&self, file: &str) -> Result<CachedModel> {
        self.cache.download(&request(file), |_| ()).await
    }

    /// Writes a file of the user, outside the cache.
    fn user_file(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.folder.path().join(name);
        fs::write(&path, content).unwrap();
        path
    }

    fn names(&self) -> Vec<String> {
        self.cache.list().unwrap().into_iter().map(|model| model.name).collect()
    }

    fn files_in(&self, folder: &str) -> Vec<PathBuf> {
        fs::read_dir(self.cache.folder().join(".cache").join(folder))
            .unwrap()
            .map(|entry| entry.unwrap().path())
            .collect()
    }
}

fn request(file: &str) -> ModelDownload {
    ModelDownload::new("owner/repo", file)
}

fn content(len: usize) -> Vec<u8> {
    (0..len).map(|index| (index % 251) as u8).collect()
}

fn code(result: Result<CachedModel>) -> String {
    result.unwrap_err().code().to_owned()
}
