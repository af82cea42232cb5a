//! Which nodes work on items, and which outputs carry them.

use std::sync::Arc;

use super::{ConnectionField, Edge, Node, Workflow};
use crate::{
    Kind, Map, Result, Services,
    node::{Body, BuildContext, RunAsync, Whole},
};

impl Node {
    /// Returns the input that receives the item, if the node computes inputs from it or has `into`.
    #[must_use]
    pub fn item_input(&self) -> Option<usize> {
        self.config.computed.as_ref()?.item
    }

    /// Returns the kind of the whole values that `input` takes in a run. Where the run streams the items of a list, any
    /// other value is one item, as in a flow.
    #[doc(hidden)]
    #[must_use]
    pub fn accepted_kind(&self, input: usize) -> Kind {
        match self.config.ports.inputs.get(input) {
            Some(port) if !(port.streams && self.registered.spec().streams_lists) => port.kind,
            _ => Kind::Any,
        }
    }

    /// Returns whether the node computes inputs or has `into`.
    #[must_use]
    pub fn is_computed(&self) -> bool {
        self.config.computed.is_some()
    }

    /// Returns the inputs that the node computes, as their tags read with the values of vars put in.
    #[doc(hidden)]
    #[must_use]
    pub fn computed_sources(&self) -> Map {
        self.config.computed.as_ref().map(|computed| computed.sources()).unwrap_or_default()
    }

    /// Builds the body of the node, including its computed inputs.
    ///
    /// # Errors
    /// The errors of [`NodeType::build`](crate::node::NodeType::build); code `config.per_item`.
    pub fn build(&self, services: &Services) -> Result<Body> {
        let body = self.config.build(&BuildContext { services, node: &self.id, inputs: &self.inputs })?;
        match self.config.computed.as_ref().filter(|_| !self.config.is_built) {
            None => Ok(body),
            Some(computed) if matches!(body.whole, Some(Whole::Scope(_))) => {
                Ok(Body::scope(computed.around_scope(self, body)))
            }
            Some(computed) => computed.wrap(body),
        }
    }

    /// Adds the computed inputs to a `body` that stands in for that of the node's type, such as a call of a worker.
    #[must_use]
    pub fn with_computed_inputs(&self, body: Arc<dyn RunAsync>) -> Arc<dyn RunAsync> {
        match &self.config.computed {
            Some(computed) => computed.wrap_async(body),
            None => body,
        }
    }
}

impl Workflow {
    /// Returns the connections with the field of the document that names each.
    pub fn edges_with_fields(&self) -> impl Iterator<Item = (&Edge, ConnectionField)> + Clone {
        (0..self.edges().len()).map(|number| self.edge_with_field(number))
    }

    /// Returns whether, in a flow, `output` of the node at `index` emits its items one by one. Otherwise it emits whole
    /// values, such as the list of a query's rows for each item that arrives.
    #[must_use]
    pub fn emits_items(&self, index: usize, output: usize) -> bool {
        let node = &self.nodes()[index];
        let mut incoming = self.edges_to(index).filter(|(_, field)| *field != ConnectionField::After);
        let is_streamed = |(edge, field): (&Edge, ConnectionField)| {
            (edge.stream.is_some() || field == ConnectionField::From)
                && node.config.ports.inputs.get(edge.input).is_some_and(|input| input.streams)
        };
        node.config.ports.outputs[output].streams && node.item_input().is_none() && incoming.all(is_streamed)
    }

    /// Returns which nodes a run calls for each element of a list: those that work on items, and whose `from` names a
    /// list or another such node.
    #[must_use]
    pub fn nodes_called_for_each(&self) -> Vec<bool> {
        let nodes = self.nodes();
        let mut is_repeated = vec![false; nodes.len()];
        let mut consumers = vec![Vec::new(); if self.document().short_form { nodes.len() } else { 0 }];
        let mut pending = Vec::new();
        for (edge, field) in self.edges_with_fields() {
            if field == ConnectionField::From
                && edge.path.is_none()
                && nodes[edge.to].item_input() == Some(edge.input)
            {
                consumers[edge.from].push(edge.to);
                pending.extend(
                    (nodes[edge.from].config.ports.outputs[edge.output].kind == Kind::List)
                        .then_some(edge.to),
                );
            }
        }
        while let Some(node) = pending.pop() {
            if !std::mem::replace(&mut is_repeated[node], true) {
                pending.extend(&consumers[node]);
            }
        }
        is_repeated
    }
}
