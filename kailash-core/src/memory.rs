//! The budget for the memory that the nodes of a run or a flow hold while they work.
//!
//! ```text
//! MemoryBudget (one for a run or a flow) <── Reservation (one for each holder: a table of keys, a picture, a reply)
//! ```
//! A holder asks before it allocates, and its reservation returns the bytes when it is dropped.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use crate::{Error, ErrorKind, Result, Retry, Size};

/// A reservation takes bytes from its budget in steps of at most this size, so that most items touch no shared counter.
const MAX_STEP_BYTES: u64 = 64 << 10;

/// The work on an item always gets this much. A flow whose state fills its budget must keep getting the items that close
/// its windows, and must keep delivering their results.
const WORK_BYTES: u64 = 4 << 20;

/// The memory that the nodes of one run or flow may hold together. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<SharedBudget>);

#[derive(Debug)]
struct SharedBudget {
    limit: u64,
    reserved: AtomicU64,
    is_for_flow: bool,
}

impl MemoryBudget {
    /// Creates the budget of a run.
    #[must_use]
    pub fn for_run(limit: u64) -> Self {
        Self(Arc::new(SharedBudget { limit, reserved: AtomicU64::new(0), is_for_flow: false }))
    }

    /// Creates the budget of a flow. Its errors name another setting than those of a run.
    #[must_use]
    pub fn for_flow(limit: u64) -> Self {
        Self(Arc::new(SharedBudget { limit, reserved: AtomicU64::new(0), is_for_flow: true }))
    }

    /// Returns the limit in bytes.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.0.limit
    }

    /// Returns the bytes that are reserved now.
    #[must_use]
    pub fn reserved(&self) -> u64 {
        self.0.reserved.load(Relaxed)
    }

    /// Returns an empty reservation. `subject` names its content in errors, such as "the open windows".
    #[must_use]
    pub fn reservation(&self, subject: &'static str) -> Reservation {
        Reservation { budget: self.clone(), subject, used: 0, taken: 0 }
    }

    /// Returns the error for a `subject` that does not fit.
    #[must_use]
    pub fn exceeded(&self, subject: &str) -> Error {
        if !self.0.is_for_flow {
            return Size::exceeded(subject, self.0.limit);
        }

        let limit = Size::describe_limit(self.0.limit);
        let message =
            format!("{subject} would take the flow beyond {limit}, its limit `flows.max_memory_bytes`");
        Error::new(ErrorKind::Limit, "flow.memory", message).with_retry(Retry::Never).with_hint(
            "hold fewer keys or windows, set `expire`, or raise `flows.max_memory_bytes` in the config of the host",
        )
    }
}

/// The part of a [`MemoryBudget`] that one holder uses. Dropping it returns the bytes.
#[derive(Debug)]
pub struct Reservation {
    budget: MemoryBudget,
    subject: &'static str,
    used: u64,
    /// What the budget counts for this holder, which is at least `used`.
    taken: u64,
}

impl Reservation {
    /// Returns the bytes in use.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.used
    }

    /// Checks that `bytes` more would fit, for a holder that [sets](Self::set) its size afterwards.
    ///
    /// # Errors
    /// Kind `Limit`, code `value.memory` in a run and `flow.memory` in a flow.
    #[inline]
    pub fn check(&self, bytes: u64) -> Result<()> {
        let others = self.budget.reserved().saturating_sub(self.taken);
        if bytes == 0 || others.saturating_add(self.used).saturating_add(bytes) <= self.budget.limit() {
            return Ok(());
        }
        Err(self.budget.exceeded(self.subject))
    }

    /// Reserves `bytes` more. Call it before you allocate them.
    ///
    /// # Errors
    /// As [`Reservation::check`]. The reservation is then unchanged.
    pub fn grow(&mut self, bytes: u64) -> Result<()> {
        self.check(bytes)?;

        // Another thread may have passed its check in the meantime, so the sum is looked at once more.
        let before = self.used;
        self.set(before + bytes);
        if bytes > MAX_STEP_BYTES && self.budget.reserved() - (self.taken - self.used) > self.budget.limit() {
            self.set(before);
            return Err(self.budget.exceeded(self.subject));
        }
        Ok(())
    }

    /// Like [`Reservation::grow`], for what the work on an item needs, such as the reply of a server. Its first 4 MiB always fit.
    ///
    /// # Errors
    /// As [`Reservation::check`].
    pub fn grow_for_work(&mut self, bytes: u64) -> Result<()> {
        let total = self.used.saturating_add(bytes);
        if total > WORK_BYTES {
            return self.grow(bytes);
        }

        self.set(total);
        Ok(())
    }

    /// Sets the bytes in use, even beyond the limit: what exists already, such as stored state, is never refused.
    #[inline]
    pub fn set(&mut self, bytes: u64) {
        self.used = bytes;

        // The spare bytes of many holders must not fill a small budget.
        let step = MAX_STEP_BYTES.min(self.budget.limit() >> 12);
        if bytes > self.taken || self.taken - bytes > 2 * step {
            self.take(bytes.saturating_add(step));
        }
    }

    fn take(&mut self, bytes: u64) {
        self.budget.0.reserved.fetch_add(bytes.wrapping_sub(self.taken), Relaxed);
        self.taken = bytes;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.take(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn holders_share_the_limit_until_they_are_dropped() {
        let budget = MemoryBudget::for_run(10 * MIB);
        let mut first = budget.reservation("the first");
        let mut second = budget.reservation("the second");
        first.grow(6 * MIB).unwrap();

        let error = second.grow(6 * MIB).unwrap_err();
        assert_eq!(error.code(), "value.memory");
        assert!(error.message().contains("the second"));
        assert_eq!(second.bytes(), 0);

        drop(first);
        second.grow(10 * MIB).unwrap();
        drop(second);
        assert_eq!(budget.reserved(), 0);
    }

    #[test]
    fn what_exists_is_kept_beyond_the_limit_but_cannot_grow() {
        let budget = MemoryBudget::for_flow(MIB);
        let mut state = budget.reservation("the state");
        state.set(3 * MIB);

        assert!(state.check(0).is_ok());
        let error = state.check(1).unwrap_err();
        assert_eq!(error.code(), "flow.memory");
        assert!(error.hint().unwrap().contains("flows.max_memory_bytes"));

        state.set(MIB / 2);
        assert!(state.check(MIB / 2).is_ok());
    }

    #[test]
    fn largest_request_is_refused_without_an_overflow() {
        let mut picture = MemoryBudget::for_run(MIB).reservation("the picture");
        picture.grow(1).unwrap();
        assert!(picture.grow(u64::MAX).is_err());
    }

    #[test]
    fn small_work_fits_a_full_budget() {
        let mut reply = MemoryBudget::for_flow(0).reservation("the reply");
        reply.grow_for_work(4 * MIB).unwrap();
        assert!(reply.grow_for_work(1).is_err());
    }
}
