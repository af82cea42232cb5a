//! Hosts with a data service each, and the accesses that the tests repeat.

use std::{
    ops::Deref,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use kailash_cluster::{
    coordination::{Coordination, Coordinator, Settings},
    data::{AccessOptions, CollectionSpec, DataHost, DataService, WriteOutcome},
    desired::Revised,
    directory::HostProfile,
    orchestration::HostView,
    sync::{Change, Write},
};
use kailash_core::{Text, Value, exec::SystemClock, from_value, log::Disk, testing::SimulatedDisk, value};
use kailash_test_support::wait::Wait;
use tempfile::TempDir;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::data::network::Network;

/// The name of the collection in all tests.
pub(crate) const NAME: &str = "stock";

pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct TestHost {
    service: DataService,
    description: DataHost,
    pub(crate) network: Network,
    reconciler: Option<AbortOnDropHandle<()>>,
    folder: TempDir,
    member_disk: SimulatedDisk,
}

impl Deref for TestHost {
    type Target = DataService;

    fn deref(&self) -> &DataService {
        &self.service
    }
}

/// Starts the voters `a`, `b` and `c`. `a` and `b` are in the zone `eu`, and `c` is nearer to `a` than `b` is.
pub(crate) async fn three_hosts() -> [TestHost; 3] {
    let network = Network::default();
    let a = TestHost::member(&network, "a", "eu", 0.0).await;
    let b = TestHost::member(&network, "b", "eu", 90.0).await;
    let c = TestHost::member(&network, "c", "us", 5.0).await;
    for host in [&a, &b, &c] {
        host.wait_for_quorum(true).await;
    }
    [a, b, c]
}

pub(crate) async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    Wait::new(what).every_ms(10).until(condition).await;
}

pub(crate) fn spec(fields: &Value) -> CollectionSpec {
    let mut spec: CollectionSpec = from_value(fields).unwrap();
    // This is also the delay after a failed round.
    spec.sync_interval_ms = 50;
    spec
}

pub(crate) fn files(folder: &Path) -> Vec<PathBuf> {
    std::fs::read_dir(folder).into_iter().flatten().map(|entry| entry.unwrap().path()).collect()
}

async fn open_member(network: &Network, id: &str, disk: &SimulatedDisk) -> Coordinator {
    let address = format!("{id}:1").into();
    let token = "a token of tests".into();
    let settings = Settings { address, token, ..Settings::alone(id) };
    let clock = Arc::new(SystemClock::default());
    let (coordinator, service) =
        Coordinator::open(Arc::new(disk.clone()), settings, network.dial(id), clock).await.unwrap();

    tokio::spawn(service.run(CancellationToken::new()));
    network.state().coordinators.insert(id.into(), coordinator.clone());
    coordinator
}

impl TestHost {
    /// Starts a host without a cluster.
    pub(crate) async fn alone() -> Self {
        Self::start(DataHost::new(profile("a", "eu", 0.0), Coordination::temporary()), Network::default())
            .await
    }

    /// Starts `a` as the only member of a new cluster.
    pub(crate) async fn founder() -> Self {
        let host = Self::member(&Network::default(), "a", "eu", 0.0).await;
        host.wait_for_quorum(true).await;
        host
    }

    async fn member(network: &Network, id: &str, zone: &str, longitude: f64) -> Self {
        let disk = SimulatedDisk::default();
        network.state().raft_cuts.insert(id.into(), CancellationToken::new());
        let coordinator = open_member(network, id, &disk).await;
        if id == "a" {
            coordinator.found().await.unwrap();
        } else {
            // A host also repeats a join that has timed out.
            until("the member joins", async || coordinator.join(&["a:1".into()], true).await.is_ok()).await;
        }
        let mut description = DataHost::new(profile(id, zone, longitude), Coordination::of(coordinator));
        description.coordination.coordinator().await.unwrap();
        description.peers = Some(network.peers(id));
        let profile = Some(Revised::new(1, description.profile.clone()));
        network.state().view.hosts.insert(id.into(), HostView { profile, ..HostView::default() });
        Self { member_disk: disk, ..Self::start(description, network.clone()).await }
    }

    async fn start(mut description: DataHost, network: Network) -> Self {
        let folder = TempDir::new().unwrap();
        let service = DataService::temporary(description.coordination.clone());
        description.folder = Some(folder.path().into());
        network.state().services.insert(description.profile.id.clone(), service.clone());
        let member_disk = SimulatedDisk::default();
        let mut host = Self { service, description, network, reconciler: None, folder, member_disk };
        host.restart().await;
        host
    }

    /// Stops the data service. The Raft member continues.
    pub(crate) async fn stop(&mut self) {
        self.stop_reconciler().await;
        self.close().await;
    }

    /// Leaves the host with the definitions that it knows now, as if its reconciler were slow.
    pub(crate) async fn stop_reconciler(&mut self) {
        if let Some(task) = self.reconciler.take() {
            task.abort();
            assert!(task.await.unwrap_err().is_cancelled());
        }
    }

    pub(crate) async fn restart(&mut self) {
        self.stop().await;
        self.attach(self.description.clone()).await.unwrap();
        let service = self.service.clone();
        self.reconciler =
            Some(AbortOnDropHandle::new(tokio::spawn(async move { drop(service.run().await) })));
    }

    /// Restarts the data service and the Raft member, which has lost the unsynced mark of its committed entries.
    pub(crate) async fn restart_after_power_loss(&mut self) {
        self.stop().await;
        self.coordinator().stop().await.unwrap();
        self.member_disk.remove("committed").unwrap();

        let coordinator = open_member(&self.network, &self.description.profile.id, &self.member_disk).await;
        self.description.coordination = Coordination::of(coordinator);
        self.description.coordination.coordinator().await.unwrap();
        self.restart().await;
    }

    /// Restarts the data service with the folder of `other`, as if that host had moved into this cluster.
    pub(crate) async fn take_folder_of(&mut self, mut other: Self) {
        other.stop().await;
        self.description.folder = other.description.folder;
        self.stop().await;
        self.folder = other.folder;
        self.restart().await;
    }

    pub(crate) fn cut_data(&self) {
        self.network.state().data_cuts.insert(self.host());
    }

    pub(crate) fn cut_raft(&self) {
        self.network.state().raft_cuts[&self.host()].cancel();
    }

    /// Cuts all links, and waits until the host has noticed it.
    pub(crate) async fn isolate(&self) {
        self.cut_data();
        self.cut_raft();
        self.wait_for_quorum(false).await;
    }

    pub(crate) fn reconnect(&self) {
        let mut state = self.network.state();
        state.data_cuts.remove(&self.host());
        if state.raft_cuts[&self.host()].is_cancelled() {
            state.raft_cuts.insert(self.host(), CancellationToken::new());
        }
    }

    pub(crate) fn coordinator(&self) -> &Coordinator {
        self.description.coordination.if_started().unwrap()
    }

    pub(crate) async fn wait_for_quorum(&self, has_quorum: bool) {
        until("the majority changes", async || self.coordinator().status().quorum == has_quorum).await;
    }

    pub(crate) fn folder(&self) -> &Path {
        self.folder.path()
    }

    pub(crate) fn replica_folder(&self) -> PathBuf {
        self.folder().join("replicas").join(NAME)
    }

    /// Waits until this host knows that exactly the hosts named by `letters` have a replica.
    pub(crate) async fn wait_for_replicas(&self, letters: &str) {
        let is_placed = async || {
            self.collection(NAME).is_ok_and(|collection| {
                let replicas: String = collection.replicas.iter().map(Text::as_str).collect();
                collection.generation > 0 && collection.leaving.is_empty() && replicas == letters
            })
        };
        until(&format!("`{}` lists the replicas {letters}", self.host()), is_placed).await;
    }

    pub(crate) async fn change(&self, key: &str, change: Change) -> WriteOutcome {
        let outcome =
            self.write(NAME, vec![Write::new(key, change)], &AccessOptions::default()).await.unwrap();
        outcome.versions[0].as_ref().unwrap();
        outcome
    }

    pub(crate) async fn put(&self, key: &str, value: impl Into<Value>) -> WriteOutcome {
        self.change(key, Change::Put(value.into())).await
    }

    pub(crate) async fn get(&self, key: &str) -> Option<Value> {
        self.read(NAME, key, &AccessOptions::default()).await.unwrap().entry.map(|entry| entry.value)
    }

    pub(crate) async fn wait_for_value(&self, key: &str, value: impl Into<Value>) {
        let value = value.into();
        let options = AccessOptions::default();
        let has_value = async || {
            let outcome = self.read(NAME, key, &options).await;
            outcome.is_ok_and(|outcome| outcome.entry.is_some_and(|entry| entry.value == value))
        };
        until(&format!("`{key}` reaches `{}`", self.host()), has_value).await;
    }
}

fn profile(id: &str, zone: &str, longitude: f64) -> HostProfile {
    let mut profile = HostProfile::default();
    profile.id = id.into();
    profile.zones = [zone.into()].into();
    profile.location = Some(from_value(&value!({"latitude": 0.0, "longitude": longitude})).unwrap());
    profile
}
