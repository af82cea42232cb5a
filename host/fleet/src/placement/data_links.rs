//! Carries the requests of the data service over streams to the cluster's port.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bytes::Bytes;
use kailash_core::{Result, Text};
use kailash_edge::{
    data::{DataLink, DataPeers, DataService},
    orchestration::ClusterView,
};
use kailash_host_runs::cluster::Cluster;
use kailash_runtime::standby::{read_chunk, write_chunk};
use tokio::{sync::watch, time::timeout};

use super::{
    peers::{PeerStream, PeerStreams, send_reply},
    protocol::StreamRequest,
};

/// How long a host may take to accept a link.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a link may wait for its next request, and for a reply to be taken.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The other hosts of the cluster, for the data service.
pub struct DataLinks {
    streams: PeerStreams,
    /// Set when placement starts, which is after the replicas were opened.
    pub(super) views: OnceLock<watch::Receiver<Arc<ClusterView>>>,
}

impl DataLinks {
    /// Returns `None` if the host does not listen for peers.
    pub fn of(cluster: &Cluster) -> Option<Arc<Self>> {
        let streams = cluster.streams()?;
        let streams = PeerStreams::new(streams.coordinator, streams.dial, streams.local);
        Some(Arc::new(Self { streams, views: OnceLock::new() }))
    }
}

#[async_trait]
impl DataPeers for DataLinks {
    async fn connect(&self, host: &str) -> Result<Box<dyn DataLink>> {
        let ((), stream) = self.streams.open(host, &StreamRequest::Data, OPEN_TIMEOUT).await?;
        Ok(Box::new(StreamLink(stream)))
    }

    fn view(&self) -> Arc<ClusterView> {
        self.views.get().map(|views| Arc::clone(&views.borrow())).unwrap_or_default()
    }
}

struct StreamLink(PeerStream);

#[async_trait]
impl DataLink for StreamLink {
    async fn call(&mut self, request: Bytes) -> Result<Bytes> {
        write_chunk(&mut self.0, &(), vec![request], None).await?;
        Ok(read_chunk::<()>(&mut self.0).await?.1)
    }
}

/// Answers the requests of `peer` until it closes the stream or leaves it idle.
pub(super) async fn serve_data(service: &DataService, peer: &Text, mut stream: PeerStream) -> Result<()> {
    send_reply(&mut stream, &Ok(())).await?;
    while let Ok(request) = timeout(IDLE_TIMEOUT, read_chunk::<()>(&mut stream)).await {
        let reply = service.serve(peer, &request?.1).await?;
        let Ok(sent) = timeout(IDLE_TIMEOUT, write_chunk(&mut stream, &(), vec![reply], None)).await else {
            break;
        };
        sent?;
    }
    Ok(())
}
