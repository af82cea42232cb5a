//! Publishes each host's lifecycle state as a map entry that expires when the host is unreachable.
//!
//! ```text
//! host ── writes on change ──> lifecycle/MEMBER <── expires ── leader, after no contact for the time to live
//! ```
//! These entries need no renewal, because the leader already gets heartbeat responses from every member. The leases
//! under which hosts drive runs expire in the same way.

use std::time::Duration;

use kailash_core::{Result, Text, Value, locks::MutexExt};

use super::{
    Coordinator,
    raft::MemberId,
    state::{Command, DRIVER, Encoded, Entry, Expect, TimerKey},
};
use crate::lifecycle::State;

/// The key prefix of the lifecycle entries.
pub(super) const LIFECYCLE_PREFIX: &str = "lifecycle/";

/// The time without contact after which a host is declared dead.
pub(super) const HOST_TIMEOUT: Duration = Duration::from_secs(5);
/// The time to live of a terminated host's entry.
const TERMINATED_TTL: Duration = Duration::from_secs(24 * 3600);

impl Coordinator {
    /// Returns the lifecycle state of a member's host from the local state. Returns `None` if the entry has expired or
    /// was never published.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn lifecycle(&self, member: MemberId) -> Result<Option<State>> {
        let entry =
            self.0.machine.with_state(|machine, _| Entry::find(&machine.keys, &lifecycle_key(member)))?;
        let value = entry.map(|entry| entry.value.value()).transpose()?;
        Ok(value.as_ref().and_then(Value::as_str).and_then(State::named))
    }

    /// Publishes this host's lifecycle state, unless the stored state is current.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub(super) async fn publish_lifecycle(&self) -> Result<()> {
        let Some(lifecycle) = &self.0.settings.lifecycle else { return Ok(()) };
        let state = lifecycle.borrow().state();

        // The local copy shows when the entry has expired, but it may lack the last write. After a restart, it even
        // passes through the states of the previous process.
        let is_published = *self.0.published_lifecycle.locked() == Some(state);
        if is_published && self.lifecycle(self.member())? == Some(state) {
            return Ok(());
        }

        let value = Encoded::of(&state.as_str().into())?;
        let key = lifecycle_key(self.member());
        let expect = Expect::Any;
        let lifetime = if state == State::Terminated { TERMINATED_TTL } else { HOST_TIMEOUT };
        let ttl = u64::try_from(lifetime.as_millis()).ok();

        // A write that fails or is cancelled may still be applied.
        *self.0.published_lifecycle.locked() = None;
        self.propose(Command::Put { key, value, expect, ttl, fence: None }).await?;
        *self.0.published_lifecycle.locked() = Some(state);
        Ok(())
    }

    /// Returns the time since the leader's last contact with the host of a lifecycle entry or driver lease. Returns
    /// `None` for all other timers.
    pub(super) fn silence_of(&self, timer_key: &TimerKey) -> Option<Duration> {
        let member = member_of(timer_key)?;
        if member == self.member() {
            return Some(Duration::ZERO);
        }
        let members = self.status().members;
        let silent = members.iter().find(|status| status.id == member)?.silent_ms?;
        Some(Duration::from_millis(silent))
    }
}

/// Returns the key of a member's lifecycle entry.
fn lifecycle_key(member: MemberId) -> Text {
    format!("{LIFECYCLE_PREFIX}{member:016x}").into()
}

/// Returns the name of the lease under which a member's host drives runs.
pub(super) fn driver_lease(member: MemberId) -> Text {
    format!("{DRIVER}{member:016x}").into()
}

/// Returns the member that a lifecycle entry or driver lease belongs to.
pub(super) fn member_of(timer_key: &TimerKey) -> Option<MemberId> {
    let name = match timer_key {
        TimerKey::Entry(key) => key.strip_prefix(LIFECYCLE_PREFIX)?,
        TimerKey::Lease(lease) => lease.strip_prefix(DRIVER)?,
    };
    MemberId::from_str_radix(name, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lifecycle_entries_and_driver_leases_name_a_member() {
        assert_eq!(member_of(&TimerKey::Entry(lifecycle_key(0xabc))), Some(0xabc));
        assert_eq!(member_of(&TimerKey::Lease(driver_lease(0xabc))), Some(0xabc));
        for other in [
            TimerKey::Entry("state/1/a".into()),
            TimerKey::Entry("lifecycle/x".into()),
            TimerKey::Lease(lifecycle_key(1)),
        ] {
            assert_eq!(member_of(&other), None, "{other:?}");
        }
    }
}
