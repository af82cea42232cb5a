//! The [`NodeType`] trait: a config struct that provides a specification and builds a body.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{Body, Claim, Effect, Inputs, Ports, Role, Scope, Spec, TextSyntax};
use crate::{
    Map, Registry, Result, Services, Text,
    expr::{Expr, Variable},
    import::SdkNode,
    validate::{Issue, Nesting},
};

/// A node type.
///
/// The implementing struct holds the *static* parameters. Serde deserializes it from the config in a document, and its
/// field docs become the JSON Schema. Add `#[serde(deny_unknown_fields)]` to it. *Input* parameters are declared by the
/// spec and receive their values in each run.
pub trait NodeType: DeserializeOwned + JsonSchema + Send + Sync + 'static {
    /// Returns the specification of the type.
    fn spec() -> Spec;

    /// Validates the config beyond what serde checks, and adjusts the ports that depend on it.
    ///
    /// # Errors
    /// An invalid config. Report further problems through [`Setup::issues`].
    fn configure(&mut self, _setup: &mut Setup<'_>) -> Result<()> {
        Ok(())
    }

    /// Describes how the Kailash SDK for Python configures this type, where that differs from this struct. `type_name`
    /// is the name of the type in the SDK; see [`import`](crate::import).
    #[must_use]
    fn sdk(_type_name: &str) -> SdkNode {
        SdkNode::new()
    }

    /// Builds the body, once per plan. Nodes keep no state between runs.
    ///
    /// # Errors
    /// A required service is unusable.
    fn build(&self, cx: &BuildContext<'_>) -> Result<Body>;

    /// Returns the nested workflow, for types that contain one. Callers of a host cannot override what its config sets.
    fn scope(&self) -> Option<&Scope> {
        None
    }

    /// Returns the inputs that the configured node reads by name, such as [`Expr::variables`]. They appear in the
    /// workflow's input schema, and a run that cannot succeed without one is rejected before it starts.
    fn variables(&self) -> &[Variable] {
        &[]
    }

    /// Returns whether `output` has a value whenever the node succeeds. Otherwise the output counts as a branch, and
    /// the variables of the nodes behind it are checked only when those nodes run.
    fn always_emits(&self, _output: &str) -> bool {
        false
    }

    /// Returns the setting of a type that [reports failures](Spec::reports_failures). Without one, a failure fails the
    /// node unless the workflow reads its report. With true it always does. With false, the results of a run count as
    /// a reader too.
    fn fail_on_error(&self) -> Option<bool> {
        None
    }

    /// Returns whether the config makes the node a source without a limit, which only a flow can keep running.
    fn is_endless(&self) -> bool {
        false
    }

    /// Returns whether the node changes nothing outside, although it is not [pure](Effect::Pure). `constants` has the
    /// inputs that are the same for every item, and the others may have any value. A flow gives such a node batches and
    /// lets it run ahead of the disk, so a crash may repeat many of its calls. Runs go by its [`Effect`] alone.
    fn only_reads(&self, _constants: &Inputs) -> bool {
        false
    }

    /// Returns what the node needs for itself at its peer. A flow is refused if two of its nodes claim the same.
    fn claim(&self) -> Option<Claim> {
        None
    }

    /// Returns the fields of its position, if the config makes the node a source that repeats a request. Its tags read
    /// those in place of the fields of an item. Not a stable interface.
    #[doc(hidden)]
    fn poll_fields(&self) -> Option<&'static [&'static str]> {
        None
    }

    /// Returns the inputs that override other inputs, each with the inputs that it overrides. For example, a caller of
    /// a host who may not set `topic` must not set it through `messages` either.
    fn overrides() -> &'static [(&'static str, &'static [&'static str])] {
        &[]
    }

    /// Returns inputs whose values the node executes as code, like those with [`Role::Code`]. On a host, only callers
    /// who may change documents can set them.
    #[must_use]
    fn code_inputs() -> &'static [&'static str] {
        &[]
    }

    /// Returns whether a type with [open inputs](Spec::open_inputs) reads the undeclared ones. If it only tolerates
    /// them, a run parameter that misspells a declared input is refused.
    #[must_use]
    fn reads_open_inputs() -> bool {
        true
    }

    /// Returns the syntax of the text in a `parameter` without a [`Role`], such as an input that the config defines. It
    /// decides how a document of format 2.0 puts values into the text.
    #[must_use]
    fn syntax(parameter: &str) -> TextSyntax {
        TextSyntax::of_name(parameter)
    }
}

/// The context of [`NodeType::configure`], with the properties that it may change.
pub struct Setup<'a> {
    /// The registry, for types that contain a workflow.
    pub registry: &'a Registry,
    /// The config as written in the document, including inputs. A run may override the values of inputs.
    pub config: &'a Map,
    /// The ports, initially those of the spec.
    pub ports: Ports,
    /// The side effects of the node, initially those of the spec.
    pub effect: Effect,
    /// Whether the service that the node calls deduplicates by idempotency key, initially as in the spec.
    pub honours_key: bool,
    /// Additional errors, and warnings.
    pub issues: Vec<Issue>,
    /// The nesting level of the workflow that contains the node.
    pub nesting: Nesting,
    /// Whether one of the [expressions](Self::expression) reads the time.
    pub(crate) reads_time: bool,
}

impl Setup<'_> {
    /// Compiles `source`, the expression under the config key `key`, and reports its warnings.
    ///
    /// # Errors
    /// As [`Expr::compile`], located at `key`.
    pub fn expression(&mut self, key: &str, source: &str) -> Result<Expr> {
        let expression = Expr::compile(source).map_err(|error| error.at(key))?;
        self.issues.extend(expression.warnings(key).map(Issue::in_config));
        self.reads_time |= expression.reads_time();
        Ok(expression)
    }

    /// Reports an issue at the config key `key` unless the guards allow `text` in `role`. They check the fields by
    /// themselves, so this is for what a config only implies, such as the program that reads a camera.
    pub fn check_access(&mut self, key: &str, role: Role, text: &str) {
        if let Err(error) = self.registry.check_value(role, &text.into(), &self.nesting.resolve("")) {
            self.issues.push(Issue::from_error(&error).at(format!("config.{key}")));
        }
    }

    /// Returns the text with which the computed `input` starts for every item, such as `http://erp/orders/`.
    #[must_use]
    pub fn constant_start(&self, input: &str) -> Option<&str> {
        self.nesting.constant_start(input)
    }

    /// Returns whether the node stands in a document of the Kailash SDK for Python, whose results it then keeps.
    #[doc(hidden)]
    #[must_use]
    pub fn is_translated(&self) -> bool {
        self.nesting.is_translated
    }

    /// Returns the node's `into`, for a type that [places its answer](Spec::places_answer).
    #[doc(hidden)]
    #[must_use]
    pub fn answer_field(&self) -> Option<&Text> {
        self.nesting.answer_field()
    }
}

/// The context of [`NodeType::build`].
pub struct BuildContext<'a> {
    /// The services of the host.
    pub services: &'a Services,
    /// The id of the node.
    pub node: &'a Text,
    /// The names of all inputs, in the order in which the body receives them: declared inputs first, then open ones.
    pub inputs: &'a [Text],
}

/// A parsed and validated node config.
pub trait Configured: Send + Sync {
    /// Builds the body.
    ///
    /// # Errors
    /// The errors of [`NodeType::build`].
    fn build(&self, cx: &BuildContext<'_>) -> Result<Body>;

    /// Returns the nested workflow, if the node contains one.
    fn scope(&self) -> Option<&Scope> {
        None
    }

    /// See [`NodeType::variables`].
    fn variables(&self) -> &[Variable] {
        &[]
    }

    /// See [`NodeType::fail_on_error`].
    fn fail_on_error(&self) -> Option<bool> {
        None
    }

    /// See [`NodeType::is_endless`].
    fn is_endless(&self) -> bool {
        false
    }

    /// See [`NodeType::only_reads`].
    fn only_reads(&self, _constants: &Inputs) -> bool {
        false
    }

    /// See [`NodeType::claim`].
    fn claim(&self) -> Option<Claim> {
        None
    }

    /// See [`NodeType::poll_fields`].
    #[doc(hidden)]
    fn poll_fields(&self) -> Option<&'static [&'static str]> {
        None
    }

    /// See [`NodeType::always_emits`].
    fn always_emits(&self, _output: &str) -> bool {
        false
    }
}

impl<T: NodeType> Configured for T {
    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        NodeType::build(self, cx)
    }

    fn scope(&self) -> Option<&Scope> {
        NodeType::scope(self)
    }

    fn variables(&self) -> &[Variable] {
        NodeType::variables(self)
    }

    fn always_emits(&self, output: &str) -> bool {
        NodeType::always_emits(self, output)
    }

    fn fail_on_error(&self) -> Option<bool> {
        NodeType::fail_on_error(self)
    }

    fn is_endless(&self) -> bool {
        NodeType::is_endless(self)
    }

    fn only_reads(&self, constants: &Inputs) -> bool {
        NodeType::only_reads(self, constants)
    }

    fn claim(&self) -> Option<Claim> {
        NodeType::claim(self)
    }

    fn poll_fields(&self) -> Option<&'static [&'static str]> {
        NodeType::poll_fields(self)
    }
}

/// A shared configured node.
pub(crate) type SharedNode = Arc<dyn Configured>;
