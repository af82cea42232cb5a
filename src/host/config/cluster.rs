//! The section of the cluster: what other hosts a host acts with, and what it asks of them.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use kailash_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};

use super::IdentitySection;

/// What other hosts it acts with. Without any of it a host is a cluster by itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterSection {
    /// The address for peers. Any other than a loopback address needs `identity.cluster_token`.
    pub listen: Option<SocketAddr>,
    /// Where peers reach this host, as `host:port`, if that is not what it listens on.
    pub advertise: Option<String>,
    /// Where a member of the cluster can be reached, as `host:port`; of several one that answers is enough.
    pub join: Vec<String>,
    /// Whether the host counts in majorities; one that does not only learns.
    pub voter: bool,
    /// How often a leader lets the others hear from it, in milliseconds, from 50 to 400: about as long as the slowest round
    /// trip between members. One that is silent three to five times as long is followed by another. The same for all.
    pub heartbeat_ms: u64,
    /// How long a host with `listen`, without `join` and with an empty folder waits before it founds a cluster, in milliseconds.
    /// If members of an existing cluster reach it in that time, it joins them. By default 20 heartbeats, and 2 s at least.
    pub bootstrap_wait_ms: Option<u64>,
    /// TLS between the members: all have it, or none.
    pub tls: ClusterTlsSection,
}

/// TLS between the members of a cluster. The host's own certificate and key are those of `identity.tls`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClusterTlsSection {
    /// The authority that signs the certificates of all members, in PEM; several while one takes the place of another.
    /// With it peers are spoken to over TLS only. The file is read again when it changes.
    #[serde(default, with = "kailash_core::path_text::optional")]
    pub authority: Option<PathBuf>,
}

impl Default for ClusterSection {
    fn default() -> Self {
        Self {
            listen: None,
            advertise: None,
            join: Vec::new(),
            voter: true,
            heartbeat_ms: 100,
            bootstrap_wait_ms: None,
            tls: ClusterTlsSection::default(),
        }
    }
}

impl ClusterSection {
    /// How long a host waits for an existing cluster before it founds one. The default covers an election and a lost SYN.
    pub(in crate::host) fn bootstrap_wait(&self) -> Duration {
        Duration::from_millis(self.bootstrap_wait_ms.unwrap_or(20 * self.heartbeat_ms.max(100)))
    }

    /// Checks that strangers get nothing, and that peers find this host.
    pub(super) fn validate(&self, identity: &IdentitySection) -> Result<()> {
        let is_open = self.listen.is_some_and(|address| !address.ip().is_loopback());
        if is_open && identity.cluster_token.is_none() {
            let error = Error::new(
                ErrorKind::Denied,
                "cluster.open",
                "peers could come from anywhere, and there is no token",
            );
            return Err(error
                .at("cluster.listen")
                .with_hint("give `identity.cluster_token`, or listen on 127.0.0.1"));
        }
        if !self.join.is_empty() && self.listen.is_none() {
            let error = Error::invalid(
                "cluster.listen",
                "a host that joins a cluster must be reached by its members",
            );
            return Err(error.at("cluster.join").with_hint("give `cluster.listen` too"));
        }
        // Slower ones would not fit the times after which a host is taken for gone.
        if !(50..=400).contains(&self.heartbeat_ms) {
            let error = Error::invalid("config.bounds", "a heartbeat is from 50 to 400 ms");
            return Err(error.at("cluster.heartbeat_ms"));
        }
        let is_any = self.listen.is_some_and(|address| address.ip().is_unspecified());
        if is_any && self.advertise.is_none() {
            let error = Error::invalid("cluster.advertise", "peers cannot be told an address that means any");
            return Err(error
                .at("cluster.listen")
                .with_hint("give `cluster.advertise`: where peers reach this host"));
        }
        if self.tls.authority.is_some() && identity.tls.certificates.is_none() {
            let error = Error::invalid("config.tls", "this host has no certificate to show to its peers");
            return Err(error
                .at("cluster.tls.authority")
                .with_hint("give `identity.tls.certificates` and `identity.tls.key` too"));
        }
        Ok(())
    }
}
