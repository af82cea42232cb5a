//! The service through which `WebAssembly` reads the artifacts of a host.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use kailash_core::{Error, Result, artifact::ArtifactHash, node::BoxFuture};
use tokio::sync::watch;

type Fetch = dyn Fn(ArtifactHash) -> BoxFuture<'static, Result<Vec<u8>>> + Send + Sync;

/// The source of the modules that nodes name by hash. It has none until a host connects it. Clones share the source.
#[derive(Clone, Default)]
pub struct ModuleArtifacts {
    is_announced: Arc<AtomicBool>,
    source: watch::Sender<Option<Arc<Fetch>>>,
}

impl ModuleArtifacts {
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

    pub(super) async fn fetch(&self, hash: ArtifactHash) -> Result<Vec<u8>> {
        let is_announced = self.is_announced.load(Ordering::Relaxed);
        let mut source = self.source.subscribe();
        let fetch = source
            .wait_for(|fetch| fetch.is_some() || !is_announced)
            .await
            .ok()
            .and_then(|fetch| fetch.clone());
        let Some(fetch) = fetch else {
            let message = format!("cannot read the artifact {hash}: only a host has artifacts");
            return Err(Error::missing("wasm.artifact", message)
                .with_hint("run the node in `kailash serve`, or name a file with `module`"));
        };
        fetch(hash).await
    }
}
