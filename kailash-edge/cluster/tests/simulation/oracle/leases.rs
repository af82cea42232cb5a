//! Lease invariants: one holder at a time, increasing tokens, no early expiry, and fenced writes only under the lease.

use std::collections::BTreeMap;

use kailash_cluster::coordination::state::{Change, ChangeKind};
use kailash_core::{Text, Value, exec::FencingToken};

use super::{Violation, logs::LogOracle};

/// Key prefix of entries written under a lease. The lease name follows it, and the value is the token.
pub(crate) const GUARDED_PREFIX: &str = "guarded/";

/// Speed of the fastest clock, in thousandths of the true speed.
const MAX_CLOCK_RATE: u64 = 1050;
/// Tolerance for the error of periodic sampling.
const SAMPLING_SLACK_MS: u64 = 12;

/// The lease grants and renewals that clients received.
pub(crate) struct LeaseOracle {
    /// Lease TTL in ms.
    pub(crate) ttl: u64,
    /// The lease and holder of each acknowledged grant, by token.
    granted: BTreeMap<FencingToken, (Text, Text)>,
    /// The log index and request time of each acknowledged renewal, by token.
    renewed: BTreeMap<FencingToken, Vec<(u64, u64)>>,
}

impl LeaseOracle {
    pub(crate) fn new(ttl: u64) -> Self {
        Self { ttl, granted: BTreeMap::new(), renewed: BTreeMap::new() }
    }

    /// Records the grant of a lease that was requested at `requested_at`.
    pub(crate) fn granted(
        &mut self,
        lease: &Text,
        holder: &Text,
        token: FencingToken,
        requested_at: u64,
    ) -> Result<(), Violation> {
        self.renewed(token, token.0, requested_at);
        let grant = (lease.clone(), holder.clone());
        match self.granted.insert(token, grant.clone()) {
            Some(previous) if previous != grant => {
                Err(format!("{token:?} was granted to {previous:?} and to {grant:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Records a renewal at log index `index` that was requested at `requested_at`.
    pub(crate) fn renewed(&mut self, token: FencingToken, index: u64, requested_at: u64) {
        self.renewed.entry(token).or_default().push((index, requested_at));
    }

    /// Returns the earliest time at which a lease held until `index` may expire.
    fn earliest_expiry(&self, token: FencingToken, index: u64, logs: &LogOracle) -> u64 {
        let renewals = self.renewed.get(&token).into_iter().flatten();
        let renewed = renewals.filter(|(at, _)| *at < index).map(|(_, requested_at)| *requested_at).max();
        // A new leader restarts all lease timers.
        let elected_at = logs.term_at(index).and_then(|leader| logs.leaders.get(&leader)).copied();
        let timer_start =
            renewed.max(elected_at.map(|elected_at| elected_at.saturating_sub(SAMPLING_SLACK_MS)));
        timer_start.map_or(0, |timer_start| {
            timer_start + (self.ttl * 1000 / MAX_CLOCK_RATE).saturating_sub(SAMPLING_SLACK_MS)
        })
    }

    /// Checks all changes, each paired with the time at which a watcher first received it.
    pub(crate) fn finish<'c>(
        &self,
        changes: impl Iterator<Item = (u64, &'c Change)>,
        logs: &LogOracle,
    ) -> Result<LeaseStats, Violation> {
        let mut held: BTreeMap<Text, (Option<FencingToken>, FencingToken)> = BTreeMap::new();
        let mut lapses = LeaseStats::default();
        for (at, change) in changes {
            let index = change.index;
            match &change.what {
                ChangeKind::Granted { lease, holder, token, .. } => {
                    let previous = held.insert(lease.clone(), (Some(*token), *token));
                    if let Some((Some(_), _)) = previous {
                        return Err(format!("{lease} was granted at {index} while it was held"));
                    }
                    if token.0 != index || previous.is_some_and(|(_, last)| *token <= last) {
                        return Err(format!(
                            "{lease} was granted at {index} with {token:?} after {previous:?}"
                        ));
                    }
                    let grant = (lease.clone(), holder.clone());
                    if self.granted.get(token).is_some_and(|reported| *reported != grant) {
                        return Err(format!(
                            "{token:?} was granted to {grant:?}, but another client received it"
                        ));
                    }
                }
                ChangeKind::Freed { lease, token, lapsed } => {
                    if held.get(lease).and_then(|(current, _)| *current) != Some(*token) {
                        return Err(format!(
                            "{lease} was freed at {index} with {token:?}, which did not hold it"
                        ));
                    }
                    held.insert(lease.clone(), (None, *token));
                    let earliest_expiry = self.earliest_expiry(*token, index, logs);
                    if *lapsed && at < earliest_expiry {
                        return Err(format!(
                            "{lease} with {token:?} lapsed at {at} ms, before {earliest_expiry} ms"
                        ));
                    }
                    lapses.count += u64::from(*lapsed);
                }
                ChangeKind::Put { key, value, .. } => {
                    let Some(lease) = key.strip_prefix(GUARDED_PREFIX) else { continue };
                    let token = value.value().ok().as_ref().and_then(Value::as_u64).map(FencingToken);
                    if held.get(lease).and_then(|(current, _)| *current) != token {
                        return Err(format!(
                            "{key} was written at {index} under {token:?}, which did not hold it"
                        ));
                    }
                    lapses.fenced += 1;
                }
                _ => {}
            }
        }
        Ok(lapses)
    }
}

/// Lease counters of one world.
#[derive(Default)]
pub(crate) struct LeaseStats {
    /// Number of expired leases.
    pub(crate) count: u64,
    /// Number of writes under a lease.
    pub(crate) fenced: u64,
}
