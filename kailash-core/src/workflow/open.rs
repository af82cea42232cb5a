//! What a document leaves open: the inputs that a run may set without changing what the author wrote.

use std::collections::HashSet;

use super::{Node, Workflow};
use crate::{Value, node::Scope, secrets};

/// The parameter of node types for code that holds values by the names that the code uses.
const VARIABLES: &str = "variables";
/// The inputs that say where a request goes.
const DESTINATIONS: [&str; 2] = ["url", "base_url"];

/// Why an input is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Closed {
    /// A connection feeds it.
    Connected,
    /// The config of its node has a value for it.
    Configured,
    /// It feeds an input of a workflow inside its node, and the config there has a value for that.
    ConfiguredInside {
        /// The inner input, as `node.input`.
        input: String,
    },
    /// It would take the place of another input of its node, which is closed.
    Overrides {
        /// The other input.
        input: &'static str,
    },
    /// Its value is run as code.
    Code,
    /// It says where a request goes, and the config of its node holds a secret that goes with the request.
    SecretDestination,
}

/// Which inputs of a workflow are closed.
///
/// Values under the document's own `parameters` are defaults: they close nothing. An input that only a cycle feeds is open,
/// because nothing else gives its first value. So is one that the document declares under `inputs`, unless it
/// takes code.
#[derive(Debug)]
pub struct OpenInputs<'w> {
    pub(super) workflow: &'w Workflow,
    /// Inputs, as (node, input), that a connection leading forward feeds.
    connected: HashSet<(usize, usize)>,
}

impl<'w> OpenInputs<'w> {
    /// The inputs of `workflow`.
    #[must_use]
    pub fn of(workflow: &'w Workflow) -> Self {
        let forward = workflow.edges().iter().filter(|edge| edge.cycle.is_none());
        Self { workflow, connected: forward.map(|edge| (edge.to, edge.input)).collect() }
    }

    /// Why input `name` of the node at position `node` is closed, if it is.
    #[must_use]
    pub fn closed(&self, node: usize, name: &str) -> Option<Closed> {
        let described = self.workflow.nodes().get(node)?;
        let input = described.inputs.iter().position(|input| input == name);
        if input.is_some_and(|input| self.connected.contains(&(node, input))) {
            return Some(Closed::Connected);
        }
        if described.runs_as_code(name) {
            return Some(Closed::Code);
        }
        let declared = self.workflow.inputs().unwrap_or_default();
        if input.is_some_and(|input| declared.iter().any(|known| known.ends.contains(&(node, input)))) {
            return None;
        }
        if self.configured(node, name).is_some() && !described.is_static(name) {
            return Some(Closed::Configured);
        }
        // Code sees these under their names, and an input of the same name in place of them.
        let variables = self.configured(node, VARIABLES).and_then(Value::as_map);
        if described.is_static(VARIABLES) && variables.is_some_and(|variables| variables.contains_key(name)) {
            return Some(Closed::Configured);
        }
        if let Some(scope) = described.config.scope() {
            return closed_inside(scope, input?);
        }
        if DESTINATIONS.contains(&name) && self.holds_secret(node) {
            return Some(Closed::SecretDestination);
        }
        let others = described.registered.overridden_by(name).iter();
        others
            .copied()
            .find(|other| self.configured(node, other).is_some() || self.closed(node, other).is_some())
            .map(|input| Closed::Overrides { input })
    }

    fn holds_secret(&self, node: usize) -> bool {
        let document = self.workflow.document();
        document.nodes.get(node).is_some_and(|draft| !secrets::find("config", &draft.config).is_empty())
            || !secrets::find("parameters", &document.parameters).is_empty()
    }

    /// What the config of a node says under `name`.
    fn configured(&self, node: usize, name: &str) -> Option<&Value> {
        let draft = self.workflow.document().nodes.get(node)?;
        draft.config.get(name).filter(|value| !value.is_null())
    }
}

/// Why an input of a node that holds a workflow is closed by what stands in there.
fn closed_inside(scope: &Scope, outer: usize) -> Option<Closed> {
    let inside = OpenInputs::of(&scope.workflow);
    let fed = scope.feeds.iter().filter(|feed| feed.outer == outer);
    fed.filter_map(|feed| {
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
    /// Whether a run may give input `name` a value: static parameters are read when the workflow is built.
    #[must_use]
    pub fn takes(&self, name: &str) -> bool {
        let declared = self.inputs.iter().any(|input| input == name);
        declared || (self.config.ports.open_inputs && !self.is_static(name))
    }

    /// Whether `name` is a parameter of the node's type that is read when the workflow is built.
    fn is_static(&self, name: &str) -> bool {
        let property = self.registered.schema()["properties"].get(name);
        property.is_some_and(|property| property.get("x-input").is_none())
    }
}
