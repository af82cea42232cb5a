//! Where each host stands in its life, as all members know it: an entry of the map, which ends when its host is not heard.
//!
//! ```text
//! host ── writes, when it changes ──> lifecycle/MEMBER ── ends ── leader, which has not heard the member for its time
//! ```
//! Nobody renews these entries: the leader hears from every member all the time anyway. The leases under which hosts drive runs
//! end in the same way.

use std::time::Duration;

use kailash_core::{Result, Text, Value};

use super::{
    Coordinator,
    raft::MemberId,
    state::{Command, DRIVER, Encoded, Entry, Expect, Timed},
};
use crate::lifecycle::State;

/// What the names of the entries begin with.
pub(super) const LIFECYCLE: &str = "lifecycle/";

/// How long a host may be silent before it is taken for gone.
pub(super) const SILENCE: Duration = Duration::from_secs(5);
/// How long it is known of a host that it was stopped.
const MEMORY: Duration = Duration::from_secs(24 * 3600);

impl Coordinator {
    /// Where the host of a member stands, as far as is known here; none if it is gone or never said so.
    ///
    /// # Errors
    /// Failing or damaged storage.
    pub fn lifecycle(&self, member: MemberId) -> Result<Option<State>> {
        let entry = self.0.machine.look(|machine, _| Entry::find(&machine.keys, &name(member)))?;
        let value = entry.map(|entry| entry.value.value()).transpose()?;
        Ok(value.as_ref().and_then(Value::as_str).and_then(State::named))
    }

    /// Tells the others where this host stands, unless they know it.
    ///
    /// # Errors
    /// As [`Coordinator::propose`].
    pub(super) async fn tell_lifecycle(&self) -> Result<()> {
        let Some(lifecycle) = &self.0.settings.lifecycle else { return Ok(()) };
        let state = lifecycle.borrow().state();
        if self.lifecycle(self.member())? == Some(state) {
            return Ok(());
        }
        let value = Encoded::of(&state.as_str().into())?;
        let (key, expect) = (name(self.member()), Expect::Any);
        let time = if state == State::Terminated { MEMORY } else { SILENCE };
        let ttl = u64::try_from(time.as_millis()).ok();
        self.propose(Command::Put { key, value, expect, ttl, fence: None }).await.map(drop)
    }

    /// How long ago the host was heard that an entry tells of, or that drives runs under a lease, as the leader knows it; none
    /// of anything else.
    pub(super) fn silence_of(&self, timed: &Timed) -> Option<Duration> {
        let member = member(timed)?;
        if member == self.member() {
            return Some(Duration::ZERO);
        }
        let members = self.status().members;
        let silent = members.iter().find(|known| known.id == member)?.silent_ms?;
        Some(Duration::from_millis(silent))
    }
}

/// The entry of a member's host.
fn name(member: MemberId) -> Text {
    format!("{LIFECYCLE}{member:016x}").into()
}

/// The lease under which a member's host drives runs.
pub(super) fn driver(member: MemberId) -> Text {
    format!("{DRIVER}{member:016x}").into()
}

/// The member whose silence ends an entry or a lease.
pub(super) fn member(timed: &Timed) -> Option<MemberId> {
    let name = match timed {
        Timed::Entry(key) => key.strip_prefix(LIFECYCLE)?,
        Timed::Lease(lease) => lease.strip_prefix(DRIVER)?,
    };
    MemberId::from_str_radix(name, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_names_its_member_and_nothing_else_does() {
        assert_eq!(member(&Timed::Entry(name(0xabc))), Some(0xabc));
        assert_eq!(member(&Timed::Lease(driver(0xabc))), Some(0xabc));
        for other in
            [Timed::Entry("state/1/a".into()), Timed::Entry("lifecycle/x".into()), Timed::Lease(name(1))]
        {
            assert_eq!(member(&other), None, "{other:?}");
        }
    }
}
