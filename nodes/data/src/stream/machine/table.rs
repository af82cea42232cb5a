//! The table of a state machine: its states, and the transitions that leave each.

use std::collections::BTreeMap;

use indexmap::IndexSet;
use kailash_core::{Error, Map, Result, Text, expr::PartialExpr, nearest, node::Role, validate::Issue};
use kailash_nodes_kit::field::ITEM;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};

use super::StateMachine;
use crate::{
    keyed::{Micros, Seconds},
    table::edited::is_slip,
};

/// The name under which expressions and emitted items have the further values of a key.
pub(super) const VALUES: &str = "values";
/// What stands for all states in `from`.
const ANY_STATE: &str = "*";
const MAX_TRANSITIONS: usize = 1000;

/// A row of the table.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TransitionConfig {
    /// The state that it leaves, a list of them, or `"*"` for all states other than `to`.
    from: States,
    /// The next state. The same state starts its time again. A row without one only sets values, and the later rows apply too.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    to: Option<Text>,
    /// A condition over the item's fields and `values`. It does not hold for an item that lacks a field that decides it.
    #[serde(default, deserialize_with = "written")]
    #[schemars(with = "Option<String>", transform = Role::Expression)]
    when: Cell<String>,
    /// The time after which the state ends by itself. With `when`, the row applies from then on: to the last item at that
    /// moment, and to each later one.
    #[serde(default, deserialize_with = "written")]
    #[schemars(with = "Option<Seconds>")]
    after: Cell<Seconds>,
    /// New `values` by name, each an expression such as `values.batches + 1`.
    #[serde(default)]
    set: BTreeMap<Text, NewValue>,
    /// The `cause` in the emitted item. Defaults to the condition or the time.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    cause: Option<Text>,
}

/// A setting of a row. It is `None` if the row omits it, and `Some(None)` if the row has it without a value.
type Cell<T> = Option<Option<T>>;

fn written<'de, D: Deserializer<'de>, T: Deserialize<'de>>(cell: D) -> Result<Cell<T>, D::Error> {
    Option::deserialize(cell).map(Some)
}

impl TransitionConfig {
    fn when(&self) -> Option<&str> {
        self.when.as_ref()?.as_deref().filter(|when| !when.trim().is_empty())
    }

    fn after(&self) -> Option<Seconds> {
        self.after.flatten()
    }

    /// Refuses a row that would apply to every item only because its condition or its time was left empty.
    fn check_trigger(&self) -> Result<()> {
        if self.when().is_some() || self.after().is_some() {
            return Ok(());
        }
        for (name, is_written) in [("when", self.when.is_some()), ("after", self.after.is_some())] {
            if is_written {
                let error = invalid(format!("`{name}` is empty, so the row would apply to every item"));
                return Err(error.at(name).with_hint("fill it in, or write `when: 'true'` if that is meant"));
            }
        }
        Ok(())
    }
}

/// One state or several.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected the name of a state, or a list of names")]
#[schemars(transform = Role::Data)]
enum States {
    One(Text),
    Several(Vec<Text>),
}

/// An expression, or a constant that is no text.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected an expression, a number, true or false")]
#[schemars(transform = Role::Expression)]
enum NewValue {
    Expression(String),
    Flag(bool),
    Number(serde_json::Number),
}

impl States {
    fn names(&self) -> &[Text] {
        match self {
            Self::One(name) => std::slice::from_ref(name),
            Self::Several(names) => names,
        }
    }
}

/// A checked row.
pub(super) struct Transition {
    pub(super) to: Option<usize>,
    pub(super) when: Option<PartialExpr>,
    pub(super) after: Option<Micros>,
    pub(super) set: Vec<(Text, PartialExpr)>,
    pub(super) cause: Text,
}

pub(super) struct TransitionTable {
    /// The names of the states. Their positions stand for them, and the initial one is the first.
    pub(super) states: IndexSet<Text>,
    transitions: Vec<Transition>,
    /// For each state, the positions of the transitions that leave it.
    exits: Vec<Vec<usize>>,
    /// The states that some row names in its `from`.
    named_in_from: IndexSet<usize>,
    pub(super) initial_values: Map,
    former_states: BTreeMap<Text, Text>,
    /// The fields of items that the expressions cannot do without.
    pub(super) fields: IndexSet<Text>,
}

impl TransitionTable {
    pub(super) fn new(config: &StateMachine) -> Result<Self> {
        if !(1..=MAX_TRANSITIONS).contains(&config.transitions.len()) {
            return Err(invalid(format!("the table must have 1 to {MAX_TRANSITIONS} rows")).at("transitions"));
        }

        let states = states_of(config)?;
        let mut table = Self {
            exits: vec![Vec::new(); states.len()],
            states,
            named_in_from: IndexSet::new(),
            transitions: Vec::new(),
            initial_values: config.values.clone(),
            former_states: config.former_states.clone(),
            fields: IndexSet::new(),
        };
        for (index, row) in config.transitions.iter().enumerate() {
            table.add(row).map_err(|error| {
                let field = error.place().map(|field| format!(".{field}")).unwrap_or_default();
                error.at(format!("transitions[{index}]{field}"))
            })?;
        }

        for (former, state) in &config.former_states {
            if !table.states.contains(state) {
                return Err(unknown_state(state, &table.states).at(format!("former_states.{former}")));
            }
        }
        Ok(table)
    }

    fn add(&mut self, row: &TransitionConfig) -> Result<()> {
        if row.to.is_none() && (row.set.is_empty() || row.after().is_some()) {
            return Err(invalid("the row needs `to`".to_owned())
                .with_hint("only a row that sets values for an item has none"));
        }
        row.check_trigger()?;

        let mut set = Vec::new();
        for (name, value) in &row.set {
            let source = match value {
                NewValue::Expression(source) => source.clone(),
                NewValue::Flag(flag) => flag.to_string(),
                NewValue::Number(number) => number.to_string(),
            };
            let compiled = self.check_value(name).and_then(|()| self.compile(&source, PartialExpr::value));
            set.push((name.clone(), compiled.map_err(|error| error.at(format!("set.{name}")))?));
        }
        let when = row.when().map(|source| self.compile(source, PartialExpr::condition));
        let when = when.transpose().map_err(|error| error.at("when"))?;
        let after = row.after().map(|after| after.positive("after")).transpose()?;
        let to = row.to.as_ref().and_then(|name| self.states.get_index_of(name));

        let from = row.from.names();
        self.named_in_from.extend(from.iter().filter_map(|name| self.states.get_index_of(name)));
        let is_from_all = from.iter().any(|name| name == ANY_STATE);
        for (state, name) in self.states.iter().enumerate() {
            if from.contains(name) || is_from_all && to != Some(state) {
                self.exits[state].push(self.transitions.len());
            }
        }
        self.transitions.push(Transition { to, when, after, set, cause: cause_of(row) });
        Ok(())
    }

    /// Compiles an expression, and notes the fields of items that it needs.
    fn compile(&mut self, source: &str, compile: fn(&str) -> Result<PartialExpr>) -> Result<PartialExpr> {
        let expression = compile(source)?;
        for lookup in expression.needs() {
            match lookup {
                [first, name, ..] if first == VALUES => self.check_value(name)?,
                [first, ..] if first == VALUES => {}
                [first, name, ..] if first == ITEM => drop(self.fields.insert(name.clone())),
                [first, ..] if first != ITEM => drop(self.fields.insert(first.clone())),
                _ => {}
            }
        }
        Ok(expression)
    }

    fn check_value(&self, name: &str) -> Result<()> {
        if self.initial_values.contains_key(name) {
            return Ok(());
        }
        let hint = match nearest(name, self.initial_values.keys().map(Text::as_str)) {
            Some(suggestion) => format!("did you mean `{suggestion}`?"),
            None => format!("declare it with its first value, as in `values: {{{name}: 0}}`"),
        };
        Err(invalid(format!("the machine has no value `{name}`")).with_hint(hint))
    }

    /// Returns the transitions that leave `state`, in the order of the table.
    pub(super) fn exits(&self, state: usize) -> impl Iterator<Item = &Transition> {
        self.exits[state].iter().map(|position| &self.transitions[*position])
    }

    pub(super) fn has_timers(&self) -> bool {
        self.transitions.iter().any(|transition| transition.after.is_some())
    }

    /// Returns the state in which a key continues that was stored in the state `name`.
    pub(super) fn stored_state(&self, name: &str) -> Option<usize> {
        self.states.get_index_of(name).or_else(|| self.states.get_index_of(self.former_states.get(name)?))
    }

    /// Returns the warnings of the expressions, and one for each state that no key can reach.
    pub(super) fn warnings(&self) -> Vec<Issue> {
        let mut issues = Vec::new();
        for (index, transition) in self.transitions.iter().enumerate() {
            for expression in transition.when.iter().chain(transition.set.iter().map(|(_, value)| value)) {
                issues.extend(expression.expression().warnings(&format!("transitions[{index}]")));
            }
        }

        let known = issues.len();
        let mut reached = IndexSet::from([0]);
        let mut next = 0;
        while let Some(state) = reached.get_index(next).copied() {
            reached.extend(self.exits(state).filter_map(|transition| transition.to));
            next += 1;
        }

        for (state, name) in self.states.iter().enumerate().filter(|(state, _)| !reached.contains(state)) {
            let message = format!("the state `{name}` cannot be reached from `{}`", self.states[0]);
            let hint = match nearest(name, reached.iter().map(|state| self.states[*state].as_str())) {
                Some(similar) => format!("is it the same as `{similar}`?"),
                None => format!("add a row with `to: {name}`, or remove its rows"),
            };
            let row = self.exits[state].first().copied().unwrap_or(0);
            issues.push(
                Issue::warning("state.unreachable", message).hint(hint).at(format!("transitions[{row}]")),
            );
        }
        // One misspelling often gives both warnings.
        if issues.len() == known {
            issues.extend(self.misspelt_targets());
        }
        issues.into_iter().map(Issue::in_config).collect()
    }

    /// Returns a warning for each state that no row of its own leaves, and whose name is nearly that of another.
    fn misspelt_targets(&self) -> Vec<Issue> {
        let mut issues = Vec::new();
        for (row, transition) in self.transitions.iter().enumerate() {
            let Some(target) = transition.to.filter(|target| !self.named_in_from.contains(target)) else {
                continue;
            };

            let name = &self.states[target];
            let mut others = self.named_in_from.iter().map(|state| &self.states[*state]);
            if let Some(meant) = others.find(|other| is_slip(other, name)) {
                let issue =
                    Issue::warning("state.dead_end", format!("the state `{name}` has no row of its own"));
                issues.push(
                    issue.hint(format!("did you mean `{meant}`?")).at(format!("transitions[{row}].to")),
                );
            }
        }
        issues
    }
}

/// Returns the states that the table names, with the initial one first.
fn states_of(config: &StateMachine) -> Result<IndexSet<Text>> {
    let mut states = IndexSet::new();
    for (index, row) in config.transitions.iter().enumerate() {
        let has_blank = row.from.names().iter().chain(&row.to).any(|name| name.trim().is_empty());
        if has_blank || row.from.names().is_empty() || row.to.as_deref() == Some(ANY_STATE) {
            return Err(
                invalid("`from` and `to` must name states".to_owned()).at(format!("transitions[{index}]"))
            );
        }
        states.extend(row.from.names().iter().chain(&row.to).filter(|name| *name != ANY_STATE).cloned());
    }

    match &config.initial {
        // Rows from `*` leave the initial state without naming it.
        Some(initial) if states.contains(initial) || has_row_from_all(config) => {
            states.shift_insert(0, initial.clone());
        }
        Some(initial) => return Err(unknown_state(initial, &states).at("initial")),
        None if config.transitions[0].from.names()[0] == ANY_STATE => {
            let error = invalid("the first row does not name the state in which a key starts".to_owned());
            return Err(error.at("transitions[0]").with_hint("set `initial`"));
        }
        None => {}
    }
    Ok(states)
}

fn has_row_from_all(config: &StateMachine) -> bool {
    config
        .transitions
        .iter()
        .any(|row| row.to.is_some() && row.from.names().iter().any(|name| name == ANY_STATE))
}

fn cause_of(row: &TransitionConfig) -> Text {
    let after = row.after().map(|after| format!("after {:#}", jiff::SignedDuration::from_micros(after.0)));
    match (row.cause.as_ref().filter(|cause| !cause.trim().is_empty()), after, row.when()) {
        (Some(cause), ..) => cause.clone(),
        (None, Some(after), Some(when)) => format!("{after}, {when}").into(),
        (None, Some(after), None) => after.into(),
        (None, None, Some(when)) => when.into(),
        (None, None, None) => "an item".into(),
    }
}

fn invalid(message: String) -> Error {
    Error::invalid("state.table", message)
}

fn unknown_state(name: &str, states: &IndexSet<Text>) -> Error {
    let names: Vec<&str> = states.iter().map(Text::as_str).collect();
    invalid(format!("the table has no state `{name}`"))
        .with_hint(format!("its states are: {}", names.join(", ")))
}
