//! Keeps a node that controls a machine from acting on an old item, or twice on one.
//!
//! ```text
//! checkpoint: a mark for the item ──> call ──> checkpoint: the next position, without the mark
//! ```
//! An item that arrives with its mark was being attempted when the process ended.

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text, Value,
    exec::Timestamp,
    node::{CallLimits, Item, StageState},
};

use super::{durable::hash_of, node_task::NodeTask};
use crate::run::{in_doubt_error, limit_retry};

/// The limits on the attempts for one item.
pub(super) struct CallGuard {
    limits: CallLimits,
    created_at: Timestamp,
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

    fn check_age(&self, now: Timestamp) -> Result<()> {
        let age = now.saturating_since(self.created_at);
        if age <= self.limits.max_age {
            return Ok(());
        }
        let cause =
            self.last_failure.as_ref().map(|error| format!("; the last attempt failed: {}", error.message()));
        let message = format!(
            "not written: the item is {:.1} s old, and `max_age` is {} s{}",
            age.as_secs_f64(),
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
        limits: CallLimits,
        item: &Item,
        joined: Option<&[(usize, Value)]>,
    ) -> CallGuard {
        // An operator who sends a dead letter again wants it written now.
        let is_resent = self.outbox.dead_letters.as_ref().is_some_and(|letters| letters.is_resending());
        let created_at =
            item.origin.filter(|_| !is_resent).map_or_else(|| self.flow.clock.now(), |origin| origin.at);
        let mark = (!limits.is_repeatable && self.inbox.has_durable_links()).then(|| {
            let value: Value = joined.map_or_else(
                || item.value.clone(),
                |values| values.iter().map(|(_, value)| value.clone()).collect(),
            );
            let id = item.origin.map_or(0, |origin| origin.id);
            format!("\0attempt/{id}/{}", hash_of(&value.to_json().unwrap_or_default())).into()
        });
        CallGuard { limits, created_at, mark, last_failure: None }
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
        let is_fresh = guard.check_age(self.flow.clock.now());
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
        let mut change = StageState::from_iter([(mark.clone(), Value::Null)]);
        change.remove(&mark);
        checkpoints.record_changes(Some(&mut change));
    }
}
