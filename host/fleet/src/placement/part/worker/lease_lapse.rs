//! What a worker may rely on while the lease of its host has lapsed, and just afterwards.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{Text, exec::FencingToken};
use kailash_edge::orchestration::{Assignment, StandbyHealth};
use tokio::time::Instant;

use super::{Leadership, PartWorker};

/// For how long an owner without a lease believes that its standbys follow it. An idle link does not notice a partition.
const LAPSE_GRACE: Duration = Duration::from_secs(5);

impl PartWorker {
    /// Returns the token under which this host may run the part now, and decides again when that changes.
    pub(super) fn usable_lease(&mut self, assignment: &Assignment) -> Option<FencingToken> {
        let lease = (*self.parts.lease.borrow())?;
        let token = lease.valid_token()?;
        if assignment.owner != self.cluster.host && Instant::now() < lease.takeover_from {
            self.decide_again_at(lease.takeover_from);
            return None;
        }
        self.decide_again_at(lease.valid_until);
        Some(token)
    }

    /// Returns the health of each standby, as far as it is known.
    pub(super) fn standby_healths(&mut self, has_lease: bool) -> BTreeMap<Text, StandbyHealth> {
        if has_lease {
            self.lapsed_since = None;
        } else {
            let deadline = *self.lapsed_since.get_or_insert_with(Instant::now) + LAPSE_GRACE;
            if Instant::now() >= deadline {
                return BTreeMap::new();
            }
            self.decide_again_at(deadline);
        }
        self.lead.as_ref().map(Leadership::healths).unwrap_or_default()
    }
}
