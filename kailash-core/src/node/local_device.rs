//! The service that tells a node on which device of a hub it runs.

use std::process::Command;

use crate::Text;

const ENV_VAR: &str = "KAILASH_NODE_DEVICE";

/// The name under which this host is enrolled at a hub.
///
/// The card of a device is copied with the state of its flows, so whatever must be unique to a device includes this name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalDevice(pub Text);

impl LocalDevice {
    /// Passes the name to the process of a node that `command` starts.
    pub fn pass_to(&self, command: &mut Command) {
        command.env(ENV_VAR, self.0.as_str());
    }

    /// Returns the name that the parent process has passed.
    #[must_use]
    pub fn inherited() -> Option<Self> {
        std::env::var(ENV_VAR).ok().map(|name| Self(Text::from(name.as_str())))
    }
}
