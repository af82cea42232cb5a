//! Chooses the hosts of a deployment by id, labels, capabilities and load.

use std::collections::BTreeMap;

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::FleetHost;
use crate::directory::{mismatched_labels, missing_capabilities};

/// Describes the hosts of a deployment. The default selects all hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct HostSelector {
    /// The ids of the hosts to choose from; any host if empty.
    pub hosts: Vec<Text>,
    /// The labels that a host must have.
    pub labels: BTreeMap<Text, Text>,
    /// The capabilities that a host must have.
    pub capabilities: Vec<Text>,
    /// The number of hosts; all that match if not set.
    pub replicas: Option<usize>,
}

impl HostSelector {
    /// Returns whether `host` has the id, labels and capabilities, whatever its status and load.
    #[must_use]
    pub fn matches(&self, host: &FleetHost) -> bool {
        (self.hosts.is_empty() || self.hosts.contains(&host.id))
            && mismatched_labels(&host.labels, &self.labels).next().is_none()
            && missing_capabilities(&host.capabilities, &self.capabilities).next().is_none()
    }
}

/// The order in which hosts are chosen.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Preference {
    Current,
    New { is_overloaded: bool, functions: usize },
    Draining,
}

/// Returns the hosts that should serve a deployment that is now on `current`, in the order of `hosts`.
///
/// A current host stays while it matches and is in service. The least loaded hosts fill the remaining replicas, and
/// the first wins a tie. A draining host is never added, and stays only until another host can take its replica.
/// The result has fewer hosts than `replicas` if too few qualify.
#[must_use]
pub fn select(hosts: &[FleetHost], selector: &HostSelector, current: &[Text]) -> Vec<Text> {
    let preference = |host: &FleetHost| {
        if current.contains(&host.id) {
            let preference = if host.is_draining { Preference::Draining } else { Preference::Current };
            host.status.is_in_service().then_some(preference)
        } else {
            let is_overloaded = host.is_overloaded;
            let functions = host.functions.len();
            host.takes_new_functions().then_some(Preference::New { is_overloaded, functions })
        }
    };
    let matching = hosts.iter().enumerate().filter(|(_, host)| selector.matches(host));
    let mut chosen: Vec<_> = matching.filter_map(|(index, host)| Some((preference(host)?, index))).collect();
    chosen.sort_unstable();
    chosen.truncate(selector.replicas.unwrap_or(usize::MAX));
    chosen.sort_unstable_by_key(|(_, index)| *index);
    chosen.into_iter().map(|(_, index)| hosts[index].id.clone()).collect()
}
