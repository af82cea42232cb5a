//! Measures the load of the hosts and the round trips between them, on request.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Result, Text};
use kailash_edge::{directory::HostLoad, orchestration::ClusterView};
use kailash_runtime::standby::{read_chunk, write_chunk};
use tokio::time::{Instant, timeout};

use super::{
    client::ClusterClient,
    peers::{PeerStream, PeerStreams},
    protocol::StreamRequest,
};
use crate::directory::LoadProbe;

/// The number of pings to a host. The fastest counts, because the others have waited for a busy CPU.
const PINGS: usize = 3;

/// How long the pings to one host may take, and a host's whole measurement.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
const LOAD_TIMEOUT: Duration = Duration::from_millis(1500);

/// The age at which round trips are measured again.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Returns the load of each available host that answers.
pub(super) async fn measure_hosts(peers: &PeerStreams, view: &ClusterView) -> BTreeMap<Text, HostLoad> {
    let hosts = view.hosts.keys().filter(|host| view.is_available(host));
    let measure = async |host: &Text| {
        let load: HostLoad = peers.call(host, &StreamRequest::Load, LOAD_TIMEOUT).await.ok()?;
        Some((host.clone(), load))
    };
    join_all(hosts.map(measure)).await.into_iter().flatten().collect()
}

/// Measures this host, and its round trips to the others.
pub(super) struct LoadMeter {
    cluster: Arc<ClusterClient>,
    pub(super) probe: LoadProbe,
    last: tokio::sync::Mutex<Option<RoundTrips>>,
}

struct RoundTrips {
    measured_at: Instant,
    milliseconds: BTreeMap<Text, f64>,
}

impl LoadMeter {
    pub(super) fn new(cluster: &Arc<ClusterClient>, probe: LoadProbe) -> Self {
        Self { cluster: Arc::clone(cluster), probe, last: tokio::sync::Mutex::default() }
    }

    /// Returns the load of this host.
    pub(super) async fn measure(&self) -> HostLoad {
        let (mut load, round_trips_ms) = tokio::join!(self.probe.sample(), self.round_trips());
        load.round_trips_ms = round_trips_ms;
        load
    }

    async fn round_trips(&self) -> BTreeMap<Text, f64> {
        let mut cached = self.last.lock().await;
        if let Some(last) = cached.as_ref().filter(|last| last.measured_at.elapsed() < MAX_AGE) {
            return last.milliseconds.clone();
        }
        let view = self.cluster.view();
        let others = view.hosts.keys().filter(|host| **host != self.cluster.host && view.is_available(host));
        let measure = async |host: &Text| {
            let fastest = timeout(PING_TIMEOUT, self.ping(host)).await.ok()?.ok()?;
            Some((host.clone(), fastest.as_secs_f64() * 1e3))
        };
        let round_trips: BTreeMap<_, _> = join_all(others.map(measure)).await.into_iter().flatten().collect();
        *cached = Some(RoundTrips { measured_at: Instant::now(), milliseconds: round_trips.clone() });
        round_trips
    }

    async fn ping(&self, host: &str) -> Result<Duration> {
        let ((), mut stream) = self.cluster.peers.open(host, &StreamRequest::Ping, PING_TIMEOUT).await?;
        let mut fastest = Duration::MAX;
        for _ in 0..PINGS {
            let sent = Instant::now();
            write_chunk(&mut stream, &(), Vec::new(), None).await?;
            read_chunk::<()>(&mut stream).await?;
            fastest = fastest.min(sent.elapsed());
        }
        Ok(fastest)
    }
}

/// Answers the pings of another host.
pub(super) async fn echo(stream: &mut PeerStream) -> Result<()> {
    let answer = async {
        for _ in 0..PINGS {
            read_chunk::<()>(stream).await?;
            write_chunk(stream, &(), Vec::new(), None).await?;
        }
        Ok(())
    };
    timeout(PING_TIMEOUT, answer).await.unwrap_or(Ok(()))
}
