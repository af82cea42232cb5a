//! An external resource protected by fencing tokens.
//!
//! Accesses may arrive late. The resource must never accept a token older than one it has accepted, or the same token
//! from two holders.

use std::collections::BTreeMap;

use kailash_core::{Text, exec::FencingToken};

use super::Violation;

/// An access by a lease holder.
pub(crate) struct ResourceAccess {
    pub(crate) at: u64,
    pub(crate) lease: Text,
    pub(crate) token: FencingToken,
    pub(crate) holder: Text,
}

/// A resource that checks fencing tokens.
pub(crate) struct FencedResource {
    /// Whether tokens are checked.
    pub(crate) checks_tokens: bool,
    in_flight: Vec<ResourceAccess>,
    /// The newest token seen, by lease.
    newest: BTreeMap<Text, FencingToken>,
    /// The last accepted access, by lease.
    last_accepted: BTreeMap<Text, (FencingToken, Text)>,
}

/// Numbers of accepted and rejected accesses.
#[derive(Default)]
pub(crate) struct AccessCounts {
    pub(crate) accepted: u64,
    pub(crate) rejected: u64,
}

impl FencedResource {
    pub(crate) fn new(checks_tokens: bool) -> Self {
        Self { checks_tokens, in_flight: Vec::new(), newest: BTreeMap::new(), last_accepted: BTreeMap::new() }
    }

    /// Queues an access for delivery.
    pub(crate) fn send(&mut self, access: ResourceAccess) {
        self.in_flight.push(access);
    }

    /// Processes the accesses that have arrived.
    pub(crate) fn process(&mut self, now: u64) -> Result<AccessCounts, Violation> {
        let mut counts = AccessCounts::default();
        for ResourceAccess { lease, token, holder, .. } in
            self.in_flight.extract_if(.., |access| access.at <= now)
        {
            let newest = self.newest.entry(lease.clone()).or_insert(token);
            if self.checks_tokens && token < *newest {
                counts.rejected += 1;
                continue;
            }
            *newest = token.max(*newest);
            counts.accepted += 1;
            if let Some((previous, previous_holder)) =
                self.last_accepted.insert(lease.clone(), (token, holder.clone()))
                && (token < previous || token == previous && holder != previous_holder)
            {
                return Err(format!(
                    "{lease}: {holder} with {token:?} was accepted after {previous_holder} with {previous:?}"
                ));
            }
        }
        Ok(counts)
    }
}
