//! `Changes`: passes the items whose value differs from the last one of their key, and tells by how much.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Value,
    comparison::{Comparison, as_number, not_a_number},
    expr::Expr,
    node::{Body, BuildContext, Input, NodeType, Output, Setup, Spec, StateSetting, TextSyntax},
    value,
};
use kailash_nodes_kit::field::ITEM;
use serde::{Deserialize, Serialize};

use crate::keyed::{
    self, Emitted, Event, KeyedLogic, Micros, Seconds, keyed_config, seconds_value, with_fields,
};

keyed_config! {
    /// Compares the value of each item with the last one that the node has emitted for its key.
    pub(super) struct Changes {
        /// An expression for the value, such as `payload.state`. Defaults to the whole item.
        #[serde(default = "whole_item")]
        value: String,
        /// The least difference that counts as a change. It needs numbers.
        #[serde(default)]
        deadband: Option<f64>,
        /// Whether unchanged items pass too, as for the rate of a meter.
        #[serde(default)]
        all: bool,
        /// The time after which an unchanged item passes, as a sign of life.
        #[serde(default)]
        at_least_every: Option<Seconds>,
        /// Whether the first item of a key passes, which has nothing to be compared with.
        #[serde(default = "passes_first")]
        first: bool,
        /// Whether the value only counts up. A smaller one then means that it has restarted at 0.
        #[serde(default)]
        counter: bool,
        /// The value at which a counter wraps around to 0, such as 65536. It implies `counter`.
        #[serde(default)]
        wraps_at: Option<f64>,
    }
}

fn whole_item() -> String {
    ITEM.to_owned()
}

fn passes_first() -> bool {
    true
}

impl NodeType for Changes {
    fn spec() -> Spec {
        let changes = "The item with `previous`, the last value; `since` and `seconds`, its time and how long it lasted; and \
                       for numbers `difference` and `rate` (per second). They are null for the first item of a key.";
        Spec::new(
            "Changes",
            "stream",
            "Passes the items whose value has changed, with difference, rate and duration.",
        )
        .inputs([Input::required("data", Kind::List, "The items.").streaming()])
        .outputs([Output::new("changes", Kind::List, changes).streaming()])
        .state(keyed::state_spec([StateSetting::Fixed("value"), StateSetting::Converted("deadband")]))
    }

    fn syntax(parameter: &str) -> TextSyntax {
        keyed::syntax(parameter, &["value"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("value", &self.value)?;
        for (name, number) in [("deadband", self.deadband), ("wraps_at", self.wraps_at)] {
            if number.is_some_and(|number| !number.is_finite() || number < 0.0) {
                return Err(
                    Error::invalid("config.limit", format!("`{name}` must be a number from 0")).at(name)
                );
            }
        }
        self.keyed_settings().map(|settings| settings.warn(setup))
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let logic =
            ChangeLogic { value: Arc::new(Expr::compile(&self.value)?), config: Arc::new(self.clone()) };
        Ok(self.keyed_settings()?.body(logic, 1))
    }
}

#[derive(Clone)]
struct ChangeLogic {
    value: Arc<Expr>,
    config: Arc<Changes>,
}

/// The last value that was emitted for a key.
#[derive(Serialize, Deserialize)]
struct LastValue {
    value: Value,
    at: Micros,
}

/// Removes the noise of binary fractions, so that 20.3 − 20.1 reaches a deadband of 0.2.
fn rounded(difference: f64, magnitude: f64) -> f64 {
    let scale = 10_f64.powf(13.0 - magnitude.abs().max(1.0).log10().ceil());
    (difference * scale).round() / scale
}

impl ChangeLogic {
    /// Returns `new` minus `old` if both are numbers. It is whole if both are.
    fn difference(&self, old: &Value, new: &Value) -> Option<Value> {
        let old = as_number(old)?;
        let new = as_number(new)?;
        let has_restarted =
            (self.config.counter || self.config.wraps_at.is_some()) && new.as_f64()? < old.as_f64()?;
        let exact = new.as_i64().zip(old.as_i64()).and_then(|(new, old)| new.checked_sub(old));
        let carry = match (has_restarted, self.config.wraps_at, exact) {
            (true, None, _) => return Some(new),
            (false, _, Some(exact)) => return Some(exact.into()),
            (_, wraps_at, _) => wraps_at.filter(|_| has_restarted).unwrap_or(0.0),
        };
        let magnitude = new.as_f64()?.abs().max(old.as_f64()?.abs());
        let difference = Value::from(rounded(new.as_f64()? - old.as_f64()? + carry, magnitude));
        Some(difference.as_i64().filter(|_| exact.is_some()).map_or(difference, Value::Int))
    }
}

impl KeyedLogic for ChangeLogic {
    type State = LastValue;

    fn settings(&self) -> Value {
        "changes".into()
    }

    fn needs_time(&self) -> bool {
        self.config.at_least_every.is_some()
    }

    fn on_item(&self, slot: &mut Option<LastValue>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let config = &*self.config;
        let value = self.value.eval_item(ITEM, &event.item.value)?;
        let needs_number = config.deadband.is_some() || config.counter || config.wraps_at.is_some();
        if needs_number && !as_number(&value).and_then(|number| number.as_f64()).is_some_and(f64::is_finite) {
            return Err(not_a_number("state.value", &value));
        }
        let mut comparison = [const { Value::Null }; 5];
        if let Some(last) = slot {
            // An earlier reading of a counter would pass for a restart.
            if event.time < last.at {
                let error =
                    Error::invalid("state.time", "the item is older than the previous one of its key");
                return Err(error.with_hint("sort the items by time, or handle such items with `on_error`"));
            }
            let difference = self.difference(&last.value, &value);
            let size = difference.as_ref().and_then(Value::as_f64);
            let elapsed = event.time - last.at;
            let is_change = !Comparison::default().equal(&last.value, &value)
                && config.deadband.zip(size).is_none_or(|(deadband, size)| size.abs() >= deadband);
            if !(is_change || config.all || config.at_least_every.is_some_and(|every| elapsed >= every.0)) {
                return Ok(());
            }
            let seconds = seconds_value(elapsed);
            let rate = size
                .zip(seconds.as_f64().filter(|seconds| *seconds > 0.0))
                .map(|(size, seconds)| size / seconds);
            comparison = [last.value.clone(), out.time(last.at), seconds, difference.into(), rate.into()];
        }
        if slot.replace(LastValue { value, at: event.time }).is_some() || config.first {
            let fields = ["previous", "since", "seconds", "difference", "rate"].into_iter().zip(comparison);
            out.push(0, event.item.with_value(with_fields(event.item.value.clone(), fields)));
        }
        Ok(())
    }

    fn describe(&self, state: &LastValue, out: &Emitted) -> Value {
        value!({"value": (state.value.clone()), "since": (out.time(state.at))})
    }

    fn encode(&self, state: &LastValue) -> Result<Value> {
        keyed::encode(state)
    }

    fn decode(&self, stored: &Value) -> Option<LastValue> {
        keyed::decode(stored)
    }
}
