//! Background renewal of the leases that this host holds.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use kailash_core::{
    Error, Result, Text,
    exec::{Clock, FencingToken, Monotonic, Timestamp},
    locks::MutexExt,
};

use super::{
    Coordinator,
    state::{Command, CommandResponse, LeaseGrant},
};

/// The time to live of a lease that this host renews, in milliseconds.
const HELD_LEASE_TTL_MS: u64 = 5000;
/// How long a host relies on a confirmation of its lease. The rest of the time to live is a margin for clocks that run
/// at different rates, and for work that takes a moment to stop.
const VALIDITY: Duration = Duration::from_secs(4);
/// The time between two renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(1600);

/// The time at which a request for a lease was sent. The Raft leader starts the lease's timer later than that.
#[derive(Clone, Copy)]
struct RequestTime {
    monotonic: Monotonic,
    /// The monotonic clock stops while the machine is suspended, and the wall clock does not.
    wall: Timestamp,
}

impl RequestTime {
    fn now(clock: &dyn Clock) -> Self {
        Self { monotonic: clock.monotonic(), wall: clock.now() }
    }

    fn elapsed(self, clock: &dyn Clock) -> Duration {
        clock.monotonic().saturating_since(self.monotonic).max(clock.now().saturating_since(self.wall))
    }
}

/// A lease that this host renews.
#[derive(Clone, Copy)]
struct HeldLease {
    token: FencingToken,
    /// The last request that the cluster has confirmed.
    confirmed: RequestTime,
    /// Whether an election has reported this lease as won, so that a run may rely on it.
    is_reported: bool,
}

/// The leases that this host renews.
#[derive(Default)]
pub(super) struct HeldLeases(Mutex<BTreeMap<Text, HeldLease>>);

impl HeldLeases {
    /// Returns the names and fencing tokens of the leases.
    pub(super) fn grants(&self) -> Vec<(Text, FencingToken)> {
        self.0.locked().iter().map(|(lease, held)| (lease.clone(), held.token)).collect()
    }

    /// Records a grant. Responses may arrive out of order, so that of a later grant stays.
    fn insert(&self, lease: &Text, token: FencingToken, sent: RequestTime) {
        let mut leases = self.0.locked();
        let held =
            leases.entry(lease.clone()).or_insert(HeldLease { token, confirmed: sent, is_reported: false });
        if held.token <= token {
            held.token = token;
            held.confirmed = sent;
        }
    }

    pub(super) fn mark_reported(&self, lease: &str) {
        if let Some(held) = self.0.locked().get_mut(lease) {
            held.is_reported = true;
        }
    }

    pub(super) fn is_reported(&self, lease: &str) -> bool {
        self.0.locked().get(lease).is_some_and(|held| held.is_reported)
    }

    /// Records a renewal, unless this host has given the lease up in the meantime.
    fn confirm(&self, lease: &str, token: FencingToken, sent: RequestTime) {
        if let Some(held) = self.0.locked().get_mut(lease)
            && held.token == token
        {
            held.confirmed = sent;
        }
    }

    /// Stops renewing the grant with `token`.
    pub(super) fn remove(&self, lease: &str, token: FencingToken) {
        let mut leases = self.0.locked();
        if leases.get(lease).is_some_and(|held| held.token == token) {
            leases.remove(lease);
        }
    }
}

impl Coordinator {
    /// Acquires `lease` for `candidate` if it is free, and renews it from then on. Returns the current grant.
    pub(super) async fn campaign_for_lease(&self, lease: &Text, candidate: &str) -> Result<LeaseGrant> {
        Ok(self.campaign_with_index(lease, candidate).await?.0)
    }

    /// Like [`Self::campaign_for_lease`], and also returns the log index of the campaign.
    pub(super) async fn campaign_with_index(
        &self,
        lease: &Text,
        candidate: &str,
    ) -> Result<(LeaseGrant, u64)> {
        let command =
            Command::Campaign { lease: lease.clone(), candidate: candidate.into(), ttl: HELD_LEASE_TTL_MS };
        self.request_grant(command, candidate).await
    }

    /// Grants a held lease to `holder` with a higher fencing token, and renews it from then on. The lease is not free in
    /// between.
    pub(super) async fn take_over(&self, held: &LeaseGrant, holder: &Text) -> Result<LeaseGrant> {
        let command = Command::HandOver { lease: held.lease.clone(), token: held.token, to: holder.clone() };
        Ok(self.request_grant(command, holder).await?.0)
    }

    /// Proposes `command`, and renews the resulting grant from then on if it is that of `holder`.
    async fn request_grant(&self, command: Command, holder: &str) -> Result<(LeaseGrant, u64)> {
        let sent = RequestTime::now(&*self.0.clock);
        let applied = self.propose(command).await?;
        let CommandResponse::Held(grant) = applied.answer else {
            return Err(Error::internal("unexpected response to a lease command"));
        };

        if &*grant.holder == holder {
            self.0.held_leases.insert(&grant.lease, grant.token, sent);
        }
        Ok((grant, applied.index))
    }

    /// Returns the fencing token of `lease`, if this host renews it.
    pub(super) fn held_token(&self, lease: &str) -> Option<FencingToken> {
        self.0.held_leases.0.locked().get(lease).map(|held| held.token)
    }

    /// Returns how much longer this host can rely on holding `lease` with `token`, or `None` if it cannot.
    pub(super) fn validity(&self, lease: &str, token: FencingToken) -> Option<Duration> {
        let held = self.0.held_leases.0.locked().get(lease).copied().filter(|held| held.token == token)?;
        VALIDITY.checked_sub(held.confirmed.elapsed(&*self.0.clock)).filter(|rest| !rest.is_zero())
    }

    /// Stops renewing a grant, and frees its lease. After an error, the lease expires.
    pub(super) async fn release_held(&self, lease: &Text, token: FencingToken) -> Result<()> {
        self.0.held_leases.remove(lease, token);
        self.propose(Command::Release { lease: lease.clone(), token }).await.map(drop)
    }

    /// Renews all held leases, and removes those that were lost.
    pub(super) async fn renew_held_leases(&self) {
        let held = &self.0.held_leases;
        let grants = held.grants();
        if grants.is_empty() {
            return;
        }

        let sent = RequestTime::now(&*self.0.clock);
        let response = match self
            .propose(Command::Renew { grants: grants.clone(), ttl: HELD_LEASE_TTL_MS })
            .await
        {
            Ok(applied) => applied.answer,
            Err(error) => {
                // The next renewal retries.
                tracing::debug!(target: "kailash_edge::coordinate::keeper", %error, "cannot renew the leases of this host");
                return;
            }
        };

        let CommandResponse::Renewed(renewed) = response else { return };
        for ((lease, token), is_renewed) in grants.into_iter().zip(renewed) {
            if is_renewed {
                held.confirm(&lease, token, sent);
            } else {
                tracing::info!(target: "kailash_edge::coordinate::keeper", %lease, "this host has lost a lease");
                held.remove(&lease, token);
            }
        }
    }
}
