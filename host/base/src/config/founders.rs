//! Derives the address and the id of a member from its host name, so that all members can share one config.

use std::net::SocketAddr;

use kailash_core::{Error, Result};

use super::Config;

/// The file in the data folder that stores a generated id.
pub(crate) const ID_FILE: &str = "host-id";

/// Rejects an address without a port, and one that is listed twice.
pub(super) fn validate(founders: &[String]) -> Result<()> {
    for (index, address) in founders.iter().enumerate() {
        let has_port = address
            .rsplit_once(':')
            .is_some_and(|(name, port)| !name.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0));
        let problem = match has_port {
            false => "is not of the form `name:port`",
            true if founders[..index].contains(address) => "is listed twice",
            true => continue,
        };
        return Err(Error::invalid("config.invalid", format!("`{address}` {problem}")).at("cluster.founders"));
    }
    Ok(())
}

/// Splits `edge-1.plant:8471` into `edge-1` and `.plant:8471`. An IP address has no name.
fn split_name(address: &str) -> Option<(&str, &str)> {
    let end = address.find(['.', ':']).filter(|_| address.parse::<SocketAddr>().is_err())?;
    Some(address.split_at(end))
}

impl Config {
    /// Sets `cluster.advertise` and `identity.id` from `host_name`, where the config has founders and leaves them open.
    pub(super) fn follow_host_name(&mut self, host_name: &str) -> Result<()> {
        if self.cluster.advertise.is_some() {
            return Ok(());
        }
        let own = self.identity.id.as_deref().unwrap_or(host_name);
        let own = own.split('.').next().unwrap_or(own).to_lowercase();
        let founders: Vec<_> =
            self.cluster.founders.iter().filter_map(|address| split_name(address)).collect();
        let matching: Vec<_> = founders.iter().filter(|(name, _)| name.eq_ignore_ascii_case(&own)).collect();
        let is_wildcard = self.cluster.listen.is_some_and(|address| address.ip().is_unspecified());
        let address = match (matching.as_slice(), founders.first()) {
            ([(name, rest)], _) => format!("{name}{rest}"),
            // A later member is in the domain of the founders, and has their port.
            ([], Some((_, rest))) if is_wildcard => format!("{own}{rest}"),
            ([], _) => return Ok(()),
            _ => {
                let error =
                    Error::invalid("cluster.advertise", format!("several founders are named `{own}`"));
                return Err(error
                    .at("cluster.founders")
                    .with_hint("set `cluster.advertise` on each of them"));
            }
        };
        self.cluster.advertise = Some(address);
        // The placed nodes of an existing host know it by its generated id.
        if !self.host.data.join(ID_FILE).exists() {
            self.identity.id.get_or_insert(own);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(founders: &[&str], listen: &str, host_name: &str) -> Result<[Option<String>; 2]> {
        let mut config = Config::default();
        config.cluster.founders = founders.iter().map(|&address| address.to_owned()).collect();
        config.cluster.listen = listen.parse().ok();
        validate(&config.cluster.founders)?;
        config.follow_host_name(host_name)?;
        Ok([config.identity.id, config.cluster.advertise])
    }

    #[test]
    fn id_and_address_follow_from_the_host_name() {
        let founders = ["edge-1.plant:8471", "Edge-10:9000"];
        for (host_name, expected) in [
            ("edge-1", ["edge-1", "edge-1.plant:8471"]),
            ("EDGE-10.example.com", ["edge-10", "Edge-10:9000"]),
            ("edge-4", ["edge-4", "edge-4.plant:8471"]),
        ] {
            let expected = expected.map(|text| Some(text.to_owned()));
            assert_eq!(member(&founders, "0.0.0.0:8471", host_name).unwrap(), expected);
        }
        assert_eq!(member(&founders, "10.0.0.4:8471", "edge-4").unwrap(), [None, None]);
        assert_eq!(member(&["10.0.0.1:8471", "[::1]:8471"], "0.0.0.0:8471", "10").unwrap(), [None, None]);
    }

    #[test]
    fn unclear_founders_are_rejected() {
        for founders in
            [&["edge-1"][..], &["edge-1:0"], &["a:1", "a:1"], &["edge-1.north:1", "edge-1.south:1"]]
        {
            let error = member(founders, "0.0.0.0:1", "edge-1").unwrap_err();
            assert_eq!(error.place(), Some("cluster.founders"), "{founders:?}");
        }
    }
}
