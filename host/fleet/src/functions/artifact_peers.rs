//! Downloads artifacts from the other hosts of a cluster, over the streams of functions.

use bytes::Bytes;
use kailash_core::{
    Result, Text,
    artifact::{ArtifactHash, ArtifactInfo},
};
use kailash_edge::coordination::Coordinator;
use kailash_host_runs::cluster::Cluster;
use kailash_runtime::standby::read_chunk;
use tokio::time::timeout;

use super::peers::{FunctionRequest, FunctionStream, MESSAGE_TIMEOUT, exchange, no_reply};
use crate::placement::Placement;

/// The hosts that may have a copy of an artifact.
#[derive(Clone)]
pub(crate) struct ArtifactPeers {
    placement: Placement,
    coordinator: Coordinator,
}

/// An artifact that a peer is sending. The receiver checks its hash.
pub(crate) struct ArtifactDownload {
    pub(crate) info: ArtifactInfo,
    host: Text,
    stream: FunctionStream,
}

impl ArtifactPeers {
    /// Returns `None` if the host does not listen for peers.
    pub(crate) fn of(cluster: &Cluster, placement: &Placement) -> Option<Self> {
        Some(Self { placement: placement.clone(), coordinator: cluster.streams()?.coordinator })
    }

    pub(crate) fn hosts(&self) -> Vec<Text> {
        let hosts = self.coordinator.status().members.into_iter().map(|member| member.host);
        hosts.filter(|host| *host != self.coordinator.host()).collect()
    }

    pub(crate) async fn request(&self, host: &str, hash: ArtifactHash) -> Result<ArtifactDownload> {
        let mut stream = self.placement.open_function_stream(host).await?;
        let info = exchange(&mut stream, host, &FunctionRequest::Code { hash }, MESSAGE_TIMEOUT).await?;
        Ok(ArtifactDownload { info, host: host.into(), stream })
    }

    /// Downloads the artifact `hash` from `host`, if `check_len` accepts its size. The caller checks the hash.
    pub(super) async fn download(
        &self,
        host: &str,
        hash: ArtifactHash,
        check_len: impl Fn(u64) -> Result<()>,
    ) -> Result<(ArtifactInfo, Vec<u8>)> {
        let mut download = self.request(host, hash).await?;
        check_len(download.info.len)?;
        let mut content = Vec::new();
        while (content.len() as u64) < download.info.len {
            content.extend_from_slice(&download.next_piece().await?);
        }
        Ok((download.info, content))
    }
}

impl ArtifactDownload {
    pub(crate) async fn next_piece(&mut self) -> Result<Bytes> {
        let piece = timeout(MESSAGE_TIMEOUT, read_chunk::<()>(&mut self.stream)).await;
        Ok(piece.map_err(|_| no_reply(&self.host, "the transfer stalled"))??.1)
    }
}
