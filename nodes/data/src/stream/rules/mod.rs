//! `Rules`: checks values against a table of limits, and reports each broken rule once.

mod index;

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use kailash_core::{
    Kind, Result, Text, Value,
    comparison::{as_number, not_a_number},
    expr::Expr,
    node::{Body, BuildContext, Context, Input, NodeType, Output, Setup, Spec, StateSetting, TextSyntax},
};
use kailash_nodes_kit::field::ITEM;
use serde::{Deserialize, Serialize};

use self::index::{Rule, RuleColumns, RuleGroup, RuleIndex};
use super::live_table::{KeyColumns, LiveTable, TableConfig, TableSource, default_refresh};
use crate::keyed::{self, Emitted, Event, Key, KeyedLogic, Micros, Seconds, keyed_config, with_fields};

const RAISED: usize = 0;
const CLEARED: usize = 1;

keyed_config! {
    /// Raises an alarm when a value has broken a rule for long enough, and clears it when the value is fine again.
    pub(super) struct Rules {
        /// The rules, one in each row: a file, a list of rows, or a node that returns them, as for `Lookup`.
        table: TableConfig,
        /// An expression for the value of an item. If omitted, each rule names its field.
        #[serde(default)]
        value: Option<String>,
        /// The column that holds the `key` of a rule, or a list of them. Defaults to the name of the item's field. A
        /// rule in which it is empty applies to every key.
        #[serde(default, rename = "match")]
        key_columns: Option<KeyColumns>,
        /// The names of the other columns, if they are not `rule`, `field`, `when`, `limit`, `for` and `clear`.
        #[serde(default)]
        columns: RuleColumns,
        /// How old the table may be when an item arrives. A file is read only if it has changed.
        #[serde(default = "default_refresh")]
        refresh: Seconds,
        #[serde(skip)]
        source: Option<TableSource>,
    }
}

impl NodeType for Rules {
    fn spec() -> Spec {
        Spec::new(
            "Rules",
            "stream",
            "Checks values against a table of limits, and reports each broken rule once.",
        )
        .inputs([Input::required("data", Kind::List, "The items.").streaming()])
        .outputs([
            Output::new(
                "raised",
                Kind::List,
                "The row of the rule, with `key`, `value` and `since` (a time).",
            )
            .streaming(),
            Output::new("cleared", Kind::List, "The same, when the value is fine again.").streaming(),
        ])
        .state(keyed::state_spec(["table", "value", "match", "columns"].map(StateSetting::Converted)))
    }

    fn syntax(parameter: &str) -> TextSyntax {
        keyed::syntax(parameter, &["value"])
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.value.as_deref().map(|value| setup.expression("value", value)).transpose()?;
        let settings = self.keyed_settings()?;
        settings.warn(setup);
        KeyColumns::resolve(self.key_columns.as_ref(), &settings.keys[0])?;
        self.source = self.table.configure(setup)?;
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut settings = self.keyed_settings()?;
        settings.keys[0].is_matched = true;
        let logic = RuleLogic {
            table: LiveTable::new(self.source.as_ref(), self.refresh, cx)?,
            value: self.value.as_deref().map(Expr::compile).transpose()?.map(Arc::new),
            key_columns: KeyColumns::resolve(self.key_columns.as_ref(), &settings.keys[0])?,
            columns: self.columns.clone(),
        };
        Ok(settings.body(logic, 2))
    }
}

#[derive(Clone)]
struct RuleLogic {
    table: LiveTable<RuleIndex>,
    value: Option<Arc<Expr>>,
    key_columns: Vec<Text>,
    columns: RuleColumns,
}

/// A rule that the last value of a key has broken.
#[derive(Serialize, Deserialize)]
struct Breach {
    value: Value,
    since: Micros,
    /// When the alarm is due, or `None` once it is raised.
    due: Option<Micros>,
}

/// The broken rules of a key, by id. One that leaves the table stays here, because a table that is being saved may
/// lack it for a moment.
type Breaches = BTreeMap<Text, Breach>;

impl Breach {
    fn report(&self, rule: &Rule, key: &Key, out: &Emitted) -> Value {
        let fields =
            [("key", key.to_value()), ("value", self.value.clone()), ("since", out.time(self.since))];
        with_fields(rule.row.clone(), fields.into_iter().skip(usize::from(*key == Key::Null)))
    }
}

impl RuleLogic {
    /// Adds each rule of `group` for which `item` has a value to `checks`, with that value.
    fn find_checks(
        &self,
        group: &RuleGroup,
        item: &Value,
        checks: &mut Vec<(usize, Value, f64)>,
    ) -> Result<()> {
        let mut add = |field: &str, value: &Value| {
            let Some(rules) = group.by_field.get(field).filter(|_| !value.is_null()) else { return Ok(()) };
            let number = value.as_bool().map(|flag| Value::Int(flag.into())).or_else(|| as_number(value));
            let float = number.as_ref().and_then(Value::as_f64).filter(|float| !float.is_nan());
            let (number, float) = number.zip(float).ok_or_else(|| not_a_number("state.value", value))?;
            checks.extend(rules.iter().map(|rule| (*rule, number.clone(), float)));
            Ok(())
        };
        if let Some(value) = &self.value {
            return add("", &value.eval_item(ITEM, item)?);
        }
        item.as_map().into_iter().flatten().try_for_each(|(field, value)| add(field, value))?;
        let mut nested = group.paths.iter().filter(|path| item.get(path.name()).is_none());
        nested.try_for_each(|path| add(path.name(), &path.get(item).unwrap_or_default()))
    }
}

#[async_trait]
impl KeyedLogic for RuleLogic {
    type State = Breaches;

    fn settings(&self) -> Value {
        "rules".into()
    }

    fn needs_time(&self) -> bool {
        self.table.index.as_ref().is_some_and(|index| index.rules.iter().any(|rule| rule.hold > 0))
    }

    async fn prepare(&mut self, cx: &Context) -> Result<()> {
        let has_value = self.value.is_some();
        self.table
            .refresh(cx, |rows| RuleIndex::new(rows, &self.columns, &self.key_columns, has_value))
            .await
            .map(drop)
    }

    fn on_item(&self, slot: &mut Option<Breaches>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let Some(index) = &self.table.index else { return Ok(()) };
        let mut checks = Vec::new();
        let keys = std::iter::once(event.key).chain((*event.key != Key::Null).then_some(&Key::Null));
        for group in keys.filter_map(|key| index.groups.get(key)) {
            self.find_checks(group, &event.item.value, &mut checks)?;
        }
        checks.sort_unstable_by_key(|(rule, ..)| *rule);
        let breaches = slot.get_or_insert_default();
        for (rule, value, float) in checks {
            let rule = &index.rules[rule];
            let is_raised = breaches.get(&rule.id).is_some_and(|breach| breach.due.is_none());
            if !rule.is_broken_by(float, is_raised) {
                if let Some(breach) = breaches.remove(&rule.id).filter(|_| is_raised) {
                    out.push(
                        CLEARED,
                        event.item.with_value(Breach { value, ..breach }.report(rule, event.key, out)),
                    );
                }
            } else if !is_raised {
                let since = breaches.get(&rule.id).map_or(event.time, |breach| breach.since);
                let breach = Breach { value, since, due: (rule.hold > 0).then_some(since + rule.hold) };
                if breach.due.is_none() {
                    out.push(RAISED, event.item.with_value(breach.report(rule, event.key, out)));
                }
                breaches.insert(rule.id.clone(), breach);
            }
        }
        slot.take_if(|breaches| breaches.is_empty());
        Ok(())
    }

    fn due(&self, breaches: &Breaches) -> Option<Micros> {
        breaches.values().filter_map(|breach| breach.due).min()
    }

    fn on_timer(&self, slot: &mut Option<Breaches>, key: &Key, _: Micros, out: &mut Emitted) {
        let (Some(breaches), Some(index)) = (slot.as_mut(), &self.table.index) else { return };
        let first = self.due(breaches);
        breaches.retain(|id, breach| {
            if breach.due.take_if(|due| Some(*due) == first).is_none() {
                return true;
            }
            index.get(id).map(|rule| out.push(RAISED, breach.report(rule, key, out))).is_some()
        });
        slot.take_if(|breaches| breaches.is_empty());
    }

    fn describe(&self, breaches: &Breaches, out: &Emitted) -> Value {
        let describe = |breach: &Breach| {
            let alarm = if breach.due.is_some() { "pending" } else { "raised" };
            kailash_core::value!({"alarm": alarm, "since": (out.time(breach.since)), "value": (breach.value.clone())})
        };
        breaches
            .iter()
            .map(|(rule, breach)| (rule.clone(), describe(breach)))
            .collect::<kailash_core::Map>()
            .into()
    }

    fn encode(&self, breaches: &Breaches) -> Result<Value> {
        keyed::encode(breaches)
    }

    fn decode(&self, stored: &Value) -> Option<Breaches> {
        keyed::decode(stored)
    }
}
