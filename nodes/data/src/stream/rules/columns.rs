//! The columns of a table of rules, and the check that each can have its effect.

use kailash_core::{
    Error, Map, Result, Text, Value,
    node::{Context, Role},
    reading::is_gap,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::{
    keyed::field_is_taken,
    stream::live_table::unknown_column,
    table::edited::{is_slip, plain_name},
};

/// The names of a table's columns.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct RuleColumns {
    /// The name of a rule, by which it keeps its state when the table changes. Rules of different keys may share one.
    /// Optional.
    #[schemars(transform = Role::Data)]
    pub(super) rule: Text,
    /// The field or dot path that a rule reads. Needed unless the node has `value`.
    #[schemars(transform = Role::Data)]
    pub(super) field: Text,
    /// `above`, `below`, `>`, `>=`, `<`, `<=`, `==` or `!=`. Without this column, all rules are `above`.
    #[schemars(transform = Role::Data)]
    pub(super) when: Text,
    /// The number to compare with.
    #[schemars(transform = Role::Data)]
    pub(super) limit: Text,
    /// How long the rule must be broken. Optional.
    #[serde(rename = "for")]
    #[schemars(transform = Role::Data)]
    pub(super) hold: Text,
    /// The limit that replaces `limit` while the alarm is raised, for a hysteresis. Optional.
    #[schemars(transform = Role::Data)]
    pub(super) clear: Text,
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

/// What a cell of the column `when` says.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Comparison {
    Above,
    Below,
    AtLeast,
    AtMost,
    Equal,
    Unequal,
}

impl Comparison {
    pub(super) fn parse(cell: &Value) -> Option<Self> {
        match cell.as_str()?.to_lowercase().as_str() {
            "above" | "over" | ">" => Some(Self::Above),
            "below" | "under" | "<" => Some(Self::Below),
            ">=" | "≥" => Some(Self::AtLeast),
            "<=" | "≤" => Some(Self::AtMost),
            "==" | "=" => Some(Self::Equal),
            "!=" | "<>" | "≠" => Some(Self::Unequal),
            _ => None,
        }
    }

    pub(super) fn holds(self, value: f64, limit: f64) -> bool {
        match self {
            Self::Above => value > limit,
            Self::Below => value < limit,
            Self::AtLeast => value >= limit,
            Self::AtMost => value <= limit,
            Self::Equal => value == limit,
            Self::Unequal => value != limit,
        }
    }
}

/// The settings by which a node reads its table.
#[derive(Clone)]
pub(super) struct RuleLayout {
    pub(super) columns: RuleColumns,
    /// The columns of the key's parts.
    pub(super) keys: Vec<Text>,
    /// Whether the config names those columns.
    pub(super) has_match: bool,
    /// Whether the node has `value`, so that rules name no field.
    pub(super) has_value: bool,
    /// The fields that an alarm has beside the columns of its row.
    pub(super) added: Vec<&'static str>,
}

/// A column that the node reads.
struct ReadColumn<'l> {
    name: &'l Text,
    /// The setting that names it.
    parameter: &'static str,
    is_required: bool,
}

/// Returns the cell of `row` in `column`, unless it is empty.
pub(super) fn cell<'r>(row: &'r Value, column: &str) -> Option<&'r Value> {
    row.get(column).filter(|cell| !is_gap(cell))
}

impl RuleLayout {
    fn read_columns(&self) -> Vec<ReadColumn<'_>> {
        let RuleColumns { rule, field, when, limit, hold, clear } = &self.columns;
        let default = RuleColumns::default();

        // A column that the config names is expected, and rules that read their own fields may apply to every key.
        let settings = [
            (limit, "columns.limit", true),
            (field, "columns.field", !self.has_value),
            (rule, "columns.rule", *rule != default.rule),
            (when, "columns.when", *when != default.when),
            (hold, "columns.for", *hold != default.hold),
            (clear, "columns.clear", *clear != default.clear),
        ];
        let keys = self.keys.iter().map(|key| (key, "match", self.has_match || self.has_value));
        let columns = settings.into_iter().chain(keys);
        columns.map(|(name, parameter, is_required)| ReadColumn { name, parameter, is_required }).collect()
    }

    /// Returns the names of all columns that the node reads.
    pub(super) fn names(&self) -> Vec<Text> {
        self.read_columns().iter().map(|column| column.name.clone()).collect()
    }

    /// Warns of the columns of `rows` that look as if they had an effect, but have none.
    ///
    /// # Errors
    /// Code `table.column` for a missing column, and for comparisons in a column that is not read. Code
    /// `state.field` for a column that an alarm would lose.
    pub(super) fn check(&self, rows: &[Value], cx: &Context) -> Result<()> {
        if let Some(name) = self.added.iter().find(|name| rows.iter().any(|row| cell(row, name).is_some())) {
            let hint = match *name {
                "severity" => "set `severity: '{{ severity }}'` to use the column",
                _ => "rename the column",
            };
            return Err(field_is_taken("a rule", name).with_hint(hint));
        }

        let mut headers: Vec<&Text> = Vec::new();
        for header in rows.iter().filter_map(Value::as_map).flat_map(Map::keys) {
            if !headers.contains(&header) {
                headers.push(header);
            }
        }
        let names = self.names();
        let unread: Vec<&Text> = headers.iter().copied().filter(|header| !names.contains(header)).collect();

        for ReadColumn { name, parameter, is_required } in self.read_columns() {
            if headers.contains(&name) {
                // The reader numbers a column whose name is taken.
                let repeat = plain_name(&format!("{name}_2"));
                if let Some(header) = unread.iter().find(|header| plain_name(header) == repeat) {
                    warn_of_column(
                        header,
                        &format!("only the first `{name}` counts; write a row for each rule"),
                        cx,
                    );
                }
            } else if is_required && !rows.is_empty() {
                return Err(unknown_column(name, parameter, rows));
            } else if let Some(header) = unread.iter().find(|header| is_slip(header, name)) {
                warn_of_column(header, &format!("call it `{name}`, or set `{parameter}`"), cx);
            }
        }

        let RuleColumns { field, when, .. } = &self.columns;
        if self.has_value && !self.keys.contains(field) && rows.iter().any(|row| cell(row, field).is_some()) {
            warn_of_column(field, "all rules read the node's `value`; remove that, or the column", cx);
        }
        if !headers.contains(&when)
            && let Some(header) = unread.iter().find(|header| holds_comparisons(rows, header))
        {
            let message = format!(
                "the column `{header}` holds comparisons, but without `{when}` all rules are `above`"
            );
            return Err(Error::invalid("table.column", message)
                .with_hint(format!("call it `{when}`, or set `columns.when`")));
        }
        Ok(())
    }
}

/// Returns whether all cells of `column` are comparisons, and one differs from the default.
fn holds_comparisons(rows: &[Value], column: &str) -> bool {
    let mut comparisons = rows.iter().filter_map(|row| cell(row, column)).map(Comparison::parse);
    comparisons.clone().all(|comparison| comparison.is_some())
        && comparisons.any(|comparison| comparison != Some(Comparison::Above))
}

fn warn_of_column(header: &str, hint: &str, cx: &Context) {
    cx.warn(&format!("table.column {header}"), 1, || {
        Error::invalid("table.column", format!("the column `{header}` has no effect on the rules"))
            .with_hint(hint)
    });
}
