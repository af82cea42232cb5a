//! [`TestRun`]: what happened in a test of a workflow.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use kailash_core::{Error, ErrorKind, Map, Result, RunId, RunStatus, Text};
use kailash_runtime::{Results, RunError};

use super::{
    node_index::NodeIndex,
    probe::{NodeCall, NodeProbe},
    snapshot,
};

/// The final failure of a unit, as its event reports it.
pub(crate) struct UnitFailure {
    pub(crate) kind: ErrorKind,
    pub(crate) code: Text,
    pub(crate) message: String,
}

/// The calls of one node.
pub(crate) struct NodeHistory {
    pub(crate) is_faked: bool,
    pub(crate) calls: Vec<NodeCall>,
}

impl NodeHistory {
    pub(crate) fn all(probes: &[Arc<NodeProbe>]) -> Vec<Self> {
        probes
            .iter()
            .map(|probe| Self { is_faked: probe.behavior.fake.is_some(), calls: probe.calls() })
            .collect()
    }
}

/// Returns the inputs of each call of the nodes that `selector` names. `histories` is parallel to `index`.
pub(crate) fn calls_of(index: &NodeIndex, histories: &[NodeHistory], selector: &str) -> Result<Vec<Map>> {
    let mut inputs = Vec::new();
    for position in index.select(selector)? {
        let node = &index.nodes()[position];
        let history = &histories[position];
        if node.holds_workflow && !history.is_faked {
            let message = format!("node `{}` holds a workflow, so it has no calls of its own", node.name);
            return Err(Error::invalid("test.node", message).with_hint("name a node inside it"));
        }
        inputs.extend(history.calls.iter().map(|call| call.inputs.clone()));
    }
    Ok(inputs)
}

/// A run of a [`WorkflowTest`](super::WorkflowTest) that has completed or failed.
pub struct TestRun {
    results: Results,
    error: Option<RunError>,
    elapsed: Duration,
    pub(crate) index: NodeIndex,
    /// Parallel to `index`.
    pub(crate) histories: Vec<NodeHistory>,
    /// By unit, such as `each/fetch[2]`.
    pub(crate) failures: HashMap<Text, UnitFailure>,
}

impl TestRun {
    pub(crate) fn new(
        outcome: Result<(Results, RunId), RunError>,
        index: NodeIndex,
        probes: &[Arc<NodeProbe>],
        failures: HashMap<Text, UnitFailure>,
        elapsed: Duration,
    ) -> Result<Self> {
        let (results, error) = match outcome {
            Ok((results, _)) => (results, None),
            Err(error) => {
                let partial = error.partial().cloned();
                (partial.ok_or_else(|| Error::internal(error.to_string()))?, Some(error))
            }
        };
        Ok(Self { results, error, elapsed, index, histories: NodeHistory::all(probes), failures })
    }

    /// Returns the outputs of the nodes that ran, also if the run failed.
    #[must_use]
    pub fn results(&self) -> &Results {
        &self.results
    }

    /// Returns why the run did not complete, or `None` if it did.
    #[must_use]
    pub fn error(&self) -> Option<&RunError> {
        self.error.as_ref()
    }

    /// Returns the final status of the run.
    #[must_use]
    pub fn status(&self) -> RunStatus {
        match &self.error {
            None => RunStatus::Completed,
            Some(RunError::Unfinished(unfinished)) => unfinished.status,
            Some(_) => RunStatus::Failed,
        }
    }

    /// Returns how long the run took on the test clock.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.elapsed
    }

    /// Returns the inputs of each call of `node`, faked or real, ordered by item, iteration and attempt.
    ///
    /// # Panics
    /// If there is no such node, or if it holds a workflow and has no fake. An empty list would let a misspelt test pass.
    #[must_use]
    #[track_caller]
    pub fn calls(&self, node: impl Into<Text>) -> Vec<Map> {
        match self.try_calls(&node.into()) {
            Ok(calls) => calls,
            Err(error) => panic!("{error}; {}", error.hint().unwrap_or_default()),
        }
    }

    #[doc(hidden)]
    pub fn try_calls(&self, selector: &str) -> Result<Vec<Map>> {
        calls_of(&self.index, &self.histories, selector)
    }

    /// Returns the whole run as YAML text: its status and time, and each node's attempts, inputs, outputs and error.
    ///
    /// The text is the same for every run in which the real nodes return the same values. Secrets are masked.
    #[must_use]
    pub fn snapshot(&self) -> String {
        snapshot::snapshot(self)
    }
}

impl fmt::Debug for TestRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.snapshot())
    }
}
