//! What a node type makes of the config of one node.

use std::sync::Arc;

use crate::{
    Error, Map, Value,
    computed::{ComputedInputs, GuardedInputs},
    node::{Body, BuildContext, Effect, FailureReport, Inputs, Ports, Scope, SharedNode, Spec},
    validate::Issue,
};

/// A node's type together with its parsed and validated config.
#[derive(Clone)]
pub struct NodeConfig {
    pub(crate) node: SharedNode,
    /// The ports of the node.
    pub ports: Ports,
    /// The side effects of the node.
    pub effect: Effect,
    /// Whether the service that the node calls deduplicates by idempotency key. If so, an execution that is in doubt
    /// after a crash is repeated.
    pub honours_key: bool,
    /// The value that the config sets for each input of `ports`.
    pub inputs: Vec<Option<Value>>,
    /// Warnings about the config.
    pub warnings: Vec<Issue>,
    /// Whether an expression or a tag of the config calls a function such as `now()`.
    #[doc(hidden)]
    pub reads_time: bool,
    /// The config that the type has parsed, if the document is in the short form.
    pub(crate) constants: Option<Arc<Map>>,
    pub(crate) computed: Option<Arc<ComputedInputs>>,
    /// The inputs that are checked before each call, because the body does not check them.
    pub(crate) guarded: Option<Arc<GuardedInputs>>,
    pub(crate) failure_report: Option<FailureReport>,
    /// Whether `node` holds a body that computes its inputs already.
    pub(crate) is_built: bool,
    /// Whether the node is a function whose config has `as_item`.
    pub(crate) takes_struct_whole: bool,
}

impl std::fmt::Debug for NodeConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NodeConfig")
            .field("ports", &self.ports)
            .field("inputs", &self.inputs)
            .finish_non_exhaustive()
    }
}

impl NodeConfig {
    pub(crate) fn new(node: SharedNode, ports: Ports, spec: &Spec, inputs: Vec<Option<Value>>) -> Self {
        Self {
            node,
            ports,
            effect: spec.effect,
            honours_key: spec.honours_key,
            inputs,
            warnings: Vec::new(),
            reads_time: false,
            constants: None,
            computed: None,
            guarded: None,
            failure_report: spec.failure_report,
            is_built: false,
            takes_struct_whole: false,
        }
    }

    /// Builds the body of the node's type. [`Node::build`](crate::workflow::Node::build) adds the computed inputs.
    ///
    /// # Errors
    /// The errors of [`NodeType::build`](crate::node::NodeType::build).
    pub fn build(&self, cx: &BuildContext<'_>) -> Result<Body, Error> {
        let mut body = self.node.build(cx)?;
        if self.is_built {
            return Ok(body);
        }

        if let Some(report) = self.failure_report {
            body = report.wrap(body, &self.ports, self.fail_on_error());
        }
        if let Some(guarded) = &self.guarded {
            body = guarded.wrap(body, cx);
        }
        Ok(body)
    }

    /// See [`NodeType::fail_on_error`](crate::node::NodeType::fail_on_error).
    #[must_use]
    pub fn fail_on_error(&self) -> Option<bool> {
        self.node.fail_on_error()
    }

    /// See [`NodeType::claim`](crate::node::NodeType::claim).
    #[must_use]
    pub fn claim(&self) -> Option<crate::node::Claim> {
        self.node.claim()
    }

    /// See [`NodeType::is_endless`](crate::node::NodeType::is_endless).
    #[must_use]
    pub fn is_endless(&self) -> bool {
        self.node.is_endless()
    }

    /// Returns whether the node is pure or [only reads](crate::node::NodeType::only_reads), given its `constants`.
    #[must_use]
    pub fn only_reads(&self, constants: &Inputs) -> bool {
        if self.effect == Effect::Pure {
            return true;
        }
        match self.scope() {
            // The enclosing node may set any input of a nested one.
            Some(scope) => scope.workflow.nodes().iter().all(|node| node.config.only_reads(&Inputs::new())),
            None => self.node.only_reads(constants),
        }
    }

    /// Returns the nested workflow, if the node contains one.
    #[must_use]
    pub fn scope(&self) -> Option<&Scope> {
        self.node.scope()
    }
}
