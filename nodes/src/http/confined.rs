//! An HTTP client that keeps the node policy: it checks the host of each request and the addresses that it connects to.

use std::error::Error as StdError;

use kailash_core::{Error, Result};
use reqwest::{
    ClientBuilder, Method, Proxy, RequestBuilder, Url,
    dns::{Addrs, Name, Resolve, Resolving},
};

use crate::policy::NodePolicy;

/// The only way for nodes to send a request.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(super) inner: reqwest::Client,
    pub(super) policy: NodePolicy,
}

impl Client {
    /// Begins a request to a host that the policy allows.
    pub(crate) fn request(&self, method: Method, url: &Url) -> Result<RequestBuilder> {
        self.policy.check_url(url)?;
        Ok(self.inner.request(method, url.clone()))
    }

    /// Begins a POST to a node that listens on this machine, or else as [`Client::request`].
    #[cfg(feature = "gateway")]
    pub(crate) fn post_to_listener(&self, url: &Url) -> Result<RequestBuilder> {
        if self.policy.is_listener(url) {
            Ok(self.inner.post(url.clone()))
        } else {
            self.request(Method::POST, url)
        }
    }
}

/// Makes a client connect through the proxy of `policy`, or else only to addresses that it allows.
pub(super) fn confine(builder: ClientBuilder, policy: &NodePolicy) -> Result<ClientBuilder> {
    let Some(proxy) = policy.settings().and_then(|settings| settings.proxy.as_deref()) else {
        return Ok(if policy.settings().is_some() { direct(builder, policy) } else { builder });
    };
    let proxy = Proxy::all(proxy)
        .map_err(|error| Error::invalid("config.invalid", error.to_string()).at("nodes.proxy"))?;
    Ok(builder.no_proxy().proxy(proxy))
}

/// Makes a client connect without a proxy, and only to addresses that `policy` allows.
pub(super) fn direct(builder: ClientBuilder, policy: &NodePolicy) -> ClientBuilder {
    builder.no_proxy().dns_resolver(PolicyResolver(policy.clone()))
}

struct PolicyResolver(NodePolicy);

impl Resolve for PolicyResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let policy = self.0.clone();
        Box::pin(async move {
            let found = tokio::net::lookup_host((name.as_str(), 0)).await?;
            Ok(Box::new(policy.allowed(name.as_str(), found)?.into_iter()) as Addrs)
        })
    }
}

/// The refusal of the policy that made a request fail, if one did.
pub(super) fn refusal(error: &reqwest::Error) -> Option<Error> {
    std::iter::successors(error.source(), |&error| error.source())
        .find_map(|error| error.downcast_ref().cloned())
}
