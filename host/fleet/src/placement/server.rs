//! Serves the streams that other hosts, and the parts of this one, open.

use std::{convert::Infallible, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::try_join_all};
use kailash_core::{Error, ErrorKind, Result, RunId, SyncBox, Text};
use kailash_edge::{
    data::DataService,
    orchestration::{ClusterView, PartId},
};
use kailash_host_runs::{
    cluster::{IncomingStream, StreamReceiver},
    flows::Flows,
};
use kailash_runtime::{standby::read_chunk, task};
use tokio::{task::JoinSet, time::timeout};

use super::{
    api_streams::RunApiEndpoint,
    client::ClusterClient,
    data_links::serve_data,
    function_streams::FunctionEndpoint,
    measure::{LoadMeter, echo},
    movable::LocalWorkloads,
    part::{LocalParts, PartSnapshot, not_here},
    peers::{PeerStream, send_reply},
    protocol::{PartActivity, StreamRequest},
    rollout_links::RolloutEndpoint,
    transfers::Transfers,
    warming::LocalWarmer,
};

/// The maximum number of open streams: one for each link and standby, and a few for requests.
const MAX_STREAMS: usize = 8192;

/// How long a peer may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request for a part waits for this host to learn of it, and to open or start it.
const PART_TIMEOUT: Duration = Duration::from_millis(2500);

/// How long the source of a migration is kept waiting for the start of a part. It has a shorter limit of its own.
const START_TIMEOUT: Duration = Duration::from_secs(600);

/// Passes each stream to the component that its request names.
pub(super) struct StreamServer {
    pub(super) cluster: Arc<ClusterClient>,
    pub(super) incoming: SyncBox<StreamReceiver>,
    pub(super) parts: Arc<LocalParts>,
    pub(super) workloads: LocalWorkloads,
    pub(super) transfers: Arc<Transfers>,
    pub(super) load: LoadMeter,
    pub(super) flows: Flows,
    pub(super) data: DataService,
    pub(super) functions: FunctionEndpoint,
    pub(super) rollouts: RolloutEndpoint,
    pub(super) run_api: RunApiEndpoint,
    pub(super) warmer: LocalWarmer,
}

impl StreamServer {
    pub(super) async fn run(self: Arc<Self>) -> Result<Infallible> {
        let mut incoming = self.incoming.lock().await;
        let mut streams = JoinSet::new();
        loop {
            tokio::select! {
                Some(IncomingStream { host, transport }) = incoming.recv(), if streams.len() < MAX_STREAMS => {
                    let server = Arc::clone(&self);
                    streams.spawn(async move {
                        if let Err(error) = server.serve_stream(&host, transport).await {
                            tracing::debug!(
                                target: "kailash::host::placement::server",
                                peer = %host,
                                %error,
                                "a stream has ended"
                            );
                        }
                    }.boxed());
                }
                Some(_) = streams.join_next() => {}
                else => return Err(Error::internal("the host accepts no more streams")),
            }
        }
    }

    async fn serve_stream(&self, peer: &Text, mut stream: PeerStream) -> Result<()> {
        let Ok(request) = timeout(REQUEST_TIMEOUT, read_chunk(&mut stream)).await else { return Ok(()) };
        let request = match request {
            Ok((request, _)) => request,
            Err(error) => return send_reply::<()>(&mut stream, &Err(error)).await,
        };
        match request {
            StreamRequest::Link { producer, consumer, epoch } => {
                self.serve_link(&producer, &consumer, epoch, stream).await
            }
            StreamRequest::Standby { part, epoch } => self.serve_standby(peer, &part, epoch, stream).await,
            StreamRequest::Parts { flow } => {
                send_reply(&mut stream, &Ok(self.parts.reports(flow.as_deref()))).await
            }
            StreamRequest::Started { part, epoch } => {
                let has_started = |snapshot: &PartSnapshot| match &snapshot.activity {
                    _ if snapshot.epoch.is_none_or(|led| led <= epoch) => None,
                    PartActivity::Starting => None,
                    PartActivity::Failed(failure) => Some(Err(failure.clone().into())),
                    _ => Some(Ok(())),
                };
                let started = tokio::select! {
                    started = self.parts.wait_for(&part, START_TIMEOUT, has_started) => started,
                    // The peer sends nothing more, so this ends when it disconnects.
                    _ = read_chunk::<()>(&mut stream) => return Ok(()),
                };
                send_reply(&mut stream, &started).await
            }
            StreamRequest::HasFlow(name) => send_reply(&mut stream, &Ok(self.flows.get(&name).is_ok())).await,
            StreamRequest::Load => send_reply(&mut stream, &Ok(self.load.measure().await)).await,
            StreamRequest::FreeDisk => {
                send_reply(&mut stream, &Ok(self.load.probe.sample().await.free_disk_bytes)).await
            }
            StreamRequest::Ping => {
                send_reply(&mut stream, &Ok(())).await?;
                echo(&mut stream).await
            }
            StreamRequest::Sizes(workloads) => {
                let sizes = try_join_all(
                    workloads.iter().map(async |workload| self.workloads.movable(workload)?.size().await),
                );
                send_reply(&mut stream, &sizes.await).await
            }
            StreamRequest::Transferred { migration } => {
                let transferred = self.transfers.get(&migration).map(|transfer| transfer.bytes());
                send_reply(&mut stream, &Ok(transferred)).await
            }
            StreamRequest::Files(request) => self.workloads.files.serve(request, stream).await,
            StreamRequest::Run(request) => self.workloads.runs.serve(request, stream).await,
            StreamRequest::Functions => self.functions.serve(stream).await,
            StreamRequest::RunApi(lookup) => self.run_api.serve(stream, |api| api.accept(&lookup)).await,
            StreamRequest::StartApi(client) => {
                self.run_api.serve(stream, |api| api.accept_start(&client)).await
            }
            StreamRequest::KnowsSuccessions => send_reply(&mut stream, &Ok(())).await,
            StreamRequest::Inherit { part, heir } => self.serve_heir(&part, heir, stream).await,
            StreamRequest::Warm(request) => self.warmer.serve(request, stream).await,
            StreamRequest::Data => serve_data(&self.data, peer, stream).await,
            StreamRequest::Rollouts(request) => self.rollouts.serve(request, stream).await,
        }
    }

    /// Serves a link of `producer` until the `epoch` of its consumer ends.
    async fn serve_link(
        &self,
        producer: &PartId,
        consumer: &PartId,
        epoch: u64,
        mut stream: PeerStream,
    ) -> Result<()> {
        let is_replaced =
            |view: &ClusterView| view.parts.get(consumer).filter(|part| part.value.epoch > epoch).map(drop);
        let control = match is_replaced(&self.cluster.view()) {
            Some(()) => Err(fenced(consumer, epoch)),
            None => {
                self.parts.wait_for(producer, PART_TIMEOUT, |snapshot| snapshot.control.clone().map(Ok)).await
            }
        };
        send_reply(&mut stream, &control.as_ref().map(drop).map_err(Error::clone)).await?;
        let control = control?;
        // A task of its own, so that the view is not checked for each item.
        let serving =
            tokio_util::task::AbortOnDropHandle::new(task::spawn(async move { control.serve(stream).await }));
        tokio::select! {
            served = serving => served.unwrap_or_else(|error| Err(Error::internal(error.to_string()))),
            () = self.cluster.wait_for_view(is_replaced) => Err(fenced(consumer, epoch)),
        }
    }

    /// Sends records of `part` to a part of the deployment `heir`.
    async fn serve_heir(&self, part: &PartId, heir: RunId, mut stream: PeerStream) -> Result<()> {
        let sealed_epoch = |view: &ClusterView| {
            let assignment = &view.parts.get(part)?.value;
            (assignment.sealed_for == Some(heir)).then_some(assignment.epoch)
        };
        // The copy of a host that has lost the part may differ from the sealed one.
        let copy = match timeout(PART_TIMEOUT, self.cluster.wait_for_view(sealed_epoch)).await {
            Ok(epoch) => {
                let led_copy =
                    |snapshot: &PartSnapshot| snapshot.copy.clone().filter(|_| snapshot.epoch >= Some(epoch));
                self.parts.wait_for(part, PART_TIMEOUT, led_copy).await
            }
            Err(_) => Err(not_here(part)),
        };

        send_reply(&mut stream, &copy.as_ref().map(drop).map_err(Error::clone)).await?;
        let copy = copy?;
        let is_withdrawn = |view: &ClusterView| (view.heir_of(part) != Some(heir)).then_some(());
        tokio::select! {
            served = copy.serve_heir(stream) => served,
            () = self.cluster.wait_for_view(is_withdrawn) => Ok(()),
        }
    }

    /// Stores the records of `owner` until its `epoch` ends.
    async fn serve_standby(
        &self,
        owner: &Text,
        part: &PartId,
        epoch: u64,
        mut stream: PeerStream,
    ) -> Result<()> {
        let is_wanted = |view: &ClusterView| {
            let assignment = &view.parts.get(part)?.value;
            let is_current = assignment.epoch == epoch && assignment.owner == *owner;
            (assignment.epoch > epoch || is_current && assignment.standbys.contains_key(&self.cluster.host))
                .then_some(is_current)
        };
        let copy = match timeout(PART_TIMEOUT, self.cluster.wait_for_view(is_wanted)).await {
            Ok(true) => self.parts.wait_for(part, PART_TIMEOUT, |snapshot| snapshot.copy.clone()).await,
            Ok(false) => Err(fenced(part, epoch)),
            Err(_) => Err(not_here(part)),
        };
        send_reply(&mut stream, &copy.as_ref().map(drop).map_err(Error::clone)).await?;
        let copy = copy?;
        let follower = copy.clone();
        let following = task::spawn(async move { follower.follow(epoch, stream).await });
        let error = tokio::select! {
            error = tokio_util::task::AbortOnDropHandle::new(following) => error.unwrap_or_else(|error| Error::internal(error.to_string())),
            () = self.cluster.wait_for_view(|view| (is_wanted(view) != Some(true)).then_some(())) => return Ok(()),
        };
        if copy.is_broken() {
            self.parts.get(part).inspect(|handle| handle.wake());
        }
        // The owner may have died. Loading the state while its lease expires makes the takeover independent of its size.
        let is_heir = |view: &ClusterView| {
            is_wanted(view) == Some(true)
                && view.parts[part].value.in_sync().any(|host| *host == self.cluster.host)
        };
        if error.code() == "link.broken" {
            tokio::time::sleep(Duration::from_millis(100)).await;
            if is_heir(&self.cluster.view()) {
                copy.load_state().await?;
            }
        }
        Err(error)
    }
}

fn fenced(part: &PartId, epoch: u64) -> Error {
    Error::new(ErrorKind::Unavailable, "flow.fenced", format!("epoch {epoch} of `{part}` has ended"))
}
