//! [`DeviceSelector`]: the devices that get a set.

use std::collections::{BTreeMap, BTreeSet};

use kailash_core::Text;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Chooses devices of a hub, including those that enrol later. The default chooses all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DeviceSelector {
    /// The names of the devices to choose from; any device if not set.
    pub names: Option<BTreeSet<Text>>,
    /// The labels that a device must have.
    pub labels: BTreeMap<Text, Text>,
}

impl DeviceSelector {
    /// Returns whether it chooses the device with this name and these labels.
    #[must_use]
    pub fn matches(&self, name: &Text, labels: &BTreeMap<Text, Text>) -> bool {
        self.names.as_ref().is_none_or(|names| names.contains(name))
            && self.labels.iter().all(|(label, value)| labels.get(label) == Some(value))
    }
}
