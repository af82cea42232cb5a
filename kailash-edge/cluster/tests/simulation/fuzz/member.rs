//! The member under test.

use std::{io, sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_cluster::coordination::{
    Coordinator, Settings,
    net::{AuthenticatedPeer, Dial, LocalIdentity, PeerHandler, PeerRequest, PeerResponse, serve_connection},
    raft::Raft,
    state::{Command, Encoded, Expect},
    store::MachineStore,
};
use kailash_core::{Result, TraceParent, Value, testing::SimulatedDisk};
use tokio::{io::DuplexStream, time::sleep};
use tokio_util::sync::CancellationToken;

use super::peer::{CLUSTER, TOKEN};
use crate::{
    clock::HostClock,
    disk::{ProcessDisk, SkippedSyncs},
};

/// A real member on a simulated disk.
#[derive(Clone)]
pub(super) struct TestMember {
    pub(super) coordinator: Coordinator,
    pub(super) disk: SimulatedDisk,
    /// The disk as this process uses it.
    pub(super) process_disk: ProcessDisk,
}

impl TestMember {
    /// A member with an empty log, as after its first contact with a cluster. It reaches no peer.
    pub(super) async fn follower() -> Self {
        Self::open(SimulatedDisk::default(), no_dial()).await
    }

    /// The leader of a cluster of one. It reaches no peer.
    pub(super) async fn leader() -> Self {
        let member = Self::follower().await;
        member.coordinator.found().await.expect("the cluster starts");
        member.put().await.expect("a new leader accepts a value");
        member
    }

    pub(super) async fn open(disk: SimulatedDisk, dial: Dial) -> Self {
        Self::with_seed(disk, dial, 0).await
    }

    /// `seed` decides what a power loss leaves.
    pub(super) async fn with_seed(disk: SimulatedDisk, dial: Dial, seed: u64) -> Self {
        let settings = Settings { address: "member".into(), token: TOKEN.to_owned(), ..Settings::default() };
        let process_disk = ProcessDisk::new(disk.clone(), SkippedSyncs::Never, seed);
        let shared_disk = Arc::new(process_disk.clone());
        let opened =
            Coordinator::open(shared_disk, settings, dial, Arc::new(HostClock::new(Arc::default()))).await;
        let (coordinator, service) = opened.expect("the member starts from its disk");
        tokio::spawn(service.run(CancellationToken::new()));
        Self { coordinator, disk, process_disk }
    }

    /// Stops the member and starts it from its disk.
    pub(super) async fn restart(self) -> Self {
        self.coordinator.stop().await.expect("the member stops");
        Self::open(self.disk.after_power_loss(0), no_dial()).await
    }

    /// A new connection to the member.
    pub(super) fn connect(&self) -> DuplexStream {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve_connection(far, Arc::new(self.clone())));
        near
    }

    pub(super) async fn put(&self) -> Result<()> {
        let key = "probe".into();
        let value = Encoded::of(&Value::Int(1))?;
        let put = Command::Put { key, value, expect: Expect::Any, ttl: None, fence: None };
        self.coordinator.propose(put).await.map(drop)
    }

    /// Makes the member write a snapshot.
    pub(super) async fn snapshot(&self) {
        let (raft, _) = self.raft().expect("the group runs");
        raft.trigger().snapshot().await.expect("the group runs");
        sleep(Duration::from_millis(20)).await;
    }

    /// Why the member's Raft group has stopped, if it has.
    pub(super) fn failure(&self) -> Option<String> {
        self.coordinator.metrics().running_state.err().map(|error| error.to_string())
    }
}

/// Refuses every address.
pub(super) fn no_dial() -> Dial {
    Arc::new(|_| Box::pin(async { Err(io::ErrorKind::ConnectionRefused.into()) }))
}

#[async_trait]
impl PeerHandler for TestMember {
    fn local(&self) -> LocalIdentity {
        let local = self.coordinator.local();
        LocalIdentity { cluster: local.cluster.or(Some(CLUSTER)), ..local }
    }

    fn raft(&self) -> Option<(Raft, MachineStore)> {
        self.coordinator.raft()
    }

    fn heard(&self, from: &AuthenticatedPeer) {
        self.coordinator.heard(from);
    }

    async fn ask(
        &self,
        from: &AuthenticatedPeer,
        request: PeerRequest,
        parent: Option<TraceParent>,
    ) -> Result<PeerResponse> {
        self.coordinator.ask(from, request, parent).await
    }
}
