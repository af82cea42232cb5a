//! `State`: keeps any value for each key, and updates it by an expression.

use std::sync::Arc;

use kailash_core::{
    Error, ErrorKind, Kind, Result, Retry, Size, Value,
    expr::{Expr, PartialExpr},
    node::{Body, BuildContext, NodeType, Role, Setup, Spec, StateSetting},
    ports,
};
use kailash_nodes_kit::field::ITEM;

use crate::keyed::{self, Emitted, Event, KeyedLogic, count_gap, finds_gap, keyed_config, with_fields};

/// The maximum size of one key's state, which each checkpoint writes whole.
const MAX_STATE_BYTES: u64 = 1 << 20;
/// The names under which expressions and the emitted item have the state, and the one before it.
const STATE: &str = "state";
const PREVIOUS: &str = "previous";

keyed_config! {
    /// Updates the state of an item's key, and emits the item with it.
    pub(super) struct KeyState {
        /// An expression for the new state, over `state` and the item's fields: `state + kg`. Null forgets the key.
        #[schemars(transform = Role::Expression)]
        update: String,
        /// The state of a key before its first item.
        #[serde(default)]
        #[schemars(with = "serde_json::Value")]
        #[schemars(transform = Role::Data)]
        initial: Value,
        /// An expression over `state`, `previous` and the item's fields that decides whether the item is emitted. By
        /// default each one is.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        emit: Option<String>,
        /// Whether `update` also runs for an item in which a field that it needs is null, an empty text or a reading with
        /// the quality `bad`. By default, such an item leaves the state as it is.
        #[serde(default)]
        keep_gaps: bool,
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        STATES: new(Kind::List, "The item with `state`, the new one, and `previous`.").streaming(),
    }
}

impl NodeType for KeyState {
    fn spec() -> Spec {
        Spec::new("State", "stream", "Keeps a value for each key, and updates it by an expression.")
            .ports(In)
            .ports(Out)
            .state(keyed::state_spec([StateSetting::Converted("update")]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("update", &self.update)?;
        self.emit.as_deref().map(|emit| setup.expression("emit", emit)).transpose()?;
        self.keyed_settings().map(|settings| settings.warn(setup))
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let logic = StateLogic {
            update: Arc::new(PartialExpr::value(&self.update)?),
            initial: self.initial.clone(),
            emit: self.emit.as_deref().map(Expr::compile).transpose()?.map(Arc::new),
            keeps_gaps: self.keep_gaps,
        };
        Ok(self.keyed_settings()?.body(logic, Out::LEN))
    }
}

#[derive(Clone)]
struct StateLogic {
    update: Arc<PartialExpr>,
    initial: Value,
    emit: Option<Arc<Expr>>,
    keeps_gaps: bool,
}

impl StateLogic {
    /// Returns the state after the item of `event`.
    fn next_state(&self, previous: &Value, event: Event<'_>) -> Result<Value> {
        let item = &event.item.value;
        let mut from_item = self.update.needs().filter(|lookup| lookup[0] != STATE);
        if !self.keeps_gaps && from_item.any(|lookup| finds_gap(item, lookup)) {
            count_gap("update", event.key);
            return Ok(previous.clone());
        }
        evaluate(self.update.expression(), item, [(STATE, previous.clone())])
    }
}

/// Evaluates `expression` with the fields of `item`, the `item` itself, and `states`.
fn evaluate<const N: usize>(expression: &Expr, item: &Value, states: [(&str, Value); N]) -> Result<Value> {
    let variables = with_fields(item.clone(), states.into_iter().chain([(ITEM, item.clone())]));
    expression.eval(variables.into_map().unwrap_or_default())
}

impl KeyedLogic for StateLogic {
    type State = Value;

    fn settings(&self) -> Value {
        STATE.into()
    }

    fn needs_time(&self) -> bool {
        false
    }

    fn state_bytes(&self, state: &Value) -> u64 {
        keyed::value_bytes(state)
    }

    fn on_item(&self, slot: &mut Option<Value>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = &event.item.value;
        let previous = slot.as_ref().unwrap_or(&self.initial).clone();
        let state = self.next_state(&previous, event)?;
        let bytes = Size::of(&state, MAX_STATE_BYTES).bytes;
        if bytes > MAX_STATE_BYTES {
            let error = Error::new(
                ErrorKind::Limit,
                "state.value",
                format!("the state exceeds {} MiB", MAX_STATE_BYTES >> 20),
            );
            return Err(error
                .with_retry(Retry::Never)
                .with_fixed_limit("keep only the end of a list: `(state + [x])[-100:]`"));
        }
        // The previous state is measured only when it matters, which is near the limit.
        if out.check_room(bytes).is_err() {
            out.check_room(bytes.saturating_sub(slot.as_ref().map_or(0, keyed::value_bytes)))?;
        }

        let states = [(STATE, state.clone()), (PREVIOUS, previous)];
        let wanted = self.emit.as_ref().map(|emit| evaluate(emit, item, states.clone())).transpose()?;
        if wanted.is_none_or(|wanted| wanted.is_truthy()) {
            out.push(Out::STATES, event.item.with_value(with_fields(item.clone(), states)));
        }
        *slot = (!state.is_null()).then_some(state);
        Ok(())
    }

    fn encode(&self, state: &Value) -> Result<Value> {
        Ok(state.clone())
    }

    fn decode(&self, stored: &Value) -> Option<Value> {
        Some(stored.clone())
    }
}
