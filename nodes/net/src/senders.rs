//! The peers that may send to a listener which cannot authenticate them.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use kailash_core::{Error, Result};

/// Addresses and networks. Without any, the listener is on loopback and admits all.
#[derive(Clone, Debug)]
pub struct Senders(Vec<IpNet>);

impl Senders {
    /// Parses the `senders` of a listener at `listen`.
    ///
    /// # Errors
    /// Kind `Invalid` with `code`, for an invalid entry, or for none beyond loopback.
    pub fn new(senders: &[String], listen: SocketAddr, code: &'static str) -> Result<Self> {
        let invalid = |message: String| {
            Error::invalid(code, message)
                .with_hint("list who may send, such as `senders: [10.0.0.7, 10.0.1.0/24]`")
        };
        if senders.is_empty() && !listen.ip().is_loopback() {
            return Err(invalid(format!("{listen} is not a loopback address, and no senders are listed")));
        }
        let parse = |sender: &String| {
            let network = sender.parse().or_else(|_| sender.parse::<IpAddr>().map(IpNet::from));
            network.map_err(|_| invalid(format!("`{sender}` is neither an IP address nor a network")))
        };
        senders.iter().map(parse).collect::<Result<_>>().map(Self)
    }

    /// Returns whether `peer` may send.
    pub fn admits(&self, peer: IpAddr) -> bool {
        // A listener on `[::]` sees IPv4 peers as mapped addresses.
        self.0.is_empty() || self.0.iter().any(|network| network.contains(&peer.to_canonical()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn senders_are_addresses_or_networks() {
        let senders = ["192.0.2.7", "198.51.100.0/24", "2001:db8::/32"].map(String::from);
        let senders = Senders::new(&senders, "[::]:514".parse().unwrap(), "test").unwrap();
        let admits = |peer: &str| senders.admits(peer.parse().unwrap());
        assert!(["192.0.2.7", "::ffff:192.0.2.7", "198.51.100.9", "2001:db8::1"].into_iter().all(admits));
        assert!(!["192.0.2.8", "127.0.0.1", "2001:db9::1"].into_iter().any(admits));
    }
}
