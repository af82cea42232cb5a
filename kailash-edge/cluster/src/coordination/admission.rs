//! Keeps out a new member that must not get the cluster's data, or cannot read it.
//!
//! Each member has *attributes*, and the map lists those that a new one needs. They are never withdrawn, because logs
//! and snapshots keep data that the state has dropped.

use std::collections::BTreeSet;

use kailash_core::{Error, ErrorKind, Result, Retry, Text};
use tokio::sync::{RwLockReadGuard, RwLockWriteGuard};

use super::{
    Consistency, Coordinator,
    raft::{EncodedProposal, Member, MemberId, RPC_TIMEOUT},
    state::{Command, Encoded, Expect},
};

/// The key prefix of the attributes that a new member needs.
const REQUIRED_PREFIX: &str = "lifecycle/required/";
/// The key prefix of the members that have declared [`COLLECTS_GARBAGE`].
const COLLECTOR_PREFIX: &str = "lifecycle/collector/";

const ZONE_PREFIX: &str = "zone/";
/// The attribute of a release that can follow a replica which has collected garbage.
const COLLECTS_GARBAGE: &str = "sync-collected";

fn zone_attribute(zone: &str) -> Text {
    format!("{ZONE_PREFIX}{}", zone.to_lowercase()).into()
}

fn collector_key(member: MemberId) -> String {
    format!("{COLLECTOR_PREFIX}{member:016x}")
}

impl Coordinator {
    /// Admits only hosts in `zone` from now on.
    #[doc(hidden)]
    pub async fn require_zone(&self, zone: &str) -> Result<()> {
        self.set_flag(&format!("{REQUIRED_PREFIX}{}", zone_attribute(zone))).await
    }

    /// Admits only releases that collect garbage from now on.
    pub(crate) async fn require_collectors(&self) -> Result<()> {
        self.set_flag(&format!("{REQUIRED_PREFIX}{COLLECTS_GARBAGE}")).await
    }

    /// Records that this member's release collects garbage, so that the others know it while it is offline.
    pub(crate) async fn declare_collector(&self) -> Result<()> {
        self.set_flag(&collector_key(self.member())).await
    }

    /// Returns whether all members but the hosts `except` have declared that they collect garbage.
    pub(crate) async fn has_only_collectors(&self, except: &BTreeSet<Text>) -> Result<bool> {
        for member in self.status().members {
            if !except.contains(&member.host) && !self.has_flag(&collector_key(member.id)).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn local_attributes(&self) -> BTreeSet<Text> {
        self.0
            .settings
            .zones
            .iter()
            .map(|zone| zone_attribute(zone))
            .chain([COLLECTS_GARBAGE.into()])
            .collect()
    }

    /// Waits for the admissions in progress if `encoded` adds a requirement. So each new member either is checked
    /// against the requirement, or precedes it in the log, where the proposer sees it. Runs on the leader.
    pub(super) async fn pause_admissions_for(
        &self,
        encoded: &EncodedProposal,
    ) -> Option<RwLockWriteGuard<'_, ()>> {
        match encoded.proposal().ok()?.command {
            Command::Put { key, .. } if key.starts_with(REQUIRED_PREFIX) => {
                Some(self.0.admissions.write().await)
            }
            _ => None,
        }
    }

    /// Checks that the new `member` has all required attributes, which stay fixed while the guard lives. Runs on the
    /// leader.
    pub(super) async fn begin_admission(&self, member: &Member) -> Result<RwLockReadGuard<'_, ()>> {
        let admission = self.0.admissions.read().await;
        let required = self.list(REQUIRED_PREFIX, "", usize::MAX, Consistency::Linearizable).await?.value;
        if required.is_empty() {
            return Ok(admission);
        }
        let peer = self.0.peers.at(&member.address);
        let attributes: BTreeSet<Text> = match peer.call("/attributes", &(), RPC_TIMEOUT).await {
            // An earlier release lacks the route.
            Err(error) if error.code() == "peer.path" => BTreeSet::new(),
            response => response?,
        };
        let mut required = required.iter().filter_map(|(key, _)| key.strip_prefix(REQUIRED_PREFIX));
        let Some(missing) = required.find(|attribute| !attributes.contains(*attribute)) else {
            return Ok(admission);
        };
        let reason = match missing.strip_prefix(ZONE_PREFIX) {
            Some(zone) => format!(
                "journals of the zone `{zone}`, so it needs this release and that zone in `identity.zones`"
            ),
            None => format!("data in the format `{missing}`, so it needs a newer release"),
        };
        let message = format!("the host `{}` would receive {reason}", member.host);
        Err(Error::new(ErrorKind::Conflict, "coordinate.ineligible", message).with_retry(Retry::Never))
    }

    async fn has_flag(&self, key: &str) -> Result<bool> {
        Ok(self.get(key, Consistency::StaleOk).await?.value.is_some())
    }

    async fn set_flag(&self, key: &str) -> Result<()> {
        if self.has_flag(key).await? {
            return Ok(());
        }
        let value = Encoded::of(&true.into())?;
        self.propose(Command::Put { key: key.into(), value, expect: Expect::Any, ttl: None, fence: None })
            .await?;
        self.catch_up().await
    }
}
