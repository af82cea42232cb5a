//! The `[discovery]` config section: a list of other hosts, and multicast DNS.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::{Error, Result, workflow::Coordinates};
use serde::{Deserialize, Serialize};

use super::{Endpoint, profile};

/// The maximum number of listed hosts, and of interfaces.
const MAX_HOSTS: usize = 4096;
const MAX_INTERFACES: usize = 64;

/// How the host finds hosts outside its cluster. It lists them and offers them to `EdgeAffinity`; flows run only on
/// members of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct DiscoverySection {
    /// Whether the host announces itself and finds others with multicast DNS. Every machine on the local network can
    /// read and forge announcements.
    pub mdns: bool,
    /// Names of the network interfaces for multicast DNS, such as `eth0`. An empty list selects all.
    pub interfaces: Vec<String>,
    /// Other hosts, one table for each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<StaticHostSection>,
}

/// A host that the config lists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StaticHostSection {
    /// Id of the host.
    pub id: String,
    /// URL of its HTTP API.
    pub url: Option<Endpoint>,
    /// Its labels, as in `identity.labels`.
    #[serde(default, deserialize_with = "profile::labels", skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Its region.
    pub region: Option<String>,
    /// Its position, in degrees.
    pub location: Option<Coordinates>,
    /// The compliance zones that it is in.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zones: Vec<String>,
    /// Its capabilities.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub capabilities: Vec<String>,
    /// The node types that its program has. An empty list means that they are unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub node_types: Vec<String>,
    /// Its resources, as in `identity.capacity`, but without defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub capacity: BTreeMap<String, f64>,
    /// Model of its GPUs.
    pub gpu_type: Option<String>,
    /// Cost of using it for an hour.
    pub cost_per_hour: Option<f64>,
    /// Whether it is in maintenance, and therefore never chosen.
    #[serde(default)]
    pub maintenance: bool,
}

impl DiscoverySection {
    pub(super) fn validate(&self) -> Result<()> {
        if self.interfaces.len() > MAX_INTERFACES || self.interfaces.iter().any(String::is_empty) {
            let message = format!("list at most {MAX_INTERFACES} interfaces, each with a name");
            return Err(Error::invalid("config.invalid", message).at("discovery.interfaces"));
        }
        if self.hosts.len() > MAX_HOSTS {
            let message = format!("list at most {MAX_HOSTS} hosts, not {}", self.hosts.len());
            return Err(Error::invalid("config.bounds", message).at("discovery.hosts"));
        }
        let mut ids = BTreeSet::new();
        for (index, host) in self.hosts.iter().enumerate() {
            let table = format!("discovery.hosts[{index}]");
            profile::check_foreign_profile(&host.profile())
                .map_err(|error| profile::in_table(error, &table))?;
            if !ids.insert(&host.id) {
                let error = Error::invalid("config.invalid", format!("host `{}` is listed twice", host.id));
                return Err(error.at(format!("{table}.id")).with_hint("give each host its own id"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, Layers};

    const TEXT: &str = "[[discovery.hosts]]\nid = 'a'\nurl = 'http://127.0.0.1:1'\nlabels = { rack = 7 }\n\
                        location = { latitude = 1, longitude = 2 }\n[[discovery.hosts]]\nid = 'b'\n";

    #[test]
    fn multicast_is_off_by_default_and_listed_hosts_are_written_back() {
        let config = Layers::new().text(TEXT).unwrap().config().unwrap();
        assert!(!config.discovery.mdns);
        assert_eq!(config.discovery.hosts[0].labels["rack"], "7");
        assert_eq!(toml::from_str::<Config>(&toml::to_string(&config).unwrap()).unwrap(), config);
    }

    #[test]
    fn mistakes_in_a_listed_host_are_reported_with_its_index() {
        for (text, location) in [
            (TEXT.replace("'b'", "'a'"), "discovery.hosts[1].id"),
            (TEXT.replace("'b'", "'b c'"), "discovery.hosts[1].id"),
            (format!("{TEXT}capacity = {{ cpu = -1 }}"), "discovery.hosts[1].capacity.cpu"),
        ] {
            assert_eq!(Layers::new().text(&text).unwrap().config().unwrap_err().place(), Some(location));
        }
        let error = Layers::new().text(&TEXT.replace("//127", "//user:hunter2@127")).unwrap_err();
        assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
    }
}
