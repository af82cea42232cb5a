//! An HTTP client that enforces the node policy on the host of each request and on the addresses that it connects to.

use std::error::Error as StdError;

use kailash_core::{Error, Result};
use kailash_nodes_kit::policy::NodePolicy;
use reqwest::{
    ClientBuilder, Method, Proxy, RequestBuilder, Url,
    dns::{Addrs, Name, Resolve, Resolving},
};

/// The client through which nodes must send all requests.
#[derive(Clone, Debug)]
pub struct PolicyClient {
    pub(super) inner: reqwest::Client,
    pub(super) policy: NodePolicy,
}

impl PolicyClient {
    /// Starts a request, if the policy allows its host.
    pub fn request(&self, method: Method, url: &Url) -> Result<RequestBuilder> {
        self.policy.check_url(url)?;
        Ok(self.inner.request(method, url.clone()))
    }

    /// Starts a POST to a node that listens on this machine. Other URLs are checked as in [`PolicyClient::request`].
    #[cfg(feature = "gateway")]
    pub(crate) fn post_to_listener(&self, url: &Url) -> Result<RequestBuilder> {
        if self.policy.is_listener(url) {
            Ok(self.inner.post(url.clone()))
        } else {
            self.request(Method::POST, url)
        }
    }
}

/// Configures a client to use the proxy of `policy`, or else to connect only to allowed addresses.
pub(super) fn apply_policy(builder: ClientBuilder, policy: &NodePolicy) -> Result<ClientBuilder> {
    let Some(proxy) = policy.settings().and_then(|settings| settings.proxy.as_deref()) else {
        return Ok(if policy.settings().is_some() { without_proxy(builder, policy) } else { builder });
    };
    let proxy = Proxy::all(proxy)
        .map_err(|error| Error::invalid("config.invalid", error.to_string()).at("nodes.proxy"))?;
    Ok(builder.no_proxy().proxy(proxy))
}

/// Configures a client to connect without a proxy, and only to addresses that `policy` allows.
pub(super) fn without_proxy(builder: ClientBuilder, policy: &NodePolicy) -> ClientBuilder {
    builder.no_proxy().dns_resolver(PolicyResolver(policy.clone()))
}

struct PolicyResolver(NodePolicy);

impl Resolve for PolicyResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let policy = self.0.clone();
        Box::pin(async move {
            let addresses = tokio::net::lookup_host((name.as_str(), 0)).await?;
            Ok(Box::new(policy.filter_allowed(name.as_str(), addresses)?.into_iter()) as Addrs)
        })
    }
}

/// Returns the policy violation that caused `error`, if any.
pub(super) fn policy_error(error: &reqwest::Error) -> Option<Error> {
    std::iter::successors(error.source(), |&error| error.source())
        .find_map(|error| error.downcast_ref().cloned())
}
