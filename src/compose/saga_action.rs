//! [`SagaAction`]: an action or a compensation of a saga that is written in Rust, with its options.

use std::{collections::BTreeMap, time::Duration};

use kailash_core::{FunctionOptions, Map, NodeFunction, Registry, Result, Text, Value, value};

/// Registers a function under a name.
type Registration =
    Box<dyn for<'r> FnOnce(&'r mut Registry, &'static str) -> Result<FunctionOptions<'r>> + Send>;

/// The code of an action.
pub(super) enum ActionCode {
    Function(Registration),
    NodeType(Text),
}

/// An action or a compensation of a [`Saga`](super::Saga) that has options, or is a node of a registered type.
///
/// ```
/// use kailash::{Params, Saga, SagaAction, value};
///
/// let double = SagaAction::function(|count: u32| count * 2).attempts(3);
/// let label = SagaAction::node("Template", value!({"template": "{{ seats }} seats"})).input("seats", "double");
/// let workflow = Saga::new("seats").action("double", double).action("label", label).build()?;
///
/// let (results, _) = kailash::runtime()?.execute(&workflow, Params::new().at("item", 2))?;
/// assert_eq!(results.read::<String>("label")?, "4 seats");
/// # Ok::<(), kailash::Error>(())
/// ```
#[must_use]
pub struct SagaAction {
    pub(super) code: ActionCode,
    pub(super) config: Value,
    /// The step or the input of the saga that feeds each input, where that has another name.
    pub(super) sources: BTreeMap<Text, Text>,
    /// The keys `retry` and `timeout_ms` of the action in a document.
    pub(super) options: Map,
}

impl SagaAction {
    fn new(code: ActionCode, config: Value) -> Self {
        Self { code, config, sources: BTreeMap::new(), options: Map::new() }
    }

    /// Creates an action that calls `function`, which may be anything that [`Registry::function`] accepts.
    pub fn function<M>(function: impl NodeFunction<M>) -> Self {
        Self::function_with(function, |options| options)
    }

    /// Like [`SagaAction::function`], with the properties that `declare` states. Without
    /// [`honours_key`](FunctionOptions::honours_key) or [`idempotent`](FunctionOptions::idempotent), a function that a
    /// crash interrupts is in doubt, and is not called again.
    pub fn function_with<M>(
        function: impl NodeFunction<M>,
        declare: fn(FunctionOptions<'_>) -> FunctionOptions<'_>,
    ) -> Self {
        let register: Registration =
            Box::new(move |registry, name| registry.function(name, function).map(declare));
        Self::new(ActionCode::Function(register), Value::Null)
    }

    /// Creates an action that runs a node of the type `type_name`. `config` is a map, or `()` for none.
    pub fn node(type_name: impl Into<Text>, config: impl Into<Value>) -> Self {
        Self::new(ActionCode::NodeType(type_name.into()), config.into())
    }

    /// Feeds the input `name` with the result of the step called `source`, or else with that input of the saga.
    pub fn input(mut self, name: impl Into<Text>, source: impl Into<Text>) -> Self {
        self.sources.insert(name.into(), source.into());
        self
    }

    /// Tries the action up to `max_attempts` times, with the default backoff.
    pub fn attempts(mut self, max_attempts: u32) -> Self {
        self.options.insert("retry", value!({"max_attempts": max_attempts}));
        self
    }

    /// Fails an attempt that takes longer than `limit`.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.options.insert("timeout_ms", millis(limit));
        self
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A function, or a [`SagaAction`]. The compiler infers `Marker`, which only tells the implementations apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an action or a compensation",
    note = "pass a `SagaAction`, or a function that takes `()`, `(inputs: T)` or `(inputs: T, cx: Context)`",
    note = "`T` and the result need `#[kailash::data]`, and what an async closure captures must be `Clone`"
)]
pub trait IntoSagaAction<Marker> {
    /// Returns the action.
    fn into_action(self) -> SagaAction;
}

impl IntoSagaAction<()> for SagaAction {
    fn into_action(self) -> SagaAction {
        self
    }
}

impl<F: NodeFunction<M>, M> IntoSagaAction<(M,)> for F {
    fn into_action(self) -> SagaAction {
        SagaAction::function(self)
    }
}
