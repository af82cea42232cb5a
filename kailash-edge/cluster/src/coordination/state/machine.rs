//! The state machine: deduplicates proposals and dispatches their commands.

use kailash_core::{Result, RunId};

use super::{
    Change, ChangeKind, Command, CommandResult, Fence, Hlc, Keys, Meta, Proposal, Refusal, Timer, TimerKey,
    journals, leases, map, order,
};

/// The replicated state on top of a key-value store.
pub struct Machine<K> {
    /// Map entries, leases and groups.
    pub keys: K,
    /// The clock, stored responses and timers.
    pub meta: Meta,
}

/// The side effects of applied commands.
#[derive(Debug, Default)]
pub struct Effects {
    /// The changes for watchers.
    pub changes: Vec<Change>,
    /// The timers that were restarted (`Some`) or removed (`None`).
    pub times: Vec<(TimerKey, Option<Timer>)>,
    /// The runs whose journals changed.
    pub runs: Vec<RunId>,
}

/// The state and log position that one command is applied to.
pub(super) struct ApplyContext<'m, K> {
    pub(super) keys: &'m mut K,
    pub(super) meta: &'m mut Meta,
    pub(super) effects: &'m mut Effects,
    pub(super) index: u64,
    pub(super) at: Hlc,
}

impl<K: Keys> Machine<K> {
    /// Applies the proposal at log index `index`, and records its side effects in `effects`. A duplicate proposal gets
    /// the stored result of the original.
    ///
    /// # Errors
    /// Failed or damaged storage. The state is unusable afterwards.
    pub fn apply(&mut self, index: u64, proposal: Proposal, effects: &mut Effects) -> Result<CommandResult> {
        let Proposal { request, at, command } = proposal;
        if let Some(result) = self.meta.requests.lookup(request) {
            return Ok(result);
        }
        let at = self.meta.clock.next(at);
        self.meta.clock = at;
        let mut cx = ApplyContext { keys: &mut self.keys, meta: &mut self.meta, effects, index, at };
        let result = cx.execute(command)?;
        self.meta.requests.record(request, index, &result);
        Ok(result)
    }
}

impl<K: Keys> ApplyContext<'_, K> {
    fn execute(&mut self, command: Command) -> Result<CommandResult> {
        match command {
            Command::Put { key, value, expect, ttl, fence } => {
                self.fenced(fence.as_ref(), |cx| map::put(cx, key, value, expect, ttl))
            }
            Command::Delete { key, expect, fence } => {
                self.fenced(fence.as_ref(), |cx| map::delete(cx, key, expect))
            }
            Command::Increment { key, by, fence } => {
                self.fenced(fence.as_ref(), |cx| map::increment(cx, &key, &by))
            }
            Command::Append { key, value, fence } => {
                self.fenced(fence.as_ref(), |cx| map::append(cx, &key, &value))
            }
            Command::Expire { key, version } => map::expire(self, key, version),
            Command::Acquire { lease, holder, ttl } => leases::acquire(self, lease, holder, ttl),
            Command::Campaign { lease, candidate, ttl } => leases::campaign(self, lease, candidate, ttl),
            Command::Renew { grants, ttl } => leases::renew(self, &grants, ttl),
            Command::Release { lease, token } => leases::release(self, lease, token),
            Command::HandOver { lease, token, to } => leases::hand_over(self, lease, token, to),
            Command::Lapse { lease, token, renewals } => leases::lapse(self, lease, token, renewals),
            Command::Propose { group, id, proposer, proposal } => {
                order::propose(self, group, id, proposer, proposal)
            }
            Command::Order { group, events } => order::order(self, &group, events),
            Command::Journal(command) => journals::apply(self, command),
        }
    }

    /// Runs `operation` if there is no fence, or if its lease is held with its token.
    pub(super) fn fenced(
        &mut self,
        fence: Option<&Fence>,
        operation: impl FnOnce(&mut Self) -> Result<CommandResult>,
    ) -> Result<CommandResult> {
        let Some(fence) = fence else { return operation(self) };
        match leases::check_held(self.keys, &fence.lease, fence.token)? {
            Ok(()) => operation(self),
            Err(refusal) => Ok(Err(refusal)),
        }
    }

    pub(super) fn emit_change(&mut self, kind: ChangeKind) {
        self.effects.changes.push(Change { index: self.index, at: self.at, what: kind });
    }

    /// Restarts the timer of `timer_key`, or removes it if `timer` is `None`.
    pub(super) fn set_timer(&mut self, timer_key: TimerKey, timer: Option<Timer>) {
        let previous = match timer {
            Some(timer) => self.meta.timers.insert(timer_key.clone(), timer),
            None => self.meta.timers.remove(&timer_key),
        };
        if previous != timer {
            self.effects.times.push((timer_key, timer));
        }
    }
}

/// The maximum length of the name of an entry, lease or group.
const MAX_NAME_BYTES: usize = 512;

/// Rejects an invalid name of an entry, lease, group or event.
pub(in crate::coordination) fn check_name(subject: &str, name: &str) -> std::result::Result<(), Refusal> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    let message = format!("the {subject} must have 1 to {MAX_NAME_BYTES} bytes and no control characters");
    Err(Refusal::invalid("coordinate.name", message))
}
