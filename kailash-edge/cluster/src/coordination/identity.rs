//! The persistent identity of a member: its random id and its cluster.

use std::sync::Arc;

use kailash_core::{Result, log::Disk};
use serde::{Deserialize, Serialize};

use super::{
    net::ClusterId,
    raft::{MemberId, random_words},
    store::ChecksummedFile,
};

/// The identity of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MemberIdentity {
    /// The member's id. It is generated with the data folder and never reused.
    pub(super) member: MemberId,
    /// The member's cluster, or `None` until it founds or joins one.
    pub(super) cluster: Option<ClusterId>,
    /// Whether this member founded the cluster.
    pub(super) founder: bool,
}

/// The identity and the file that stores it.
pub(super) struct IdentityFile {
    file: ChecksummedFile<MemberIdentity>,
    identity: MemberIdentity,
}

impl IdentityFile {
    /// Loads the identity, or generates and stores one on the first start.
    ///
    /// # Errors
    /// Code `sealed.damaged`; storage failures.
    pub(super) fn open(disk: Arc<dyn Disk>) -> Result<Self> {
        let (mut file, stored) = ChecksummedFile::open(disk, "member")?;
        let identity = match stored {
            Some(identity) => identity,
            None => {
                let identity = MemberIdentity { member: new_member_id()?, cluster: None, founder: false };
                file.store(&identity)?;
                identity
            }
        };
        Ok(Self { file, identity })
    }

    pub(super) fn get(&self) -> MemberIdentity {
        self.identity
    }

    /// Generates the id of a new cluster, and records this member as its founder.
    ///
    /// # Errors
    /// Storage failures.
    pub(super) fn found(&mut self) -> Result<ClusterId> {
        let [high, low] = random_words()?;
        let cluster = ClusterId(u128::from(high) << 64 | u128::from(low));
        self.set(MemberIdentity { cluster: Some(cluster), founder: true, ..self.identity })?;
        Ok(cluster)
    }

    /// Records that this member belongs to `cluster`.
    ///
    /// # Errors
    /// Storage failures.
    pub(super) fn join(&mut self, cluster: ClusterId) -> Result<()> {
        self.set(MemberIdentity { cluster: Some(cluster), founder: false, ..self.identity })
    }

    /// Makes this the `member` of the cluster that is recovered from its present one.
    pub(super) fn recover(&mut self, member: MemberId) -> Result<()> {
        let cluster = self.identity.cluster.map(ClusterId::recovered).transpose()?;
        self.set(MemberIdentity { member, cluster, founder: false })
    }

    fn set(&mut self, identity: MemberIdentity) -> Result<()> {
        self.file.store(&identity)?;
        self.identity = identity;
        Ok(())
    }
}

/// Generates an id. It has only 53 bits, so that a JSON number represents it exactly.
pub(super) fn new_member_id() -> Result<MemberId> {
    let [random, _] = random_words()?;
    Ok((random >> 11) | 1)
}
