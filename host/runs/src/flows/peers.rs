//! Connects the hosts of a flow whose nodes run on several hosts.
//!
//! ```text
//! detect ──GET http://edge-1:8470/flows/NAME/links, Upgrade: kailash-flow──> camera
//! ```
//! The secret of a flow grants access to its links, and to nothing else on a host. Hosts that cannot reach each other
//! use the same protocol over the Redis of their configs. A link stays there until its connection breaks.

use std::{collections::BTreeMap, fmt, io, sync::Mutex};
#[cfg(feature = "redis")]
use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use http::HeaderValue;
use kailash_core::{Error, ErrorKind, Result, Retry, Text, locks::MutexExt};
use kailash_host_base::config::DistributedSection;
use kailash_nodes_kit::policy::NodePolicy;
use kailash_runtime::{FlowControl, LinkTransport, PeerConnector};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
#[cfg(feature = "redis")]
use tokio::time::timeout;
use url::Url;

#[cfg(feature = "redis")]
use super::redis_links::{RedisPeers, RedisSecurity};
use super::{link_client::LinkClient, state::LinkCarrier};

/// The value that replaces the URL of a host that is reached over Redis.
const REDIS: &str = "redis";

/// The minimum length of a secret, in characters.
const MIN_SECRET_LENGTH: usize = 32;

/// The interval of direct attempts while a link waits for its peer at Redis, and the timeout of the last one.
#[cfg(feature = "redis")]
const DIRECT_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The nodes of a flow that run on other hosts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RemoteNodes {
    /// For each remote node, the URL of its host, or `redis`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<Text, String>,
    /// The secret that only the hosts of this flow share.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub secret: String,
}

impl fmt::Debug for RemoteNodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteNodes").field(&self.hosts).finish()
    }
}

impl RemoteNodes {
    /// Validates the placement for a flow with `nodes`.
    ///
    /// # Errors
    /// Kind `Conflict`, code `flow.hosts`, for an unknown node, no local node, an invalid URL or a short secret.
    pub(super) fn check(&self, nodes: &[&Text]) -> Result<()> {
        let reject = |message: String| {
            Err(Error::new(ErrorKind::Conflict, "flow.hosts", message).with_retry(Retry::Never))
        };
        if self.hosts.is_empty() {
            return Ok(());
        }
        if let Some(node) = self.hosts.keys().find(|node| !nodes.contains(node)) {
            return reject(format!("there is no node `{node}` to run on another host"));
        }
        if nodes.len() == self.hosts.len() {
            return reject("no node is left for this host".into());
        }
        if self.secret.len() < MIN_SECRET_LENGTH || HeaderValue::from_str(&self.secret).is_err() {
            return reject(format!(
                "the secret of a multi-host flow needs at least {MIN_SECRET_LENGTH} visible characters"
            ));
        }
        if self.uses_redis() && !cfg!(feature = "redis") {
            return reject("this build has no support for Redis".into());
        }
        if self.hosts.values().any(|url| url != REDIS) && !cfg!(feature = "serve") {
            return reject("links over HTTP need the feature `serve`".into());
        }
        match self.hosts.values().find(|url| *url != REDIS && parse_host_url(url).is_none()) {
            Some(url) => reject(format!("`{url}` is not a host URL such as http://10.0.0.2:8470")),
            None => Ok(()),
        }
    }

    fn uses_redis(&self) -> bool {
        self.hosts.values().any(|url| url == REDIS)
    }

    /// Returns whether `secret` is the flow's secret.
    pub(super) fn verify_secret(&self, secret: &str) -> bool {
        // Hashes are compared in constant time.
        !self.secret.is_empty() && blake3::hash(secret.as_bytes()) == blake3::hash(self.secret.as_bytes())
    }
}

fn parse_host_url(url: &str) -> Option<Url> {
    let url: Url = url.parse().ok()?;
    let is_host =
        matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none();
    (is_host && url.host_str().is_some() && url.query().is_none()).then_some(url)
}

fn endpoint(url: &Url) -> (&str, u16) {
    (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
}

/// Connects to the other hosts of a flow.
pub(super) struct HostPeers {
    client: LinkClient,
    /// For each remote node, the URL of its links.
    links: BTreeMap<Text, Url>,
    /// The author of a flow names its hosts, so the node policy applies to them.
    policy: NodePolicy,
    /// For each remote node that is connected, the carrier of its latest connection.
    carriers: Mutex<BTreeMap<Text, LinkCarrier>>,
    /// The connector for hosts that the deployment puts on Redis, or that cannot be reached directly.
    #[cfg(feature = "redis")]
    redis: Option<Arc<RedisPeers>>,
    #[cfg(feature = "redis")]
    may_fall_back: bool,
}

impl HostPeers {
    /// Builds the connector for the flow `name`.
    ///
    /// # Errors
    /// A placement that [`RemoteNodes::check`] rejects; a host that `policy` does not allow.
    pub(super) fn new(
        name: &str,
        remote: &RemoteNodes,
        policy: NodePolicy,
        #[cfg_attr(
            not(feature = "redis"),
            expect(unused_variables, reason = "only links over Redis need it")
        )]
        server: &DistributedSection,
    ) -> Result<Self> {
        let invalid = || Error::internal("a stored flow has invalid hosts");
        let links = remote.hosts.iter().filter(|(_, url)| *url != REDIS).map(|(node, url)| {
            let mut url = parse_host_url(url).ok_or_else(invalid)?;
            let (host, port) = endpoint(&url);
            policy.check_host(host, port)?;
            url.path_segments_mut().map_err(|()| invalid())?.pop_if_empty().extend(["flows", name, "links"]);
            Ok((node.clone(), url))
        });
        let links: BTreeMap<Text, Url> = links.collect::<Result<_>>()?;
        // Links that have TLS never lose it by themselves.
        #[cfg(feature = "redis")]
        let may_fall_back = RedisPeers::configured(server).is_some_and(|security| {
            security == RedisSecurity::Tls || links.values().all(|url| url.scheme() == "http")
        });
        let mut secret = HeaderValue::from_str(&remote.secret).map_err(|_| invalid())?;
        secret.set_sensitive(true);
        Ok(Self {
            client: LinkClient::new(secret)?,
            links,
            policy,
            carriers: Mutex::default(),
            #[cfg(feature = "redis")]
            may_fall_back,
            #[cfg(feature = "redis")]
            redis: (may_fall_back || remote.uses_redis())
                .then(|| Arc::new(RedisPeers::new(server, &remote.secret))),
        })
    }

    /// Serves the outgoing links of the local nodes over Redis, if the flow may use it, until the result is dropped.
    #[cfg_attr(
        not(feature = "redis"),
        expect(unused_variables, clippy::unused_self, reason = "only links over Redis need it")
    )]
    pub(super) fn serve(&self, control: &FlowControl) -> JoinSet<()> {
        #[cfg_attr(not(feature = "redis"), expect(unused_mut, reason = "only links over Redis need it"))]
        let mut serving = JoinSet::new();
        #[cfg(feature = "redis")]
        for node in self.redis.iter().flat_map(|_| control.stats()) {
            if let Some(redis) = &self.redis {
                serving.spawn(Arc::clone(redis).serve(node.node, control.clone()));
            }
        }
        serving
    }

    /// Returns the carrier of the links from the remote node `node`.
    pub(super) fn carrier_from(&self, node: &str) -> LinkCarrier {
        self.carriers.locked().get(node).copied().unwrap_or(LinkCarrier::Unconnected)
    }

    async fn connect(&self, node: &str) -> io::Result<(LinkCarrier, Box<dyn LinkTransport>)> {
        #[cfg(feature = "redis")]
        if let (Some(redis), None) = (&self.redis, self.links.get(node)) {
            return Ok((LinkCarrier::Redis, redis.reach(node).await?));
        }
        let url = self.links.get(node).ok_or(io::ErrorKind::NotFound)?;
        let direct = self.connect_directly(url).await;
        #[cfg(feature = "redis")]
        if let (Err(error), Some(redis), true) = (&direct, &self.redis, self.may_fall_back)
            && error.kind() != io::ErrorKind::PermissionDenied
        {
            let both_failed = |relayed| io::Error::other(format!("{error}; over Redis: {relayed}"));
            return self.fall_back(redis, node, url).await.map_err(both_failed);
        }
        Ok((LinkCarrier::Direct, direct?))
    }

    /// Connects over Redis, unless the host turns out to be reachable. It may only have been starting.
    #[cfg(feature = "redis")]
    async fn fall_back(
        &self,
        redis: &RedisPeers,
        node: &str,
        url: &Url,
    ) -> io::Result<(LinkCarrier, Box<dyn LinkTransport>)> {
        let retrying = async {
            loop {
                tokio::time::sleep(DIRECT_RETRY_INTERVAL).await;
                if let Ok(direct) = self.connect_directly(url).await {
                    return direct;
                }
            }
        };
        let relayed = tokio::select! {
            direct = retrying => return Ok((LinkCarrier::Direct, direct)),
            relayed = redis.reach(node) => relayed?,
        };
        // The peer runs now, so this attempt tells whether there is a route to it.
        Ok(match timeout(DIRECT_RETRY_INTERVAL, self.connect_directly(url)).await {
            Ok(Ok(direct)) => (LinkCarrier::Direct, direct),
            _ => (LinkCarrier::Redis, relayed),
        })
    }

    /// # Errors
    /// Kind `PermissionDenied` if the node policy refuses the host's address.
    async fn connect_directly(&self, url: &Url) -> io::Result<Box<dyn LinkTransport>> {
        if self.policy.settings().is_some() {
            let (host, port) = endpoint(url);
            self.policy.resolve(host, port).await.map_err(|error| match error.kind() {
                ErrorKind::Denied => io::Error::new(io::ErrorKind::PermissionDenied, error),
                _ => io::Error::other(error),
            })?;
        }
        self.client.open(url).await
    }
}

#[async_trait]
impl PeerConnector for HostPeers {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        self.carriers.locked().remove(node);
        let (carrier, transport) = self.connect(node).await?;
        self.carriers.locked().insert(node.into(), carrier);
        Ok(transport)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_hosts_are_rejected_and_the_secret_is_never_shown() {
        let [camera, detect] = [Text::from("camera"), Text::from("detect")];
        let nodes = [&camera, &detect];
        let secret = "s".repeat(32);
        let remote = |node: &Text, url: &str, secret: &str| RemoteNodes {
            hosts: [(node.clone(), url.to_owned())].into(),
            secret: secret.to_owned(),
        };
        let valid = remote(&camera, "https://edge-1:8470", &secret);
        valid.check(&nodes).unwrap();
        assert!(
            valid.verify_secret(&secret)
                && !valid.verify_secret("")
                && !RemoteNodes::default().verify_secret("")
        );
        assert!(!format!("{valid:?}").contains(&secret));
        for invalid in [
            remote(&"none".into(), "http://edge-1", &secret),
            remote(&camera, "edge-1:8470", &secret),
            remote(&camera, "http://ada:hunter2@edge-1", &secret),
            remote(&camera, "http://edge-1", "short"),
        ] {
            assert_eq!(invalid.check(&nodes).unwrap_err().code(), "flow.hosts");
        }
        assert!(valid.check(&[&camera]).is_err(), "no node is left for this host");
    }
}
