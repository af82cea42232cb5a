//! The errors of a run that does not complete: rejected, failed, cancelled, suspended or lost.
//!
//! A run that fails or is cancelled keeps its partial results.

use std::fmt;

use kailash_core::{Error, ErrorKind, Retry, RunId, RunStatus, Text, UnitId, validate::Issues};

use super::Results;
use crate::journal::ResumeCondition;

/// The number of failed nodes that `{:?}` prints.
const MAX_PRINTED_FAILURES: usize = 10;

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
///
/// `{:?}`, which `main` and `unwrap` use, prints each failed node as text, with its code, inputs and hint. `{:#?}` prints
/// the fields. `?` converts it to an [`Error`].
///
/// ```
/// # use kailash_core::{Registry, Services, WorkflowBuilder, workflow::Params};
/// # let mut registry = Registry::new();
/// # registry.function("Double", |item: i64| item * 2)?;
/// # let workflow = WorkflowBuilder::new("double").add_node("Double", "double", ()).build(&registry)?;
/// use kailash_runtime::{LocalRuntime, RunError};
///
/// let runtime = LocalRuntime::new(Services::default());
/// let without_input = runtime.execute(&workflow, Params::new()).unwrap_err();
/// assert!(matches!(without_input, RunError::Refused(_)));
///
/// let failed = runtime.execute(&workflow, Params::new().at("double.item", 0.5)).unwrap_err();
/// assert_eq!(failed.errors()[0].node, "double");
/// assert!(failed.partial().is_some());
/// # Ok::<(), kailash_core::Error>(())
/// ```
#[derive(Clone)]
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

impl fmt::Debug for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, f.alternate()) {
            (Self::Refused(issues), true) => f.debug_tuple("Refused").field(issues).finish(),
            (Self::Unfinished(unfinished), true) => f.debug_tuple("Unfinished").field(unfinished).finish(),
            (Self::Suspended { run, wait }, true) => {
                f.debug_struct("Suspended").field("run", run).field("wait", wait).finish()
            }
            (Self::Lost { run, error }, true) => {
                f.debug_struct("Lost").field("run", run).field("error", error).finish()
            }
            (Self::Refused(_) | Self::Suspended { .. }, false) => write!(f, "{self}"),
            (Self::Lost { error, .. }, false) => write!(f, "the run was lost: {error:?}"),
            (Self::Unfinished(unfinished), false) => unfinished.write_failures(f),
        }
    }
}

impl Unfinished {
    /// Returns the failed node that ended the run, unless a limit, the journal or a cancellation ended it.
    fn cause(&self) -> Option<&NodeError> {
        let is_cause =
            |error: &Error| (error.code(), error.message()) == (self.error.code(), self.error.message());
        self.errors.first().filter(|first| is_cause(&first.error))
    }

    fn write_failures(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        if self.cause().is_none() {
            write!(f, "{:?}", self.error)?;
            separator = "\n";
        }
        for NodeError { node, error } in self.errors.iter().take(MAX_PRINTED_FAILURES) {
            write!(f, "{separator}node `{node}` failed: {error:?}")?;
            separator = "\n";
        }
        match self.errors.len().saturating_sub(MAX_PRINTED_FAILURES) {
            0 => Ok(()),
            more => write!(f, "\nand {more} more"),
        }
    }
}

impl std::error::Error for RunError {}

impl From<RunError> for Error {
    /// Returns the cause with its kind, code, hint and inputs. The place names the failed node.
    fn from(error: RunError) -> Self {
        match error {
            RunError::Refused(issues) => {
                let errors: Vec<_> = issues.errors().take(2).cloned().collect();
                let Ok([only]) = <[_; 1]>::try_from(errors) else { return issues.into() };
                match only.node.clone() {
                    Some(node) => in_node(&node, only.into()),
                    None => only.into(),
                }
            }
            RunError::Unfinished(unfinished) => match unfinished.cause() {
                Some(failed) => in_node(&failed.node, failed.error.clone()),
                None => unfinished.error,
            },
            RunError::Lost { error, .. } => error,
            suspended @ RunError::Suspended { .. } => {
                Self::new(ErrorKind::Unavailable, "run.suspended", suspended.to_string())
                    .with_retry(Retry::Never)
                    .with_hint("resume the run from its journal")
            }
        }
    }
}

/// Puts `node` in front of the place of `error`.
fn in_node(node: &str, error: Error) -> Error {
    let place = match error.place() {
        Some(inner) => format!("node `{node}`, {inner}"),
        None => format!("node `{node}`"),
    };
    error.at(place)
}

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
