//! The `Coordinator` handle and the state that its clones share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicU64, Ordering},
    },
};

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Result, SyncBox, Text, TraceParent, exec::Clock, locks::MutexExt, log::Disk,
};
use openraft::{Config, RaftMetrics, async_runtime::watch::WatchReceiver};
use tokio::sync::watch;

use super::{
    RunDriver, Settings,
    bootstrap::Invitations,
    identity::{IdentityFile, MemberIdentity},
    leadership::Candidacies,
    lease_renewal::HeldLeases,
    net::{
        AuthenticatedPeer, ClusterId, ClusterKey, Dial, LocalIdentity, Network, PeerHandler, PeerRequest,
        PeerResponse, Peers,
    },
    raft::{LogId, Member, MemberId, Raft, Types, Vote, random_words},
    replay::LogReplay,
    restore::{RestoreProgress, RestoreState},
    service::CoordinatorService,
    state::Request,
    status::LastContact,
    store::{LogStore, MachineStore, TimedDisk, sync_files},
    time::{ClusterClock, TimeReport, Times},
};
use crate::lifecycle::State;

/// A handle to the local member of a cluster. Clones refer to the same member.
#[derive(Clone)]
pub struct Coordinator(
    pub(super) Arc<SyncBox<CoordinatorShared>>,
    /// The parent span of the requests that this handle sends to peers.
    pub(super) Option<TraceParent>,
);

pub(super) struct CoordinatorShared {
    pub(super) settings: Settings,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) time: ClusterClock,
    pub(super) peers: Peers,
    pub(super) raft: Raft,
    pub(super) log: LogStore,
    pub(super) machine: MachineStore,
    identity: Mutex<IdentityFile>,
    is_new: bool,
    pub(super) held_leases: HeldLeases,
    pub(super) candidacies: Candidacies,
    /// The lifecycle state that this process has last written, if the cluster has confirmed that write.
    pub(super) published_lifecycle: Mutex<Option<State>>,
    pub(super) last_contact: LastContact,
    /// The term whose leader reports that it has no majority, or 0.
    pub(super) term_without_quorum: AtomicU64,
    pub(super) invitations: Invitations,
    pub(super) restore: RestoreProgress,
    pub(super) replay: LogReplay,
    /// Shared by the admissions in progress, and exclusive while the leader adds a requirement for them.
    pub(super) admissions: tokio::sync::RwLock<()>,
    /// Held by the change of the membership that is in progress.
    pub(super) membership_change: tokio::sync::Mutex<()>,
    /// Whether each other host is reachable. Empty unless this member is the leader.
    pub(super) reachability: watch::Sender<BTreeMap<Text, bool>>,
    /// Handles run requests from other hosts, once a driver is registered.
    pub(super) run_driver: Mutex<Option<Arc<dyn RunDriver>>>,
    requests: RequestSequence,
}

/// Assigns sequence numbers to the requests of this process.
struct RequestSequence {
    client: u64,
    next: AtomicU64,
    /// The requests that still wait for a response.
    in_flight: Mutex<BTreeSet<u64>>,
}

impl Coordinator {
    /// Loads the member from `disk`, or creates a new one there. A member that already belongs to a cluster
    /// participates immediately. Its background work starts only when the returned service runs.
    ///
    /// # Errors
    /// Invalid settings; codes `log.damaged`, `sealed.damaged` and `table.damaged` if durable data is missing or
    /// damaged; storage failures.
    pub async fn open(
        disk: Arc<dyn Disk>,
        settings: Settings,
        dial: Dial,
        clock: Arc<dyn Clock>,
    ) -> Result<(Self, CoordinatorService)> {
        settings.validate()?;
        let restore = RestoreProgress::open(Arc::clone(&disk))?;
        let config = Arc::new(Config { enable_elect: restore.is_current(), ..settings.raft_config()? });
        sync_files(&*disk)?;
        let identity = IdentityFile::open(Arc::clone(&disk))?;
        let MemberIdentity { member, cluster, .. } = identity.get();
        let disk: Arc<dyn Disk> = Arc::new(TimedDisk { disk, observer: settings.observing.clone() });
        let log = LogStore::open(Arc::clone(&disk), settings.compaction.segment).await?;
        let machine = MachineStore::open(disk)?;
        let replay = LogReplay::new(log.newest_known());
        let key = ClusterKey::of(&settings.token).with_second(settings.second_token.as_deref());
        let local = LocalIdentity { cluster, member, host: settings.host.clone(), key };
        let peers = Peers::with_election_pause(local, dial, log.election_pause());
        peers.set_address(member, &settings.address);
        let raft = Raft::new(member, config, Network(peers.clone()), log.clone(), machine.clone()).await;
        let raft = raft.map_err(|error| stopped_error(&error))?;
        let [client, _] = random_words()?;
        let requests =
            RequestSequence { client: client.max(1), next: AtomicU64::new(1), in_flight: Mutex::default() };
        let identity = Mutex::new(identity);
        let steady = clock.now().unix_micros().saturating_add(settings.steady_skew_micros);
        let time = ClusterClock::new(clock.monotonic(), steady);
        let shared = CoordinatorShared {
            settings,
            clock,
            time,
            peers,
            raft,
            log,
            machine,
            identity,
            is_new: cluster.is_none(),
            held_leases: HeldLeases::default(),
            candidacies: Candidacies::default(),
            published_lifecycle: Mutex::default(),
            last_contact: LastContact::default(),
            term_without_quorum: AtomicU64::new(0),
            invitations: Invitations::default(),
            restore,
            replay,
            admissions: tokio::sync::RwLock::default(),
            membership_change: tokio::sync::Mutex::default(),
            reachability: watch::Sender::default(),
            run_driver: Mutex::default(),
            requests,
        };
        let coordinator = Self(Arc::new(SyncBox::new(shared)), None);
        if coordinator.is_only_voter() && !coordinator.waits_for_invitations() {
            // The only voter does not need to wait for an election timeout.
            let elected = coordinator.0.raft.trigger().elect(false).await;
            elected.map_err(|error| stopped_error(&error))?;
        }
        Ok((coordinator.clone(), CoordinatorService::new(coordinator)))
    }

    /// Returns whether this member had no cluster when it started.
    pub(crate) fn is_new(&self) -> bool {
        self.0.is_new
    }

    /// Returns the id of this member.
    #[must_use]
    pub fn member(&self) -> MemberId {
        self.0.peers.local().member
    }

    /// Returns the name of this member's host.
    #[must_use]
    pub fn host(&self) -> Text {
        self.0.settings.host.clone()
    }

    /// Returns the host name and address that this member advertises.
    #[must_use]
    pub(super) fn local_member(&self) -> Member {
        Member { host: self.0.settings.host.clone(), address: self.0.settings.address.clone() }
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.metrics().membership_config.voter_ids().eq([self.member()])
    }

    pub(super) fn identity(&self) -> MutexGuard<'_, IdentityFile> {
        self.0.identity.locked()
    }

    /// Returns this member's current Raft metrics.
    #[must_use]
    pub fn metrics(&self) -> RaftMetrics<Types> {
        WatchReceiver::borrow_watched(&self.0.raft.metrics()).clone()
    }

    /// Returns the current leader, if this member knows one.
    #[must_use]
    pub fn leader(&self) -> Option<(MemberId, Member)> {
        let server = self.0.raft.server_metrics();
        let server = WatchReceiver::borrow_watched(&server);
        let leader = server.current_leader?;
        let member = server.membership_config.membership().get_node(&leader)?;
        Some((leader, member.clone()))
    }

    /// Subscribes to the reachability of each other host, as the leader's failure detector reports it. The map is empty
    /// unless this member is the leader. After an election, a host is absent until it responds or is declared
    /// unreachable.
    #[must_use]
    pub fn peer_reachability(&self) -> watch::Receiver<BTreeMap<Text, bool>> {
        self.0.reachability.subscribe()
    }

    /// Returns the index of the next log entry to apply, and a hash of the replicated state. Members at the same index
    /// have the same hash.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn digest(&self) -> Result<(u64, blake3::Hash)> {
        self.0.machine.digest()
    }

    /// Shuts this member down. Its data stays on disk.
    ///
    /// # Errors
    /// The Raft task has panicked.
    pub async fn stop(&self) -> Result<()> {
        self.0.log.close();
        self.0.machine.close();
        let stopped = self.0.raft.shutdown().await;
        self.0.peers.close();

        // A purge in progress keeps the folder locked, so the member could not start again.
        self.0.log.wait_for_purges().await;
        stopped.map_err(|error| Error::internal(format!("cannot shut down the Raft group: {error}")))
    }

    /// Allocates a request number, which stays in flight until the guard is dropped.
    pub(super) fn next_request(&self) -> RequestGuard<'_> {
        let requests = &self.0.requests;
        let mut in_flight = requests.in_flight.locked();
        let number = requests.next.fetch_add(1, Ordering::Relaxed);
        in_flight.insert(number);
        let settled = in_flight.first().copied().unwrap_or(number);
        RequestGuard { requests, request: Request { client: requests.client, number, settled } }
    }
}

/// Marks a request as in flight until it is dropped.
pub(super) struct RequestGuard<'r> {
    requests: &'r RequestSequence,
    pub(super) request: Request,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        self.requests.in_flight.locked().remove(&self.request.number);
    }
}

#[async_trait]
impl PeerHandler for Coordinator {
    fn local(&self) -> LocalIdentity {
        let local = self.0.peers.local();
        // Peers send an invitation, with their address, to a host that shows no cluster.
        LocalIdentity { cluster: local.cluster.filter(|_| !self.waits_for_invitations()), ..local }
    }

    fn raft(&self) -> Option<(Raft, MachineStore)> {
        Some((self.0.raft.clone(), self.0.machine.clone()))
    }

    fn restore_state(&self) -> RestoreState {
        self.0.restore.state()
    }

    fn check_leader(&self, vote: &Vote) -> Result<()> {
        self.0.restore.state().check_leader(vote)?;
        self.check_not_outgrown(LogId::new(vote.leader_id, 0))
    }

    fn attributes(&self) -> BTreeSet<Text> {
        self.local_attributes()
    }

    fn heard(&self, from: &AuthenticatedPeer) {
        self.0.last_contact.record(from.member);
    }

    fn invited(&self, cluster: ClusterId, address: Text) {
        self.record_invitation(cluster, address);
    }

    fn exchange_time(&self, from: &AuthenticatedPeer, report: TimeReport) -> Option<Times> {
        self.handle_time_report(from.member, report)
    }

    async fn ask(
        &self,
        from: &AuthenticatedPeer,
        request: PeerRequest,
        parent: Option<TraceParent>,
    ) -> Result<PeerResponse> {
        match parent {
            Some(parent) => self.handle_traced_request(parent, from, request).await,
            None => self.handle_request(request).await,
        }
    }
}

/// Returns the error for a member whose Raft group has stopped.
pub(super) fn stopped_error(error: &dyn std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        "coordinate.stopped",
        format!("this cluster member has stopped: {error}"),
    )
    .with_hint("see the host's log for the cause, fix it, and restart the host")
}
