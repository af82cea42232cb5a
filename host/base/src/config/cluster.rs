//! The `[cluster]` config section: peer addresses, voting, heartbeats and TLS between members.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use super::{IdentitySection, founders};

/// Cluster settings. Without any of them, a host forms a single-member cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterSection {
    /// Address on which the host listens for cluster peers. A non-loopback address requires `identity.cluster_token`.
    pub listen: Option<SocketAddr>,
    /// Address at which peers reach this host, as `host:port`, if it differs from `cluster.listen`.
    pub advertise: Option<String>,
    /// Addresses of the hosts that found the cluster, as `name:port`, in the same order on all members. A new cluster
    /// starts once all of them run; other hosts join it. By default, `advertise` and `identity.id` follow from the
    /// host name.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub founders: Vec<String>,
    /// Addresses of existing members through which the host joins a cluster, as `host:port`. One reachable member is
    /// enough.
    pub join: Vec<String>,
    /// Whether the host votes and counts towards the majority. Otherwise it is a learner, which only replicates the
    /// log.
    pub voter: bool,
    /// Interval between the leader's heartbeats in milliseconds, from 50 to 400. Set it to about the slowest round trip
    /// between members, and to the same value on all members. A leader that is silent for three to five intervals is
    /// replaced.
    pub heartbeat_ms: u64,
    /// Time in milliseconds that a host with `listen`, without `join` and with an empty folder waits before it creates
    /// a cluster. If members of an existing cluster contact it in that time, it joins them. The default is 20
    /// heartbeats, and at least 2 s.
    pub bootstrap_wait_ms: Option<u64>,
    /// Longest time in seconds that a stopping host keeps working while its cluster needs it: for a majority, or for
    /// the only current copy of a placed node.
    pub stop_wait_s: u64,
    /// TLS between the cluster members. Enable it on all members or on none.
    pub tls: ClusterTlsSection,
}

/// TLS between the members of a cluster. The host uses the certificate and key in `identity.tls`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterTlsSection {
    /// PEM file of the certificate authority that signs the certificates of all members; it may hold several during a
    /// rotation. If set, all peer connections use TLS. The host reloads the file when it changes.
    #[serde(default, with = "kailash_core::path_text::optional")]
    pub authority: Option<PathBuf>,
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            listen: None,
            advertise: None,
            founders: Vec::new(),
            join: Vec::new(),
            voter: true,
            heartbeat_ms: 100,
            bootstrap_wait_ms: None,
            stop_wait_s: 0,
            tls: ClusterTlsSection::default(),
        }
    }
}

impl ClusterSection {
    /// Returns how long a host waits for an existing cluster before it creates one. The default covers an election and
    /// a lost SYN.
    #[doc(hidden)]
    pub fn bootstrap_wait(&self) -> Duration {
        Duration::from_millis(self.bootstrap_wait_ms.unwrap_or(20 * self.heartbeat_ms.max(100)))
    }

    /// Checks that peers must authenticate and that they can reach this host.
    pub(super) fn validate(&self, identity: &IdentitySection) -> Result<()> {
        let is_public = self.listen.is_some_and(|address| !address.ip().is_loopback());
        if is_public && identity.cluster_token.is_none() {
            let error = Error::new(
                ErrorKind::Denied,
                "cluster.open",
                "`cluster.listen` is not a loopback address, and no cluster token is set",
            );
            return Err(error
                .at("cluster.listen")
                .with_hint("set `identity.cluster_token`, or listen on 127.0.0.1"));
        }
        let lists = [("cluster.join", &self.join), ("cluster.founders", &self.founders)];
        if let Some((key, _)) = lists.iter().find(|(_, list)| !list.is_empty() && self.listen.is_none()) {
            let error = Error::invalid(
                "cluster.listen",
                "a host that joins a cluster must be reachable by its members",
            );
            return Err(error.at(*key).with_hint("set `cluster.listen` too"));
        }
        founders::validate(&self.founders)?;
        // Slower heartbeats would not fit the timeouts after which a host is declared dead.
        if !(50..=400).contains(&self.heartbeat_ms) {
            let error = Error::invalid("config.bounds", "the heartbeat interval must be from 50 to 400 ms");
            return Err(error.at("cluster.heartbeat_ms"));
        }
        let is_wildcard = self.listen.is_some_and(|address| address.ip().is_unspecified());
        if is_wildcard && self.advertise.is_none() {
            let error =
                Error::invalid("cluster.advertise", "a wildcard address cannot be advertised to peers");
            return Err(error
                .at("cluster.listen")
                .with_hint("set `cluster.advertise` to the address at which peers reach this host"));
        }
        if self.tls.authority.is_some() && identity.tls.certificates.is_none() {
            let error = Error::invalid("config.tls", "this host has no certificate to present to its peers");
            return Err(error
                .at("cluster.tls.authority")
                .with_hint("set `identity.tls.certificates` and `identity.tls.key` too"));
        }
        Ok(())
    }
}
