//! Background renewal of the leases that this host holds.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use kailash_core::{Error, Result, Text, exec::Token, locks::MutexExt};

use super::{
    Coordinator,
    state::{Command, CommandResponse, GROUP, LeaseGrant},
};

/// The time to live of a lease that this host renews.
pub(super) const HELD_LEASE_TTL: Duration = Duration::from_secs(5);
/// The time between two renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_millis(1600);

/// The leases that this host renews, with their fencing tokens.
#[derive(Default)]
pub(super) struct HeldLeases(Mutex<BTreeMap<Text, Token>>);

impl HeldLeases {
    fn with_lock<T>(&self, update: impl FnOnce(&mut BTreeMap<Text, Token>) -> T) -> T {
        update(&mut self.0.locked())
    }
}

impl Coordinator {
    /// Campaigns for the leadership of `group` as `candidate`, and returns the current grant. If the candidate wins,
    /// this host renews the lease for as long as it runs.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub async fn campaign(&self, group: &str, candidate: &str) -> Result<LeaseGrant> {
        self.campaign_for_lease(&format!("{GROUP}{group}").into(), candidate).await
    }

    /// Acquires `lease` for `candidate` if it is free, and renews it from then on. Returns the current grant.
    pub(super) async fn campaign_for_lease(&self, lease: &Text, candidate: &str) -> Result<LeaseGrant> {
        let ttl = u64::try_from(HELD_LEASE_TTL.as_millis()).unwrap_or(u64::MAX);
        let command = Command::Campaign { lease: lease.clone(), candidate: candidate.into(), ttl };
        match self.propose(command).await?.answer {
            CommandResponse::Held(granted) => {
                if &*granted.holder == candidate {
                    self.0.held_leases.with_lock(|leases| leases.insert(lease.clone(), granted.token));
                }
                Ok(granted)
            }
            _ => Err(Error::internal("unexpected response to a campaign command")),
        }
    }

    /// Returns the fencing token of `lease`, if this host renews it.
    pub(super) fn held_token(&self, lease: &str) -> Option<Token> {
        self.0.held_leases.with_lock(|leases| leases.get(lease).copied())
    }

    /// Stops renewing `lease`.
    pub(super) fn stop_renewing(&self, lease: &str) {
        self.0.held_leases.with_lock(|leases| leases.remove(lease));
    }

    /// Renews all held leases, and removes those that were lost.
    pub(super) async fn renew_held_leases(&self) {
        let grants: Vec<(Text, Token)> =
            self.0.held_leases.with_lock(|leases| leases.clone().into_iter().collect());
        if grants.is_empty() {
            return;
        }
        let ttl = u64::try_from(HELD_LEASE_TTL.as_millis()).unwrap_or(u64::MAX);
        match self.propose(Command::Renew { grants: grants.clone(), ttl }).await {
            Ok(applied) => {
                let CommandResponse::Renewed(renewed) = applied.answer else { return };
                self.0.held_leases.with_lock(|leases| {
                    for ((lease, token), _) in grants.iter().zip(renewed).filter(|(_, renewed)| !renewed) {
                        tracing::info!(target: "kailash_edge::coordinate::keeper", %lease, "this host has lost a lease");
                        if leases.get(lease) == Some(token) {
                            leases.remove(lease);
                        }
                    }
                });
            }
            // The next renewal retries.
            Err(error) => {
                tracing::debug!(target: "kailash_edge::coordinate::keeper", %error, "cannot renew the leases of this host");
            }
        }
    }
}
