//! Function nodes with state, which a flow saves and moves with them.

use schemars::JsonSchema;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    AsItem, FunctionNode, FunctionOptions, FunctionOutput, Signature, WarmupSlot, arguments::read_item,
};
use crate::{
    Registry, Result, Text, Value,
    node::{Body, Outcome, StateSpec, function_stage::keyed_stage},
    registry::RegisteredType,
};

/// The key of the state of a function that has only one.
const ONLY_KEY: &str = "state";

impl Registry {
    /// Registers a `function` with state as the node type `name`, for flows and streams.
    ///
    /// Each node of the type starts with a clone of `state`, and the function gets it with every item of the input
    /// `item`. It returns what any [function](Self::function) may, and it may block.
    ///
    /// Behind a durable link, each item changes the state exactly once, also across a crash or a migration to another
    /// host. Changes that the function made before it failed are not rolled back.
    ///
    /// ```
    /// let mut registry = kailash_core::Registry::new();
    /// registry.stateful_function("Total", 0.0, |total: &mut f64, reading: f64| {
    ///     *total += reading;
    ///     *total
    /// })?;
    /// # Ok::<(), kailash_core::Error>(())
    /// ```
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    pub fn stateful_function<S, T, R, M>(
        &mut self,
        name: &'static str,
        state: S,
        function: impl Fn(&mut S, T) -> R + Send + Sync + 'static,
    ) -> Result<FunctionOptions<'_>>
    where
        S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
        T: DeserializeOwned + JsonSchema + 'static,
        R: FunctionOutput<M>,
    {
        self.stateful_function_by(name, |_: &T| ONLY_KEY, state, function)
    }

    /// Like [`Registry::stateful_function`], with a separate state for each `key` of the items.
    ///
    /// # Errors
    /// The errors of [`Registry::register`].
    pub fn stateful_function_by<K, S, T, R, M>(
        &mut self,
        name: &'static str,
        key: impl Fn(&T) -> K + Send + Sync + 'static,
        state: S,
        function: impl Fn(&mut S, T) -> R + Send + Sync + 'static,
    ) -> Result<FunctionOptions<'_>>
    where
        K: Into<Text>,
        S: Serialize + DeserializeOwned + Clone + Send + Sync + 'static,
        T: DeserializeOwned + JsonSchema + 'static,
        R: FunctionOutput<M>,
    {
        let read = move |item: &Value| {
            let argument: T = read_item(item.clone())?;
            Ok((key(&argument).into(), argument))
        };
        let call = move |state: &mut S, argument: T, values: &mut Vec<Value>| {
            if let Outcome::Done(mut outputs) = function(state, argument).into_outcome()? {
                values.extend(outputs.take(0));
            }
            Ok(())
        };
        self.add_stateful(name, Signature::of::<AsItem<T>, R::Data>(), keyed_stage(state, read, call))
    }

    fn add_stateful(
        &mut self,
        name: &'static str,
        signature: Signature,
        body: Body,
    ) -> Result<FunctionOptions<'_>> {
        let warmup = WarmupSlot::default();
        let spec = signature.spec(name).state(StateSpec::new(&[""]));
        let registered = RegisteredType::from_node(spec, FunctionNode::shared(body, &signature, &warmup));
        self.add_function(registered.with_signature(signature), warmup)
    }
}
