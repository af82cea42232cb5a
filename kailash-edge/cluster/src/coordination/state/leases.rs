//! Leases: one holder at a time, with the log index of the grant as its fencing token (C. Gray and D. Cheriton,
//! "Leases", SOSP 1989).

use bytes::Bytes;
use kailash_core::{Error, Result, Text, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{
    ChangeKind, CommandResponse, CommandResult, Hlc, Keys, LeaseGrant, Refusal, Space, Timer, TimerKey,
    machine::{ApplyContext, check_name},
};

/// A stored lease. A leadership lease stays stored while it is free, to preserve its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRecord {
    /// The holder, or `None` if the lease is free.
    pub holder: Option<Text>,
    /// The fencing token of the last grant.
    pub token: FencingToken,
    /// The number of holders that the lease has had.
    pub epoch: u64,
    /// The time of the last grant.
    pub since: Hlc,
    /// The time to live, in milliseconds.
    pub ttl: u64,
    /// The number of renewals since the last grant.
    pub renewals: u64,
}

impl LeaseRecord {
    /// Decodes a stored lease.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are invalid.
    pub fn decode(bytes: &Bytes) -> Result<Self> {
        rmp_serde::from_slice(bytes)
            .map_err(|error| Error::internal(format!("cannot decode a lease: {error}")))
    }

    fn encode(&self) -> Result<Bytes> {
        let bytes = rmp_serde::to_vec(self);
        bytes.map(Bytes::from).map_err(|error| Error::internal(format!("cannot encode a lease: {error}")))
    }

    /// Looks up the lease `name`, whether it is held or free.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn find(keys: &impl Keys, name: &str) -> Result<Option<Self>> {
        keys.get(&Space::Lease.key(name))?.map(|bytes| Self::decode(&bytes)).transpose()
    }

    /// Returns the current grant under the lease name `name`, or `None` if the lease is free.
    #[must_use]
    pub fn granted(&self, name: &Text) -> Option<LeaseGrant> {
        let holder = self.holder.clone()?;
        Some(LeaseGrant {
            lease: name.clone(),
            holder,
            token: self.token,
            epoch: self.epoch,
            since: self.since,
        })
    }

    /// Returns whether the lease is held with `token`.
    fn is_held_with(&self, token: FencingToken) -> bool {
        self.holder.is_some() && self.token == token
    }

    fn timer(&self) -> Timer {
        Timer { token: self.token, renewals: self.renewals, ttl: self.ttl }
    }
}

/// Returns the lease if it is held with `token`.
fn find_held(keys: &impl Keys, lease: &str, token: FencingToken) -> Result<Option<LeaseRecord>> {
    Ok(LeaseRecord::find(keys, lease)?.filter(|record| record.is_held_with(token)))
}

/// Rejects a command unless the lease is held with `token`.
pub(super) fn check_held(
    keys: &impl Keys,
    lease: &Text,
    token: FencingToken,
) -> Result<std::result::Result<(), Refusal>> {
    Ok(find_held(keys, lease, token)?.map(drop).ok_or_else(|| lease_lost(lease, token)))
}

fn lease_lost(lease: &Text, token: FencingToken) -> Refusal {
    let message = format!("the lease `{lease}` is not held with token {} any more", token.0);
    Refusal::conflict("lease.lost", message)
}

pub(super) fn acquire<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    holder: Text,
    ttl: u64,
) -> Result<CommandResult> {
    if let Err(refusal) = validate(&lease, &holder, ttl) {
        return Ok(Err(refusal));
    }
    let existing = LeaseRecord::find(cx.keys, &lease)?;
    if let Some(current_holder) = existing.and_then(|record| record.holder) {
        return Ok(Err(Refusal::conflict("lease.held", format!("`{lease}` is held by `{current_holder}`"))));
    }
    grant(cx, lease, holder, ttl, 1)
}

pub(super) fn campaign<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    candidate: Text,
    ttl: u64,
) -> Result<CommandResult> {
    if let Err(refusal) = validate(&lease, &candidate, ttl) {
        return Ok(Err(refusal));
    }
    let existing = LeaseRecord::find(cx.keys, &lease)?;
    let epoch = existing.as_ref().map_or(0, |record| record.epoch);
    let Some((record, held)) = existing.and_then(|record| record.granted(&lease).map(|held| (record, held)))
    else {
        return grant(cx, lease, candidate, ttl, epoch + 1);
    };
    if held.holder == candidate {
        extend(cx, lease, record, ttl)?;
    }
    Ok(Ok(CommandResponse::Held(held)))
}

pub(super) fn renew<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    grants: &[(Text, FencingToken)],
    ttl: u64,
) -> Result<CommandResult> {
    let mut renewed = Vec::with_capacity(grants.len());
    for (lease, token) in grants {
        let held = find_held(cx.keys, lease, *token)?;
        renewed.push(held.is_some());
        if let Some(record) = held {
            extend(cx, lease.clone(), record, ttl)?;
        }
    }
    Ok(Ok(CommandResponse::Renewed(renewed)))
}

pub(super) fn release<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    token: FencingToken,
) -> Result<CommandResult> {
    if let Err(refusal) = check_name("lease", &lease) {
        return Ok(Err(refusal));
    }
    let held = find_held(cx.keys, &lease, token)?.is_some();
    if held {
        free(cx, lease, false)?;
    }
    Ok(Ok(CommandResponse::Released { held }))
}

pub(super) fn lapse<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    token: FencingToken,
    renewals: u64,
) -> Result<CommandResult> {
    let is_expired = find_held(cx.keys, &lease, token)?.is_some_and(|record| record.renewals == renewals);
    if is_expired {
        free(cx, lease, true)?;
    }
    Ok(Ok(CommandResponse::Released { held: is_expired }))
}

pub(super) fn hand_over<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    token: FencingToken,
    to: Text,
) -> Result<CommandResult> {
    if let Err(refusal) = check_name("holder", &to) {
        return Ok(Err(refusal));
    }
    let Some(record) = find_held(cx.keys, &lease, token)? else { return Ok(Err(lease_lost(&lease, token))) };
    let epoch = if is_leadership(&lease) { record.epoch + 1 } else { 1 };
    grant(cx, lease, to, record.ttl, epoch)
}

/// The name prefix of leadership leases.
pub const GROUP: &str = "group/";

/// Returns whether `lease` is a leadership lease, whose epoch counts all its holders.
fn is_leadership(lease: &str) -> bool {
    lease.starts_with(GROUP)
}

fn validate(lease: &Text, holder: &Text, ttl: u64) -> std::result::Result<(), Refusal> {
    check_name("lease", lease)?;
    check_name("holder", holder)?;
    if ttl > 0 {
        return Ok(());
    }
    Err(Refusal::invalid("lease.ttl", "the time to live of a lease must be at least 1 ms"))
}

fn grant<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    holder: Text,
    ttl: u64,
    epoch: u64,
) -> Result<CommandResult> {
    let token = FencingToken(cx.index);
    let record = LeaseRecord { holder: Some(holder.clone()), token, epoch, since: cx.at, ttl, renewals: 0 };
    store(cx, lease.clone(), &record)?;
    let granted = LeaseGrant { lease: lease.clone(), holder: holder.clone(), token, epoch, since: cx.at };
    cx.emit_change(ChangeKind::Granted { lease, holder, token, epoch });
    Ok(Ok(CommandResponse::Held(granted)))
}

/// Extends a held lease to `ttl` from now.
fn extend<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    lease: Text,
    mut record: LeaseRecord,
    ttl: u64,
) -> Result<()> {
    record.renewals += 1;
    record.ttl = ttl.max(1);
    store(cx, lease, &record)
}

fn store<K: Keys>(cx: &mut ApplyContext<'_, K>, lease: Text, record: &LeaseRecord) -> Result<()> {
    cx.keys.put(Space::Lease.key(&lease), record.encode()?);
    cx.set_timer(TimerKey::Lease(lease), record.holder.as_ref().map(|_| record.timer()));
    Ok(())
}

fn free<K: Keys>(cx: &mut ApplyContext<'_, K>, lease: Text, lapsed: bool) -> Result<()> {
    let Some(mut record) = LeaseRecord::find(cx.keys, &lease)? else { return Ok(()) };
    let token = record.token;
    record.holder = None;
    if is_leadership(&lease) {
        store(cx, lease.clone(), &record)?;
    } else {
        cx.keys.delete(Space::Lease.key(&lease));
        cx.set_timer(TimerKey::Lease(lease.clone()), None);
    }
    cx.emit_change(ChangeKind::Freed { lease, token, lapsed });
    Ok(())
}
