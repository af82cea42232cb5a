//! `State`: keeps any value for each key, and updates it by an expression.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text, Value,
    comparison::display_value,
    data_warnings,
    expr::{Expr, PartialExpr},
    node::{Body, BuildContext, NodeType, Role, Setup, Spec, StateSetting},
    ports,
};
use kailash_nodes_kit::field::ITEM;
use serde::{Deserialize, Serialize};

use crate::keyed::{
    self, AddedFields, Emitted, Event, Key, KeyedLogic, Micros, Seconds, StateConverter, check_state_size,
    count_gap, finds_gap, keyed_config, with_fields,
};

/// The names under which expressions and the emitted item have the state, and the one before it.
const STATE: &str = "state";
const PREVIOUS: &str = "previous";
/// The field of an emitted item that tells whether the timer has caused it.
const TIMER: &str = "timer";
/// What the stored states of a node with a timer are called. Those of any other node are called `state`.
const TIMED_STATE: &str = "state and timer";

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
        /// An expression, as for `emit`, for the time after which the timer of the key fires, such as `'5m' if open else none`.
        /// It replaces a timer that runs. Null and false leave that as it is.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        set_timer: Option<String>,
        /// An expression, as for `emit`, that cancels the timer of the key. An item for which it is true sets none.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        cancel_timer: Option<String>,
        /// An expression for the new state when the timer fires, over `state` and the fields of the item that has set it.
        /// By default the state stays.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        on_timer: Option<String>,
        /// A text before the name of each field that the node adds, such as `total_`. Without it, an item fails if it has a
        /// field of such a name.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        prefix: Option<Text>,
    }
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        STATES: new(
            Kind::List,
            "The item with `state`, the new one, and `previous`. With `set_timer` it also has `timer`, which is true \
             when the timer emits the item that has set it.",
        ).streaming(),
    }
}

impl NodeType for KeyState {
    fn spec() -> Spec {
        Spec::new("State", "stream", "Keeps a value for each key, and updates it by an expression.")
            .ports(In)
            .ports(Out)
            .state(keyed::state_spec(["update", "set_timer"].map(StateSetting::Converted)))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("update", &self.update)?;
        let optional = [
            ("emit", &self.emit),
            ("set_timer", &self.set_timer),
            ("cancel_timer", &self.cancel_timer),
            ("on_timer", &self.on_timer),
        ];
        for (name, source) in optional {
            let Some(source) = source else { continue };
            if name != "emit" && self.set_timer.is_none() {
                return Err(Error::invalid("config.invalid", format!("`{name}` needs `set_timer`")).at(name));
            }
            setup.expression(name, source)?;
        }
        self.keyed_settings().map(|settings| settings.warn(setup))
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let compile = |source: &Option<String>| {
            source.as_deref().map(|source| Expr::compile(source).map(Arc::new)).transpose()
        };
        let names: &[&str] =
            if self.set_timer.is_some() { &[STATE, PREVIOUS, TIMER] } else { &[STATE, PREVIOUS] };
        let logic = StateLogic {
            update: Arc::new(PartialExpr::value(&self.update)?),
            initial: self.initial.clone(),
            emit: compile(&self.emit)?,
            set_timer: compile(&self.set_timer)?,
            cancel_timer: compile(&self.cancel_timer)?,
            on_timer: compile(&self.on_timer)?,
            keeps_gaps: self.keep_gaps,
            added: AddedFields::new(self.prefix.as_ref(), names),
        };
        Ok(self.keyed_settings()?.body(logic, Out::LEN))
    }
}

#[derive(Clone)]
struct StateLogic {
    update: Arc<PartialExpr>,
    initial: Value,
    emit: Option<Arc<Expr>>,
    set_timer: Option<Arc<Expr>>,
    cancel_timer: Option<Arc<Expr>>,
    on_timer: Option<Arc<Expr>>,
    keeps_gaps: bool,
    added: AddedFields,
}

/// What is kept for a key.
struct KeptState {
    /// Null for a key that has only a timer.
    value: Value,
    timer: Option<Box<KeyTimer>>,
}

#[derive(Serialize, Deserialize)]
struct KeyTimer {
    due: Micros,
    /// The item that has set it.
    item: Value,
}

/// What an item does to the timer of its key.
enum TimerChange {
    Keep,
    Cancel,
    Set(Micros),
}

impl StateLogic {
    fn value_of(&self, slot: Option<&KeptState>) -> Value {
        slot.map(|kept| &kept.value).filter(|value| !value.is_null()).unwrap_or(&self.initial).clone()
    }

    /// Returns whether the item of `event` lacks a value that `update` needs.
    fn is_gap(&self, event: Event<'_>) -> bool {
        let mut from_item = self.update.needs().filter(|lookup| lookup[0] != STATE);
        !self.keeps_gaps && from_item.any(|lookup| finds_gap(&event.item.value, lookup))
    }

    fn timer_change(&self, item: &Value, states: &[(&str, Value); 2]) -> Result<TimerChange> {
        let Some(set_timer) = &self.set_timer else { return Ok(TimerChange::Keep) };
        if let Some(cancel) = &self.cancel_timer
            && evaluate(cancel, item, states.clone())?.is_truthy()
        {
            return Ok(TimerChange::Cancel);
        }

        match evaluate(set_timer, item, states.clone())? {
            Value::Null | Value::Bool(false) => Ok(TimerChange::Keep),
            delay => Seconds::parse(&delay).map(|delay| TimerChange::Set(delay.0)).ok_or_else(|| {
                let message = format!("`set_timer` is {}, and no duration", display_value(&delay));
                Error::invalid("state.timer", message)
                    .with_hint("give it a number of seconds, a text such as `'5m'`, or `none`")
            }),
        }
    }

    /// Returns the state after the timer that `item` has set. A timer cannot fail, so a mistake is a warning.
    fn state_after_timer(&self, previous: &Value, item: &Value) -> Value {
        let Some(on_timer) = &self.on_timer else { return previous.clone() };
        let state = evaluate(on_timer, item, [(STATE, previous.clone())]);
        state.and_then(|state| check_state_size(&state).map(|_| state)).unwrap_or_else(|error| {
            let message = format!("`on_timer` has failed, so the state stays as it is: {}", error.message());
            data_warnings::record("state.timer", || Error::invalid("state.timer", message));
            previous.clone()
        })
    }
}

/// Evaluates `expression` with the fields of `item`, the `item` itself, and `states`.
fn evaluate<const N: usize>(expression: &Expr, item: &Value, states: [(&str, Value); N]) -> Result<Value> {
    let variables = with_fields(item.clone(), states.into_iter().chain([(ITEM, item.clone())]));
    expression.eval(variables.into_map().unwrap_or_default())
}

/// Returns what to keep for a key, which is nothing if it has neither a state nor a timer.
fn kept(value: Value, timer: Option<Box<KeyTimer>>) -> Option<KeptState> {
    (!value.is_null() || timer.is_some()).then_some(KeptState { value, timer })
}

impl KeyedLogic for StateLogic {
    type State = KeptState;

    fn settings(&self) -> Value {
        if self.set_timer.is_some() { TIMED_STATE } else { STATE }.into()
    }

    /// The states stay when a timer is added or removed.
    fn converter(&self, stored: &Value) -> Option<StateConverter> {
        match stored.as_str()? {
            STATE => Some(Box::new(|state| Some(Value::list(vec![state.clone(), Value::Null])))),
            TIMED_STATE => Some(Box::new(|timed| timed.as_list()?.first().cloned())),
            _ => None,
        }
    }

    fn needs_time(&self) -> bool {
        self.set_timer.is_some()
    }

    fn waits_for_own_key(&self) -> bool {
        self.set_timer.is_some()
    }

    fn state_bytes(&self, state: &KeptState) -> u64 {
        keyed::value_bytes(&state.value)
            + state.timer.as_ref().map_or(0, |timer| keyed::value_bytes(&timer.item))
    }

    fn on_item(&self, slot: &mut Option<KeptState>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = &event.item.value;
        self.added.check(item, event.key)?;
        let previous = self.value_of(slot.as_ref());
        let is_gap = self.is_gap(event);
        let state = if is_gap {
            count_gap("update", event.key);
            previous.clone()
        } else {
            evaluate(self.update.expression(), item, [(STATE, previous.clone())])?
        };

        // The previous state is measured only when it matters, which is near the limit.
        let bytes = check_state_size(&state)?;
        if out.check_room(bytes).is_err() {
            out.check_room(
                bytes.saturating_sub(slot.as_ref().map_or(0, |kept| keyed::value_bytes(&kept.value))),
            )?;
        }

        let states = [(STATE, state.clone()), (PREVIOUS, previous)];
        let change = if is_gap { TimerChange::Keep } else { self.timer_change(item, &states)? };
        if let TimerChange::Set(_) = change {
            out.check_replacement(slot.as_ref().and_then(|kept| Some(&kept.timer.as_ref()?.item)), item)?;
        }
        let wanted = self.emit.as_ref().map(|emit| evaluate(emit, item, states.clone())).transpose()?;
        if wanted.is_none_or(|wanted| wanted.is_truthy()) {
            let timer = self.set_timer.as_ref().map(|_| (TIMER, false.into()));
            out.push(
                Out::STATES,
                event.item.with_value(self.added.add(item.clone(), states.into_iter().chain(timer))),
            );
        }

        let timer = match change {
            TimerChange::Keep => slot.take().and_then(|kept| kept.timer),
            TimerChange::Cancel => None,
            TimerChange::Set(delay) => {
                Some(Box::new(KeyTimer { due: event.time + delay, item: item.clone() }))
            }
        };
        *slot = kept(state, timer);
        Ok(())
    }

    fn due(&self, state: &KeptState) -> Option<Micros> {
        state.timer.as_ref().map(|timer| timer.due)
    }

    fn on_timer(&self, slot: &mut Option<KeptState>, _: &Key, _: Micros, out: &mut Emitted) {
        let previous = self.value_of(slot.as_ref());
        let Some(timer) = slot.as_mut().and_then(|kept| kept.timer.take()) else { return };

        let state = self.state_after_timer(&previous, &timer.item);
        let fields = [(STATE, state.clone()), (PREVIOUS, previous), (TIMER, true.into())];
        out.push(Out::STATES, self.added.add(timer.item, fields));
        *slot = kept(state, None);
    }

    fn describe(&self, state: &KeptState, _: &Emitted) -> Value {
        state.value.clone()
    }

    fn encode(&self, state: &KeptState) -> Result<Value> {
        if self.set_timer.is_none() {
            return Ok(state.value.clone());
        }
        Ok(Value::list(vec![state.value.clone(), keyed::encode(&state.timer)?]))
    }

    fn decode(&self, stored: &Value) -> Option<KeptState> {
        if self.set_timer.is_none() {
            return Some(KeptState { value: stored.clone(), timer: None });
        }
        let [value, timer] = stored.as_list()? else { return None };
        Some(KeptState { value: value.clone(), timer: keyed::decode(timer)? })
    }
}
