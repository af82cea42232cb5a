//! Connects the nodes of a part to the current owners of their producers.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::node::BoxFuture;
use kailash_edge::orchestration::{ClusterView, PartId};
use kailash_runtime::{LinkTransport, PeerConnector};

use super::super::{client::ClusterClient, protocol::StreamRequest};

/// How long the owner of a producer may take to accept a link.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The routes of a part during one epoch.
pub(super) struct PartRoutes {
    pub(super) cluster: Arc<ClusterClient>,
    pub(super) consumer: PartId,
    pub(super) epoch: u64,
}

impl PartRoutes {
    fn producer(&self, view: &ClusterView, node: &str) -> Option<PartId> {
        view.part_of(&self.consumer.flow, node).filter(|part| part.deployment == self.consumer.deployment)
    }
}

#[async_trait]
impl PeerConnector for PartRoutes {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        let started = |view: &ClusterView| {
            let producer = self.producer(view, node)?;
            let assignment = view.parts.get(&producer).filter(|assignment| assignment.value.epoch > 0)?;
            Some((assignment.value.owner.clone(), producer))
        };
        let (owner, producer) = self.cluster.wait_for_view(started).await;
        let request = StreamRequest::Link { producer, consumer: self.consumer.clone(), epoch: self.epoch };
        let opened = self.cluster.peers.open::<()>(&owner, &request, ACCEPT_TIMEOUT).await;
        Ok(opened.map_err(io::Error::other)?.1)
    }

    fn rerouted(&self, node: &str) -> BoxFuture<'static, ()> {
        let cluster = Arc::clone(&self.cluster);
        let view = self.cluster.view();
        let producer = self.producer(&view, node);
        let epoch = move |view: &ClusterView| Some(view.parts.get(producer.as_ref()?)?.value.epoch);
        let known = epoch(&view);
        Box::pin(async move { cluster.wait_for_view(|view| (epoch(view) > known).then_some(())).await })
    }
}
