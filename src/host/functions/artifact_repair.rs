//! Replaces a damaged artifact with the copy of a peer, over the streams that carry the code of functions.
//!
//! A host fetches only what it has stored itself, so a deleted artifact stays deleted and none spreads.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use kailash_core::{Result, artifact::ArtifactHash, locks::MutexExt};
use kailash_runtime::task;

use super::{Functions, loader::FunctionLoader, peers};
use crate::host::artifacts::on_disk;

/// The artifacts that are being checked, so that many requests cause one check.
#[derive(Clone, Default)]
pub(super) struct ArtifactChecks(Arc<Mutex<BTreeSet<ArtifactHash>>>);

impl Functions {
    /// Checks the artifact `hash` if this host has peers, and repairs it. Continues if the caller stops waiting.
    pub(crate) async fn repair_artifact(&self, hash: ArtifactHash) {
        let checks = self.0.artifact_checks.clone();
        let loader = self.0.local.loader.clone();
        if loader.peers().is_empty() || !checks.0.locked().insert(hash) {
            return;
        }
        let check = task::spawn(async move {
            if let Err(error) = loader.repair(hash).await {
                tracing::error!(%hash, %error, "cannot repair an artifact");
            }
            checks.0.locked().remove(&hash);
        });
        drop(check.await);
    }
}

impl FunctionLoader {
    async fn repair(&self, hash: ArtifactHash) -> Result<()> {
        let store = self.artifacts.store()?;
        let checked = on_disk(move || store.verify(&hash)).await;
        let Some(damage) = checked.err().filter(|error| error.code() != "artifact.missing") else {
            return Ok(());
        };
        for host in self.peers() {
            match self.copy_from(&host, hash).await {
                Ok(()) => {
                    tracing::warn!(%host, %hash, "replaced a damaged artifact with the copy of a peer");
                    return Ok(());
                }
                Err(error) => tracing::warn!(%host, %hash, %error, "cannot copy an artifact from a peer"),
            }
        }
        Err(damage)
    }

    /// Replaces the content, and keeps this host's signature.
    async fn copy_from(&self, host: &str, hash: ArtifactHash) -> Result<()> {
        let (info, mut stream) = peers::request_artifact(&self.placement, host, hash).await?;
        let store = self.artifacts.store()?;
        let len = info.len;
        let mut part = on_disk(move || {
            // The pieces start at the first byte.
            store.open_part(&hash, len)?.discard()?;
            store.open_part(&hash, len)
        })
        .await?;
        while part.offset() < len {
            let piece = peers::next_piece(&mut stream, host).await;
            part = on_disk(move || match piece.and_then(|piece| part.append(&piece)) {
                Ok(()) => Ok(part),
                Err(error) => part.discard().and(Err(error)),
            })
            .await?;
        }
        on_disk(move || part.finish()).await.map(drop)
    }
}
