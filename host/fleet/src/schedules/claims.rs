//! Claims the occurrences of a schedule for one host, through entries in the cluster's replicated map.
//!
//! | entry | value | purpose |
//! |---|---|---|
//! | `schedule/NAME` | the last claimed occurrence, in milliseconds | only one host claims each occurrence |
//! | `schedule/NAME#running` | `MEMBER TIME`, with a time to live | a lock, held while a run is open |

use std::time::{Duration, Instant};

use jiff::Timestamp;
use kailash_core::{ErrorKind, Result, Value};
use kailash_edge::coordination::{
    Consistency, Coordinator,
    state::{Command, Encoded, Entry, Expect},
};
use kailash_host_base::config::OverlapPolicy;
use kailash_nodes_kit::timetable::Timetable;

use super::scheduler::cluster_time;

/// How long the lock outlives its host: as long as it takes to declare a host dead.
const LOCK_TTL: Duration = Duration::from_secs(5);
/// The time to live after the first renewal, for a run that only its own host can resume. It covers a restart.
const LONG_LOCK_TTL: Duration = Duration::from_secs(30);
/// How often the lock is renewed within its time to live.
const RENEWALS: u32 = 5;

/// The result of claiming an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClaimResult {
    /// This host handles the occurrence.
    Won,
    /// This host handles the occurrence, and another host has an open run of the schedule.
    Overlaps,
    /// The occurrence was handled earlier, or by another host.
    AlreadyClaimed,
}

/// One host's access to the entries of one schedule.
pub(super) struct ClusterClaims {
    coordinator: Coordinator,
    last_key: String,
    lock_key: String,
    /// The time to live of a renewed lock.
    renewed_ttl: Duration,
    /// The time of the next renewal. `None` if this host does not hold the lock.
    renew_at: Option<Instant>,
}

impl ClusterClaims {
    pub(super) fn new(coordinator: Coordinator, name: &str, shares_journals: bool) -> Self {
        let last_key = format!("schedule/{name}");
        let lock_key = format!("schedule/{name}#running");
        let renewed_ttl = if shares_journals { LOCK_TTL } else { LONG_LOCK_TTL };
        // The previous process may have left the lock behind.
        Self { coordinator, last_key, lock_key, renewed_ttl, renew_at: Some(Instant::now()) }
    }

    /// Returns the entry of the last claimed occurrence, and its time.
    pub(super) async fn last(&self) -> Result<(Option<Entry>, Option<Timestamp>)> {
        let entry = self.coordinator.get(&self.last_key, Consistency::Linearizable).await?.value;
        let last = entry.as_ref().map(|entry| entry.value.value()).transpose()?;
        Ok((entry, last.and_then(|last| Timestamp::from_millisecond(last.as_i64()?).ok())))
    }

    /// Claims the occurrence `at`, unless another host has. Acquires the lock first, unless runs may overlap. An
    /// occurrence that has to wait for the lock stays unclaimed.
    pub(super) async fn claim(
        &mut self,
        timetable: &Timetable,
        at: Timestamp,
        overlap: OverlapPolicy,
    ) -> Result<ClaimResult> {
        let (entry, last) = self.last().await?;
        // Read the time after the entry: a host that was paused must not mistake newer occurrences for a clock that was
        // set back.
        let now = cluster_time(&self.coordinator).unwrap_or(at).max(at);
        if !timetable.should_run(at, last, now) {
            return Ok(ClaimResult::AlreadyClaimed);
        }
        let claim = if overlap == OverlapPolicy::Allow { ClaimResult::Won } else { self.lock(at).await? };
        if claim == ClaimResult::Overlaps && overlap == OverlapPolicy::Wait {
            return Ok(claim);
        }
        let is_won = claim != ClaimResult::AlreadyClaimed
            && self.put(&self.last_key, &at.as_millisecond().into(), entry.as_ref(), None).await?;
        Ok(if is_won { claim } else { ClaimResult::AlreadyClaimed })
    }

    async fn lock(&mut self, at: Timestamp) -> Result<ClaimResult> {
        let own = self.holder();
        let time = at.as_millisecond().to_string();
        loop {
            let entry = self.coordinator.get(&self.lock_key, Consistency::Linearizable).await?.value;
            // A lock that is held for an earlier run keeps its time to live.
            let ttl = entry.as_ref().and_then(|entry| entry.ttl).map_or(LOCK_TTL, Duration::from_millis);
            match entry.as_ref().map(parse_lock).transpose()? {
                Some((holder, held_for)) if holder != own => {
                    return Ok(if held_for == time {
                        ClaimResult::AlreadyClaimed
                    } else {
                        ClaimResult::Overlaps
                    });
                }
                // The caller knows whether a run of this host is open.
                _ if self.put_lock(&time, entry.as_ref(), ttl).await? => return Ok(ClaimResult::Won),
                _ => {}
            }
        }
    }

    /// Holds the lock while this host tracks an open run (`is_open`), and releases it afterwards. If the cluster stores
    /// the journals, every host tracks the run, and another host acquires the lock when its holder fails.
    pub(super) async fn maintain_lock(&mut self, is_open: bool) -> Result<()> {
        let entry = self.coordinator.get(&self.lock_key, Consistency::StaleOk).await?.value;
        let (holder, time) = entry.as_ref().map(parse_lock).transpose()?.unzip();
        let is_holder = holder == Some(self.holder());
        let is_due = self.renew_at.is_none_or(|at| at <= Instant::now());
        if is_open && is_due && (is_holder || entry.is_none()) {
            self.put_lock(&time.unwrap_or_default(), entry.as_ref(), self.renewed_ttl).await?;
        } else if !is_open && (is_holder || self.renew_at.is_some()) {
            // Also if the local copy lacks this host's last write.
            self.unlock().await?;
        }
        Ok(())
    }

    async fn unlock(&mut self) -> Result<()> {
        let entry = self.coordinator.get(&self.lock_key, Consistency::Linearizable).await?.value;
        if let Some(entry) = entry
            && parse_lock(&entry)?.0 == self.holder()
        {
            let key = self.lock_key.as_str().into();
            let expect = Expect::Version(entry.version);
            self.propose(Command::Delete { key, expect, fence: None }).await?;
        }
        self.renew_at = None;
        Ok(())
    }

    fn holder(&self) -> String {
        format!("{:016x}", self.coordinator.member())
    }

    async fn put_lock(&mut self, time: &str, before: Option<&Entry>, ttl: Duration) -> Result<bool> {
        let value = Value::from(format!("{} {time}", self.holder()));
        let is_held = self.put(&self.lock_key, &value, before, u64::try_from(ttl.as_millis()).ok()).await?;
        // A claim must not postpone the first renewal, which may extend the time to live.
        let next = Instant::now() + ttl / RENEWALS;
        let pending = self.renew_at.filter(|_| before.is_some() && ttl != self.renewed_ttl);
        self.renew_at = is_held.then_some(pending.unwrap_or(next));
        Ok(is_held)
    }

    /// Replaces the entry `before`. Returns false if another host has changed it.
    async fn put(&self, key: &str, value: &Value, before: Option<&Entry>, ttl: Option<u64>) -> Result<bool> {
        let expect = before.map_or(Expect::Absent, |entry| Expect::Version(entry.version));
        self.propose(Command::Put { key: key.into(), value: Encoded::of(value)?, expect, ttl, fence: None })
            .await
    }

    async fn propose(&self, command: Command) -> Result<bool> {
        match self.coordinator.propose(command).await {
            Ok(_) => Ok(true),
            Err(error) if error.kind() == ErrorKind::Conflict => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Parses the holder of a lock and the occurrence that it was acquired for.
fn parse_lock(entry: &Entry) -> Result<(String, String)> {
    let value = entry.value.value()?;
    let (holder, time) = value.as_str().and_then(|text| text.split_once(' ')).unwrap_or_default();
    Ok((holder.to_owned(), time.to_owned()))
}
