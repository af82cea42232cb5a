//! Gives rollouts the view of the cluster, and carries their reports over streams to the cluster's port.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use kailash_core::{Error, ErrorKind, Result, Text, locks::MutexExt};
use kailash_edge::{coordination::Coordinator, directory::HostProfile, orchestration::ClusterView};
use kailash_runtime::standby::{read_chunk, write_chunk};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    Placement,
    client::ClusterClient,
    peers::{PeerStream, receive_reply, send_reply},
    protocol::StreamRequest,
};
use crate::{
    directory::LoadProbe,
    rollout_reports::{ReportReply, ReportRequest},
};

/// For how long a stream is reused after a reply. The other host keeps it open for twice as long.
const MAX_IDLE: Duration = Duration::from_secs(5);

/// Answers the requests of other hosts for reports.
pub(crate) trait RolloutReporter: Send + Sync {
    fn report<'a>(&'a self, request: &'a ReportRequest) -> BoxFuture<'a, ReportReply>;
}

/// The other hosts of the cluster, for rollouts.
pub(crate) struct RolloutLinks {
    cluster: Arc<ClusterClient>,
    endpoint: RolloutEndpoint,
    /// The latest stream to each host, with the time of its last reply. A rollout asks several times a second.
    idle: Mutex<BTreeMap<Text, (PeerStream, Instant)>>,
}

impl Placement {
    /// Returns the profile of this host, and the probe of its load.
    pub(crate) fn own_host(&self) -> (HostProfile, LoadProbe) {
        (self.0.profile.clone(), self.0.probe.clone())
    }

    /// Returns `None` if the host does not listen for peers.
    pub(crate) fn rollout_links(&self) -> Option<RolloutLinks> {
        self.0.agent.as_ref().map(|agent| RolloutLinks {
            cluster: Arc::clone(&agent.cluster),
            endpoint: agent.server.rollouts.clone(),
            idle: Mutex::default(),
        })
    }
}

impl RolloutLinks {
    pub(crate) fn coordinator(&self) -> &Coordinator {
        &self.cluster.coordinator
    }

    pub(crate) fn view(&self) -> Arc<ClusterView> {
        self.cluster.view()
    }

    pub(crate) fn views(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.cluster.views.subscribe()
    }

    /// Waits until the view has every member and profile that the cluster has acknowledged.
    pub(crate) async fn refresh(&self) -> Result<()> {
        self.cluster.fresh_view().await.map(drop)
    }

    /// Returns whether the cluster has lost contact with `host`.
    pub(crate) fn is_offline(&self, host: &str) -> bool {
        self.view().hosts.get(host).is_some_and(|host| host.unavailable.as_deref() == Some("offline"))
    }

    /// Returns whether `host` has published a profile. A release that publishes none accepts no streams either.
    pub(crate) fn has_profile(&self, host: &str) -> bool {
        self.view().hosts.get(host).is_some_and(|host| host.profile.is_some())
    }

    /// Makes `service` answer the requests of other hosts.
    pub(crate) fn serve(&self, service: Weak<dyn RolloutReporter>) {
        self.endpoint.0.get_or_init(|| service);
    }

    pub(crate) async fn call(
        &self,
        host: &str,
        request: &ReportRequest,
        limit: Duration,
    ) -> Result<ReportReply> {
        let idle = self.idle.locked().remove(host).filter(|(_, replied)| replied.elapsed() < MAX_IDLE);
        let mut reused = None;
        if let Some((mut stream, _)) = idle
            && write_chunk(&mut stream, request, Vec::new(), None).await.is_ok()
            && let Ok(Ok(reply)) = timeout(limit, receive_reply::<ReportReply>(&mut stream)).await
        {
            reused = Some((reply, stream));
        }
        // The host may have restarted. A request only reads, so it can be repeated.
        let (reply, stream) = match reused {
            Some(answered) => answered,
            None => self.cluster.peers.open(host, &StreamRequest::Rollouts(request.clone()), limit).await?,
        };
        self.idle.locked().insert(host.into(), (stream, Instant::now()));
        Ok(reply)
    }
}

/// Passes requests to the rollouts, which start after placement.
#[derive(Clone, Default)]
pub(super) struct RolloutEndpoint(Arc<OnceLock<Weak<dyn RolloutReporter>>>);

impl RolloutEndpoint {
    /// Answers `request`, and those that follow it on the stream.
    pub(super) async fn serve(&self, mut request: ReportRequest, mut stream: PeerStream) -> Result<()> {
        loop {
            send_reply(&mut stream, &self.report(&request).await).await?;
            match timeout(MAX_IDLE * 2, read_chunk::<ReportRequest>(&mut stream)).await {
                Ok(Ok((next, _))) => request = next,
                _ => return Ok(()),
            }
        }
    }

    async fn report(&self, request: &ReportRequest) -> Result<ReportReply> {
        match self.0.get().and_then(Weak::upgrade) {
            Some(service) => Ok(service.report(request).await),
            None => Err(Error::new(
                ErrorKind::Unavailable,
                "rollout.unavailable",
                "the host is starting or stopping",
            )),
        }
    }
}
