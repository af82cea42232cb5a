//! The cluster membership of a host. Without a `[cluster]` section, the host forms a single-member cluster.
//!
//! The state is stored in `cluster/` in the data folder. A configured cluster starts with the host; otherwise it starts
//! when the first node needs it.

mod joining;
mod keys;
mod listener;
mod metrics;
mod observer;
mod service;
mod streams;

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    exec::SystemClock,
    log::{Disk, Folder},
};
use kailash_edge::{
    coordination::{
        Coordination, Coordinator, Settings, SharedObserver,
        net::{Dial, plain_dial},
    },
    lifecycle::{Lifecycle, Signal, State},
};
use kailash_host_base::{
    clock::HostClock,
    config::{ClusterSection, Config},
    folder_lock::when_unlocked,
    identity::Identity,
    recovery::mark_if_copied,
    tls::{PeerTls, Tls},
    trace::Spans,
};
use tokio::sync::{broadcast, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use self::{
    keys::ClusterKeys,
    observer::ClusterEvent,
    service::ClusterService,
    streams::{ClusterStreams, IncomingStream, StreamReceiver, StreamSender},
};
use self::{
    listener::{bind, listen},
    observer::ClusterObserver,
};

/// The delay before the next attempt to join the cluster.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The cluster of a host.
pub struct Cluster {
    coordination: Coordination,
    stop: CancellationToken,
    tasks: TaskTracker,
    is_configured: bool,
    observer: Arc<ClusterObserver>,
    lifecycle: watch::Sender<Lifecycle>,
    /// The dialer and the queue of streams, if the host listens for peers.
    streams: Option<(Dial, StreamSender, StreamReceiver)>,
}

impl Cluster {
    /// Prepares the cluster of `config` for the host `identity`, without starting it.
    #[doc(hidden)]
    pub fn prepare(config: &Config, identity: &Identity) -> Self {
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let observer = Arc::new(ClusterObserver::new(Spans::default()));
        let observing = SharedObserver(observer.clone());
        let lifecycle = watch::Sender::default();
        let is_configured = config.cluster != ClusterSection::default();
        let (sender, receiver) = streams::queue();
        let dial =
            identity.tls.as_ref().and_then(Tls::peers).as_ref().map_or_else(plain_dial, PeerTls::stream_dial);
        let streams = config.cluster.listen.map(|_| (dial, sender.clone(), receiver));
        let starter = ClusterStarter {
            streams: sender,
            config: config.clone(),
            identity: identity.clone(),
            stop: stop.clone(),
            tasks: tasks.clone(),
            observing,
            // A host without a configured cluster has no peers to notify.
            lifecycle: is_configured.then(|| lifecycle.subscribe()),
        };
        let starter = Arc::new(starter);
        let coordination = Coordination::lazy(move || Arc::clone(&starter).start());
        Self { coordination, stop, tasks, is_configured, observer, lifecycle, streams }
    }

    /// Wraps the coordination service of an embedding program, which starts and stops it.
    ///
    /// # Errors
    /// Kind `Conflict`, code `cluster.twice`, if `config` also configures a cluster.
    #[doc(hidden)]
    pub fn with_coordination(coordination: Coordination, config: &Config) -> Result<Self> {
        if config.cluster != ClusterSection::default() {
            let message =
                "a coordination service was passed in, and the config has a `[cluster]` section too";
            let error = Error::new(ErrorKind::Conflict, "cluster.twice", message);
            return Err(error
                .with_hint("give your own services to `Host::builder` instead, or remove the section")
                .with_retry(Retry::Never));
        }
        let stop = CancellationToken::new();
        let tasks = TaskTracker::new();
        let observer = Arc::new(ClusterObserver::new(Spans::default()));
        Ok(Self {
            coordination,
            stop,
            tasks,
            is_configured: false,
            observer,
            lifecycle: watch::Sender::default(),
            streams: None,
        })
    }

    /// Advances the lifecycle state of this host. Peers are notified as soon as possible.
    #[doc(hidden)]
    pub fn signal(&self, signal: Signal) {
        advance(&self.lifecycle, signal);
    }

    /// Returns the lifecycle state of this host.
    #[must_use]
    pub fn lifecycle(&self) -> State {
        self.lifecycle.borrow().state()
    }

    /// Returns whether this host reaches a majority, if it has a configured cluster.
    #[doc(hidden)]
    pub fn has_quorum(&self) -> Option<bool> {
        Some(self.coordination.if_started().filter(|_| self.is_configured)?.status().quorum)
    }

    /// Subscribes to future cluster events.
    #[must_use]
    pub fn events(&self) -> broadcast::Receiver<Arc<ClusterEvent>> {
        self.observer.subscribe()
    }

    /// Returns the spans in which requests of peers are traced. The runs of the host must share them.
    #[doc(hidden)]
    pub fn spans(&self) -> &Spans {
        &self.observer.spans
    }

    /// Returns the handle for nodes and services.
    #[must_use]
    pub fn coordination(&self) -> &Coordination {
        &self.coordination
    }

    /// Returns the means to open and accept streams, if the host has started to listen for peers.
    #[doc(hidden)]
    pub fn streams(&self) -> Option<ClusterStreams> {
        let (dial, local, incoming) = self.streams.clone()?;
        Some(ClusterStreams { coordinator: self.coordination.if_started()?.clone(), dial, local, incoming })
    }

    /// Starts the cluster if the config has one.
    ///
    /// # Errors
    /// An unusable or damaged folder, or an address that is in use.
    #[doc(hidden)]
    pub async fn start_if_configured(&self) -> Result<()> {
        if self.is_configured {
            self.coordination.coordinator().await?;
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

fn advance(lifecycle: &watch::Sender<Lifecycle>, signal: Signal) {
    // Duplicate and late signals are ignored.
    lifecycle.send_if_modified(|lifecycle| lifecycle.signal(signal).is_ok());
}

struct ClusterStarter {
    streams: StreamSender,
    config: Config,
    identity: Identity,
    stop: CancellationToken,
    tasks: TaskTracker,
    observing: SharedObserver,
    lifecycle: Option<watch::Receiver<Lifecycle>>,
}

impl ClusterStarter {
    async fn start(self: Arc<Self>) -> Result<Coordinator> {
        let Config { cluster, host, .. } = &self.config;
        let identity = &self.identity;
        let listener = match cluster.listen {
            Some(address) => Some(bind(address).await?),
            None => None,
        };
        let bound_address = listener.as_ref().map(|(_, address)| address.to_string());
        let address = Text::from(cluster.advertise.clone().or(bound_address).unwrap_or_default());

        let second_token = match &self.config.identity.second_cluster_token {
            Some(secret) => Some(secret.read_blocking("config.secret")?),
            None => None,
        };
        let settings = Settings {
            address: address.clone(),
            zones: self.config.identity.zones.clone(),
            token: identity.cluster_token.clone().unwrap_or_default(),
            second_token,
            observing: self.observing.clone(),
            lifecycle: self.lifecycle.clone(),
            steady_skew_micros: HostClock::open(&self.config).skew_micros(),
            ..Settings::alone(identity.id.clone())
        }
        .with_heartbeat(Duration::from_millis(cluster.heartbeat_ms));
        let folder = when_unlocked(|| Folder::open(host.data.join("cluster"))).await?;
        mark_if_copied(folder.path())?;
        let disk: Arc<dyn Disk> = Arc::new(folder);
        let tls = identity.tls.as_ref().and_then(Tls::peers);
        let dial = tls.as_ref().map_or_else(plain_dial, PeerTls::dial);
        let opened = Coordinator::open(disk, settings, dial, Arc::new(SystemClock::default())).await;
        let (coordinator, service) = opened?;
        // Keep serving peers until this member has transferred its leadership.
        let stop_listening = CancellationToken::new();
        let stop = self.stop.clone();
        let service_stopped = stop_listening.clone();
        self.tasks.spawn(
            async move {
                service.run(stop).await;
                service_stopped.cancel();
            }
            .boxed(),
        );
        if let Some((listener, address)) = listener {
            tracing::info!(
                target: "kailash::host::cluster",
                %address,
                member = coordinator.member(),
                "listening for the cluster's peers"
            );
            let listening = listen(
                listener,
                tls,
                coordinator.clone(),
                self.streams.clone(),
                self.tasks.clone(),
                stop_listening.clone(),
            );
            self.tasks.spawn(stop_listening.run_until_cancelled_owned(listening).boxed());
        }
        let joining = joining::begin(&coordinator, cluster, &address).await?;
        self.tasks.spawn(self.stop.clone().run_until_cancelled_owned(joining).boxed());
        Ok(coordinator)
    }
}
