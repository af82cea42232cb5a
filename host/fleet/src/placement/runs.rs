//! Moves runs whose journal is in the cluster. No bytes are sent: the target checks the run, and then resumes it.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{Result, RunId, SyncBox, Text};
use kailash_host_runs::runs::RunHandOver;
use serde::{Deserialize, Serialize};

use super::{
    movable::{Movable, MoveContext},
    peers::{PeerStream, send_reply},
    protocol::StreamRequest,
};

/// How long the target may take to load the journal of a run, and to resume it.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// A request to the host that gets a run. Variant names are on the wire.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum RunMoveRequest {
    /// Checks that the host could resume the run.
    Check(RunId),
    /// Takes over the run, which its owner has suspended for this host.
    Resume(RunId),
}

/// Sends and receives the runs of a host.
#[derive(Clone)]
pub(super) struct RunMover {
    runs: Arc<SyncBox<RunHandOver>>,
}

impl RunMover {
    pub(super) fn new(runs: RunHandOver) -> Self {
        Self { runs: Arc::new(SyncBox::new(runs)) }
    }

    pub(super) fn movable(&self, run: RunId) -> Box<dyn Movable> {
        Box::new(MovableRun { runs: Arc::clone(&self.runs), run })
    }

    /// Serves one request of the owner of a run, and replies to it.
    pub(super) async fn serve(&self, request: RunMoveRequest, mut stream: PeerStream) -> Result<()> {
        let reply = match request {
            RunMoveRequest::Check(run) => self.runs.check_resumable(run).await,
            RunMoveRequest::Resume(run) => self.runs.accept_hand_over(run).await,
        };
        send_reply(&mut stream, &reply).await
    }
}

/// A run on its owner.
struct MovableRun {
    runs: Arc<SyncBox<RunHandOver>>,
    run: RunId,
}

#[async_trait]
impl Movable for MovableRun {
    async fn size(&self) -> Result<Option<u64>> {
        Ok(self.runs.can_hand_over(self.run).await?.then_some(0))
    }

    async fn copy(&self, cx: &MoveContext) -> Result<()> {
        self.runs.flush_journal(self.run).await;
        call(cx, RunMoveRequest::Check(self.run)).await
    }

    async fn synchronize(&self, _cx: &MoveContext) -> Result<Option<Text>> {
        Ok(None)
    }

    async fn cut_over(&self, cx: &MoveContext) -> Result<Option<Duration>> {
        self.runs.hand_over(self.run, &cx.to.host, call(cx, RunMoveRequest::Resume(self.run))).await
    }

    async fn validate(&self, cx: &MoveContext) -> Result<()> {
        self.runs.check_handed_over(self.run, &cx.to.host).await
    }

    async fn abort(&self, _cx: &MoveContext) -> Result<()> {
        self.runs.cancel_hand_over(self.run).await
    }
}

async fn call(cx: &MoveContext, request: RunMoveRequest) -> Result<()> {
    cx.peers.call(&cx.to.host, &StreamRequest::Run(request), REPLY_TIMEOUT).await
}
