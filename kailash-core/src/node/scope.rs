//! Scopes: nested workflows that run once, or once for each item of a list.

use crate::{Path, Text, Workflow};

/// Connects an input of the outer node to an input of an inner node.
#[derive(Clone, Debug)]
pub struct Feed {
    /// The index of the outer node's input.
    pub outer: usize,
    /// The id of the inner node.
    pub node: Text,
    /// The name of the inner node's input.
    pub input: Text,
}

/// Exposes an output of an inner node to the outer node.
#[derive(Clone, Debug)]
pub struct Tap {
    /// The id of the inner node.
    pub node: Text,
    /// The index of the inner node's output.
    pub output: usize,
    /// The path of a value inside that output.
    pub path: Option<Path>,
    /// Whether the document has not asked for this output. It then reads a [report](super::Spec::reports_in) only if the
    /// outer workflow reads it.
    pub is_implied: bool,
}

/// What happens when the inner workflow fails for one item.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum OnItemError {
    /// The whole node fails.
    #[default]
    Fail,
    /// The result for the item is null.
    Null,
}

/// How often the inner workflow runs.
#[derive(Clone, Debug)]
pub enum Repeat {
    /// The inner workflow runs once. The outer outputs are the taps, in order. With `results_at`, that port holds a map
    /// of the outputs of every inner node.
    ///
    /// With `error_at`, an inner failure does not fail the node. All inner nodes that do not depend on the failed one
    /// still finish, regardless of the run's failure policy. Then only the error port has a value: a map of `kind`,
    /// `code`, `message` and `node` (the failed unit).
    ///
    /// If several units fail, the one with the lowest id is reported, so that a replay has the same result. Without a
    /// failure, the port is a branch that was not taken. The scope does not delay a run that is ending.
    Once {
        /// The output port for the map of all results.
        results_at: Option<usize>,
        /// The output port for the error.
        error_at: Option<usize>,
    },
    /// The inner workflow runs once for each item of the list at the outer input `items`. The single outer output lists
    /// the values of the first tap, in item order.
    ForEach {
        /// The index of the outer input that holds the list. Feeds from this input receive the current item.
        items: usize,
        /// The maximum number of items in progress at a time.
        max_concurrency: usize,
        /// What happens when an item fails.
        on_error: OnItemError,
    },
    /// The inner workflow runs once, as a part of a saga. Only the saga node makes such scopes.
    #[doc(hidden)]
    Saga(SagaPart),
}

/// The part of a saga that a scope is. It decides what may still begin in a run that is ending.
///
/// The whole saga runs like [`Repeat::Once`] without further ports. The other parts have the map of all results at
/// output 0, and the error at output 1.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SagaPart {
    /// The saga, which a run that is ending waits for.
    Whole,
    /// An action, which fails with [`SagaPart::INTERRUPTED`] instead of beginning.
    Action,
    /// An action without work after the last step. Its failure lets the compensation of that step run.
    Commit,
    /// A compensation, which always runs.
    Compensation,
}

impl SagaPart {
    /// The code of an action that may neither begin nor wait, and of the saga that has compensated for that reason.
    pub const INTERRUPTED: &str = "saga.interrupted";
    /// The code of a saga in which a compensation has failed.
    pub const COMPENSATION_FAILED: &str = "saga.compensation_failed";
    /// The code of a saga whose failed action may have taken effect.
    pub const IN_DOUBT: &str = "saga.in_doubt";
}

/// A nested workflow. It becomes part of the plan, so a body never calls a runtime.
#[derive(Clone, Debug)]
pub struct Scope {
    /// The inner workflow.
    pub workflow: Workflow,
    /// The inputs that are passed to inner nodes.
    pub feeds: Vec<Feed>,
    /// The outputs that are taken from inner nodes.
    pub taps: Vec<Tap>,
    /// How often the inner workflow runs.
    pub repeat: Repeat,
}
