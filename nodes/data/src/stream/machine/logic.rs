//! What an item and the passing of time do to the state of one key.

use std::sync::Arc;

use kailash_core::{Error, Map, Result, Text, Value, data_warnings, expr::PartialExpr, node::Item, value};
use kailash_nodes_kit::field::Field;
use serde::{Deserialize, Serialize};

use super::{
    Out,
    table::{Transition, TransitionTable, VALUES},
};
use crate::keyed::{
    self, AddedFields, Emitted, Event, Key, KeyedLogic, Micros, OldItems, check_state_size,
    eval_unless_absent, seconds_value, with_fields,
};

/// How many states in a row a key passes whose time is long over, before it skips to the present. A circle of timed states
/// would otherwise make up for a clock that leaps by years.
const MAX_OVERDUE: u32 = 10_000;

#[derive(Clone)]
pub(super) struct MachineLogic {
    pub(super) table: Arc<TransitionTable>,
    pub(super) has_keys: bool,
    pub(super) added: AddedFields,
}

/// The machine of one key. It is stored with the name of its state, and held with the position of that.
#[derive(Serialize, Deserialize)]
pub(super) struct Machine<S = usize> {
    state: S,
    since: Micros,
    /// The time in the state up to which the rows with `after` have been tried.
    tried: Micros,
    /// The number of states in a row whose time was over when they began.
    overdue: u32,
    values: Map,
    /// The last item.
    item: Value,
}

impl<S> Machine<S> {
    fn with_state<T>(&self, state: T) -> Machine<T> {
        let Self { since, tried, overdue, .. } = *self;
        Machine { state, since, tried, overdue, values: self.values.clone(), item: self.item.clone() }
    }
}

impl MachineLogic {
    fn new_machine(&self, since: Micros) -> Machine {
        let values = self.table.initial_values.clone();
        Machine { state: 0, since, tried: 0, overdue: 0, values, item: Map::new().into() }
    }

    /// Evaluates `expression` for `item`. Returns `None` if a gap would decide it, or a field that the item lacks: the items
    /// of one machine come from many sensors.
    fn evaluate(&self, expression: &PartialExpr, item: &Value, values: &Map) -> Result<Option<Value>> {
        let mut fields =
            with_fields(item.clone(), [(VALUES, values.clone().into())]).into_map().unwrap_or_default();
        for name in &self.table.fields {
            if !fields.contains_key(name) {
                fields.insert(name.clone(), Value::Null);
            }
        }
        eval_unless_absent(expression, &fields.into())
    }

    /// Returns whether the condition of `row` holds for `item`, and then changes `values` as the row says.
    fn apply(&self, row: &Transition, item: &Value, values: &mut Map) -> Result<bool> {
        if let Some(when) = &row.when
            && !self.evaluate(when, item, values)?.is_some_and(|holds| holds.is_truthy())
        {
            return Ok(false);
        }
        if row.set.is_empty() {
            return Ok(true);
        }

        let mut changed = values.clone();
        for (name, expression) in &row.set {
            if let Some(value) = self.evaluate(expression, item, values)? {
                changed.insert(name.clone(), value);
            }
        }
        check_state_size(&changed.clone().into())?;
        *values = changed;
        Ok(true)
    }

    /// Takes the machine of `key` along `row` at `time`, and returns the item that reports it.
    fn enter(
        &self,
        machine: &mut Machine,
        row: &Transition,
        (key, time): (&Key, Micros),
        out: &Emitted,
    ) -> Value {
        let next = row.to.unwrap_or(machine.state);
        let mut fields = vec![
            ("state", self.table.states[next].clone().into()),
            ("previous", self.table.states[machine.state].clone().into()),
            ("cause", row.cause.clone().into()),
            ("since", out.time(time)),
            ("seconds", seconds_value((time - machine.since).max(0))),
        ];
        if self.has_keys {
            fields.insert(0, ("key", key.to_value()));
        }
        if !machine.values.is_empty() {
            fields.push((VALUES, machine.values.clone().into()));
        }

        machine.state = next;
        machine.since = time;
        machine.tried = 0;
        self.added.add(machine.item.clone(), fields)
    }

    /// Returns the time in its state at which the next row of `machine` is due.
    fn next_timer(&self, machine: &Machine) -> Option<Micros> {
        let timed = self.table.exits(machine.state).filter_map(|row| Some((row.after?, row.when.is_none())));
        // A row without a condition is also due if a new version of the flow has made its time shorter.
        timed
            .filter(|(after, is_certain)| *is_certain || *after > machine.tried)
            .map(|(after, _)| after)
            .min()
    }

    /// Lets a machine that is far behind `now` begin its state there.
    fn limit_catching_up(&self, machine: &mut Machine, key: &Key, now: Micros) {
        let is_overdue = self.due(machine).is_some_and(|due| due <= now);
        machine.overdue = if is_overdue { machine.overdue + 1 } else { 0 };
        if machine.overdue < MAX_OVERDUE {
            return;
        }

        let skipped = seconds_value(now - machine.since).to_json().unwrap_or_default();
        data_warnings::record("state.skipped", || {
            let key = key.to_value().to_json().unwrap_or_default();
            let message = format!(
                "the key {key} has made up for {MAX_OVERDUE} timed states, and skips the other {skipped} s"
            );
            Error::invalid("state.skipped", message).with_hint("check the clock, and the times of the items")
        });
        machine.since = now;
        machine.overdue = 0;
    }
}

impl KeyedLogic for MachineLogic {
    type State = Machine;

    // An item is an event, for which no newer one makes up.
    const OLD_ITEMS: OldItems = OldItems::TakenIfClose;
    const ORDERS_SOURCES: bool = true;

    fn settings(&self) -> Value {
        "machine".into()
    }

    fn needs_time(&self) -> bool {
        self.table.has_timers()
    }

    fn waits_for_own_key(&self) -> bool {
        true
    }

    fn fields(&self) -> Vec<Field> {
        self.table.fields.iter().map(|name| Field::new(name)).collect()
    }

    /// The only machine of a node without keys runs from the start, so its first state can end by time.
    fn initial(&self, now: Micros) -> Vec<(Key, Machine)> {
        if self.has_keys { Vec::new() } else { vec![(Key::Null, self.new_machine(now))] }
    }

    fn state_bytes(&self, machine: &Machine) -> u64 {
        keyed::value_bytes(&machine.item) + machine.values.values().map(keyed::value_bytes).sum::<u64>()
    }

    fn on_item(&self, slot: &mut Option<Machine>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = &event.item.value;
        self.added.check(item, event.key)?;
        let mut machine = match slot {
            Some(machine) => machine.with_state(machine.state),
            None => self.new_machine(event.time),
        };

        let mut taken = None;
        for row in self.table.exits(machine.state) {
            // A row with only a time is left to its timer, which waits for the items that may come before it.
            let applies =
                row.after.is_none_or(|after| row.when.is_some() && event.time - machine.since >= after);
            if applies && self.apply(row, item, &mut machine.values)? && row.to.is_some() {
                taken = Some(row);
                break;
            }
        }

        out.check_replacement(slot.as_ref().map(|machine| &machine.item), item)?;
        let old_values = slot.as_ref().map(|machine| Value::from(machine.values.clone()));
        out.check_replacement(old_values.as_ref(), &machine.values.clone().into())?;
        machine.item = item.clone();
        if let Some(row) = taken {
            let report = self.enter(&mut machine, row, (event.key, event.time), out);
            out.push(Out::TRANSITIONS, event.item.with_value(report));
        }
        *slot = Some(machine);
        Ok(())
    }

    fn due(&self, machine: &Machine) -> Option<Micros> {
        Some(machine.since + self.next_timer(machine)?)
    }

    fn on_timer(&self, slot: &mut Option<Machine>, key: &Key, now: Micros, out: &mut Emitted) {
        let Some(machine) = slot else { return };
        let Some(after) = self.next_timer(machine) else { return };
        machine.tried = machine.tried.max(after);

        for row in self.table.exits(machine.state).filter(|row| row.after == Some(after)) {
            let applies = self.apply(row, &machine.item, &mut machine.values).unwrap_or_else(|error| {
                let message = format!("the row `{}` has failed at its time: {}", row.cause, error.message());
                data_warnings::record("state.timer", || Error::invalid("state.timer", message));
                // A state must end at its time, also if its values cannot be set.
                row.when.is_none()
            });
            if applies {
                let report = self.enter(machine, row, (key, machine.since + after), out);
                out.push(Out::TRANSITIONS, Item::from(report));
                self.limit_catching_up(machine, key, now);
                return;
            }
        }
    }

    fn name_of<'s>(&'s self, machine: &'s Machine) -> Option<&'s Text> {
        self.table.states.get_index(machine.state)
    }

    fn describe(&self, machine: &Machine, out: &Emitted) -> Value {
        let described =
            value!({"state": (self.name_of(machine).cloned()), "since": (out.time(machine.since))});
        with_fields(described, (!machine.values.is_empty()).then(|| (VALUES, machine.values.clone().into())))
    }

    fn encode(&self, machine: &Machine) -> Result<Value> {
        keyed::encode(&machine.with_state(self.name_of(machine)))
    }

    /// A value that the table has gained gets its first value, and one that it has lost is dropped.
    fn decode(&self, stored: &Value) -> Option<Machine> {
        let stored: Machine<Text> = keyed::decode(stored)?;
        let mut machine = stored.with_state(self.table.stored_state(&stored.state)?);

        let kept =
            |(name, first): (&Text, &Value)| (name.clone(), stored.values.get(name).unwrap_or(first).clone());
        machine.values = self.table.initial_values.iter().map(kept).collect();
        Some(machine)
    }

    fn explain_misfit(&self, json: &str, stored: &Value) -> Option<Error> {
        let state = stored.get("state")?.as_str()?;
        let message = format!("the key {json} is in the state `{state}`, which the table no longer has");
        let hint = format!(
            "name the state in which it continues, as in `former_states: {{{state}: {}}}`",
            self.table.states[0]
        );
        Some(Error::invalid("flow.state", message).with_hint(hint))
    }
}
