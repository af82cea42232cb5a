//! The other hosts of a flow whose nodes are spread over several.
//!
//! ```text
//! detect ──GET http://edge-1:8470/flows/NAME/links, Upgrade: kailash-flow──> camera
//! ```
//! Whoever knows the secret of a flow gets what its links hold, and nothing else of a host. Where hosts cannot reach each other, the same goes
//! over a Redis that they have in common.

#[cfg(feature = "redis")]
use std::sync::Arc;
use std::{collections::BTreeMap, fmt, io, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use kailash_nodes::policy::NodePolicy;
use kailash_runtime::{FlowControl, LinkTransport, PeerConnector};
use reqwest::{
    Client, Url,
    header::{CONNECTION, HeaderValue, UPGRADE},
    redirect::Policy,
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

#[cfg(feature = "redis")]
use super::over_redis::OverRedis;
use crate::host::config::DistributedSection;

/// The protocol of a link, as requests name it.
pub(crate) const PROTOCOL: &str = "kailash-flow";

/// The header with the secret of a flow.
pub(crate) const SECRET: &str = "kailash-flow-secret";

/// What stands in place of a URL for a host that is reached over Redis.
const REDIS: &str = "redis";

/// The shortest secret, in characters.
const SHORTEST: usize = 32;

/// How long a connection to another host may take.
const CONNECT: Duration = Duration::from_secs(5);

/// Which nodes of a flow work at other hosts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Elsewhere {
    /// For each such node, the URL of its host, or `redis`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<Text, String>,
    /// What all hosts of the flow know, and nobody else.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub secret: String,
}

impl fmt::Debug for Elsewhere {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Elsewhere").field(&self.hosts).finish()
    }
}

impl Elsewhere {
    /// Checks it for a flow with these nodes.
    ///
    /// # Errors
    /// Kind `Conflict`, code `flow.hosts`: an unknown node, none left here, what is no URL, a short secret.
    pub(super) fn check(&self, nodes: &[&Text]) -> Result<()> {
        let refuse = |message: String| {
            Err(Error::new(ErrorKind::Conflict, "flow.hosts", message).with_retry(Retry::Never))
        };
        if self.hosts.is_empty() {
            return Ok(());
        }
        if let Some(node) = self.hosts.keys().find(|node| !nodes.contains(node)) {
            return refuse(format!("there is no node `{node}` to work elsewhere"));
        }
        if nodes.len() == self.hosts.len() {
            return refuse("no node is left for this host".into());
        }
        if self.secret.len() < SHORTEST || HeaderValue::from_str(&self.secret).is_err() {
            return refuse(format!(
                "the secret of a flow over several hosts has {SHORTEST} visible characters"
            ));
        }
        if self.goes_over_redis() && !cfg!(feature = "redis") {
            return refuse("this build knows no Redis".into());
        }
        match self.hosts.values().find(|url| *url != REDIS && host(url).is_none()) {
            Some(url) => refuse(format!("`{url}` is no URL of a host, such as http://10.0.0.2:8470")),
            None => Ok(()),
        }
    }

    fn goes_over_redis(&self) -> bool {
        self.hosts.values().any(|url| url == REDIS)
    }

    /// Whether `secret` is that of the flow.
    pub(super) fn admits(&self, secret: &str) -> bool {
        // Hashes are compared in a time that tells nothing.
        !self.secret.is_empty() && blake3::hash(secret.as_bytes()) == blake3::hash(self.secret.as_bytes())
    }
}

fn host(url: &str) -> Option<Url> {
    let url: Url = url.parse().ok()?;
    let is_host =
        matches!(url.scheme(), "http" | "https") && url.username().is_empty() && url.password().is_none();
    (is_host && url.host_str().is_some() && url.query().is_none()).then_some(url)
}

fn endpoint(url: &Url) -> (&str, u16) {
    (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
}

/// Reaches the other hosts of a flow.
pub(super) struct HostPeers {
    client: Client,
    /// For each node elsewhere, where its links are.
    links: BTreeMap<Text, Url>,
    secret: HeaderValue,
    /// The hosts of a flow are named by its author, so the rules for nodes apply to them.
    policy: NodePolicy,
    /// The way to the others.
    #[cfg(feature = "redis")]
    redis: Option<Arc<OverRedis>>,
}

impl HostPeers {
    /// The other hosts of the flow `name`.
    ///
    /// # Errors
    /// What [`Elsewhere::check`] finds; a host that `policy` does not allow.
    pub(super) fn new(
        name: &str,
        elsewhere: &Elsewhere,
        policy: NodePolicy,
        #[cfg_attr(
            not(feature = "redis"),
            expect(unused_variables, reason = "only links over Redis need it")
        )]
        server: &DistributedSection,
    ) -> Result<Self> {
        let wrong = || Error::internal("a flow with wrong hosts was kept");
        let links = elsewhere.hosts.iter().filter(|(_, url)| *url != REDIS).map(|(node, url)| {
            let mut url = host(url).ok_or_else(wrong)?;
            let (host, port) = endpoint(&url);
            policy.check_host(host, port)?;
            url.path_segments_mut().map_err(|()| wrong())?.pop_if_empty().extend(["flows", name, "links"]);
            Ok((node.clone(), url))
        });
        let links = links.collect::<Result<_>>()?;
        let mut secret = HeaderValue::from_str(&elsewhere.secret).map_err(|_| wrong())?;
        secret.set_sensitive(true);
        // Hosts reach each other without help: a proxy would have to know the protocol.
        let client =
            crate::host::client_builder(None, true)?.connect_timeout(CONNECT).no_proxy().tcp_nodelay(true);
        // A secret is for the host that was named.
        let client = client.redirect(Policy::none());
        let client = client.build().map_err(|error| Error::internal(format!("no HTTP client: {error}")))?;
        Ok(Self {
            client,
            links,
            secret,
            policy,
            #[cfg(feature = "redis")]
            redis: elsewhere.goes_over_redis().then(|| Arc::new(OverRedis::new(server, &elsewhere.secret))),
        })
    }

    /// Gives other hosts what is on the links from these nodes, where they do not ask for it over HTTP, until this is dropped.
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
}

#[async_trait]
impl PeerConnector for HostPeers {
    async fn reach(&self, node: &str) -> io::Result<Box<dyn LinkTransport>> {
        #[cfg(feature = "redis")]
        if let (Some(redis), None) = (&self.redis, self.links.get(node)) {
            return redis.reach(node).await;
        }
        let url = self.links.get(node).ok_or(io::ErrorKind::NotFound)?;
        if self.policy.settings().is_some() {
            let (host, port) = endpoint(url);
            self.policy.resolve(host, port).await.map_err(io::Error::other)?;
        }
        let request = self.client.get(url.clone()).header(CONNECTION, "upgrade").header(UPGRADE, PROTOCOL);
        let response = request.header(SECRET, &self.secret).send().await.map_err(io::Error::other)?;
        if response.status() != reqwest::StatusCode::SWITCHING_PROTOCOLS {
            return Err(io::Error::other(format!("{url} answers {}", response.status())));
        }
        Ok(Box::new(response.upgrade().await.map_err(io::Error::other)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_that_cannot_work_are_refused_and_the_secret_is_never_shown() {
        let [camera, detect] = [Text::from("camera"), Text::from("detect")];
        let (nodes, secret) = ([&camera, &detect], "s".repeat(32));
        let at = |node: &Text, url: &str, secret: &str| Elsewhere {
            hosts: [(node.clone(), url.to_owned())].into(),
            secret: secret.to_owned(),
        };
        let good = at(&camera, "https://edge-1:8470", &secret);
        good.check(&nodes).unwrap();
        assert!(good.admits(&secret) && !good.admits("") && !Elsewhere::default().admits(""));
        assert!(!format!("{good:?}").contains(&secret));
        for wrong in [
            at(&"none".into(), "http://edge-1", &secret),
            at(&camera, "edge-1:8470", &secret),
            at(&camera, "http://ada:hunter2@edge-1", &secret),
            at(&camera, "http://edge-1", "short"),
        ] {
            assert_eq!(wrong.check(&nodes).unwrap_err().code(), "flow.hosts");
        }
        assert!(good.check(&[&camera]).is_err(), "nothing would work here");
    }
}
