//! The rules of a table, indexed by key and field so that a value meets only its own.

use std::collections::HashMap;

use kailash_core::{
    Error, Result, Text, Value,
    comparison::display_value,
    node::Context,
    reading::{as_number, is_gap},
};
use kailash_nodes_kit::field::Field;
use smallvec::SmallVec;

use super::{
    columns::{Comparison, RuleLayout, cell},
    usage::RuleUsage,
};
use crate::{
    keyed::{Key, Micros, Seconds},
    stream::live_table::{Trimming, find_by_key, tidy_rows},
};

/// One row of the table.
pub(super) struct Rule {
    /// The name of its state: its name and key, or else its content. Stored states depend on this form.
    pub(super) id: Text,
    pub(super) name: Option<Text>,
    /// The number of its row, from 1.
    pub(super) number: usize,
    key: Key,
    /// The field that it reads, which is empty for the node's `value`.
    field: Text,
    comparison: Comparison,
    limit: f64,
    clear: f64,
    pub(super) hold: Micros,
    pub(super) row: Value,
}

pub(super) fn text_of(value: &Value) -> Text {
    match value.as_str() {
        Some(text) => text.into(),
        None => value.to_json().unwrap_or_default().into(),
    }
}

/// Returns what an edit of a rule leaves as it is: its `name`, or else its `id` without the limit and the duration.
pub(super) fn family_of<'r>(id: &'r str, name: Option<&'r Text>) -> &'r str {
    if let Some(name) = name {
        return name;
    }

    let is_number = |word: &str| word.parse::<f64>().is_ok();
    match id.rsplitn(3, ' ').collect::<Vec<_>>()[..] {
        [hold, limit, family] if is_number(hold) && is_number(limit) => family,
        // A stored state may have the name of its rule only as its id.
        _ => id,
    }
}

impl Rule {
    fn read(row: &Value, number: usize, layout: &RuleLayout) -> Result<Self> {
        let columns = &layout.columns;
        let invalid = |column: &str, expected: &str| {
            let actual = cell(row, column).map_or_else(|| "empty".to_owned(), display_value);
            Error::invalid("rules.row", format!("`{column}` is {actual}, not {expected}"))
        };
        let read_number = |column: &str| {
            let number = cell(row, column).and_then(as_number).and_then(|number| number.as_f64());
            number.ok_or_else(|| invalid(column, "a number"))
        };

        let comparison = match row.get(&columns.when) {
            Some(when) => Comparison::parse(when)
                .ok_or_else(|| invalid(&columns.when, "one of above, below, >, >=, <, <=, ==, !="))?,
            None => Comparison::Above,
        };
        let limit = read_number(&columns.limit)?;
        let clear = if cell(row, &columns.clear).is_some() { read_number(&columns.clear)? } else { limit };
        let hold = match cell(row, &columns.hold) {
            Some(hold) => Seconds::parse(hold).ok_or_else(|| invalid(&columns.hold, "a duration"))?.0,
            None => 0,
        };
        let field = match cell(row, &columns.field) {
            _ if layout.has_value => Text::default(),
            Some(field) => text_of(field),
            None => return Err(invalid(&columns.field, "the name of a field")),
        };

        let parts: Vec<Value> =
            layout.keys.iter().map(|key| cell(row, key).cloned().unwrap_or_default()).collect();
        let key = if parts.iter().all(Value::is_null) { Key::Null } else { Key::for_matching(parts)? };
        let key_text = text_of(&key.to_value());
        let name = cell(row, &columns.rule).map(text_of);
        let id = match &name {
            Some(name) if key == Key::Null => name.clone(),
            Some(name) => format!("{name} ({key_text})").into(),
            None => {
                let when = cell(row, &columns.when).map(text_of).unwrap_or_default().to_lowercase();
                format!("{key_text} {field} {when} {limit} {hold}").into()
            }
        };
        Ok(Self { id, name, number, key, field, comparison, limit, clear, hold, row: row.clone() })
    }

    pub(super) fn family(&self) -> &str {
        family_of(&self.id, self.name.as_ref())
    }

    pub(super) fn is_broken_by(&self, value: f64, is_raised: bool) -> bool {
        self.comparison.holds(value, if is_raised { self.clear } else { self.limit })
    }

    /// Returns whether a value can both raise and clear the alarm, which then flaps.
    fn clears_beyond_limit(&self) -> bool {
        self.clear != self.limit && self.comparison.holds(self.clear, self.limit)
    }
}

/// The rules of one key.
pub(super) struct RuleGroup {
    /// Its position in [`RuleIndex::groups`].
    pub(super) position: usize,
    /// The key, in which an empty part is null and stands for any value.
    pub(super) key: Key,
    pub(super) rules: Vec<usize>,
    pub(super) by_field: HashMap<Text, Vec<usize>>,
    /// Those fields that are dot paths.
    pub(super) paths: Vec<Field>,
}

/// The groups that apply to one key.
pub(super) type Groups<'i> = SmallVec<[&'i RuleGroup; 2]>;

/// All rules of one version of the table.
pub(super) struct RuleIndex {
    /// Counts the tables of a node, from 1.
    pub(super) version: u64,
    pub(super) rules: Vec<Rule>,
    pub(super) groups: Vec<RuleGroup>,
    pub(super) usage: RuleUsage,
    by_key: HashMap<Key, usize>,
    by_id: HashMap<Text, usize>,
    /// Which parts are filled in, for each kind of key that has empty parts.
    partial_keys: Vec<Vec<bool>>,
}

impl RuleIndex {
    pub(super) fn new(rows: &[Value], layout: &RuleLayout, version: u64, cx: &Context) -> Result<Self> {
        let rows = tidy_rows(rows, &layout.names(), Trimming::AllColumns, cx);
        layout.check(&rows, cx)?;

        let mut index = Self {
            version,
            rules: Vec::new(),
            groups: Vec::new(),
            usage: RuleUsage::default(),
            by_key: HashMap::new(),
            by_id: HashMap::new(),
            partial_keys: Vec::new(),
        };
        for (number, row) in (1..).zip(&rows) {
            if row.as_map().is_some_and(|cells| !cells.values().all(is_gap)) {
                let added = Rule::read(row, number, layout).and_then(|rule| index.add(rule, layout));
                added.map_err(|error| error.at(format!("row {number}")))?;
            }
        }

        for rule in index.rules.iter().filter(|rule| rule.clears_beyond_limit()) {
            cx.warn("rules.row clear", 1, || {
                let message = format!(
                    "`{}` lies beyond the limit, so a value that raises the alarm may also clear it",
                    layout.columns.clear
                );
                Error::invalid("rules.row", message)
                    .at(format!("row {}", rule.number))
                    .with_hint("choose a value at which the rule is not broken")
            });
        }
        index.usage = RuleUsage::new(&index, layout, cx);
        Ok(index)
    }

    fn add(&mut self, rule: Rule, layout: &RuleLayout) -> Result<()> {
        let position = self.rules.len();
        if let Some(earlier) = self.by_id.insert(rule.id.clone(), position) {
            let earlier = self.rules[earlier].number;
            let hint = match layout.keys.iter().find(|key| rule.row.get(key).is_none()) {
                Some(key) => {
                    format!("the table has no column `{key}`; set `match` if another one holds the key")
                }
                None => "remove one of them, or give them different names".to_owned(),
            };
            let message = format!("row {earlier} is the same rule: `{}`", rule.id);
            return Err(Error::invalid("rules.row", message).with_hint(hint));
        }

        let filled: Vec<bool> = layout.keys.iter().map(|key| cell(&rule.row, key).is_some()).collect();
        if filled.contains(&true) && filled.contains(&false) && !self.partial_keys.contains(&filled) {
            self.partial_keys.push(filled);
        }

        let group = *self.by_key.entry(rule.key.clone()).or_insert(self.groups.len());
        if group == self.groups.len() {
            self.groups.push(RuleGroup {
                position: group,
                key: rule.key.clone(),
                rules: Vec::new(),
                by_field: HashMap::new(),
                paths: Vec::new(),
            });
        }
        let group = &mut self.groups[group];
        if rule.field.contains(['.', '[']) && !group.by_field.contains_key(&rule.field) {
            group.paths.push(Field::new(&rule.field));
        }
        group.by_field.entry(rule.field.clone()).or_default().push(position);
        group.rules.push(position);
        self.rules.push(rule);
        Ok(())
    }

    pub(super) fn get(&self, id: &str) -> Option<&Rule> {
        self.by_id.get(id).map(|position| &self.rules[*position])
    }

    /// Returns the groups whose rules apply to `key`.
    pub(super) fn groups_of(&self, key: &Key) -> Groups<'_> {
        let mut groups = Groups::new();
        let mut add = |key: &Key| {
            if let Some(position) = find_by_key(&self.by_key, key)
                && groups.iter().all(|group| group.position != *position)
            {
                groups.push(&self.groups[*position]);
            }
        };

        add(key);
        for filled in &self.partial_keys {
            let whole = key.to_value();
            let parts = whole.as_list().unwrap_or_default().iter().zip(filled);
            let parts = parts.map(|(part, is_filled)| if *is_filled { part.clone() } else { Value::Null });
            if let Ok(partial) = Key::for_matching(parts) {
                add(&partial);
            }
        }
        add(&Key::Null);
        groups
    }

    /// Returns the rules of `family` that apply to `key`, by rising limit.
    pub(super) fn family(&self, family: &str, key: &Key) -> Vec<&Rule> {
        let positions = self.groups_of(key).into_iter().flat_map(|group| &group.rules);
        let rules = positions.map(|position| &self.rules[*position]);
        let mut members: Vec<&Rule> =
            rules.filter(|rule| rule.id.starts_with(family) && rule.family() == family).collect();
        members.sort_by(|first, second| first.limit.total_cmp(&second.limit));
        members
    }
}
