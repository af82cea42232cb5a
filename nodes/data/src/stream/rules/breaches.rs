//! The broken rules of a key, and what becomes of them when the table changes.

use std::collections::BTreeMap;

use kailash_core::{Text, Value, value};
use serde::{Deserialize, Serialize};

use super::index::{Rule, RuleIndex, family_of};
use crate::keyed::{Emitted, Key, Micros, with_fields};

/// The broken rules of a key, by id.
pub(super) type Breaches = BTreeMap<Text, Breach>;

/// A rule that the last value of a key has broken. A stored one may have only the first three fields.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Breach {
    pub(super) value: Value,
    since: Micros,
    /// When the alarm is due, or `None` once it is raised.
    due: Option<Micros>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<Text>,
    /// The ids of all rules in its family, if that has several. They tell an edited rule from its neighbours.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    family: Vec<Text>,
    /// The row of a raised alarm, with which it is cleared if its rule is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    row: Option<Value>,
    /// The version of the table that it was last compared with, and when. A restored breach has neither.
    #[serde(skip)]
    table_version: u64,
    #[serde(skip)]
    reviewed_at: Option<Micros>,
}

impl Breach {
    /// Returns a breach that is not raised yet.
    pub(super) fn new(rule: &Rule, index: &RuleIndex, key: &Key, since: Micros) -> Self {
        let mut breach = Self { since, due: Some(since), reviewed_at: Some(since), ..Self::default() };
        breach.attach(rule, index, key);
        breach
    }

    /// Takes over what it needs of `rule`.
    fn attach(&mut self, rule: &Rule, index: &RuleIndex, key: &Key) {
        let family = index.family(rule.family(), key);
        self.family =
            if family.len() > 1 { family.iter().map(|rule| rule.id.clone()).collect() } else { Vec::new() };
        self.name.clone_from(&rule.name);
        self.table_version = index.version;

        if self.is_raised() {
            self.row = Some(rule.row.clone());
        } else {
            self.due = Some(self.since + rule.hold);
        }
    }

    pub(super) fn is_raised(&self) -> bool {
        self.due.is_none()
    }

    pub(super) fn is_due_by(&self, time: Micros) -> bool {
        self.due.is_some_and(|due| due <= time)
    }

    /// Returns when the alarm is due, or else when it must be compared with the table again.
    pub(super) fn next_timer(&self, review_interval: Option<Micros>) -> Option<Micros> {
        match (self.due, self.reviewed_at) {
            (Some(due), _) => Some(due),
            (None, Some(reviewed_at)) => Some(reviewed_at.saturating_add(review_interval?)),
            // The table may have changed while the flow was stopped.
            (None, None) => Some(self.since),
        }
    }

    /// Raises the alarm, and returns its item.
    pub(super) fn raise(&mut self, rule: &Rule, key: &Key, out: &Emitted) -> Value {
        self.due = None;
        self.row = Some(rule.row.clone());
        self.report(&rule.row, key, out)
    }

    /// Returns the row with which the alarm of the rule `id` was raised. An older state has only the id.
    pub(super) fn stored_row(&self, id: &Text) -> Value {
        self.row.clone().unwrap_or_else(|| value!({"rule": (id.clone())}))
    }

    pub(super) fn report(&self, row: &Value, key: &Key, out: &Emitted) -> Value {
        let fields =
            [("key", key.to_value()), ("value", self.value.clone()), ("since", out.time(self.since))];
        with_fields(row.clone(), fields.into_iter().skip(usize::from(*key == Key::Null)))
    }

    pub(super) fn describe(&self, out: &Emitted) -> Value {
        let alarm = if self.is_raised() { "raised" } else { "pending" };
        value!({"alarm": alarm, "since": (out.time(self.since)), "value": (self.value.clone())})
    }

    /// A raised alarm waits for the next value. One that is not raised yet ends if its value is fine under `rule`.
    fn continues_under(&self, rule: &Rule) -> bool {
        self.is_raised() || self.value.as_f64().is_some_and(|value| rule.is_broken_by(value, false))
    }

    /// Returns the rule that the rule `id` has become, if that is certain: the family must have gained as many rules as
    /// it has lost.
    fn successor<'i>(&self, id: &Text, index: &'i RuleIndex, key: &Key) -> Option<&'i Rule> {
        let former = if self.family.is_empty() { std::slice::from_ref(id) } else { &self.family[..] };
        let lost: Vec<&Text> = former.iter().filter(|id| index.get(id).is_none()).collect();

        let mut gained = index.family(family_of(id, self.name.as_ref()), key);
        if gained.is_empty() && self.name.is_none() {
            // The id may be a name that ends in two numbers.
            gained = index.family(id, key);
        }
        gained.retain(|rule| !former.contains(&rule.id));
        if gained.len() != lost.len() {
            return None;
        }
        gained.get(lost.iter().position(|lost| *lost == id)?).copied()
    }
}

/// Brings `breaches` in line with the table at the time `now`. Returns the items that clear the alarms of removed rules.
pub(super) fn follow_table(
    breaches: &mut Breaches,
    index: &RuleIndex,
    key: &Key,
    now: Micros,
    out: &Emitted,
) -> Vec<Value> {
    let mut outdated = Vec::new();
    for (id, breach) in breaches.iter_mut() {
        breach.reviewed_at = Some(now);
        if breach.table_version != index.version {
            outdated.push(id.clone());
        }
    }

    let mut cleared = Vec::new();
    for id in outdated {
        let Some(mut breach) = breaches.remove(&id) else { continue };
        let rule = index.get(&id).or_else(|| breach.successor(&id, index, key));
        match rule.filter(|rule| !breaches.contains_key(&rule.id)) {
            Some(rule) if breach.continues_under(rule) => {
                breach.attach(rule, index, key);
                breaches.insert(rule.id.clone(), breach);
            }
            None if breach.is_raised() => {
                let row = breach.stored_row(&id);
                cleared.push(with_fields(breach.report(&row, key, out), [("removed", true.into())]));
            }
            _ => {}
        }
    }
    cleared
}
