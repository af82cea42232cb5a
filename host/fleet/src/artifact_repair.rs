//! Replaces a damaged artifact with the copy of a peer.
//!
//! A host fetches only what it has stored itself, so a deleted artifact stays deleted and none spreads.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
};

use kailash_core::{Result, artifact::ArtifactHash, locks::MutexExt};
use kailash_host_base::{artifacts::Artifacts, service::HostService};
use kailash_host_runs::cluster::Cluster;
use kailash_runtime::task;

use crate::{functions::ArtifactPeers, placement::Placement};

/// Repairs the artifacts of a host in a cluster.
#[derive(Clone)]
pub struct ArtifactRepair {
    artifacts: Artifacts,
    peers: ArtifactPeers,
    /// The artifacts that are being checked, so that many requests cause one check.
    in_progress: Arc<Mutex<BTreeSet<ArtifactHash>>>,
}

impl HostService for ArtifactRepair {}

impl ArtifactRepair {
    /// Returns `None` if the host does not listen for peers.
    pub fn of(artifacts: &Artifacts, cluster: &Cluster, placement: &Placement) -> Option<Self> {
        let peers = ArtifactPeers::of(cluster, placement)?;
        Some(Self { artifacts: artifacts.clone(), peers, in_progress: Arc::default() })
    }

    /// Checks the artifact `hash` if this host has peers, and repairs it. Continues if the caller stops waiting.
    pub async fn check(&self, hash: ArtifactHash) {
        if self.peers.hosts().is_empty() || !self.in_progress.locked().insert(hash) {
            return;
        }
        let this = self.clone();
        let check = task::spawn(async move {
            if let Err(error) = this.repair(hash).await {
                tracing::error!(target: "kailash::host::artifact_repair", %hash, %error, "cannot repair an artifact");
            }
            this.in_progress.locked().remove(&hash);
        });
        drop(check.await);
    }

    async fn repair(&self, hash: ArtifactHash) -> Result<()> {
        let store = self.artifacts.store()?;
        let checked = task::blocking(move || store.verify(&hash)).await;
        let Some(damage) = checked.err().filter(|error| error.code() != "artifact.missing") else {
            return Ok(());
        };
        for host in self.peers.hosts() {
            match self.copy_from(&host, hash).await {
                Ok(()) => {
                    tracing::warn!(
                        target: "kailash::host::artifact_repair",
                        %host,
                        %hash,
                        "replaced a damaged artifact with the copy of a peer"
                    );
                    return Ok(());
                }
                Err(error) => {
                    tracing::warn!(
                        target: "kailash::host::artifact_repair",
                        %host,
                        %hash,
                        %error,
                        "cannot copy an artifact from a peer"
                    );
                }
            }
        }
        Err(damage)
    }

    /// Replaces the content, and keeps this host's signature.
    async fn copy_from(&self, host: &str, hash: ArtifactHash) -> Result<()> {
        let mut download = self.peers.request(host, hash).await?;
        let store = self.artifacts.store()?;
        let len = download.info.len;
        let mut part = task::blocking(move || {
            // The pieces start at the first byte.
            store.open_part(&hash, len)?.discard()?;
            store.open_part(&hash, len)
        })
        .await?;
        while part.offset() < len {
            let piece = download.next_piece().await;
            part = task::blocking(move || match piece.and_then(|piece| part.append(&piece)) {
                Ok(()) => Ok(part),
                Err(error) => part.discard().and(Err(error)),
            })
            .await?;
        }
        task::blocking(move || part.finish()).await.map(drop)
    }
}
