//! The message of a member that dials another member and finds a different host at its address.
//!
//! That host may have lost its disk, and with it all knowledge of the cluster. The invitation proves that its sender knows the
//! token and contains the sender's address. It grants nothing: joining takes the usual handshake.

use kailash_core::{Result, Text};
use serde::{Deserialize, Serialize};

use super::{
    ClusterId, ClusterKey,
    handshake::{same, stranger},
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

    /// The cluster and the address of the sender.
    ///
    /// # Errors
    /// Kind `Denied`, code `peer.token`.
    pub(super) fn verify(self, key: &ClusterKey) -> Result<(ClusterId, Text)> {
        if !same(&key.invitation_mac(self.cluster, &self.address), &self.mac) {
            return Err(stranger("wrong cluster token"));
        }
        Ok((self.cluster, self.address))
    }
}
