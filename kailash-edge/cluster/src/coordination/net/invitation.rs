//! The invitation that a member sends when it finds a different host at a peer's address.
//!
//! That host may have lost its disk, and with it all knowledge of the cluster. The invitation proves that its sender
//! has the token, and contains the sender's address. It grants nothing: joining requires the usual handshake.
//!
//! Clients see such a peer as unavailable, not as a rejection, because an earlier attempt may have been
//! applied.

use kailash_core::{Result, Text};
use serde::{Deserialize, Serialize};

use super::{
    ClusterId, ClusterKey,
    handshake::{constant_time_eq, token_error},
};

/// A cluster expects one of its members at the address of the receiver.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Invitation {
    cluster: ClusterId,
    /// The address of the sender.
    address: Text,
    mac: [u8; 32],
}

impl Invitation {
    pub(super) fn new(key: &ClusterKey, cluster: ClusterId, address: Text) -> Self {
        Self { mac: key.invitation_mac(cluster, &address), cluster, address }
    }

    /// Verifies the MAC, and returns the cluster and the address of the sender.
    ///
    /// # Errors
    /// Kind `Denied`, code `peer.token`.
    pub(super) fn verify(self, key: &ClusterKey) -> Result<(ClusterId, Text)> {
        let mut macs = key.accepted().map(|key| key.invitation_mac(self.cluster, &self.address));
        if !macs.any(|mac| constant_time_eq(&mac, &self.mac)) {
            return Err(token_error("wrong cluster token"));
        }
        Ok((self.cluster, self.address))
    }
}
