//! A test cluster whose hosts each have a disk and a listener, and can be stopped and restarted.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use kailash_core::{
    exec::{Clock, Monotonic, SystemClock, Timestamp},
    testing::{SimulatedDisk, reserve_address},
};
use tokio::{net::TcpListener, sync::watch, task::JoinHandle};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::partition::{PartitionFlag, PartitionableStream, dial};
use crate::{
    coordination::{Coordinator, Observer, Settings, SharedObserver, net::serve_connection},
    lifecycle::Lifecycle,
};

/// The disk and address of a host, which outlive its restarts.
pub(in crate::coordination) struct TestHost {
    pub(in crate::coordination) disk: SimulatedDisk,
    pub(super) zones: Vec<String>,
    pub(super) lifecycle: Option<watch::Receiver<Lifecycle>>,
    address: SocketAddr,
    observer: SharedObserver,
    pub(super) clock: Arc<SuspendableClock>,
    running: Option<RunningHost>,
}

/// The system's clock, on a machine that can be suspended.
#[derive(Default)]
pub(super) struct SuspendableClock {
    system: SystemClock,
    suspended_s: AtomicU64,
}

impl SuspendableClock {
    /// Advances only the wall clock, as a suspension of the machine does.
    pub(super) fn suspend_for(&self, seconds: u64) {
        self.suspended_s.fetch_add(seconds, Ordering::SeqCst);
    }
}

impl Clock for SuspendableClock {
    fn now(&self) -> Timestamp {
        self.system.now().after(Duration::from_secs(self.suspended_s.load(Ordering::SeqCst)))
    }

    fn monotonic(&self) -> Monotonic {
        self.system.monotonic()
    }
}

struct RunningHost {
    coordinator: Coordinator,
    outgoing_cut: PartitionFlag,
    incoming_cut: PartitionFlag,
    dial_count: Arc<AtomicU64>,
    stop: CancellationToken,
    tasks: TaskTracker,
    listening: JoinHandle<()>,
}

/// The hosts of a cluster. The first one founded it.
pub(in crate::coordination) struct TestCluster {
    pub(in crate::coordination) hosts: Vec<TestHost>,
}

pub(in crate::coordination) const TOKEN: &str = "a token of tests";

impl TestCluster {
    /// Starts a cluster of `count` voters.
    pub(in crate::coordination) async fn with_voters(count: usize) -> Self {
        Self::start(count, SharedObserver::default()).await
    }

    /// Starts a cluster of `count` voters that all report to `observer`.
    pub(in crate::coordination) async fn with_observer(count: usize, observer: Arc<dyn Observer>) -> Self {
        Self::start(count, SharedObserver(observer)).await
    }

    async fn start(count: usize, observer: SharedObserver) -> Self {
        let mut cluster = Self { hosts: Vec::new() };
        for number in 0..count {
            let mut host = TestHost { observer: observer.clone(), ..TestHost::new() };
            host.start(TOKEN).await;
            match cluster.hosts.first() {
                None => drop(host.coordinator().found().await.unwrap()),
                Some(first) => {
                    let seeds = [first.address()];
                    host.coordinator().join(&seeds, true).await.unwrap_or_else(|e| panic!("{number}: {e}"));
                }
            }
            cluster.hosts.push(host);
        }
        cluster
    }

    pub(in crate::coordination) fn coordinator(&self, index: usize) -> &Coordinator {
        self.hosts[index].coordinator()
    }

    /// Waits until all running hosts agree on a running leader, and returns its index.
    pub(in crate::coordination) async fn leader(&self) -> usize {
        let mut ticks = tokio::time::interval(Duration::from_millis(20));
        for _ in 0..500 {
            ticks.tick().await;
            let running: Vec<_> = self.hosts.iter().filter_map(|host| host.running.as_ref()).collect();
            let leaders: Vec<_> = running.iter().filter_map(|host| host.coordinator.leader()).collect();
            if let Some((leader, _)) = leaders.first()
                && leaders.len() == running.len()
                && leaders.iter().all(|(other, _)| other == leader)
                && let Some(index) = self.hosts.iter().position(|host| host.runs_member(*leader))
            {
                return index;
            }
        }
        panic!("no leader was elected");
    }
}

impl TestHost {
    pub(in crate::coordination) fn new() -> Self {
        let address = reserve_address();
        Self {
            disk: SimulatedDisk::default(),
            zones: Vec::new(),
            lifecycle: None,
            address,
            observer: SharedObserver::default(),
            clock: Arc::default(),
            running: None,
        }
    }

    pub(in crate::coordination) fn address(&self) -> kailash_core::Text {
        self.address.to_string().into()
    }

    pub(in crate::coordination) fn coordinator(&self) -> &Coordinator {
        &self.running.as_ref().expect("the host is running").coordinator
    }

    fn runs_member(&self, member: u64) -> bool {
        self.running.as_ref().is_some_and(|running| running.coordinator.member() == member)
    }

    /// Starts the host from its disk.
    pub(in crate::coordination) async fn start(&mut self, token: &str) {
        let settings = Settings {
            host: format!("host at {}", self.address).into(),
            address: self.address(),
            zones: self.zones.clone(),
            lifecycle: self.lifecycle.clone(),
            token: token.to_owned(),
            observing: self.observer.clone(),
            ..Settings::default()
        };
        let clock = Arc::clone(&self.clock);
        let outgoing_cut = PartitionFlag::default();
        let incoming_cut = PartitionFlag::default();
        let dial_count = Arc::default();
        let dial = dial(Arc::clone(&outgoing_cut), Arc::clone(&dial_count));
        let opened = Coordinator::open(Arc::new(self.disk.clone()), settings, dial, clock).await;
        let (coordinator, service) = opened.unwrap();
        let listener = TcpListener::bind(self.address).await.unwrap();
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        // Keep serving peers until the member has transferred its leadership.
        let stop_serving = CancellationToken::new();
        tasks.spawn({
            let stop = stop.clone();
            let stop_serving = stop_serving.clone();
            async move {
                service.run(stop).await;
                stop_serving.cancel();
            }
        });
        let handler = Arc::new(coordinator.clone());
        let listening = tokio::spawn({
            let tasks = tasks.clone();
            let partitioned = Arc::clone(&incoming_cut);
            async move {
                loop {
                    let (stream, _) = listener.accept().await.unwrap();
                    stream.set_nodelay(true).unwrap();
                    let stream = PartitionableStream { stream, partitioned: Arc::clone(&partitioned) };
                    let serving = serve_connection(stream, Arc::clone(&handler));
                    tasks.spawn(stop_serving.clone().run_until_cancelled_owned(serving));
                }
            }
        });
        self.running =
            Some(RunningHost { coordinator, outgoing_cut, incoming_cut, dial_count, stop, tasks, listening });
    }

    /// Returns the number of connection attempts.
    pub(in crate::coordination) fn dial_count(&self) -> u64 {
        self.running.as_ref().expect("the host is running").dial_count.load(Ordering::Relaxed)
    }

    /// Permanently partitions the host from all others.
    pub(in crate::coordination) fn partition(&self) {
        self.running.as_ref().expect("the host is running").outgoing_cut.store(true, Ordering::SeqCst);
        self.cut_incoming();
    }

    /// Permanently blocks the requests of the others. The host can still propose, but gets no further log entry.
    pub(super) fn cut_incoming(&self) {
        self.running.as_ref().expect("the host is running").incoming_cut.store(true, Ordering::SeqCst);
    }

    /// Stops the host as a power loss would, without a leadership transfer. Its disk is preserved.
    pub(in crate::coordination) async fn crash(&mut self) {
        let Some(running) = self.running.take() else { return };
        running.listening.abort();
        // The address is free only after the task has ended.
        drop(running.listening.await);
        running.coordinator.stop().await.unwrap();
        running.stop.cancel();
        running.tasks.close();
        running.tasks.wait().await;
    }

    /// Stops the host gracefully. Its disk is preserved.
    pub(in crate::coordination) async fn stop(&mut self) {
        let Some(running) = self.running.take() else { return };
        running.listening.abort();
        drop(running.listening.await);
        running.stop.cancel();
        running.tasks.close();
        running.tasks.wait().await;
    }
}
