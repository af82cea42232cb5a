//! The service through which nodes read the artifacts of a host.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{Error, Result, artifact::ArtifactHash, node::BoxFuture};
use tokio::sync::watch;

use crate::dataset::DatasetManifest;

type Fetch = dyn Fn(ArtifactHash) -> BoxFuture<'static, Result<Vec<u8>>> + Send + Sync;

/// The source of the code that nodes name by hash. It has none until a host connects it. Clones share the source.
#[derive(Clone, Default)]
pub struct NodeArtifacts {
    is_announced: Arc<AtomicBool>,
    source: watch::Sender<Option<Arc<Fetch>>>,
}

impl NodeArtifacts {
    /// Makes nodes wait for [`connect`](Self::connect) instead of failing. A host resumes its runs and flows before it
    /// can fetch artifacts.
    pub fn announce(&self) {
        self.is_announced.store(true, Ordering::Relaxed);
    }

    /// Sets the function that returns the checked content of an artifact.
    pub fn connect<F>(&self, fetch: impl Fn(ArtifactHash) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Result<Vec<u8>>> + Send + 'static,
    {
        self.source.send_replace(Some(Arc::new(move |hash| Box::pin(fetch(hash)))));
    }

    /// Returns whether this process is a host.
    #[doc(hidden)]
    pub fn has_source(&self) -> bool {
        self.is_announced.load(Ordering::Relaxed) || self.source.borrow().is_some()
    }

    /// Returns the content of an artifact, or `None` outside a host.
    #[doc(hidden)]
    pub async fn fetch(&self, hash: ArtifactHash) -> Result<Option<Vec<u8>>> {
        let is_announced = self.is_announced.load(Ordering::Relaxed);
        let mut source = self.source.subscribe();
        let fetch = source
            .wait_for(|fetch| fetch.is_some() || !is_announced)
            .await
            .ok()
            .and_then(|fetch| fetch.clone());
        let Some(fetch) = fetch else { return Ok(None) };
        fetch(hash).await.map(Some)
    }

    /// Returns the content of an artifact.
    #[doc(hidden)]
    pub async fn require(&self, hash: ArtifactHash) -> Result<Vec<u8>> {
        self.fetch(hash).await?.ok_or_else(|| {
            Error::invalid(
                "python.load",
                format!("cannot read the artifact {hash}: only a host has artifacts"),
            )
            .with_hint("deploy the flow, or remove `artifact`")
        })
    }

    /// Returns the path and the artifact of each file of the data set `hash`. Any other artifact is one file, whose path
    /// is empty.
    #[doc(hidden)]
    pub async fn files_of(&self, hash: ArtifactHash) -> Result<Vec<(String, ArtifactHash)>> {
        Ok(match DatasetManifest::decode(&self.require(hash).await?)? {
            Some(manifest) => manifest.files.into_iter().map(|file| (file.path, file.hash)).collect(),
            None => vec![(String::new(), hash)],
        })
    }
}
