//! The filters `sort`, `min`, `max`, `unique`, `dictsort` and `groupby`, which follow the comparison rule for text and
//! numbers.

use std::{cmp::Ordering, fmt, sync::Arc};

use minijinja::{
    Error,
    value::{Enumerator, Kwargs, Object, ObjectRepr, Value, ValueKind},
};

use super::{
    budget, guard,
    library::{Arguments, bind_optional},
    operators::{invalid_operation, items, lookup_path, number},
};
use crate::{
    reading::{Number, TimeKey, key_number},
    value::order_check::{OrderClass, check_classes},
};

/// The steps charged per key, for the comparisons that involve it.
const STEPS_PER_KEY: usize = 8;

/// A sort key. The order of kinds is: booleans, numbers (including numeric text), times, text, lists, other values,
/// null, undefined.
struct FilterSortKey {
    rank: u8,
    number: Option<Number>,
    time: Option<TimeKey>,
    text: String,
    /// The keys of the items of a list.
    item_keys: Vec<Self>,
    value: Value,
}

impl FilterSortKey {
    /// Creates the key of `value`. Text is lowercased unless `case_sensitive` is set.
    fn new(value: Value, case_sensitive: bool) -> Self {
        if Self::charge(&value).is_err() {
            return Self {
                rank: 6,
                number: None,
                time: None,
                text: String::new(),
                item_keys: Vec::new(),
                value: Value::UNDEFINED,
            };
        }
        let number = number(&value);
        let rank = match value.kind() {
            ValueKind::Bool => 0,
            _ if number.is_some() => 1,
            ValueKind::String => 2,
            ValueKind::Seq => 3,
            ValueKind::None => 5,
            ValueKind::Undefined => 6,
            _ => 4,
        };
        let text = match value.as_str() {
            Some(text) if rank == 2 && case_sensitive => text.to_owned(),
            Some(text) if rank == 2 => text.to_ascii_lowercase(),
            _ => String::new(),
        };
        let item_keys = match rank {
            3 => value
                .try_iter()
                .into_iter()
                .flatten()
                .take_while(|_| !budget::is_exceeded())
                .map(|part| Self::new(part, true))
                .collect(),
            _ => Vec::new(),
        };
        let time = value.as_str().filter(|_| rank == 2).and_then(TimeKey::parse);
        Self { rank, number, time, text, item_keys, value }
    }

    fn class(&self) -> OrderClass<'_> {
        OrderClass::new(self.number, self.time, self.value.as_str())
    }

    fn charge(value: &Value) -> Result<(), Error> {
        let length = value.as_str().map_or(0, str::len);
        budget::spend(STEPS_PER_KEY + length / 16)?;
        budget::scratch(size_of::<Self>() + length)?;
        if value.kind() == ValueKind::Map {
            // The engine traverses a map in each comparison.
            (0..STEPS_PER_KEY).try_for_each(|_| guard::walk(value))?;
        }
        Ok(())
    }

    fn order(&self, other: &Self) -> Ordering {
        self.rank.cmp(&other.rank).then_with(|| match (self.number, other.number) {
            (Some(a), Some(b)) => a.total_order(b),
            _ if self.rank == 2 => match (self.time, other.time) {
                (Some(a), Some(b)) => a.instant.cmp(&b.instant),
                (a, b) => (a.is_none(), &self.text).cmp(&(b.is_none(), &other.text)),
            },
            _ if self.rank == 3 => order(&self.item_keys, &other.item_keys)
                .then(self.item_keys.len().cmp(&other.item_keys.len())),
            _ => self.value.cmp(&other.value),
        })
    }

    /// Whether two keys that tie in the sort order are also one key. `"1"` and 1 are, while `"01"` and `"1.0"` are
    /// keys of their own.
    fn is_equal(&self, other: &Self) -> bool {
        if budget::spend(1).and_then(|()| guard::compare(&self.value, &other.value)).is_err() {
            return true;
        }
        match (self.rank, self.value.as_str(), other.value.as_str()) {
            (1, Some(a), Some(b)) => a == b,
            (1, Some(text), None) | (1, None, Some(text)) => key_number(text).is_some(),
            (2, ..) => self.time == other.time,
            (3, ..) => self.item_keys.iter().zip(&other.item_keys).all(|(a, b)| a.is_equal(b)),
            _ => true,
        }
    }
}

/// Returns the sort keys of `item`: the item itself, or its comma-separated attributes.
fn keys(item: &Value, attribute: Option<&str>, case_sensitive: bool) -> Vec<FilterSortKey> {
    let Some(attribute) = attribute else { return vec![FilterSortKey::new(item.clone(), case_sensitive)] };
    let names = attribute.split(',').map(str::trim).filter(|name| !name.is_empty());
    names
        .take_while(|_| !budget::is_exceeded())
        .map(|name| FilterSortKey::new(lookup_path(item, name), case_sensitive))
        .collect()
}

fn order(a: &[FilterSortKey], b: &[FilterSortKey]) -> Ordering {
    a.iter().zip(b).map(|(a, b)| a.order(b)).find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// Returns whether the first of `keys` is a number or a time.
fn is_measure(keys: &[FilterSortKey]) -> bool {
    keys.first().is_some_and(|key| key.class().is_measure())
}

/// Records the first keys whose position is in doubt.
fn check_keys(keyed: &[(Vec<FilterSortKey>, Value)]) {
    check_classes(keyed.iter().filter_map(|(keys, _)| keys.first()).map(FilterSortKey::class));
}

/// Reads a boolean option, which defaults to false.
fn flag(options: &Kwargs, name: &str) -> Result<bool, Error> {
    options.get::<Option<bool>>(name).map(Option::unwrap_or_default)
}

pub(super) fn sort(list: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind_optional(&["reverse", "case_sensitive", "attribute"], arguments)?;
    let case_sensitive = flag(&options, "case_sensitive")?;
    let reverse = flag(&options, "reverse")?;
    let attribute = options.get::<Option<&str>>("attribute")?;
    let keyed = items(list)?.into_iter().map(|item| (keys(&item, attribute, case_sensitive), item));
    let sorted = sorted(keyed.collect(), reverse);
    options.assert_all_used()?;
    Ok(sorted.into())
}

fn sorted(mut keyed: Vec<(Vec<FilterSortKey>, Value)>, reverse: bool) -> Vec<Value> {
    if budget::is_exceeded() {
        return Vec::new();
    }
    keyed.sort_by(|(a, _), (b, _)| {
        if reverse { is_measure(b).cmp(&is_measure(a)).then_with(|| order(b, a)) } else { order(a, b) }
    });
    check_keys(&keyed);
    keyed.into_iter().map(|(_, item)| item).collect()
}

pub(super) fn dictsort(map: &Value, arguments: Arguments) -> Result<Value, Error> {
    let options = bind_optional(&["case_sensitive", "by", "reverse"], arguments)?;
    if map.kind() != ValueKind::Map {
        return Err(invalid_operation(format!("dictsort needs a map, not {}", map.kind())));
    }
    let by_value = options.get::<Option<&str>>("by")? == Some("value");
    let case_sensitive = flag(&options, "case_sensitive")?;
    let reverse = flag(&options, "reverse")?;
    options.assert_all_used()?;
    let mut keyed = Vec::new();
    for key in items(map)? {
        let value = map.get_item(&key)?;
        let sort_value = if by_value { value.clone() } else { key.clone() };
        keyed.push((vec![FilterSortKey::new(sort_value, case_sensitive)], Value::from(vec![key, value])));
    }
    Ok(sorted(keyed, reverse).into())
}

#[expect(clippy::needless_pass_by_value, reason = "the engine passes options by value")]
pub(super) fn min(list: &Value, options: Kwargs) -> Result<Value, Error> {
    extreme(list, &options, Ordering::is_lt)
}

#[expect(clippy::needless_pass_by_value, reason = "the engine passes options by value")]
pub(super) fn max(list: &Value, options: Kwargs) -> Result<Value, Error> {
    extreme(list, &options, Ordering::is_ge)
}

/// Returns the first minimum or the last maximum, or undefined for an empty list. Items without a value count only if
/// no item has one, and other values only if there is no number or time.
fn extreme(list: &Value, options: &Kwargs, better: fn(Ordering) -> bool) -> Result<Value, Error> {
    let attribute = options.get::<Option<&str>>("attribute")?;
    let case_sensitive = flag(options, "case_sensitive")?;
    options.assert_all_used()?;
    let items = items(list)?.into_iter().map(|item| (keys(&item, attribute, case_sensitive), item));
    let (mut present, absent): (Vec<_>, Vec<_>) =
        items.partition(|(keys, _)| keys.iter().any(|key| !key.value.is_none() && !key.value.is_undefined()));
    check_keys(&present);
    if present.iter().any(|(keys, _)| is_measure(keys)) {
        present.retain(|(keys, _)| is_measure(keys));
    }
    let mut best: Option<(Vec<FilterSortKey>, Value)> = None;
    for (key, item) in if present.is_empty() { absent } else { present } {
        if best.as_ref().is_none_or(|(best, _)| better(order(&key, best))) {
            best = Some((key, item));
        }
    }
    Ok(best.map(|(_, item)| item).unwrap_or_default())
}

/// Groups the positions of equal keys. Groups are in key order, and positions in ascending order.
fn groups(keys: &[FilterSortKey]) -> Vec<Vec<usize>> {
    if budget::is_exceeded() {
        return Vec::new();
    }
    let mut positions: Vec<usize> = (0..keys.len()).collect();
    positions.sort_by(|a, b| keys[*a].order(&keys[*b]));
    let mut groups = Vec::new();
    for tied in positions.chunk_by(|a, b| keys[*a].order(&keys[*b]).is_eq()) {
        let mut split: Vec<Vec<usize>> = Vec::new();
        for index in tied {
            match split.iter_mut().find(|members| keys[members[0]].is_equal(&keys[*index])) {
                Some(members) => members.push(*index),
                None => split.push(vec![*index]),
            }
        }
        groups.extend(split);
    }
    groups
}

/// Returns the key by which `value` is grouped. Text is lowercased unless `case_sensitive` is set.
fn group_key(value: Value, case_sensitive: bool) -> FilterSortKey {
    match value.as_str() {
        Some(text) if !case_sensitive && !budget::is_exceeded() => {
            FilterSortKey::new(text.to_lowercase().into(), true)
        }
        _ => FilterSortKey::new(value, true),
    }
}

/// Returns the first of each set of equal items, in list order.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes options by value")]
pub(super) fn unique(list: &Value, options: Kwargs) -> Result<Value, Error> {
    let attribute = options.get::<Option<&str>>("attribute")?;
    let case_sensitive = flag(&options, "case_sensitive")?;
    options.assert_all_used()?;
    let items = items(list)?;
    let compared = |item: &Value| attribute.map_or_else(|| item.clone(), |name| lookup_path(item, name));
    let keys: Vec<FilterSortKey> =
        items.iter().map(|item| group_key(compared(item), case_sensitive)).collect();
    let mut firsts: Vec<usize> = groups(&keys).iter().map(|members| members[0]).collect();
    firsts.sort_unstable();
    Ok(firsts.into_iter().map(|index| items[index].clone()).collect::<Vec<_>>().into())
}

/// Groups the items by an attribute, in the order of its values.
#[expect(clippy::needless_pass_by_value, reason = "the engine passes options by value")]
pub(super) fn groupby(list: &Value, attribute: Option<&str>, options: Kwargs) -> Result<Value, Error> {
    let attribute = attribute.map_or_else(|| options.get::<&str>("attribute"), Ok)?;
    let default = options.get::<Option<Value>>("default")?.unwrap_or_default();
    let case_sensitive = flag(&options, "case_sensitive")?;
    options.assert_all_used()?;
    let items = items(list)?;
    let grouper = |item: &Value| match lookup_path(item, attribute) {
        value if value.is_undefined() => default.clone(),
        value => value,
    };
    let keys: Vec<FilterSortKey> =
        items.iter().map(|item| group_key(grouper(item), case_sensitive)).collect();
    let group = |members: Vec<usize>| {
        let list: Vec<Value> = members.iter().map(|index| items[*index].clone()).collect();
        guard::list(list)
            .map(|list| Value::from_object(GroupByEntry { grouper: grouper(&items[members[0]]), list }))
    };
    groups(&keys).into_iter().map(group).collect::<Result<Vec<_>, _>>().map(Value::from)
}

/// One group of `groupby`: a pair whose parts also have the names `grouper` and `list`, as in Jinja2.
#[derive(Debug)]
pub(super) struct GroupByEntry {
    grouper: Value,
    list: Value,
}

impl Object for GroupByEntry {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Seq
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        match (key.as_usize(), key.as_str()) {
            (Some(0), None) | (None, Some("grouper")) => Some(self.grouper.clone()),
            (Some(1), None) | (None, Some("list")) => Some(self.list.clone()),
            _ => None,
        }
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Seq(2)
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("").field(&self.grouper).field(&self.list).finish()
    }
}
