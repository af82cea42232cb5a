//! Error handling for the nodes of a flow: when to retry, drop an item, reopen the node or fail the flow.
//!
//! ```text
//! transient error (no connection, disk full, timeout)   retried until it succeeds; the node's links fill up meanwhile
//! any other error                                       retried as the node's `retry` allows, then the item is dropped
//! ```

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, ErrorKind, Result, Retry, Text,
    exec::{Backoff, FailurePolicy, Jitter, OnError, RetryPolicy},
};

use super::stats::NodeCounters;
use crate::plan::{FlowMember, FlowPlan};

/// The first and the longest delay between retries of a transient error.
const BACKOFF_RANGE_MS: (u64, u64) = (100, 30_000);

/// Counts and logs the failures of a node, and decides whether they fail the flow.
pub(in crate::flow) struct ErrorHandler {
    /// The name of the flow, because a host runs several.
    flow: Text,
    pub(in crate::flow) node: Text,
    pub(in crate::flow) counters: Arc<NodeCounters>,
    /// Whether the first dropped item fails the flow.
    pub(in crate::flow) fail_fast: bool,
}

impl ErrorHandler {
    /// Creates the handler for `node`. The node's `on_error` decides; `Continue` defers to the policy of the `plan`.
    pub(in crate::flow) fn new(plan: &FlowPlan, node: &FlowMember, counters: &Arc<NodeCounters>) -> Self {
        let fail_fast = match node.flow.on_error {
            OnError::Continue => plan.on_failure == Some(FailurePolicy::FailFast),
            OnError::Output => false,
            OnError::Stop => true,
        };
        Self { flow: plan.name.clone(), node: node.id.clone(), counters: Arc::clone(counters), fail_fast }
    }

    /// Counts `items` as failed, and logs the error at exponentially growing intervals.
    ///
    /// # Errors
    /// `error`, if it must fail the flow.
    pub(super) fn record_failure(&self, items: usize, error: &Error) -> Result<()> {
        let failed = self.counters.record_failed(items, error);
        if items == 0 || failed.is_power_of_two() {
            tracing::warn!(flow = %self.flow, node = %self.node, failed, %error, "flow node failed");
        }
        if self.fail_fast { Err(error.clone()) } else { Ok(()) }
    }

    /// Records that `attempt` of an item has failed with `error`, and that it is retried.
    pub(super) fn record_retry(&self, attempt: u32, error: &Error) {
        self.counters.record_retry(error);
        if attempt.is_power_of_two() {
            tracing::warn!(flow = %self.flow, node = %self.node, attempt, %error, "flow node retries an item");
        }
    }
}

/// Returns the delay before an item is retried after `attempt` (from 1) failed with `error`, or `None` to drop the
/// item. `random` is uniform in [0, 1).
pub(super) fn item_retry_delay(
    error: &Error,
    attempt: u32,
    retry: Option<&RetryPolicy>,
    random: f64,
) -> Option<Duration> {
    match error.kind() {
        ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Limit => {
            backoff_delay(error, attempt, random)
        }
        _ => retry?.next_delay(attempt, error, random),
    }
}

/// Returns the delay before a failed node is reopened after `attempt`, or `None` if reopening would not help.
pub(super) fn reopen_delay(error: &Error, attempt: u32, random: f64) -> Option<Duration> {
    match error.kind() {
        // A panic or an invalid item does not mean that the next item will fail.
        ErrorKind::Node => backoff_delay(&error.clone().with_retry(Retry::Now), attempt, random),
        _ => backoff_delay(error, attempt, random),
    }
}

/// Returns the backoff delay for a transient error after `attempt`. The number of attempts is unlimited.
pub(in crate::flow) fn backoff_delay(error: &Error, attempt: u32, random: f64) -> Option<Duration> {
    let (delay_ms, max_delay_ms) = BACKOFF_RANGE_MS;
    if let Retry::After(wait) = error.retry()
        && wait > Duration::from_millis(max_delay_ms)
    {
        return Some(wait);
    }
    let backoff = Backoff::Exponential;
    let jitter = Jitter::Equal;
    let max_attempts = attempt.saturating_add(1);
    RetryPolicy { max_attempts, delay_ms, max_delay_ms, backoff, jitter }.next_delay(attempt, error, random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transient_errors_are_retried_and_permanent_errors_drop_the_item() {
        let unavailable = Error::new(ErrorKind::Unavailable, "test", "away");
        assert_eq!(item_retry_delay(&unavailable, 1, None, 0.0), Some(Duration::from_millis(50)));
        assert_eq!(item_retry_delay(&unavailable, 1000, None, 0.0), Some(Duration::from_secs(15)));
        let busy = unavailable.clone().with_retry(Retry::After(Duration::from_secs(60)));
        assert_eq!(
            item_retry_delay(&busy, 1, Some(&RetryPolicy::default()), 0.0),
            Some(Duration::from_secs(60))
        );
        let in_doubt = unavailable.with_retry(Retry::Never);
        assert_eq!(item_retry_delay(&in_doubt, 1, None, 0.0), None);
        let permanent = Error::node("test", "no number");
        assert_eq!(item_retry_delay(&permanent, 1, None, 0.0), None);
        let twice = RetryPolicy { max_attempts: 2, ..RetryPolicy::default() };
        assert!(
            item_retry_delay(&permanent, 1, Some(&twice), 0.0).is_some()
                && item_retry_delay(&permanent, 2, Some(&twice), 0.0).is_none()
        );
    }

    #[test]
    fn node_is_reopened_after_a_panic_but_not_after_a_config_error() {
        assert!(reopen_delay(&Error::panicked(&"oh"), 7, 0.0).is_some());
        assert!(reopen_delay(&Error::invalid("test", "a wrong address"), 1, 0.0).is_none());
    }
}
