//! The names under which a poll remembers the items that it has emitted.
//!
//! ```text
//! seen/HASH.1      the cursor of the first item with this identity, or true if the poll does not order them
//! seen/HASH.2      that of a second one
//! content/HASH.1   a hash of all fields of the first, if its identity has only some
//! ```

use std::collections::{BTreeSet, HashMap};

use kailash_core::{Error, Result, Text, Value, json::Lenient, node::StageState, value};

use super::Poll;
use crate::field::{Field, ITEM};

/// The prefix of the state entries for the items that were emitted, and may be read again.
pub(super) const SEEN_PREFIX: &str = "seen/";
const CONTENT_PREFIX: &str = "content/";

/// What tells an item from the others.
pub(super) struct Identity {
    hash: u128,
    /// Tells apart the items with one identity, because a field `id` need not be a key.
    content: Option<u64>,
}

impl Identity {
    pub(super) fn new(value: &Value) -> Self {
        Self { hash: digest(value), content: None }
    }
}

/// The state entry of an item.
pub(super) struct Entry {
    pub(super) name: Text,
    /// Whether the state lacks it.
    pub(super) is_new: bool,
    content: Option<u64>,
}

impl Entry {
    /// Returns whether the item has no id, so that it gets another name when a field changes.
    pub(super) fn is_named_by_content(&self) -> bool {
        self.content.is_none()
    }

    /// Stores the entry with `value`, and the present content of its item.
    pub(super) fn store(&self, value: &Value, state: &mut StageState) {
        if state.get(&self.name) != Some(value) {
            state.set(self.name.clone(), value.clone());
        }
        if let Some(content) = self.content
            && stored_content(&self.name, state) != Some(content)
        {
            state.set(content_key(&self.name), content);
        }
    }
}

/// Removes the entry `name`.
pub(super) fn forget(name: &str, state: &mut StageState) {
    state.remove(name);
    state.remove(&content_key(name));
}

/// Returns the names and the values of the stored entries.
pub(super) fn stored(state: &StageState) -> impl Iterator<Item = (&Text, &Value)> {
    state.iter().filter(|(name, _)| name.starts_with(SEEN_PREFIX))
}

/// Returns the entries of the items of one page. Items with one identity are numbered, so that each of them is emitted.
pub(super) fn entries(identities: &[Identity], state: &StageState) -> Vec<Entry> {
    let mut namesakes: HashMap<u128, Namesakes> = HashMap::new();
    // The unchanged items take their numbers first, because a new one may precede them.
    let mut unchanged = Vec::with_capacity(identities.len());
    for identity in identities {
        let known = namesakes.entry(identity.hash).or_insert_with(|| Namesakes::read(identity.hash, state));
        unchanged.push(identity.content.and_then(|content| known.take_unchanged(content)));
    }

    let mut entries = Vec::with_capacity(identities.len());
    for (identity, number) in identities.iter().zip(unchanged) {
        let known = namesakes.entry(identity.hash).or_default();
        let number = number.or_else(|| known.unmatched.pop_first());
        let is_new = number.is_none();
        if is_new {
            known.count += 1;
        }
        let name = name_of(identity.hash, number.unwrap_or(known.count));
        entries.push(Entry { name, is_new, content: identity.content });
    }
    entries
}

/// The numbers of the stored items with one identity.
#[derive(Default)]
struct Namesakes {
    count: usize,
    /// Those that no item of the page has taken yet.
    unmatched: BTreeSet<usize>,
    by_content: HashMap<u64, Vec<usize>>,
}

impl Namesakes {
    fn read(hash: u128, state: &StageState) -> Self {
        let mut known = Self::default();
        loop {
            let name = name_of(hash, known.count + 1);
            if state.get(&name).is_none() {
                return known;
            }

            known.count += 1;
            known.unmatched.insert(known.count);
            if let Some(content) = stored_content(&name, state) {
                known.by_content.entry(content).or_default().push(known.count);
            }
        }
    }

    fn take_unchanged(&mut self, content: u64) -> Option<usize> {
        let number = self.by_content.get_mut(&content)?.pop()?;
        self.unmatched.take(&number)
    }
}

fn name_of(hash: u128, number: usize) -> Text {
    format!("{SEEN_PREFIX}{hash:032x}.{number}").into()
}

fn content_key(name: &str) -> String {
    name.replacen(SEEN_PREFIX, CONTENT_PREFIX, 1)
}

fn stored_content(name: &str, state: &StageState) -> Option<u64> {
    state.get(&content_key(name))?.as_u64()
}

pub(super) fn digest(value: &Value) -> u128 {
    let mut json = serde_json::to_value(Lenient(value, &0.into())).unwrap_or_default();
    // A service may list the fields of an item in another order each time.
    json.sort_all_objects();

    let hash = blake3::hash(json.to_string().as_bytes());
    u128::from_be_bytes(std::array::from_fn(|index| hash.as_bytes()[index]))
}

impl Poll {
    /// Returns the cursor of `item`: a value, or a list with one for each field.
    pub(super) fn cursor_of(&self, item: &Value) -> Result<Value> {
        let mut values = Vec::with_capacity(self.cursor.len());
        for field in &self.cursor {
            match Field::new(field).get(item) {
                None | Some(Value::Null | Value::Map(_)) => return Err(self.unusable_cursor(item)),
                Some(value) => values.push(value),
            }
        }
        Ok(if values.len() == 1 { values.remove(0) } else { Value::list(values) })
    }

    pub(super) fn unusable_cursor(&self, item: &Value) -> Error {
        let message = format!("an item has no number, time or text in `{}`", self.cursor.join("`, `"));
        let hint =
            "set `poll.cursor` to a field that each item has, and `poll.items` to the list in the answer";
        Error::invalid("poll.cursor", message).with_hint(hint).with_item(item)
    }

    /// Returns the identity of an `item` with this `cursor`.
    pub(super) fn identity_of(&self, item: &Value, cursor: &Value) -> Result<Identity> {
        let id = match &self.id {
            Some(id) => Some(id.eval_item(ITEM, item)?),
            None => item.get("id").cloned(),
        };
        let Some(id) = id else { return Ok(Identity::new(&value!([(cursor.clone()), (item.clone())]))) };

        let content = u64::try_from(digest(item) >> u64::BITS).ok();
        Ok(Identity { content, ..Identity::new(&value!([(cursor.clone()), id])) })
    }
}
