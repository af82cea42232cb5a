//! `Rules`: checks values against a table of limits, and reports each broken rule once.

mod breaches;
mod columns;
mod index;
#[cfg(test)]
mod tests;
mod usage;
mod values;

use std::sync::Arc;

use async_trait::async_trait;
use kailash_core::{
    Kind, Map, Result, Text, Value,
    expr::PartialExpr,
    node::{Body, BuildContext, Context, Inputs, NodeType, Role, Setup, Spec, StateSetting},
    ports,
};

use self::{
    breaches::{Breach, Breaches, follow_table},
    columns::{RuleColumns, RuleLayout},
    index::RuleIndex,
};
use super::live_table::{KeyColumns, LiveTable, TableConfig, TableSource, default_refresh, default_settle};
use crate::keyed::{
    self, AddedFields, Emitted, Event, Key, KeyedLogic, Listing, Micros, OldItems, Seconds, Wording,
    keyed_config,
};

/// How often the raised alarms of a key that sends nothing are compared with the table: each minute.
const REVIEW_INTERVAL: Micros = 60_000_000;

keyed_config! {
    /// Raises an alarm when a value has broken a rule for long enough, and clears it when the value is fine again.
    pub(super) struct Rules {
        /// The rules, one in each row: a file, a list of rows, or a node that returns them, as for `Lookup`.
        table: TableConfig,
        /// An expression for the value of an item. If omitted, each rule names its field.
        #[serde(default)]
        #[schemars(transform = Role::Expression)]
        value: Option<String>,
        /// The column that holds the `key` of a rule, or a list of them. Defaults to the name of the item's field. A
        /// rule in which it is empty applies to every key.
        #[serde(default, rename = "match")]
        key_columns: Option<KeyColumns>,
        /// The names of the other columns, if they are not `rule`, `field`, `when`, `limit`, `for` and `clear`. The
        /// letter case of a header does not matter.
        #[serde(default)]
        columns: RuleColumns,
        /// How old the table may be when an item arrives. A file is read only if it has changed.
        #[serde(default = "default_refresh")]
        refresh: Seconds,
        /// How long a file must stay unchanged before it is read, so that one which is being saved does not count. With 0,
        /// it is read at once, even if it is empty.
        #[serde(default = "default_settle")]
        settle: Seconds,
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
        #[serde(skip)]
        source: Option<TableSource>,
    }
}

/// The memory of one rule that a key breaks, with its share of the map.
const BREACH_BYTES: u64 = 160;

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        RAISED: new(Kind::List, "The row of the rule, with `key`, `value` and `since` (a time).").streaming(),
        CLEARED: new(
            Kind::List,
            "The same, when the value is fine again, or with `removed: true` when the rule has left the table.",
        ).streaming(),
    }
}

impl NodeType for Rules {
    fn spec() -> Spec {
        Spec::new(
            "Rules",
            "stream",
            "Checks values against a table of limits, and reports each broken rule once.",
        )
        .ports(In)
        .ports(Out)
        .host_local()
        .state(keyed::state_spec(["table", "value", "match", "columns"].map(StateSetting::Converted)))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.value.as_deref().map(|value| setup.expression("value", value)).transpose()?;
        let settings = self.keyed_settings()?.with_idle(self.idle)?;
        settings.warn(setup);
        KeyColumns::resolve(self.key_columns.as_ref(), &settings.keys[0])?;
        if let Some(wording) = self.wording()? {
            wording.warn(setup);
        }
        self.source = self.table.configure(setup)?;
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        self.source.as_ref().is_some_and(TableSource::only_reads)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let mut settings = self.keyed_settings()?.with_idle(self.idle)?;
        settings.keys[0].is_matched = true;
        let keys = KeyColumns::resolve(self.key_columns.as_ref(), &settings.keys[0])?;
        let layout = RuleLayout {
            added: self.added_fields(&keys),
            columns: self.columns.clone(),
            keys,
            has_match: self.key_columns.is_some(),
            has_value: self.value.is_some(),
        };
        let logic = RuleLogic {
            table: LiveTable::new(self.source.as_ref(), self.refresh, self.settle, cx)?,
            value: self.value.as_deref().map(PartialExpr::value).transpose()?.map(Arc::new),
            layout,
            listing: self
                .wording()?
                .map(|wording| Listing::new(wording, AddedFields::new(None, &[]), &settings, cx)),
        };
        Ok(settings.body(logic, Out::LEN))
    }
}

impl Rules {
    fn wording(&self) -> Result<Option<Wording>> {
        Wording::new(self.text.as_deref(), self.severity.as_deref())
    }

    /// Returns the fields that an alarm has beside the columns of its row. `keys` are the columns with the key.
    fn added_fields(&self, keys: &[Text]) -> Vec<&'static str> {
        let mut names = vec!["value", "since", "removed"];
        if !keys.is_empty() && keys != ["key"] {
            names.push("key");
        }
        // The user has named `text`, and `severity` if that is set.
        if self.text.is_some() && self.severity.is_none() {
            names.push("severity");
        }
        names
    }
}

#[derive(Clone)]
struct RuleLogic {
    table: LiveTable<RuleIndex>,
    value: Option<Arc<PartialExpr>>,
    layout: RuleLayout,
    listing: Option<Listing>,
}

#[async_trait]
impl KeyedLogic for RuleLogic {
    type State = Breaches;

    const OLD_ITEMS: OldItems = OldItems::Ignored;

    fn settings(&self) -> Value {
        "rules".into()
    }

    fn needs_time(&self) -> bool {
        self.table.index.as_ref().is_some_and(|index| index.rules.iter().any(|rule| rule.hold > 0))
    }

    fn waits_for_own_key(&self) -> bool {
        true
    }

    async fn prepare(&mut self, cx: &Context) -> Result<()> {
        let version = self.table.index.as_ref().map_or(0, |index| index.version) + 1;
        let index = self.table.refresh(cx, |rows| RuleIndex::new(rows, &self.layout, version, cx)).await?;
        index.usage.report_when_due(&index, cx);
        Ok(())
    }

    fn on_input_end(&self, cx: &Context) {
        if let Some(index) = &self.table.index {
            index.usage.report(index, cx);
        }
    }

    fn state_bytes(&self, breaches: &Breaches) -> u64 {
        breaches.len() as u64 * BREACH_BYTES
    }

    fn on_item(&self, slot: &mut Option<Breaches>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let Some(index) = &self.table.index else { return Ok(()) };
        let groups = index.groups_of(event.key);
        index.usage.observe(index, &groups, event);
        let checks = values::find_checks(&groups, self.value.as_deref(), &event.item.value)?;

        let breaches = slot.get_or_insert_default();
        for removed in follow_table(breaches, index, event.key, event.time, out) {
            out.push(Out::CLEARED, event.item.with_value(removed));
        }

        for check in checks {
            let rule = &index.rules[check.rule];
            let is_raised = breaches.get(&rule.id).is_some_and(Breach::is_raised);
            if !rule.is_broken_by(check.float, is_raised) {
                if let Some(mut breach) = breaches.remove(&rule.id).filter(|_| is_raised) {
                    breach.value = check.value;
                    out.push(Out::CLEARED, event.item.with_value(breach.report(&rule.row, event.key, out)));
                }
            } else if !is_raised {
                let breach = breaches
                    .entry(rule.id.clone())
                    .or_insert_with(|| Breach::new(rule, index, event.key, event.time));
                breach.value = check.value;
                if rule.hold == 0 {
                    out.push(Out::RAISED, event.item.with_value(breach.raise(rule, event.key, out)));
                }
            }
        }

        slot.take_if(|breaches| breaches.is_empty());
        Ok(())
    }

    fn due(&self, breaches: &Breaches) -> Option<Micros> {
        let review_interval = self.table.can_change().then_some(REVIEW_INTERVAL);
        breaches.values().filter_map(|breach| breach.next_timer(review_interval)).min()
    }

    fn on_timer(&self, slot: &mut Option<Breaches>, key: &Key, now: Micros, out: &mut Emitted) {
        let (Some(breaches), Some(index)) = (slot.as_mut(), &self.table.index) else { return };
        let Some(first) = self.due(breaches) else { return };

        for removed in follow_table(breaches, index, key, now.max(first), out) {
            out.push(Out::CLEARED, removed);
        }
        for (id, breach) in breaches.iter_mut().filter(|(_, breach)| breach.is_due_by(first)) {
            if let Some(rule) = index.get(id) {
                out.push(Out::RAISED, breach.raise(rule, key, out));
            }
        }

        slot.take_if(|breaches| breaches.is_empty());
    }

    fn listing(&self) -> Option<Listing> {
        self.listing.clone()
    }

    fn raised_rules(&self, breaches: &Breaches) -> Vec<Option<Text>> {
        breaches.iter().filter(|(_, breach)| breach.is_raised()).map(|(id, _)| Some(id.clone())).collect()
    }

    fn raised_item(&self, breaches: &Breaches, key: &Key, rule: Option<&Text>, out: &Emitted) -> Value {
        match rule.and_then(|id| breaches.get_key_value(id)) {
            Some((id, breach)) => breach.report(&breach.stored_row(id), key, out),
            None => Value::Null,
        }
    }

    fn describe(&self, breaches: &Breaches, out: &Emitted) -> Value {
        let mut described = Map::new();
        for (id, breach) in breaches {
            let free_name: Option<&Text> = breach.name.as_ref().filter(|name| !described.contains_key(name));
            described.insert(free_name.unwrap_or(id), breach.describe(out));
        }
        described.into()
    }

    fn encode(&self, breaches: &Breaches) -> Result<Value> {
        keyed::encode(breaches)
    }

    fn decode(&self, stored: &Value) -> Option<Breaches> {
        keyed::decode(stored)
    }
}
