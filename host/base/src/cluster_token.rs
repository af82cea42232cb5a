//! Checks the length of the cluster token.
//!
//! An attacker can test guesses offline against one recorded handshake.

use kailash_core::{Error, Result};

use crate::{config::Config, finding::Finding};

/// A new cluster with a shorter token is rejected.
pub const MIN_LENGTH: usize = 12;
/// A shorter token causes a warning.
const ADVISED_LENGTH: usize = 32;

const HINT: &str = "use the output of `openssl rand -hex 32`, the same on all members";

/// Rejects a short token if this host would create a cluster with it. An existing cluster keeps working and accepts new
/// members.
///
/// # Errors
/// Kind `Invalid`, code `cluster.token_length`.
pub fn check_cluster_token(config: &Config) -> Result<()> {
    let is_new = config.cluster.join.is_empty() && !config.host.data.join("cluster").exists();
    match length(config) {
        Some(length) if is_new && length < MIN_LENGTH => {
            let message =
                format!("the token has {length} characters, and a new cluster needs at least {MIN_LENGTH}");
            Err(Error::invalid("cluster.token_length", message).at("identity.cluster_token").with_hint(HINT))
        }
        _ => Ok(()),
    }
}

/// Returns a finding if the cluster token is shorter than advised.
pub fn warning(config: &Config) -> Option<Finding> {
    let message = format!("the cluster token has fewer than {ADVISED_LENGTH} characters");
    (length(config)? < ADVISED_LENGTH).then(|| Finding::warning("cluster.token_length", message, HINT))
}

/// Returns the length of the token, or `None` if it is not set or unreadable. Host startup reports an unreadable token.
fn length(config: &Config) -> Option<usize> {
    Some(config.identity.cluster_token.as_ref()?.read_blocking("config.secret").ok()?.chars().count())
}
