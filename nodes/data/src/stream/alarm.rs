//! `Alarm`: reports once when a condition has held for some time, or when a key has fallen silent.
//!
//! ```text
//!          when                for
//! clear ──────────> pending ──────────> raised ──until, clear_after──> clear
//!   ^──── not when ────┘
//! ```

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    expr::PartialExpr,
    node::{Body, BuildContext, Item, NodeType, Role, Setup, Spec, StateSetting},
    ports,
    reading::Quality,
    value,
};
use serde::{Deserialize, Serialize};

use crate::keyed::{
    self, AddedFields, Emitted, Event, Key, KeyedLogic, Listing, Micros, OldItems, Seconds, Wording,
    count_gap, eval_unless_gap, keyed_config, seconds_value,
};

/// How many reminders a leap of the event time may make up for.
const MAX_MISSED_REMINDERS: i64 = 1000;

keyed_config! {
    /// Raises one alarm for each key whose condition holds, or which is silent, and clears it when that is over.
    pub(super) struct Alarm {
        /// An expression that is true while something is wrong, such as `celsius > 80`.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        when: Option<String>,
        /// How long `when` must hold. The alarm is raised then, also if no further item comes.
        #[serde(default, rename = "for")]
        hold: Seconds,
        /// An expression that clears the alarm, such as `celsius < 75`. By default, `when` being false does.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        until: Option<String>,
        /// How long the reason to clear the alarm must hold.
        #[serde(default)]
        clear_after: Seconds,
        /// Instead of `when`: the time without an item that raises the alarm. The next item clears it.
        #[serde(default)]
        silent: Option<Seconds>,
        /// With `silent`, the keys that count as silent even if they never had an item.
        #[serde(default)]
        #[schemars(with = "Vec<serde_json::Value>")]
        #[schemars(transform = Role::Data)]
        expect: Vec<Value>,
        /// The interval at which an alarm that lasts is raised again. By default it is raised once. With `text`, the
        /// reminders end when a person acknowledges or shelves it.
        #[serde(default)]
        repeat: Option<Seconds>,
        /// With `time`, how long a sensor may hold its items back, as while it is offline. Until a key has sent nothing for
        /// this long, only its own items raise and clear its alarms.
        #[serde(default)]
        idle: Option<Seconds>,
        /// What is wrong, as a template over the raised item, such as `{{ key }} is too hot`. With it, the alarms of a flow
        /// appear in the list of its host.
        #[serde(default)]
        #[schemars(transform = Role::Template)]
        text: Option<String>,
        /// With `text`: `warning` (the default), `error` or `critical`, or a template that gives one of them.
        #[serde(default)]
        #[schemars(transform = Role::Template)]
        severity: Option<String>,
        /// A text before the name of each field that the node adds, such as `alarm_`. Without it, an item fails if it has a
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
        RAISED: new(
            Kind::List,
            "The last item of the key, with `key`, `since` (a time) and `seconds`.",
        ).streaming(),
        CLEARED: new(Kind::List, "The same, when the alarm ends.").streaming(),
    }
}

impl NodeType for Alarm {
    fn spec() -> Spec {
        Spec::new(
            "Alarm",
            "stream",
            "Reports once when a condition has held for some time, or when a key is silent.",
        )
        .ports(In)
        .ports(Out)
        .host_local()
        .state(keyed::state_spec([StateSetting::Mode("silent")]).shaped_by(
            ["when", "for", "until", "clear_after", "expect", "repeat"].map(StateSetting::Converted),
        ))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        for (name, source) in [("when", &self.when), ("until", &self.until)] {
            source.as_deref().map(|source| setup.expression(name, source)).transpose()?;
        }
        self.keyed_settings()?.with_idle(self.idle)?.warn(setup);
        if let Some(wording) = self.wording()? {
            wording.warn(setup);
        }
        self.logic().map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let settings = self.keyed_settings()?.with_idle(self.idle)?;
        let listing =
            self.wording()?.map(|wording| Listing::new(wording, self.added_fields(), &settings, cx));
        Ok(settings.body(AlarmLogic { listing, ..self.logic()? }, Out::LEN))
    }
}

impl Alarm {
    fn wording(&self) -> Result<Option<Wording>> {
        Wording::new(self.text.as_deref(), self.severity.as_deref())
    }

    fn added_fields(&self) -> AddedFields {
        let mut names = vec!["since", "seconds"];
        if self.key.is_some() {
            names.push("key");
        }
        // The user has named `text`, and `severity` if that is set.
        if self.text.is_some() && self.severity.is_none() {
            names.push("severity");
        }
        AddedFields::new(self.prefix.as_ref(), &names)
    }

    fn logic(&self) -> Result<AlarmLogic> {
        let compile = |source: &String| PartialExpr::condition(source).map(Arc::new);
        let is_plain = self.hold.0 == 0 && self.clear_after.0 == 0 && self.until.is_none();
        let (when, hold) = match (&self.when, self.silent) {
            (Some(when), None) if self.expect.is_empty() => (Some(compile(when)?), self.hold.0),
            (None, Some(silent)) if is_plain => (None, silent.positive("silent")?),
            _ => {
                let error = Error::invalid("alarm.condition", "an alarm has either `when` or `silent`");
                return Err(error.with_hint(
                    "`for`, `until` and `clear_after` go with `when`, and `expect` with `silent`",
                ));
            }
        };
        let only_key = (when.is_none() && self.key.is_none()).then_some(Value::Null);
        Ok(AlarmLogic {
            when,
            hold,
            until: self.until.as_ref().map(compile).transpose()?,
            clear_after: self.clear_after.0,
            repeat: self.repeat.map(|repeat| repeat.positive("repeat")).transpose()?,
            has_event_time: self.time.is_some(),
            expected: self.expect.iter().cloned().chain(only_key).map(Key::new).collect::<Result<_>>()?,
            listing: None,
            added: self.added_fields(),
        })
    }
}

#[derive(Clone)]
struct AlarmLogic {
    /// `None` for an alarm on silence.
    when: Option<Arc<PartialExpr>>,
    hold: Micros,
    until: Option<Arc<PartialExpr>>,
    clear_after: Micros,
    repeat: Option<Micros>,
    has_event_time: bool,
    expected: Vec<Key>,
    listing: Option<Listing>,
    added: AddedFields,
}

/// A key whose alarm is pending or raised.
#[derive(Serialize, Deserialize)]
struct AlarmState {
    item: Value,
    /// When the condition became true, or the last item came.
    since: Micros,
    raised_at: Option<Micros>,
    clearing_since: Option<Micros>,
}

impl AlarmState {
    fn pending(item: Value, since: Micros) -> Self {
        Self { item, since, raised_at: None, clearing_since: None }
    }
}

impl AlarmLogic {
    fn report(&self, state: &AlarmState, key: &Key, now: Micros, out: &Emitted) -> Value {
        let fields = [
            ("key", key.to_value()),
            ("since", out.time(state.since)),
            ("seconds", seconds_value((now - state.since).max(0))),
        ];
        self.added.add(state.item.clone(), fields.into_iter().skip(usize::from(*key == Key::Null)))
    }

    fn clears_at(&self, state: &AlarmState) -> Option<Micros> {
        state.clearing_since.map(|since| since + self.clear_after)
    }

    fn raises_at(&self, state: &AlarmState) -> Option<Micros> {
        state
            .raised_at
            .map_or(Some(state.since + self.hold), |raised_at| self.repeat.map(|repeat| raised_at + repeat))
    }

    /// Raises or clears the alarm if that is due at `now`. The report has the origin of `cause`.
    fn settle(&self, slot: &mut Option<AlarmState>, key: &Key, now: Micros, out: &mut Emitted, cause: &Item) {
        let Some(state) = slot else { return };
        let clears_at = self.clears_at(state).filter(|due| *due <= now);
        let raises_at = self.raises_at(state).filter(|due| *due <= now);

        // With event time, an input that has waited gives the same reminders as one that has not.
        let is_reminder_first = self.has_event_time && raises_at.is_some() && raises_at < clears_at;
        if let (Some(since), Some(_), false) = (state.clearing_since, clears_at, is_reminder_first) {
            out.push(Out::CLEARED, cause.with_value(self.report(state, key, since, out)));
            *slot = None;
        } else if let Some(due) = raises_at {
            if !out.is_silenced {
                out.push(Out::RAISED, cause.with_value(self.report(state, key, due, out)));
            }
            state.raised_at = Some(self.last_reminder(due, now));
        }
    }

    /// Returns the time from which the next reminder counts. After downtime, one stands for all that were missed.
    fn last_reminder(&self, due: Micros, now: Micros) -> Micros {
        let Some(repeat) = self.repeat else { return due };
        if self.has_event_time && (now - due) / repeat <= MAX_MISSED_REMINDERS {
            return due;
        }
        now - (now - due) % repeat
    }

    /// Takes an item that is a sign of life.
    fn end_silence(&self, slot: &mut Option<AlarmState>, event: Event<'_>, out: &mut Emitted) {
        let item = &event.item.value;
        if Quality::of(item) == Quality::Bad {
            count_gap("silent", event.key);
            return;
        }

        if let Some(state) = slot.as_mut().filter(|state| state.raised_at.is_some()) {
            state.item = item.clone();
            out.push(Out::CLEARED, event.item.with_value(self.report(state, event.key, event.time, out)));
        }
        *slot = Some(AlarmState::pending(item.clone(), event.time));
    }
}

impl KeyedLogic for AlarmLogic {
    type State = AlarmState;

    const OLD_ITEMS: OldItems = OldItems::Ignored;

    fn settings(&self) -> Value {
        if self.when.is_some() { "alarm" } else { "silence" }.into()
    }

    fn needs_time(&self) -> bool {
        self.hold > 0 || self.clear_after > 0 || self.repeat.is_some()
    }

    fn waits_for_own_key(&self) -> bool {
        self.when.is_some()
    }

    fn initial(&self, now: Micros) -> Vec<(Key, AlarmState)> {
        self.expected.iter().map(|key| (key.clone(), AlarmState::pending(Map::new().into(), now))).collect()
    }

    fn state_bytes(&self, state: &AlarmState) -> u64 {
        keyed::value_bytes(&state.item)
    }

    fn on_item(&self, slot: &mut Option<AlarmState>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = &event.item.value;
        self.added.check(item, event.key)?;
        let Some(when) = &self.when else {
            out.check_replacement(slot.as_ref().map(|state| &state.item), item)?;
            self.end_silence(slot, event, out);
            return Ok(());
        };

        let is_raised = slot.as_ref().is_some_and(|state| state.raised_at.is_some());
        let until = self.until.as_ref().filter(|_| is_raised);
        let Some(holds) = eval_unless_gap(until.unwrap_or(when), item)?.map(|value| value.is_truthy()) else {
            count_gap(if until.is_some() { "until" } else { "when" }, event.key);
            return Ok(());
        };

        // An item that clears an alarm at once frees its memory.
        let is_over = is_raised && if until.is_some() { holds } else { !holds };
        let is_kept = if is_over { self.clear_after > 0 } else { is_raised || holds };
        if is_kept {
            out.check_replacement(slot.as_ref().map(|state| &state.item), item)?;
        }
        match slot {
            Some(state) if is_raised => {
                state.clearing_since = is_over.then(|| state.clearing_since.unwrap_or(event.time));
                state.item = item.clone();
            }
            Some(state) if holds => state.item = item.clone(),
            _ => *slot = holds.then(|| AlarmState::pending(item.clone(), event.time)),
        }

        // An alarm that waits is raised by its timer, which a restart may postpone.
        if slot.as_ref().is_some_and(|state| state.clearing_since.is_some() || self.hold == 0) {
            self.settle(slot, event.key, event.time, out, event.item);
        }
        Ok(())
    }

    fn due(&self, state: &AlarmState) -> Option<Micros> {
        self.clears_at(state).into_iter().chain(self.raises_at(state)).min()
    }

    fn on_timer(&self, slot: &mut Option<AlarmState>, key: &Key, now: Micros, out: &mut Emitted) {
        self.settle(slot, key, now, out, &Item::default());
    }

    /// An alarm that was raised stays so, because only then does the next good item clear it.
    fn merge(&self, newer: &mut AlarmState, older: AlarmState) -> bool {
        if newer.raised_at.is_none() && older.raised_at.is_some() {
            *newer = older;
        }
        true
    }

    fn listing(&self) -> Option<Listing> {
        self.listing.clone()
    }

    fn raised_rules(&self, state: &AlarmState) -> Vec<Option<Text>> {
        if state.raised_at.is_some() { vec![None] } else { Vec::new() }
    }

    fn raised_item(&self, state: &AlarmState, key: &Key, _: Option<&Text>, out: &Emitted) -> Value {
        self.report(state, key, state.raised_at.unwrap_or(state.since), out)
    }

    fn describe(&self, state: &AlarmState, out: &Emitted) -> Value {
        let alarm = match (state.raised_at, state.clearing_since) {
            (Some(_), Some(_)) => "clearing",
            (Some(_), None) => "raised",
            (None, _) if self.when.is_some() => "pending",
            (None, _) => "watching",
        };
        value!({"alarm": alarm, "since": (out.time(state.since)), "item": (state.item.clone())})
    }

    fn encode(&self, state: &AlarmState) -> Result<Value> {
        keyed::encode(state)
    }

    fn decode(&self, stored: &Value) -> Option<AlarmState> {
        keyed::decode(stored)
    }
}
