//! `Changes`: passes the items whose value differs from the last one of their key, and tells by how much.

mod counting;
mod meter;
#[cfg(test)]
mod simulation;

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text, Value,
    comparison::{Comparison, not_a_number},
    expr::PartialExpr,
    node::{Body, BuildContext, Item, NodeType, Role, Setup, Spec, StateSetting},
    ports,
    reading::{as_number, is_gap, is_missing_marker},
    value,
};
use kailash_nodes_kit::field::ITEM;
use serde::{Deserialize, Serialize};

use self::{
    counting::warn_of_wrong_reading,
    meter::{Meter, difference, size},
};
use crate::keyed::{
    self, AddedFields, Emitted, Event, Key, KeyedLogic, Micros, OldItems, Seconds, count_gap,
    eval_unless_gap, keyed_config, seconds_value, with_fields,
};

/// What the node adds to an item.
const ADDED_FIELDS: [&str; 5] = ["previous", "since", "seconds", "difference", "rate"];

keyed_config! {
    /// Compares the value of each item with the last one that the node has emitted for its key.
    pub(super) struct Changes {
        /// An expression for the value, such as `payload.state`. Defaults to the whole item.
        #[serde(default = "whole_item")]
        #[schemars(transform = Role::Expression)]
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
        /// Whether the value only counts up. One that is smaller by more than `tolerance` then means that it has
        /// restarted at 0.
        #[serde(default)]
        counter: bool,
        /// The value at which a counter wraps around to 0, such as 65536. It implies `counter`.
        #[serde(default)]
        wraps_at: Option<f64>,
        /// By how much a counter may go down without a restart. Nothing is counted until it has passed its highest value
        /// again. Defaults to a tenth of that value.
        #[serde(default)]
        tolerance: Option<f64>,
        /// Whether a restart or a leap of a counter that would count over 30 times its last step waits until the next
        /// reading continues from it. If that one is back at the former value, the odd one was wrong.
        #[serde(default = "confirms_restart")]
        confirm_restart: bool,
        /// Whether null, an empty text and a reading with the quality `bad` count as values. By default, an item with such
        /// a gap does not pass, and the next one is compared with the last value.
        #[serde(default)]
        keep_gaps: bool,
        /// A text before the name of each field that the node adds, such as `kwh_`. Without it, an item fails if it has a
        /// field of such a name.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        prefix: Option<Text>,
    }
}

fn whole_item() -> String {
    ITEM.to_owned()
}

fn passes_first() -> bool {
    true
}

fn confirms_restart() -> bool {
    true
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        CHANGES: new(
            Kind::List,
            "The item with `previous`, the last value; `since` and `seconds`, its time and how long it lasted; and \
             for numbers `difference` and `rate` (per second). They are null for the first item of a key.",
        ).streaming(),
    }
}

impl NodeType for Changes {
    fn spec() -> Spec {
        Spec::new(
            "Changes",
            "stream",
            "Passes the items whose value has changed, with difference, rate and duration.",
        )
        .ports(In)
        .ports(Out)
        .state(keyed::state_spec([StateSetting::Fixed("value"), StateSetting::Converted("deadband")]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("value", &self.value)?;
        for (name, number) in
            [("deadband", self.deadband), ("wraps_at", self.wraps_at), ("tolerance", self.tolerance)]
        {
            if number.is_some_and(|number| !number.is_finite() || number < 0.0) {
                return Err(
                    Error::invalid("config.limit", format!("`{name}` must be a number from 0")).at(name)
                );
            }
        }
        if self.tolerance.is_some() && self.meter().is_none() {
            return Err(
                Error::invalid("config.invalid", "`tolerance` needs `counter` or `wraps_at`").at("tolerance")
            );
        }

        self.keyed_settings()?.warn(setup);
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let value = Arc::new(PartialExpr::value(&self.value)?);
        let added = AddedFields::new(self.prefix.as_ref(), &ADDED_FIELDS);
        let logic = ChangeLogic { value, added, meter: self.meter(), config: Arc::new(self.clone()) };
        Ok(self.keyed_settings()?.body(logic, Out::LEN))
    }
}

impl Changes {
    fn meter(&self) -> Option<Meter> {
        let is_counter = self.counter || self.wraps_at.is_some();
        is_counter.then_some(Meter { wraps_at: self.wraps_at, tolerance: self.tolerance })
    }
}

#[derive(Clone)]
struct ChangeLogic {
    value: Arc<PartialExpr>,
    meter: Option<Meter>,
    added: AddedFields,
    config: Arc<Changes>,
}

/// The value with which the next item of a key is compared: the last one that was emitted, and trusted.
#[derive(Serialize, Deserialize)]
struct LastValue {
    value: Value,
    at: Micros,
    /// When a later reading was emitted that has counted nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    passed_at: Option<Micros>,
    /// The last amount other than 0 that the counter has counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    step: Option<f64>,
    /// The value before the last rise or restart, which the next reading may still refute.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    former: Option<Box<Value>>,
    /// What a refuted reading has counted, and the next differences must make up for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    excess: Option<Box<Value>>,
    /// A low or very high reading of a counter that waits for the next one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    held: Option<Box<HeldReading>>,
}

#[derive(Serialize, Deserialize)]
struct HeldReading {
    item: Value,
    value: Value,
    at: Micros,
}

/// An item with its value and its time.
#[derive(Clone, Copy)]
struct Reading<'r> {
    item: &'r Item,
    value: &'r Value,
    at: Micros,
}

impl LastValue {
    fn new(value: Value, at: Micros) -> Self {
        Self { value, at, passed_at: None, step: None, former: None, excess: None, held: None }
    }
}

impl ChangeLogic {
    /// Emits the item of a `reading`, compared with the `last` value if there is one.
    fn emit(
        &self,
        reading: Reading<'_>,
        last: Option<&LastValue>,
        difference: Option<Value>,
        out: &mut Emitted,
    ) {
        let mut comparison = [const { Value::Null }; 5];
        if let Some(last) = last {
            let seconds = seconds_value((reading.at - last.at).max(0));
            let mut rate = Value::Null;
            if let (Some(size), Some(seconds)) =
                (difference.as_ref().and_then(Value::as_f64), seconds.as_f64())
                && seconds > 0.0
            {
                rate = (size / seconds).into();
            }
            comparison = [last.value.clone(), out.time(last.at), seconds, difference.into(), rate];
        }

        let compared = self.added.add(reading.item.value.clone(), ADDED_FIELDS.into_iter().zip(comparison));
        out.push(Out::CHANGES, reading.item.with_value(compared));
    }

    /// Returns the value of an item, or `None` for a gap.
    fn read(&self, item: &Value) -> Result<Option<Value>> {
        let needs_number = self.config.deadband.is_some() || self.meter.is_some();
        let value = if self.config.keep_gaps {
            self.value.expression().eval_item(ITEM, item)?
        } else {
            let Some(value) = eval_unless_gap(&self.value, item)?.filter(|value| !is_gap(value)) else {
                return Ok(None);
            };
            if needs_number && value.as_str().is_some_and(is_missing_marker) {
                return Ok(None);
            }
            value
        };

        if needs_number && !as_number(&value).and_then(|number| number.as_f64()).is_some_and(f64::is_finite) {
            return Err(not_a_number("state.value", &value));
        }
        Ok(Some(value))
    }

    /// Returns whether an item at `time` passes even if its value is unchanged.
    fn passes_unchanged(&self, last: &LastValue, time: Micros) -> bool {
        let waited = time - last.passed_at.unwrap_or(last.at);
        self.config.all || self.config.at_least_every.is_some_and(|every| waited >= every.0)
    }

    /// Takes a `reading` that is trusted.
    fn compare(&self, last: &mut LastValue, reading: Reading<'_>, out: &mut Emitted) {
        let difference = match self.meter {
            Some(meter) => meter.counted(&last.value, reading.value),
            None => difference(&last.value, reading.value, 0.0),
        };
        let size = difference.as_ref().and_then(Value::as_f64);
        let is_below_deadband =
            self.config.deadband.zip(size).is_some_and(|(deadband, size)| size.abs() < deadband);
        let is_change = !is_below_deadband && !Comparison::default().equal(&last.value, reading.value);

        if is_change || self.passes_unchanged(last, reading.at) {
            let difference = difference.map(|amount| last.deduct_excess(amount));
            self.emit(reading, Some(last), difference, out);

            let step = size.filter(|size| self.meter.is_some() && *size > 0.0).or(last.step);
            *last = LastValue {
                step,
                excess: last.excess.take(),
                ..LastValue::new(reading.value.clone(), reading.at)
            };
        }
    }
}

impl KeyedLogic for ChangeLogic {
    type State = LastValue;

    // An earlier reading of a counter would pass for a restart.
    const OLD_ITEMS: OldItems = OldItems::Failed;

    fn settings(&self) -> Value {
        "changes".into()
    }

    fn needs_time(&self) -> bool {
        self.config.at_least_every.is_some()
    }

    fn state_bytes(&self, last: &LastValue) -> u64 {
        keyed::value_bytes(&last.value)
    }

    fn on_item(&self, slot: &mut Option<LastValue>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        self.added.check(&event.item.value, event.key)?;
        let Some(value) = self.read(&event.item.value)? else {
            count_gap("value", event.key);
            return Ok(());
        };

        out.check_replacement(slot.as_ref().map(|last| &last.value), &value)?;
        let reading = Reading { item: event.item, value: &value, at: event.time };
        match (slot.as_mut(), self.meter) {
            (Some(last), Some(meter)) => self.count(meter, last, (event.key, reading), out),
            (Some(last), None) => self.compare(last, reading, out),
            (None, Some(meter)) if meter.starts_with_failure(&value) => {
                warn_of_wrong_reading(event.key, &value, &Value::Null);
            }
            (None, _) => {
                if self.config.first {
                    self.emit(reading, None, None, out);
                }
                *slot = Some(LastValue::new(value, event.time));
            }
        }
        Ok(())
    }

    /// No further reading can refute a held one. One of 0 has passed already.
    fn on_end(&self, mut last: LastValue, _: &Key, out: &mut Emitted) {
        if let Some(held) = last.held.take().filter(|held| size(&held.value) != 0.0) {
            let item = Item::from(held.item);
            self.compare(&mut last, Reading { item: &item, value: &held.value, at: held.at }, out);
        }
    }

    /// Only the last value of a key matters.
    fn merge(&self, _: &mut LastValue, _: LastValue) -> bool {
        true
    }

    fn describe(&self, state: &LastValue, out: &Emitted) -> Value {
        let described = value!({"value": (state.value.clone()), "since": (out.time(state.at))});
        with_fields(described, state.held.as_ref().map(|held| ("held", held.value.clone())))
    }

    fn encode(&self, state: &LastValue) -> Result<Value> {
        keyed::encode(state)
    }

    fn decode(&self, stored: &Value) -> Option<LastValue> {
        keyed::decode(stored)
    }
}
