//! The errors of a run that does not complete: rejected, failed, cancelled, suspended or lost.
//!
//! A run that fails or is cancelled keeps its partial results.

use std::fmt;

use kailash_core::{Error, ErrorKind, RunId, RunStatus, Text, UnitId, validate::Issues};

use super::Results;
use crate::journal::ResumeCondition;

/// A node's failure.
#[derive(Clone, Debug)]
pub struct NodeError {
    /// The unit: the node's id, with its position in cycles and nested workflows (`outer[2]/inner#1`).
    pub node: Text,
    /// The error.
    pub error: Error,
}

impl NodeError {
    /// Creates the failure of `unit`. An internal node, whose id starts with `:`, is reported as its enclosing node.
    pub(crate) fn from_unit(mut unit: UnitId, error: Error) -> Self {
        let internal = unit.path.iter().skip(1).position(|step| step.node.starts_with(':'));
        unit.path.truncate(internal.map_or(unit.path.len(), |index| index + 1));
        Self { node: unit.to_string().into(), error }
    }

    /// Returns whether this is a failure of node `id` of the outermost workflow, or of a node inside it.
    #[must_use]
    pub fn concerns(&self, id: &str) -> bool {
        self.node.strip_prefix(id).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '#', '[']))
    }
}

/// A run that did not complete.
#[derive(Clone, Debug)]
pub enum RunError {
    /// The run never started because its parameters, services or plan were invalid.
    Refused(Issues),
    /// The run started and did not complete.
    Unfinished(Box<Unfinished>),
    /// The run was suspended and can be resumed. Either it was idle and [`Settings::park`](crate::Settings::park) is
    /// set, or [`RunControl::suspend`](crate::RunControl::suspend) was called.
    Suspended {
        /// The id of the run.
        run: RunId,
        /// The condition on which the run resumes.
        wait: ResumeCondition,
    },
    /// The run started, but its task ended without an outcome, for example because the executor was shut down.
    Lost {
        /// The id of the run.
        run: RunId,
        /// The cause.
        error: Error,
    },
}

/// A run that started and did not complete.
#[derive(Clone, Debug)]
pub struct Unfinished {
    /// The id of the run.
    pub run: RunId,
    /// `Failed` or `Cancelled`.
    pub status: RunStatus,
    /// The cause: the first node failure, a limit of the run, or the cancellation.
    pub error: Error,
    /// The nodes that failed, in order of failure.
    pub errors: Vec<NodeError>,
    /// The outputs of the nodes that ran.
    pub results: Results,
}

impl RunError {
    /// Returns the class of the failure.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Refused(issues) => issues.kind(),
            Self::Lost { error, .. } => error.kind(),
            Self::Suspended { .. } => ErrorKind::Unavailable,
            Self::Unfinished(unfinished) => unfinished.error.kind(),
        }
    }

    /// Returns the id of the run, if it started.
    #[must_use]
    pub fn run(&self) -> Option<RunId> {
        match self {
            Self::Refused(_) => None,
            Self::Unfinished(unfinished) => Some(unfinished.run),
            Self::Lost { run, .. } | Self::Suspended { run, .. } => Some(*run),
        }
    }

    /// Returns the nodes that failed.
    #[must_use]
    pub fn errors(&self) -> &[NodeError] {
        match self {
            Self::Refused(_) | Self::Lost { .. } | Self::Suspended { .. } => &[],
            Self::Unfinished(unfinished) => &unfinished.errors,
        }
    }

    /// Returns the outputs of the nodes that ran.
    #[must_use]
    pub fn partial(&self) -> Option<&Results> {
        match self {
            Self::Refused(_) | Self::Lost { .. } | Self::Suspended { .. } => None,
            Self::Unfinished(unfinished) => Some(&unfinished.results),
        }
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(issues) => write!(f, "the run was refused: {issues}"),
            Self::Lost { error, .. } => write!(f, "the run was lost: {error}"),
            Self::Suspended { run, wait } => {
                write!(f, "run {run} waits")?;
                if let Some(until) = wait.until {
                    write!(f, " until {until}")?;
                }
                match wait.signals.as_slice() {
                    [] => Ok(()),
                    signals => write!(f, " for a signal: {}", signals.join(", ")),
                }
            }
            Self::Unfinished(unfinished) => match unfinished.errors.as_slice() {
                [] => write!(f, "{}", unfinished.error),
                [only] => write!(f, "node `{}` failed: {}", only.node, only.error),
                [first, rest @ ..] => {
                    write!(f, "node `{}` failed: {} (and {} more)", first.node, first.error, rest.len())
                }
            },
        }
    }
}

impl std::error::Error for RunError {}

impl From<Issues> for RunError {
    fn from(issues: Issues) -> Self {
        Self::Refused(issues)
    }
}

impl From<Error> for RunError {
    fn from(error: Error) -> Self {
        Self::Refused(error.into())
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::Step;

    use super::*;

    #[test]
    fn internal_node_fails_as_its_enclosing_node() {
        let name_of = |path: &[&str]| {
            let path = path.iter().map(|id| Step { node: (*id).into(), iteration: 0, item: 0 }).collect();
            NodeError::from_unit(UnitId { run: RunId::from_u128(1), path }, Error::node("test.no", "no")).node
        };
        assert_eq!(name_of(&["trip", ":outcome"]), "trip");
        assert_eq!(name_of(&["outer", "trip", ":outcome"]), "outer/trip");
        assert_eq!(name_of(&["outer", "inner"]), "outer/inner");
        assert_eq!(name_of(&[":odd"]), ":odd", "a top-level node keeps its id");
    }
}
