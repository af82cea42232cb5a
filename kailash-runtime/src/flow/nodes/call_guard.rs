//! Keeps a node that controls a machine from acting on an old item, or twice on one. Any other node that acts outside
//! its host refuses only an item that has a limit of its own, such as a press on a panel.
//!
//! ```text
//! checkpoint: a mark for the item ──> call ──> checkpoint: the next position, without the mark
//! ```
//! An item that arrives with its mark was being attempted when the process ended.

use std::time::Duration;

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    exec::{Monotonic, Timestamp},
    node::{CallLimits, Item},
};

use super::node_task::NodeTask;
use crate::{
    flow::storage::durable::hash_of,
    run::{in_doubt_error, limit_retry},
};

/// The limits on the attempts for one item.
pub(in crate::flow) struct CallGuard {
    limits: CallLimits,
    created_at: Timestamp,
    /// How long the item may have waited before that, at the peer of its source.
    prior_wait: Duration,
    /// When the node took the item. No step of the wall clock shortens the time since then.
    taken_at: Monotonic,
    /// The state key of the mark, if the item would come again after a crash and must not be repeated.
    mark: Option<Text>,
    last_failure: Option<Error>,
}

impl CallGuard {
    /// Returns the failure of an attempt, with the retry that is safe after it.
    pub(super) fn judge(&mut self, error: Error) -> Error {
        self.last_failure = Some(error.clone());
        limit_retry(error, self.limits)
    }

    /// Checks the age of an item that the node has held for `held`.
    fn check_age(&self, now: Timestamp, held: Duration) -> Result<()> {
        let age = now.saturating_since(self.created_at).max(held);
        // An item from the future shows that a clock is wrong or was set back, so it may have any age.
        let lead = self.created_at.saturating_since(now);
        if age.saturating_add(self.prior_wait).max(lead) <= self.limits.max_age {
            return Ok(());
        }

        let problem = if lead > age {
            format!(
                "the item's time is {:.1} s ahead of the clock, so its age is unknown",
                lead.as_secs_f64()
            )
        } else if age <= self.limits.max_age {
            "the item may have waited too long before the flow received it".to_owned()
        } else {
            format!("the item is {:.1} s old", age.as_secs_f64())
        };
        let cause =
            self.last_failure.as_ref().map(|error| format!("; the last attempt failed: {}", error.message()));
        let message = format!(
            "not written: {problem}, and `max_age` is {} s{}",
            self.limits.max_age.as_secs_f64(),
            cause.unwrap_or_default()
        );
        Err(Error::new(ErrorKind::Timeout, "write.stale", message)
            .with_retry(Retry::Never)
            .with_hint("if the machine should still get it, use `kailash dlq retry`"))
    }
}

impl NodeTask {
    /// Returns the guard for the call with `item`, and with the values that are `joined` to it.
    pub(super) fn call_guard(
        &self,
        mut limits: CallLimits,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
    ) -> CallGuard {
        if let Some(max_age) = item.max_age() {
            limits.max_age = limits.max_age.min(max_age);
        }

        // An operator who sends a dead letter again wants it written now.
        let is_resent = self.outbox.dead_letters.as_ref().is_some_and(|letters| letters.is_resending());
        let created_at =
            item.origin.filter(|_| !is_resent).map_or_else(|| self.flow.clock.now(), |origin| origin.at);
        let prior_wait = if is_resent { Duration::ZERO } else { item.prior_wait() };
        let mark = (!limits.is_repeatable && self.inbox.has_durable_links()).then(|| {
            let value: Value = joined.map_or_else(
                || item.value.clone(),
                |values| values.iter().map(|(_, value)| value.clone()).collect(),
            );
            let id = item.origin.map_or(0, |origin| origin.id);
            format!("\0attempt/{id}/{}", hash_of(&value.to_json().unwrap_or_default())).into()
        });
        CallGuard {
            limits,
            created_at,
            prior_wait,
            taken_at: self.flow.clock.monotonic(),
            mark,
            last_failure: None,
        }
    }

    /// Returns the limits of a node that has none itself, if `item` can expire for it.
    pub(super) fn expiry_limits(&self, item: &Item) -> Option<CallLimits> {
        if !self.plan.acts_outside {
            return None;
        }
        Some(CallLimits { is_repeatable: true, max_age: item.max_age()? })
    }

    /// Fails those `items` of a stage that have expired, and returns the others. Before a retry, `failure` has the time of
    /// the first failure and the last error.
    ///
    /// # Errors
    /// A failed item stops the flow.
    pub(super) async fn refuse_expired(
        &mut self,
        items: Vec<Item>,
        failure: Option<(Monotonic, &Error)>,
    ) -> Result<Vec<Item>> {
        if items.iter().all(|item| self.expiry_limits(item).is_none()) {
            return Ok(items);
        }

        let mut fresh = Vec::new();
        for item in items {
            let Some(limits) = self.expiry_limits(&item) else {
                fresh.push(item);
                continue;
            };
            let mut guard = self.call_guard(limits, &item, None);
            if let Some((failed_at, error)) = failure {
                guard.taken_at = failed_at;
                guard.last_failure = Some(error.clone());
            }

            match self.begin_attempt(&guard).await? {
                Ok(()) => fresh.push(item),
                Err(refusal) => self.outbox.fail(item, None, refusal).await?,
            }
        }
        Ok(fresh)
    }

    /// Stores that an attempt begins. The inner error says why there must be none.
    ///
    /// # Errors
    /// A checkpoint cannot be written.
    pub(super) async fn begin_attempt(&mut self, guard: &CallGuard) -> Result<Result<()>> {
        let marked = guard.mark.as_ref().zip(self.checkpoints.as_mut());
        if marked.as_ref().is_some_and(|(mark, checkpoints)| checkpoints.entry(mark).is_some()) {
            return Ok(Err(in_doubt_error("the flow ended during the attempt")));
        }

        let held = self.flow.clock.monotonic().saturating_since(guard.taken_at);
        let is_fresh = guard.check_age(self.flow.clock.now(), held);
        if let Some((mark, checkpoints)) = marked.filter(|_| is_fresh.is_ok()) {
            checkpoints.commit_entry(mark, Some(true.into()))?;
            checkpoints.flush().await?;
        }
        Ok(is_fresh)
    }

    /// Stores that the last attempt had no effect, so that the item survives a crash before the next one.
    pub(super) async fn withdraw_attempt(&mut self, guard: &CallGuard) -> Result<()> {
        let Some((mark, checkpoints)) = guard.mark.as_ref().zip(self.checkpoints.as_mut()) else {
            return Ok(());
        };
        checkpoints.commit_entry(mark, None)?;
        checkpoints.flush().await
    }

    /// Removes the mark with the checkpoint that passes the item.
    pub(super) fn end_attempts(&mut self, guard: CallGuard) {
        let Some((mark, checkpoints)) = guard.mark.zip(self.checkpoints.as_mut()) else { return };
        checkpoints.remove_entry(&mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks an item of the second 1000 with a `max_age` of a minute.
    fn check(now_s: i64, held_s: u64) -> Result<()> {
        check_after_wait(0, now_s, held_s)
    }

    fn check_after_wait(prior_wait_s: u64, now_s: i64, held_s: u64) -> Result<()> {
        let prior_wait = Duration::from_secs(prior_wait_s);
        let at = |second: i64| Timestamp::from_unix_millis(1000 * second);
        let limits = CallLimits { is_repeatable: false, max_age: Duration::from_secs(60) };
        let taken_at = Monotonic::default();
        let guard =
            CallGuard { limits, created_at: at(1000), prior_wait, taken_at, mark: None, last_failure: None };
        guard.check_age(at(now_s), Duration::from_secs(held_s))
    }

    #[test]
    fn item_is_stale_if_the_clock_is_far_from_its_time_in_either_direction() {
        assert!(check(1060, 0).is_ok());
        assert!(check(990, 0).is_ok());
        assert_eq!(check(1061, 0).unwrap_err().code(), "write.stale");
        assert!(check(0, 0).unwrap_err().message().contains("ahead of the clock"));
    }

    #[test]
    fn wait_at_the_peer_of_the_source_adds_to_the_age() {
        assert!(check_after_wait(50, 1010, 0).is_ok());
        assert!(check_after_wait(51, 1010, 0).unwrap_err().message().contains("may have waited"));
    }

    #[test]
    fn time_in_the_node_counts_although_the_clock_was_set_back() {
        assert!(check(1010, 60).is_ok());
        assert!(check(1010, 61).unwrap_err().message().contains("61.0 s old"));
    }
}
