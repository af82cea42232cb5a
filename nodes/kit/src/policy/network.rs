//! Network access rules for nodes: outgoing connections and listen addresses.
//!
//! A host must be listed, and its address must be in an allowed range. Nodes connect to the checked addresses, which
//! prevents DNS rebinding.

use std::net::{IpAddr, SocketAddr};

use kailash_core::{Error, ErrorKind, Result};
use url::{Host, Url};

use super::{NodePolicy, addresses::AddressRange, denied, hosts};

impl NodePolicy {
    /// Checks without a DNS lookup that `host` is listed and, if it is an address, is in an allowed range.
    ///
    /// # Errors
    /// Codes `policy.host` and `policy.address`.
    pub fn check_host(&self, host: &str, port: u16) -> Result<()> {
        let Some(rules) = &self.rules else { return Ok(()) };
        match hosts::normalize(host)
            .filter(|host| rules.hosts.iter().any(|pattern| pattern.matches(host, port)))
        {
            None => Err(denied("policy.host", format!("`{host}:{port}` is not listed in `nodes.hosts`"))),
            Some(Host::Domain(_)) => Ok(()),
            Some(Host::Ipv4(address)) => self.check_address(host, address.into()),
            Some(Host::Ipv6(address)) => self.check_address(host, address.into()),
        }
    }

    /// [`NodePolicy::check_host`] for the host of `url`.
    #[doc(hidden)]
    pub fn check_url(&self, url: &Url) -> Result<()> {
        self.check_host(url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default())
    }

    /// [`NodePolicy::check_host`] for `host:port`, or for `host` with `default_port`.
    pub(crate) fn check_endpoint(&self, endpoint: &str, default_port: u16) -> Result<()> {
        let (host, port) = split(endpoint, default_port);
        self.check_host(host, port)
    }

    /// Checks that one entry of `nodes.hosts` allows all that `pattern` matches, which has the same syntax.
    #[doc(hidden)]
    pub fn check_host_pattern(&self, pattern: &str) -> Result<()> {
        let Some(granted) = hosts::HostPattern::try_parse(pattern) else {
            return Err(Error::invalid("function.invalid", format!("the grant `{pattern}` is not a host"))
                .with_hint(
                    "write a name, `*.domain` or an address, with an optional `:port` and no scheme",
                ));
        };
        let Some(rules) = &self.rules else { return Ok(()) };
        if !rules.hosts.iter().any(|listed| listed.covers(&granted)) {
            let message =
                format!("the grant `{pattern}` allows hosts or ports that `nodes.hosts` does not list");
            return Err(denied("policy.host", message));
        }
        if pattern.starts_with('*') { Ok(()) } else { self.check_endpoint(pattern, 0) }
    }

    fn check_address(&self, host: &str, address: IpAddr) -> Result<()> {
        let Some(settings) = self.settings() else { return Ok(()) };
        let (range, setting) = match AddressRange::of(address) {
            AddressRange::Private if !settings.private_addresses => ("private", "private_addresses"),
            AddressRange::LinkLocal if !settings.link_local_addresses => {
                ("link-local", "link_local_addresses")
            }
            _ => return Ok(()),
        };
        Err(denied(
            "policy.address",
            format!("`{host}` has a {range} address, which needs `nodes.{setting} = true`"),
        ))
    }

    /// Returns the addresses of `host` that are in an allowed range. Fails if all of them are denied.
    #[doc(hidden)]
    pub fn filter_allowed(
        &self,
        host: &str,
        addresses: impl Iterator<Item = SocketAddr>,
    ) -> Result<Vec<SocketAddr>> {
        let mut denial = None;
        let is_allowed = |address: &SocketAddr| {
            self.check_address(host, address.ip()).map_err(|error| denial = Some(error)).is_ok()
        };
        let allowed: Vec<SocketAddr> = addresses.filter(is_allowed).collect();
        denial.filter(|_| allowed.is_empty()).map_or(Ok(allowed), Err)
    }

    /// Resolves `host` to the addresses that a node may connect to.
    ///
    /// # Errors
    /// As [`NodePolicy::check_host`]; kind `Unavailable`, code `host.unresolved`, for a name without an address.
    pub async fn resolve(&self, host: &str, port: u16) -> Result<Vec<SocketAddr>> {
        self.check_host(host, port)?;
        let addresses =
            tokio::net::lookup_host((host.trim_matches(['[', ']']), port)).await.map_err(|error| {
                Error::new(
                    ErrorKind::Unavailable,
                    "host.unresolved",
                    format!("cannot resolve `{host}`: {error}"),
                )
            })?;
        self.filter_allowed(host, addresses)
    }

    /// [`NodePolicy::resolve`] for `host:port`, or for `host` with `default_port`.
    #[doc(hidden)]
    pub async fn resolve_endpoint(&self, endpoint: &str, default_port: u16) -> Result<Vec<SocketAddr>> {
        let (host, port) = split(endpoint, default_port);
        self.resolve(host, port).await
    }

    /// Connects to `host:port`, or to `host` with `default_port`. A policy denial is the outer error.
    #[doc(hidden)]
    pub async fn connect(
        &self,
        endpoint: &str,
        default_port: u16,
    ) -> Result<std::io::Result<tokio::net::TcpStream>> {
        match self.resolve_endpoint(endpoint, default_port).await {
            Ok(addresses) => Ok(tokio::net::TcpStream::connect(addresses.as_slice()).await),
            Err(error) if error.kind() == ErrorKind::Denied => Err(error),
            Err(error) => Ok(Err(std::io::Error::other(error))),
        }
    }

    /// Checks that a node may listen on `address`.
    ///
    /// # Errors
    /// Code `policy.listen`.
    pub fn check_listen(&self, address: SocketAddr) -> Result<()> {
        if self.settings().is_none_or(|settings| settings.listen.contains(&address)) {
            return Ok(());
        }
        Err(denied("policy.listen", format!("`{address}` is not listed in `nodes.listen`")))
    }

    /// Returns whether `url` points to a local address that nodes may listen on.
    #[doc(hidden)]
    pub fn is_listener(&self, url: &Url) -> bool {
        let address = url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse::<IpAddr>().ok());
        let (Some(address), Some(settings)) = (address, self.settings()) else { return false };
        settings.listen.iter().any(|listener| {
            (listener.port() == 0 || Some(listener.port()) == url.port_or_known_default())
                && (listener.ip() == address || (listener.ip().is_unspecified() && address.is_loopback()))
        })
    }
}

fn split(endpoint: &str, default_port: u16) -> (&str, u16) {
    hosts::split_port(endpoint)
        .map_or((endpoint, default_port), |(host, port)| (host, port.unwrap_or(default_port)))
}

/// Whether `host`, a name or an address, is this machine.
pub fn is_loopback(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::PolicySettings;

    fn policy(private_addresses: bool, link_local_addresses: bool) -> NodePolicy {
        let hosts = vec!["*".to_owned()];
        let settings =
            PolicySettings { hosts, private_addresses, link_local_addresses, ..PolicySettings::default() };
        NodePolicy::new(&settings, None).unwrap()
    }

    #[test]
    fn private_and_link_local_addresses_are_separate_choices() {
        for (private, link_local) in [(false, false), (true, false), (false, true), (true, true)] {
            let allows = |host| policy(private, link_local).check_host(host, 80).is_ok();
            assert_eq!(
                ["203.0.113.7", "10.0.0.1", "2130706433", "[fe80::1]"].map(allows),
                [true, private, private, link_local]
            );
        }
    }

    #[test]
    fn denied_addresses_of_a_name_are_filtered_out() {
        let [public, private] =
            ["203.0.113.7:80", "10.0.0.1:80"].map(|text| text.parse::<SocketAddr>().unwrap());
        let policy = policy(false, false);
        assert_eq!(policy.filter_allowed("a.example", [private, public].into_iter()).unwrap(), [public]);
        assert_eq!(
            policy.filter_allowed("a.example", [private].into_iter()).unwrap_err().code(),
            "policy.address"
        );
    }
}
