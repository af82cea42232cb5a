//! Open and closed inputs: which inputs a run may set without overriding the document.

use std::collections::HashSet;

use super::{Node, Workflow};
use crate::{
    Value,
    node::{Role, Scope},
    secrets,
};

/// The parameter of code nodes that maps variable names to values.
const VARIABLES_PARAMETER: &str = "variables";

/// The reason why a run may not set an input.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Closed {
    /// A connection feeds the input.
    Connected,
    /// The node's config sets the input.
    Configured,
    /// The input feeds an input of a nested workflow, whose config sets that input.
    ConfiguredInside {
        /// The inner input, as `node.input`.
        input: String,
    },
    /// The input would override another input of the node that is closed.
    Overrides {
        /// The overridden input.
        input: &'static str,
    },
    /// The value is executed as code.
    Code,
    /// The input sets the destination of a request, and the node's config contains a secret that is sent with the
    /// request.
    SecretDestination,
    /// The input chooses what the node reaches, and [only data](OpenInputs::only_data) may be set.
    ChoosesTarget {
        /// What the input names.
        role: Role,
    },
}

/// Determines which inputs of a workflow a run may set.
///
/// Values in the document's `parameters` are defaults and close no input. An input that only a back edge feeds is open,
/// because nothing else provides its first value. An input that the document declares under `inputs` is also open,
/// unless it is executed as code.
#[derive(Debug)]
pub struct OpenInputs<'w> {
    pub(super) workflow: &'w Workflow,
    /// The (node, input) pairs that a forward connection feeds.
    connected: HashSet<(usize, usize)>,
    takes_only_data: bool,
}

impl<'w> OpenInputs<'w> {
    /// Analyzes the inputs of `workflow`.
    #[must_use]
    pub fn of(workflow: &'w Workflow) -> Self {
        let forward = workflow.edges().iter().filter(|edge| edge.cycle.is_none());
        let connected = forward.map(|edge| (edge.to, edge.input)).collect();
        Self { workflow, connected, takes_only_data: false }
    }

    /// Also closes the undeclared inputs that choose a file, an address, a recipient or another target.
    #[must_use]
    pub fn only_data(self) -> Self {
        Self { takes_only_data: true, ..self }
    }

    /// Returns why input `name` of the node at index `node` is closed, or `None` if it is open.
    #[must_use]
    pub fn closed(&self, node: usize, name: &str) -> Option<Closed> {
        let target = self.workflow.nodes().get(node)?;
        let input = target.inputs.iter().position(|input| input == name);
        if input.is_some_and(|input| self.connected.contains(&(node, input))) {
            return Some(Closed::Connected);
        }
        if target.runs_as_code(name) {
            return Some(Closed::Code);
        }
        let declared = self.workflow.inputs().unwrap_or_default();
        if input
            .is_some_and(|input| declared.iter().any(|declaration| declaration.ends.contains(&(node, input))))
        {
            return None;
        }
        let is_computed = input
            .zip(target.config.computed.as_ref())
            .is_some_and(|(input, computed)| computed.computes(input));
        if is_computed || self.config_value(node, name).is_some() && !target.is_static(name) {
            return Some(Closed::Configured);
        }
        // Code accesses these variables by name, and an input of the same name would override them.
        let variables = self.config_value(node, VARIABLES_PARAMETER).and_then(Value::as_map);
        if target.is_static(VARIABLES_PARAMETER)
            && variables.is_some_and(|variables| variables.contains_key(name))
        {
            return Some(Closed::Configured);
        }
        if let Some(scope) = target.config.scope()
            && let Some(closed) = closed_inside(scope, input?)
        {
            return Some(closed);
        }
        if target.sets_destination(name) && self.holds_secret(node) {
            return Some(Closed::SecretDestination);
        }
        if self.takes_only_data
            && let Some(role) = target.chosen_target(name)
        {
            return Some(Closed::ChoosesTarget { role });
        }

        let overridden = target.registered.overridden_by(name).iter();
        overridden
            .copied()
            .find(|other| self.config_value(node, other).is_some() || self.closed(node, other).is_some())
            .map(|input| Closed::Overrides { input })
    }

    fn holds_secret(&self, node: usize) -> bool {
        let document = self.workflow.document();
        document.nodes.get(node).is_some_and(|draft| !secrets::find("config", &draft.config).is_empty())
            || !secrets::find("parameters", &document.parameters).is_empty()
    }

    /// Returns the non-null value of `name` in the config of a node.
    fn config_value(&self, node: usize, name: &str) -> Option<&Value> {
        let written = self.workflow.document().nodes.get(node)?.config.get(name);
        self.workflow.config_of(node).get(name).or(written).filter(|value| !value.is_null())
    }
}

/// Returns why the nested workflow closes input `outer` of the node that contains it.
fn closed_inside(scope: &Scope, outer: usize) -> Option<Closed> {
    let inside = OpenInputs::of(&scope.workflow);
    let feeds = scope.feeds.iter().filter(|feed| feed.outer == outer);
    feeds
        .filter_map(|feed| {
            let closed = inside.closed(scope.workflow.position(&feed.node)?, &feed.input)?;
            Some(match closed {
                Closed::ConfiguredInside { input } => {
                    Closed::ConfiguredInside { input: format!("{}.{input}", feed.node) }
                }
                _ => Closed::ConfiguredInside { input: format!("{}.{}", feed.node, feed.input) },
            })
        })
        .next()
}

impl Node {
    /// Returns whether a run can set input `name`. It cannot set static parameters, which are read when the workflow is
    /// built.
    #[must_use]
    pub fn takes(&self, name: &str) -> bool {
        let declared = self.inputs.iter().any(|input| input == name);
        declared || (self.config.ports.open_inputs && !self.is_static(name))
    }

    /// Returns whether `name` is a static parameter of the node's type.
    fn is_static(&self, name: &str) -> bool {
        self.registered.is_static(name)
    }
}
