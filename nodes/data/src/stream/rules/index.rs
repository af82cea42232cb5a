//! The rules of a table, indexed by key and field so that a value meets only its own.

use std::collections::HashMap;

use kailash_core::{
    Error, Map, Result, Text, Value,
    comparison::{as_number, display_value},
};
use kailash_nodes_kit::field::Field;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    keyed::{Key, Micros, Seconds},
    stream::live_table::unknown_column,
};

/// The names of a table's columns.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RuleColumns {
    /// The name of a rule, by which it keeps its state when the table changes. Optional.
    rule: Text,
    /// The field or dot path that a rule reads. Needed unless the node has `value`.
    field: Text,
    /// `above`, `below`, `>`, `>=`, `<`, `<=`, `==` or `!=`. Without this column, all rules are `above`.
    when: Text,
    /// The number to compare with.
    limit: Text,
    /// How long the rule must be broken. Optional.
    #[serde(rename = "for")]
    hold: Text,
    /// The limit that replaces `limit` while the alarm is raised, for a hysteresis. Optional.
    clear: Text,
}

impl Default for RuleColumns {
    fn default() -> Self {
        Self {
            rule: "rule".into(),
            field: "field".into(),
            when: "when".into(),
            limit: "limit".into(),
            hold: "for".into(),
            clear: "clear".into(),
        }
    }
}

/// One row of the table.
pub(super) struct Rule {
    pub(super) id: Text,
    compare: fn(&f64, &f64) -> bool,
    limit: f64,
    clear: f64,
    pub(super) hold: Micros,
    pub(super) row: Value,
}

impl Rule {
    pub(super) fn is_broken_by(&self, value: f64, is_raised: bool) -> bool {
        (self.compare)(&value, if is_raised { &self.clear } else { &self.limit })
    }
}

/// The rules of one key by the field that they read, which is empty for the node's `value`.
#[derive(Default)]
pub(super) struct RuleGroup {
    pub(super) by_field: HashMap<Text, Vec<usize>>,
    /// Those fields that are dot paths.
    pub(super) paths: Vec<Field>,
}

/// All rules. Those under the null key apply to every key.
#[derive(Default)]
pub(super) struct RuleIndex {
    pub(super) rules: Vec<Rule>,
    pub(super) groups: HashMap<Key, RuleGroup>,
    by_id: HashMap<Text, usize>,
}

fn cell<'r>(row: &'r Map, column: &str) -> Option<&'r Value> {
    row.get(column)
        .filter(|value| !value.is_null() && value.as_str().is_none_or(|text| !text.trim().is_empty()))
}

fn text_of(value: &Value) -> Text {
    value.as_str().map_or_else(|| value.to_json().unwrap_or_default().into(), |text| text.trim().into())
}

impl RuleIndex {
    /// Reads `rows`. `keys` names the columns of the key, and `has_value` tells that rules name no field.
    pub(super) fn new(rows: &[Value], columns: &RuleColumns, keys: &[Text], has_value: bool) -> Result<Self> {
        let required = [(&columns.limit, "columns.limit")]
            .into_iter()
            .chain((!has_value).then_some((&columns.field, "columns.field")));
        // Rules that read their own fields may apply to every key.
        for (column, parameter) in required.chain(keys.iter().filter(|_| has_value).map(|key| (key, "match")))
        {
            if !rows.is_empty() && rows.iter().all(|row| row.get(column).is_none()) {
                return Err(unknown_column(column, parameter, rows));
            }
        }
        let mut index = Self::default();
        for (number, row) in (1..).zip(rows) {
            let fields =
                row.as_map().filter(|fields| fields.keys().any(|column| cell(fields, column).is_some()));
            let added = fields.map_or(Ok(()), |fields| index.add(row, fields, columns, keys, has_value));
            added.map_err(|error| error.at(format!("row {number}")))?;
        }
        Ok(index)
    }

    fn add(
        &mut self,
        row: &Value,
        fields: &Map,
        columns: &RuleColumns,
        keys: &[Text],
        has_value: bool,
    ) -> Result<()> {
        let invalid = |column: &str, expected: &str| {
            let actual = cell(fields, column).map_or_else(|| "empty".to_owned(), display_value);
            Error::invalid("rules.row", format!("`{column}` is {actual}, not {expected}"))
        };
        let number = |column: &str| {
            cell(fields, column)
                .and_then(as_number)
                .and_then(|number| number.as_f64())
                .ok_or_else(|| invalid(column, "a number"))
        };
        let when = cell(fields, &columns.when).map(|when| text_of(when).to_lowercase());
        let compare: fn(&f64, &f64) -> bool = match when.as_deref() {
            None if !fields.contains_key(&columns.when) => f64::gt,
            Some("above" | "over" | ">") => f64::gt,
            Some("below" | "under" | "<") => f64::lt,
            Some(">=") => f64::ge,
            Some("<=") => f64::le,
            Some("==" | "=") => f64::eq,
            Some("!=" | "<>") => f64::ne,
            _ => return Err(invalid(&columns.when, "one of above, below, >, >=, <, <=, ==, !=")),
        };
        let limit = number(&columns.limit)?;
        let clear = cell(fields, &columns.clear).map_or(Ok(limit), |_| number(&columns.clear))?;
        let hold = cell(fields, &columns.hold)
            .map_or(Some(Seconds(0)), Seconds::parse)
            .ok_or_else(|| invalid(&columns.hold, "a duration"))?;
        let field = match cell(fields, &columns.field) {
            _ if has_value => Text::default(),
            field => field.map(text_of).ok_or_else(|| invalid(&columns.field, "the name of a field"))?,
        };
        let parts: Option<Vec<Value>> = keys.iter().map(|column| cell(fields, column).cloned()).collect();
        let key = Key::for_matching(parts.unwrap_or_default())?;
        let content = || {
            format!("{} {field} {} {limit} {}", text_of(&key.to_value()), when.unwrap_or_default(), hold.0)
                .into()
        };
        let id = cell(fields, &columns.rule).map_or_else(content, text_of);
        if self.by_id.insert(id.clone(), self.rules.len()).is_some() {
            return Err(Error::invalid("rules.row", format!("an earlier row is the same rule: `{id}`")));
        }
        let group = self.groups.entry(key).or_default();
        if field.contains(['.', '[']) && !group.by_field.contains_key(&field) {
            group.paths.push(Field::new(&field));
        }
        group.by_field.entry(field).or_default().push(self.rules.len());
        self.rules.push(Rule { id, compare, limit, clear, hold: hold.0, row: row.clone() });
        Ok(())
    }

    pub(super) fn get(&self, id: &str) -> Option<&Rule> {
        self.by_id.get(id).map(|index| &self.rules[*index])
    }
}
