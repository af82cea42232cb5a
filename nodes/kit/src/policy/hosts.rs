//! Parses the entries of `nodes.hosts` and matches hosts against them.

use std::net::Ipv6Addr;

use kailash_core::Result;
use url::{Host, Url};

use super::invalid;

/// One entry of `nodes.hosts`.
#[derive(Debug)]
pub(super) struct HostPattern {
    names: HostMatcher,
    port: Option<u16>,
}

#[derive(Debug)]
enum HostMatcher {
    All,
    /// The names that end with this suffix, which starts with a dot.
    Subdomains(String),
    Exact(Host),
}

/// Returns the canonical form of the host `text`.
pub(super) fn normalize(text: &str) -> Option<Host> {
    match text.parse::<Ipv6Addr>() {
        Ok(address) => Some(Host::Ipv6(address)),
        Err(_) => Host::parse(text.strip_suffix('.').unwrap_or(text)).ok(),
    }
}

/// Splits `host`, `host:port` or `[address]:port`. Returns `None` if the port is not a number.
pub(super) fn split_port(text: &str) -> Option<(&str, Option<u16>)> {
    match text.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains([':', '[']) => {
            Some((host, Some(port.parse().ok()?)))
        }
        _ => Some((text, None)),
    }
}

impl HostPattern {
    pub(super) fn parse(text: &str) -> Result<Self> {
        Self::try_parse(text).ok_or_else(|| {
            invalid("nodes.hosts", format!("`{text}` is not a host")).with_hint(
                "write a name, `*.domain`, an address or `*`, with an optional `:port` and no scheme",
            )
        })
    }

    pub(super) fn try_parse(text: &str) -> Option<Self> {
        let (host, port) = split_port(text)?;
        let names = match host.strip_prefix("*.") {
            _ if host == "*" => HostMatcher::All,
            Some(domain) if !domain.contains('*') => match normalize(domain)? {
                Host::Domain(domain) => HostMatcher::Subdomains(format!(".{domain}")),
                _ => return None,
            },
            None if !host.contains('*') => HostMatcher::Exact(normalize(host)?),
            _ => return None,
        };
        Some(Self { names, port })
    }

    /// Returns whether this pattern matches every host and port that `other` matches.
    pub(super) fn covers(&self, other: &Self) -> bool {
        (self.port.is_none() || self.port == other.port)
            && match (&self.names, &other.names) {
                (HostMatcher::All, _) => true,
                (HostMatcher::Subdomains(domain), HostMatcher::Subdomains(name)) => name.ends_with(domain),
                (_, HostMatcher::Exact(host)) => self.matches(host, other.port.unwrap_or_default()),
                _ => false,
            }
    }

    pub(super) fn matches(&self, host: &Host, port: u16) -> bool {
        self.port.is_none_or(|allowed| allowed == port)
            && match &self.names {
                HostMatcher::All => true,
                HostMatcher::Subdomains(domain) => {
                    matches!(host, Host::Domain(name) if name.ends_with(domain))
                }
                HostMatcher::Exact(allowed) => allowed == host,
            }
    }
}

pub(super) fn check_proxy(text: &str) -> Result<()> {
    match Url::parse(text) {
        Ok(url) if matches!(url.scheme(), "http" | "https") && url.password().is_none() => Ok(()),
        _ => Err(invalid("nodes.proxy", "a proxy is an http:// or https:// URL without a password")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_only_their_hosts() {
        for (pattern, host, port, expected) in [
            ("api.example", "API.example.", 1, true),
            ("api.example", "api.example.evil.example", 1, false),
            ("api.example:443", "api.example", 80, false),
            ("*.shop.example", "a.b.shop.example", 1, true),
            ("*.shop.example", "shop.example", 1, false),
            ("*.shop.example", "myshop.example", 1, false),
            ("*:443", "203.0.113.7", 443, true),
            ("127.0.0.1", "0x7f.1", 1, true),
            ("[::1]:80", "::1", 80, true),
            ("::1", "[0::1]", 80, true),
        ] {
            let parsed = HostPattern::parse(pattern).unwrap();
            assert_eq!(parsed.matches(&normalize(host).unwrap(), port), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn invalid_pattern_is_rejected() {
        for text in ["", "https://a.example", "a.example/path", "a*.example", "a.example:x", "10.0.0.0/8"] {
            assert_eq!(HostPattern::parse(text).unwrap_err().place(), Some("nodes.hosts"), "{text}");
        }
    }
}
