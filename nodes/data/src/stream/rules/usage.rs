//! Reports the rules that no item meets, because their field or their key is mistyped.
//!
//! A name that nearly matches is reported at once. Any other may still come, so it is reported after many items.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use kailash_core::{
    Error, Map, Text, Value, data_warnings, exec::Monotonic, locks::MutexExt, node::Context,
    reading::as_number,
};
use kailash_nodes_kit::field::Field;

use super::{
    columns::RuleLayout,
    index::{RuleGroup, RuleIndex, text_of},
};
use crate::{
    keyed::{Event, Key},
    table::edited::{is_slip, plain_name},
};

/// The observation ends after this many items, but not before there were [`ITEMS_PER_RULE`].
const OBSERVED_ITEMS: usize = 1000;
const ITEMS_PER_RULE: usize = 10;
/// In a slow flow, it ends after this time.
const OBSERVED_TIME: Duration = Duration::from_secs(600);
/// The number of first items whose fields are searched for slips.
const SEARCHED_ITEMS: usize = 100;

/// What the items have shown of one version of a table, until that is reported.
#[derive(Default)]
pub(super) struct RuleUsage(Mutex<Option<Observation>>);

struct Observation {
    since: Monotonic,
    items: usize,
    /// By the position of the group.
    groups: Vec<GroupUsage>,
    /// The key of an item that had no rules of its own.
    key_without_rules: Option<Key>,
    /// What may be meant as the key of an item, by its [`loose_key`].
    near_keys: HashMap<String, Vec<NearKey>>,
}

struct GroupUsage {
    /// Whether an item had its key, or the key is reported.
    is_met: bool,
    unseen_fields: Vec<Field>,
}

enum NearKey {
    /// The key of the group at this position.
    Group(usize),
    /// A cell in `column`, in a table that lacks the column `key`.
    Cell { column: Text, key: Text },
}

/// Returns `key` without its capitals, the punctuation around it, and the leading zeros that spreadsheets drop.
fn loose_key(key: &Value) -> String {
    /// The distance from the full-width forms of East Asian keyboards to ASCII.
    const FULL_WIDTH_OFFSET: u32 = 0xFEE0;
    let narrow = |symbol: char| match symbol {
        '！'..='～' => char::from_u32(u32::from(symbol) - FULL_WIDTH_OFFSET).unwrap_or(symbol),
        _ => symbol,
    };

    let name = plain_name(&text_of(key).chars().map(narrow).collect::<String>());
    name.trim_matches(|symbol: char| !symbol.is_alphanumeric()).trim_start_matches('0').to_owned()
}

fn near_keys(index: &RuleIndex, layout: &RuleLayout) -> HashMap<String, Vec<NearKey>> {
    let mut near_keys: HashMap<String, Vec<NearKey>> = HashMap::new();
    for group in index.groups.iter().filter(|group| group.key != Key::Null) {
        near_keys.entry(loose_key(&group.key.to_value())).or_default().push(NearKey::Group(group.position));
    }

    let [key] = &layout.keys[..] else { return near_keys };
    if index.rules.iter().any(|rule| rule.row.get(key).is_some()) {
        return near_keys;
    }
    let read_columns = layout.names();
    for (column, cell) in index.rules.iter().filter_map(|rule| rule.row.as_map()).flatten() {
        // A number, such as a priority, may equal a key by chance.
        let is_word = cell.as_str().is_some_and(|text| !text.is_empty()) && as_number(cell).is_none();
        if is_word && !read_columns.contains(column) {
            near_keys
                .insert(loose_key(cell), vec![NearKey::Cell { column: column.clone(), key: key.clone() }]);
        }
    }
    near_keys
}

impl RuleUsage {
    pub(super) fn new(index: &RuleIndex, layout: &RuleLayout, cx: &Context) -> Self {
        let mut groups = Vec::new();
        for group in &index.groups {
            let mut fields: Vec<&Text> = group.by_field.keys().filter(|field| !field.is_empty()).collect();
            fields.sort_by_key(|field| group.by_field[*field][0]);
            let unseen_fields = fields.into_iter().map(|field| Field::new(field)).collect();
            groups.push(GroupUsage { is_met: false, unseen_fields });
        }

        Self(Mutex::new(Some(Observation {
            since: cx.clock().monotonic(),
            items: 0,
            groups,
            key_without_rules: None,
            near_keys: near_keys(index, layout),
        })))
    }

    /// Records an item, to which `groups` apply.
    pub(super) fn observe(&self, index: &RuleIndex, groups: &[&RuleGroup], event: Event<'_>) {
        let mut observation = self.0.locked();
        let Some(observation) = observation.as_mut() else { return };
        observation.items += 1;

        let own_group = groups.iter().find(|group| group.key != Key::Null);
        let is_new_key = own_group.is_none_or(|group| !observation.groups[group.position].is_met);
        if own_group.is_none() && *event.key != Key::Null {
            observation.key_without_rules.get_or_insert_with(|| event.key.clone());
        }

        let item = &event.item.value;
        for group in groups {
            let usage = &mut observation.groups[group.position];
            usage.is_met = true;
            usage.unseen_fields.retain(|field| field.get(item).is_none());
            if observation.items <= SEARCHED_ITEMS {
                usage.unseen_fields.retain(|field| !report_slip(index, group, field, item));
            }
        }

        if is_new_key && *event.key != Key::Null && !observation.near_keys.is_empty() {
            observation.report_near_keys(index, &event.key.to_value());
        }
    }

    /// Reports the unused rules, once enough items or enough time have passed.
    pub(super) fn report_when_due(&self, index: &RuleIndex, cx: &Context) {
        let is_due = self.0.locked().as_ref().is_some_and(|observation| {
            let is_long = cx.clock().monotonic().saturating_since(observation.since) >= OBSERVED_TIME;
            observation.items >= OBSERVED_ITEMS.max(ITEMS_PER_RULE * index.rules.len())
                || is_long && observation.items > 0
        });
        if is_due {
            self.report(index, cx);
        }
    }

    /// Ends the observation, and warns of the rules that no item has met.
    pub(super) fn report(&self, index: &RuleIndex, cx: &Context) {
        let Some(observation) = self.0.locked().take() else { return };

        for (group, usage) in index.groups.iter().zip(&observation.groups) {
            if usage.is_met {
                for field in &usage.unseen_fields {
                    cx.warn(&format!("data.field {}", field.name()), 1, || {
                        unseen_field(index, group, field).with_hint("correct the field, or remove the rule")
                    });
                }
            } else if let Some(key) = &observation.key_without_rules {
                // If every item has found its rules, the other keys of the table are merely absent.
                cx.warn("rules.row", 1, || {
                    let hint = format!(
                        "items with the key `{}` have no rules of their own",
                        text_of(&key.to_value())
                    );
                    unseen_key(index, group).with_hint(hint)
                });
            }
        }
    }
}

impl Observation {
    /// Warns of the rules that may be meant for the `item_key`, but do not apply to it alone.
    fn report_near_keys(&mut self, index: &RuleIndex, item_key: &Value) {
        for near_key in self.near_keys.remove(&loose_key(item_key)).unwrap_or_default() {
            match near_key {
                NearKey::Group(position) if self.groups[position].is_met => {}
                NearKey::Group(position) => {
                    self.groups[position] = GroupUsage { is_met: true, unseen_fields: Vec::new() };
                    data_warnings::record("rules.row", || {
                        let hint = format!("did you mean `{}`?", text_of(item_key));
                        unseen_key(index, &index.groups[position]).with_hint(hint)
                    });
                }
                NearKey::Cell { column, key } => data_warnings::record("table.column", || {
                    let message = format!("the table has no column `{key}`, so all rules apply to every key");
                    let hint = format!(
                        "the column `{column}` has the key `{}`; name it in `match`",
                        text_of(item_key)
                    );
                    Error::missing("table.column", message).with_hint(hint)
                }),
            }
        }
    }
}

/// Warns if `item` has nearly the `field` of a rule. Returns whether it has.
fn report_slip(index: &RuleIndex, group: &RuleGroup, field: &Field, item: &Value) -> bool {
    let mut names = item.as_map().into_iter().flat_map(Map::keys);
    let Some(name) = names.find(|name| !group.by_field.contains_key(*name) && is_slip(name, field.name()))
    else {
        return false;
    };

    data_warnings::record("data.field", || {
        unseen_field(index, group, field).with_hint(format!("did you mean `{name}`?"))
    });
    true
}

fn unseen_field(index: &RuleIndex, group: &RuleGroup, field: &Field) -> Error {
    let row = index.rules[group.by_field[field.name()][0]].number;
    let message =
        format!("no item has had the field `{}`, so the rule in row {row} is not checked", field.name());
    Error::missing("data.field", message)
}

fn unseen_key(index: &RuleIndex, group: &RuleGroup) -> Error {
    let row = index.rules[group.rules[0]].number;
    let key = text_of(&group.key.to_value());
    Error::invalid(
        "rules.row",
        format!("no item has had the key `{key}`, so the rule in row {row} is not checked"),
    )
}
