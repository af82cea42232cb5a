//! Measures the load of the hosts and the round trips between them, on request.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use kailash_core::{Result, Text};
use kailash_edge::{directory::HostLoad, orchestration::ClusterView};
use kailash_runtime::standby::{read_chunk, write_chunk};
use tokio::time::{Instant, timeout};

use super::{agent::Agent, peers::PeerStream, protocol::StreamRequest};

/// The number of pings to a host. The fastest counts, because the others have waited for a busy CPU.
const PINGS: usize = 3;

/// How long the pings to one host may take, and a host's whole measurement.
const PING_TIMEOUT: Duration = Duration::from_secs(1);
const LOAD_TIMEOUT: Duration = Duration::from_millis(1500);

/// The age at which round trips are measured again.
const MAX_AGE: Duration = Duration::from_secs(5);

/// The last round trips from this host in milliseconds, and when they were measured.
#[derive(Default)]
pub(super) struct RoundTrips(tokio::sync::Mutex<Option<(Instant, BTreeMap<Text, f64>)>>);

impl Agent {
    /// Returns the load of each available host that answers.
    pub(super) async fn measure_hosts(&self, view: &ClusterView) -> BTreeMap<Text, HostLoad> {
        let hosts = view.hosts.keys().filter(|host| view.is_available(host));
        let measure = async |host: &Text| Some((host.clone(), self.measure_host(host).await.ok()?));
        join_all(hosts.map(measure)).await.into_iter().flatten().collect()
    }

    pub(super) async fn measure_host(&self, host: &str) -> Result<HostLoad> {
        self.peers.call(host, &StreamRequest::Load, LOAD_TIMEOUT).await
    }

    /// Returns the load of this host.
    pub(super) async fn own_load(&self) -> HostLoad {
        let (mut load, round_trips_ms) = tokio::join!(self.probe.sample(), self.round_trips());
        load.round_trips_ms = round_trips_ms;
        load
    }

    async fn round_trips(&self) -> BTreeMap<Text, f64> {
        let mut cached = self.round_trips.0.lock().await;
        if let Some((_, round_trips)) = cached.as_ref().filter(|(at, _)| at.elapsed() < MAX_AGE) {
            return round_trips.clone();
        }
        let view = self.view();
        let others = view.hosts.keys().filter(|host| **host != self.host && view.is_available(host));
        let measure = async |host: &Text| {
            let fastest = timeout(PING_TIMEOUT, self.ping(host)).await.ok()?.ok()?;
            Some((host.clone(), fastest.as_secs_f64() * 1e3))
        };
        let round_trips: BTreeMap<_, _> = join_all(others.map(measure)).await.into_iter().flatten().collect();
        *cached = Some((Instant::now(), round_trips.clone()));
        round_trips
    }

    async fn ping(&self, host: &str) -> Result<Duration> {
        let ((), mut stream) = self.peers.open(host, &StreamRequest::Ping, PING_TIMEOUT).await?;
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
