//! Execution options of a node, and the failure policy of a run.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{BreakerPolicy, FlowOptions, Priority, RetryPolicy};
use crate::{Error, Result};

/// Execution options of a node. All are off by default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct NodeOptions {
    /// Retry policy for failed attempts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<RetryPolicy>,
    /// Circuit breaker that pauses calls while the node keeps failing. All runs of a runtime share the breaker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub breaker: Option<BreakerPolicy>,
    /// Timeout of one attempt, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// Queue whose workers run the node. Only the distributed runtime uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// Capability that a worker needs to run the node, such as `gpu`. Only the distributed runtime uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capability: Option<String>,
    /// Priority of the node's tasks in worker queues; defaults to the priority of the run. Only the distributed runtime
    /// uses it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub priority: Option<Priority>,
    /// Options of the node in a flow. A run reads only `replicas`, for a node that it calls for each element of a list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub flow: Option<FlowOptions>,
}

impl NodeOptions {
    /// Returns whether no option is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the queue for the node's tasks, if the node sets a queue or a capability.
    #[must_use]
    pub fn requested_queue(&self) -> Option<String> {
        self.queue.clone().or_else(|| self.capability.as_deref().map(capability_queue))
    }

    /// Returns the timeout of one attempt.
    #[must_use]
    pub fn timeout(&self) -> Option<Duration> {
        self.timeout_ms.map(Duration::from_millis)
    }

    /// Validates the options.
    ///
    /// # Errors
    /// Kind `Invalid` if an option is out of range or conflicts with another.
    pub fn validate(&self) -> Result<()> {
        if let Some(retry) = &self.retry {
            retry.validate()?;
        }
        if self.timeout_ms == Some(0) {
            return Err(Error::invalid("timeout.zero", "timeout_ms is 0: the node could never run"));
        }
        if self.queue.is_some() && self.capability.is_some() {
            let message =
                "a node cannot set both queue and capability, because each capability has its own queue";
            return Err(Error::invalid("queue.two", message));
        }
        if let Some(flow) = &self.flow {
            flow.validate()?;
        }
        self.queue.iter().chain(&self.capability).try_for_each(|name| check_queue(name))?;
        match &self.breaker {
            Some(breaker) if breaker.failure_threshold == 0 || breaker.half_open_trials == 0 => Err(
                Error::invalid("breaker.zero", "failure_threshold and half_open_trials must be at least 1"),
            ),
            _ => Ok(()),
        }
    }
}

/// Returns the name of the queue for tasks that need `capability`. Workers with that capability serve it.
#[must_use]
pub fn capability_queue(capability: &str) -> String {
    format!("@{capability}")
}

/// Checks the name of a queue or capability.
///
/// # Errors
/// Kind `Invalid`, code `queue.name`.
pub fn check_queue(name: &str) -> Result<()> {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || matches!(character, '-' | '_' | '.');
    if (1..=64).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    let message = "a queue or capability name must consist of 1 to 64 letters, digits, `-`, `_` and `.`";
    Err(Error::invalid("queue.name", message))
}

/// How a failed node affects the rest of the run. The run ends as `failed` in every case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum FailurePolicy {
    /// No more nodes start, and running nodes are cancelled.
    #[default]
    FailFast,
    /// Nodes that depend on the failed node are skipped. All others run.
    SkipDependents,
    /// Dependent nodes also run if their required inputs are present. The outputs of the failed node are absent.
    Continue,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capability_maps_to_a_queue_and_excludes_queue_option() {
        let options = |queue: Option<&str>, capability: Option<&str>| NodeOptions {
            queue: queue.map(Into::into),
            capability: capability.map(Into::into),
            ..NodeOptions::default()
        };
        assert_eq!(options(None, Some("gpu")).requested_queue().as_deref(), Some("@gpu"));
        assert_eq!(options(Some("images"), None).requested_queue().as_deref(), Some("images"));
        let code = |options: NodeOptions| options.validate().err().map(|error| error.code().to_owned());
        assert_eq!(code(options(Some("images"), None)), None);
        assert_eq!(code(options(Some("images"), Some("gpu"))).as_deref(), Some("queue.two"));
        assert_eq!(code(options(Some("@gpu"), None)).as_deref(), Some("queue.name"));
    }
}
