//! The length of the cluster's token. Guesses can be tried offline against one recorded handshake.

use kailash_core::{Error, Result};

use super::{config::Config, exposure::Finding};

/// A new cluster with a shorter token is rejected.
const MIN_LENGTH: usize = 12;
/// A shorter token is a warning.
const ADVISED_LENGTH: usize = 32;

const HINT: &str = "use the output of `openssl rand -hex 32`, the same on all members";

/// Rejects a short token if this host would found a cluster with it. An existing cluster keeps working, and takes new members.
///
/// # Errors
/// Kind `Invalid`, code `cluster.token_length`.
pub fn check_cluster_token(config: &Config) -> Result<()> {
    let is_new = config.cluster.join.is_empty() && !config.host.data.join("cluster").exists();
    match length(config) {
        Some(length) if is_new && length < MIN_LENGTH => {
            let message =
                format!("the token has {length} characters, a new cluster needs {MIN_LENGTH} at least");
            Err(Error::invalid("cluster.token_length", message).at("identity.cluster_token").with_hint(HINT))
        }
        _ => Ok(()),
    }
}

pub(super) fn warning(config: &Config) -> Option<Finding> {
    let message = format!("the cluster token has fewer than {ADVISED_LENGTH} characters");
    (length(config)? < ADVISED_LENGTH).then(|| Finding::warning("cluster.token_length", message, HINT))
}

/// None without a token, and for one that cannot be read: the start of the host reports that.
fn length(config: &Config) -> Option<usize> {
    Some(config.identity.cluster_token.as_ref()?.read_blocking("config.secret").ok()?.chars().count())
}
