//! The artifacts of a host: the store in `artifacts/` of the data folder, and the signatures that uploads need.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, Retry,
    artifact::{
        ArtifactHash, ArtifactInfo, ArtifactPart, ArtifactSignature, ArtifactStore, FolderArtifactStore,
        missing_error,
    },
};
use kailash_runtime::task;
use tokio_util::sync::CancellationToken;

pub use crate::signatures::{SignaturePolicy, SignerKey, SigningKey};
use crate::{
    config::Config,
    service::{HostService, Startup},
    supervisor::FailurePolicy,
    unusable_files::UnusableFiles,
};

/// How often expired parts are removed while no upload starts.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);

/// A handle to the artifacts of a host. Its methods block on disk I/O.
#[derive(Clone)]
pub struct Artifacts {
    /// An unusable folder fails each call, but does not stop the host.
    store: Result<FolderArtifactStore>,
    policy: Arc<SignaturePolicy>,
}

/// What an accepted upload has to do.
pub enum UploadStart {
    /// Nothing: the host has the artifact.
    Stored(ArtifactInfo),
    /// Append the missing bytes, and finish the part.
    Part(Box<dyn ArtifactPart>),
}

impl Artifacts {
    /// Opens the store. Blocks.
    #[doc(hidden)]
    pub fn open(config: &Config, unusable: &UnusableFiles) -> Result<Self> {
        let policy = Arc::new(config.artifacts.signature_policy()?);
        let folder = config.host.data.join("artifacts");
        let store = FolderArtifactStore::open(&folder, config.artifacts.limits());
        if let Err(error) = &store {
            unusable.report(&folder, "artifacts are unavailable", error.clone());
        }
        Ok(Self { store, policy })
    }

    /// Returns the store, as the interface of `kailash-core` that node types can use. Its limits apply to every write,
    /// but only [`Artifacts::begin_upload`] checks signatures.
    ///
    /// # Errors
    /// The folder was unusable when the host started.
    pub fn store(&self) -> Result<Arc<dyn ArtifactStore>> {
        Ok(Arc::new(self.store.clone()?))
    }

    /// Checks `signature`, then starts or resumes the upload of the artifact `hash` of `len` bytes. If the host has the
    /// artifact intact, only the signature is stored.
    ///
    /// # Errors
    /// Those of [`SignaturePolicy::check`] and [`ArtifactStore::open_part`].
    pub fn begin_upload(
        &self,
        hash: &ArtifactHash,
        len: u64,
        signature: Option<&ArtifactSignature>,
    ) -> Result<UploadStart> {
        self.policy.check(hash, len, signature)?;
        let store = self.store()?;
        if let Some(mut info) = store.info(hash)?.filter(|info| info.len == len)
            // A repair that arrives in ranges hashes the damaged copy only once.
            && store.parts()?.iter().all(|part| part.hash != *hash || part.len != len)
            && store.verify(hash).is_ok()
        {
            if let Some(signature) = signature.filter(|new| info.signature.as_ref() != Some(*new)) {
                store.set_signature(hash, signature)?;
                info.signature = Some(signature.clone());
            }
            return Ok(UploadStart::Stored(info));
        }
        let mut part = store.open_part(hash, len)?;
        if let Some(signature) = signature {
            part.set_signature(signature.clone());
        }
        Ok(UploadStart::Part(part))
    }

    /// Removes the artifact `hash`, or its unfinished upload.
    ///
    /// # Errors
    /// `artifact.missing`, or `artifact.busy` while it is being uploaded.
    pub fn remove(&self, hash: &ArtifactHash) -> Result<()> {
        let store = self.store()?;
        if store.remove(hash)? {
            return Ok(());
        }
        if store.parts()?.iter().all(|part| part.hash != *hash) {
            return Err(missing_error(hash));
        }
        Err(Error::new(
            ErrorKind::Conflict,
            "artifact.busy",
            format!("the artifact {hash} is being uploaded"),
        )
        .with_retry(Retry::After(Duration::ZERO))
        .with_hint("retry when the upload has ended"))
    }
}

#[async_trait]
impl HostService for Artifacts {
    async fn start(&self, startup: &mut Startup<'_>) {
        let Ok(store) = self.store.clone() else { return };
        startup
            .tasks
            .start("artifacts", FailurePolicy::Restart, move |stop| expire_parts(store.clone(), stop));
    }
}

async fn expire_parts(store: FolderArtifactStore, stop: CancellationToken) -> Result<()> {
    loop {
        let store = store.clone();
        if let Err(error) = task::blocking(move || store.remove_expired_parts()).await {
            tracing::warn!(target: "kailash::host::artifacts", %error, "cannot remove expired uploads of artifacts");
        }
        if stop.run_until_cancelled(tokio::time::sleep(EXPIRY_INTERVAL)).await.is_none() {
            return Ok(());
        }
    }
}
