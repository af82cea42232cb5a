//! The decisions of a keyed node, apart from its storage and its clock.

use std::cell::RefCell;

use async_trait::async_trait;
use jiff::tz::TimeZone;
use kailash_core::{
    Error, ErrorKind, Map, Reservation, Result, Retry, Size, Text, Value,
    comparison::display_value,
    from_value,
    node::{Context, Item},
    to_value,
};
use kailash_nodes_kit::field::Field;
use serde::{Serialize, de::DeserializeOwned};

use super::{Key, Listing, Micros, time::time_value};

/// The field that holds an item which is not a map.
const VALUE_FIELD: &str = "value";

/// An item with its place in time.
#[derive(Clone, Copy)]
pub(crate) struct Event<'e> {
    pub(crate) item: &'e Item,
    /// The input at which it arrived.
    pub(crate) port: usize,
    pub(crate) key: &'e Key,
    pub(crate) time: Micros,
    /// The time up to which the timers of its key have fired.
    pub(crate) watermark: Micros,
}

/// What becomes of an item that is older than the newest one of its key, if each key follows its own clock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OldItems {
    /// The logic gets it.
    Taken,
    /// It is counted in a warning.
    Ignored,
    Failed,
    /// As `Failed`, except behind merged sources, whose clocks and uploads may differ by some seconds. An item that is
    /// only so much older counts at the present time of its key.
    TakenIfClose,
}

/// Converts the encoded state of one key to other settings.
pub(crate) type StateConverter = Box<dyn Fn(&Value) -> Option<Value>>;

/// What a node does with the state of one key. A `slot` of `None` is a key without state, which costs nothing.
#[async_trait]
pub(crate) trait KeyedLogic: Clone + Send + Sync + 'static {
    type State: Send;

    /// The number of timers after which their items are emitted, and other tasks get their turn.
    const TIMER_BATCH: usize = 1024;

    const OLD_ITEMS: OldItems = OldItems::Taken;

    /// Whether the items of merged sources are put in the order of their time first.
    const ORDERS_SOURCES: bool = false;

    /// Returns what must be the same for stored states to mean the same.
    fn settings(&self) -> Value;

    /// Returns the function that converts an encoded state from the `stored` settings to these, if that has a meaning.
    fn converter(&self, _stored: &Value) -> Option<StateConverter> {
        None
    }

    /// Returns whether the results depend on time, so that a list needs the parameter `time`.
    fn needs_time(&self) -> bool;

    /// Returns whether the times of other keys must not fire the timers of a key while items wait, because one of those
    /// may still cancel them.
    fn waits_for_own_key(&self) -> bool {
        false
    }

    /// Returns whether `item` is meant to have no key, so that this is not worth a warning.
    fn needs_no_key(&self, _item: &Value) -> bool {
        false
    }

    /// Returns the fields that items are expected to have.
    fn fields(&self) -> Vec<Field> {
        Vec::new()
    }

    /// Returns the name of output `port` if it takes items that the node could not use. Dropping those is reported.
    fn leftover_output(&self, _port: usize) -> Option<&'static str> {
        None
    }

    /// Returns the states of the keys that exist before their first item.
    fn initial(&self, _now: Micros) -> Vec<(Key, Self::State)> {
        Vec::new()
    }

    /// Called once, before any state exists. An error fails the node instead of its items.
    fn start(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Called before each batch and each wake.
    async fn prepare(&mut self, _cx: &Context) -> Result<()> {
        Ok(())
    }

    /// Called when no further item follows, before the last timers fire.
    fn on_input_end(&self, _cx: &Context) {}

    /// Takes an item. After an error, the state must be unchanged and nothing may have been emitted. A state
    /// that accumulates asks [`Emitted::check_room`] before it grows.
    fn on_item(&self, slot: &mut Option<Self::State>, event: Event<'_>, out: &mut Emitted) -> Result<()>;

    /// Estimates the memory that `state` holds outside itself. This is called after each change, so it must be quick.
    fn state_bytes(&self, state: &Self::State) -> u64;

    /// Returns the number of items after which other tasks get their turn, if a batch of them can take long.
    fn items_per_turn(&self) -> usize {
        usize::MAX
    }

    /// Returns when [`KeyedLogic::on_timer`] is next due for `state`.
    fn due(&self, _state: &Self::State) -> Option<Micros> {
        None
    }

    /// Does at least the first thing that is due at `now`.
    fn on_timer(&self, _slot: &mut Option<Self::State>, _key: &Key, _now: Micros, _out: &mut Emitted) {}

    /// Emits what a key still holds when it expires, or when the input ends.
    fn on_end(&self, _state: Self::State, _key: &Key, _out: &mut Emitted) {}

    /// Adds the `older` state of another spelling of a key, such as `"1"` for 1, to the `newer` one. Returns whether
    /// that has a meaning.
    fn merge(&self, _newer: &mut Self::State, _older: Self::State) -> bool {
        false
    }

    /// Returns how the node publishes its alarms, if it does. They must leave by its first output.
    fn listing(&self) -> Option<Listing> {
        None
    }

    /// Returns the rules whose alarms are raised in `state`. A node with one condition has the rule `None`.
    fn raised_rules(&self, _state: &Self::State) -> Vec<Option<Text>> {
        Vec::new()
    }

    /// Returns the item of such an alarm, with `since`.
    fn raised_item(&self, _state: &Self::State, _key: &Key, _rule: Option<&Text>, _out: &Emitted) -> Value {
        Value::Null
    }

    /// Returns the name of `state`, if the states of the node have names.
    fn name_of<'s>(&'s self, _state: &'s Self::State) -> Option<&'s Text> {
        None
    }

    /// Returns why the `stored` state of the key `json` does not fit the settings, if [`KeyedLogic::decode`] has refused it
    /// for that.
    fn explain_misfit(&self, _json: &str, _stored: &Value) -> Option<Error> {
        None
    }

    /// Returns `state` as operators see it. `out` formats its times.
    fn describe(&self, state: &Self::State, _out: &Emitted) -> Value {
        self.encode(state).unwrap_or_default()
    }

    fn encode(&self, state: &Self::State) -> Result<Value>;

    /// Reads a state that has no snapshot.
    fn decode(&self, _stored: &Value) -> Option<Self::State> {
        None
    }

    /// Returns a large part of `state` that [`KeyedLogic::encode`] leaves out, whenever it must be stored again.
    fn take_snapshot(&self, _state: &mut Self::State) -> Result<Option<Value>> {
        Ok(None)
    }

    fn decode_with_snapshot(&self, _stored: &Value, _snapshot: &Value) -> Result<Option<Self::State>> {
        Ok(None)
    }
}

/// [`KeyedLogic::encode`] for a state that serde can write.
pub(crate) fn encode(state: &impl Serialize) -> Result<Value> {
    to_value(state)
}

/// [`KeyedLogic::decode`] for a state that serde can read.
pub(crate) fn decode<T: DeserializeOwned>(stored: &Value) -> Option<T> {
    from_value(stored).ok()
}

/// Estimates the memory of a `value` that a state holds.
pub(crate) fn value_bytes(value: &Value) -> u64 {
    Size::of(value, u64::MAX).bytes
}

/// Checks a `state` that expressions have computed, which each checkpoint writes whole. Returns its size.
pub(crate) fn check_state_size(state: &Value) -> Result<u64> {
    const MAX_STATE_BYTES: u64 = 1 << 20;

    let bytes = Size::of(state, MAX_STATE_BYTES).bytes;
    if bytes <= MAX_STATE_BYTES {
        return Ok(bytes);
    }
    let message = format!("the state exceeds {} MiB", MAX_STATE_BYTES >> 20);
    Err(Error::new(ErrorKind::Limit, "state.value", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("keep only the end of a list: `(state + [x])[-100:]`"))
}

/// The items that a node has emitted, by output.
pub(crate) struct Emitted {
    pub(super) ports: Vec<Vec<Item>>,
    zone: TimeZone,
    /// How far the stage's time is ahead of the one that people read.
    pub(super) skew: Micros,
    /// How far the times of the present key are ahead of those that its items state.
    pub(super) shift: Micros,
    /// Once the input has ended, the time that it has reached, if all keys share that.
    pub(crate) end_of_input: Option<Micros>,
    /// While all timers fire because the clock was set back, the time that it had reached.
    pub(crate) abandoned_time: Option<Micros>,
    /// Whether a person has acknowledged or shelved the alarm of the key whose timer fires.
    pub(crate) is_silenced: bool,
    /// The output for the last item, if that has come too late.
    pub(super) late_port: Option<usize>,
    /// The part of the budget that the states of the node take, from its start on.
    pub(super) memory: Option<Reservation>,
    /// The last two times with their texts. The windows of all keys have the same bounds.
    recent_times: RefCell<[(Micros, Value); 2]>,
}

impl Emitted {
    pub(super) fn new(zone: TimeZone) -> Self {
        let recent_times = RefCell::new([0; 2].map(|time| (time, time_value(time, &zone))));
        Self {
            ports: Vec::new(),
            zone,
            skew: 0,
            shift: 0,
            end_of_input: None,
            abandoned_time: None,
            is_silenced: false,
            late_port: None,
            memory: None,
            recent_times,
        }
    }

    /// Returns one without items, which formats the times of a key with `shift`.
    pub(super) fn for_times(&self, shift: Micros) -> Self {
        Self { skew: self.skew, shift, ..Self::new(self.zone.clone()) }
    }

    /// Checks that the states may take `bytes` more.
    #[inline]
    pub(crate) fn check_room(&self, bytes: u64) -> Result<()> {
        match &self.memory {
            Some(memory) => memory.check(bytes),
            None => Ok(()),
        }
    }

    /// Checks that a state may hold `new` in place of `old`.
    pub(crate) fn check_replacement(&self, old: Option<&Value>, new: &Value) -> Result<()> {
        /// A usual item always fits, so that a full budget does not keep an alarm from clearing.
        const SMALL_VALUE_BYTES: u64 = 1024;

        // The old value is measured only when it matters, which is near the limit.
        let bytes = value_bytes(new);
        if bytes <= SMALL_VALUE_BYTES || self.check_room(bytes).is_ok() {
            return Ok(());
        }
        self.check_room(bytes.saturating_sub(old.map_or(0, value_bytes)))
    }

    pub(crate) fn push(&mut self, port: usize, item: impl Into<Item>) {
        if self.ports.len() <= port {
            self.ports.resize_with(port + 1, Vec::new);
        }
        self.ports[port].push(item.into());
    }

    /// Lets the present item leave by `port`, because it has come too late. If nothing reads that output, it fails.
    pub(crate) fn mark_late(&mut self, port: usize) {
        self.late_port = Some(port);
    }

    /// Returns `time` as the text that an item gets.
    pub(crate) fn time(&self, time: Micros) -> Value {
        let time = time - self.skew - self.shift;
        let mut recent_times = self.recent_times.borrow_mut();
        if let Some((_, text)) = recent_times.iter().find(|(recent, _)| *recent == time) {
            return text.clone();
        }
        let text = time_value(time, &self.zone);
        recent_times.swap(0, 1);
        recent_times[1] = (time, text.clone());
        text
    }
}

/// Returns the start of `value` for a message. Unlike [`display_value`], it also shows lists and maps.
pub(super) fn short_text(value: &Value) -> String {
    match value {
        Value::List(_) | Value::Map(_) => display_value(&value.to_json().unwrap_or_default().into()),
        other => display_value(other),
    }
}

/// Returns the subject of a message about an item of `key`.
pub(crate) fn an_item_of(key: &Key) -> String {
    match key {
        Key::Null => "an item".to_owned(),
        key => format!("an item of the key {}", short_text(&key.to_value())),
    }
}

/// Returns `item` with `fields`, which replace those of the same name.
pub(crate) fn with_fields<'n>(item: Value, fields: impl IntoIterator<Item = (&'n str, Value)>) -> Value {
    let mut map = item.into_map().unwrap_or_else(|other| Map::from_iter([(VALUE_FIELD.into(), other)]));
    map.extend(fields.into_iter().map(|(name, value)| (name.into(), value)));
    map.into()
}
