//! The replicated map: entries with versions.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kailash_core::{ARRAY_TAG, BYTES_TAG, Error, Result, Text, Value, exec::FencingToken};
use serde::{Deserialize, Serialize};

use super::{
    ChangeKind, CommandResponse, CommandResult, Encoded, Expect, Keys, Refusal, Space, Timer, TimerKey,
    machine::{ApplyContext, check_name},
};

/// An entry of the map.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The entry's version. It starts at 1 and increases with each write.
    pub version: u64,
    /// The log index of the command that created the entry.
    pub created: u64,
    /// The log index of the command that last changed the entry.
    pub modified: u64,
    /// The time to live since the last change, in milliseconds.
    pub ttl: Option<u64>,
    /// The value.
    pub value: Encoded,
}

/// The size of the header before the value: version, created, modified and time to live (0 for none).
const HEADER_BYTES: usize = 32;

impl Entry {
    /// Encodes the entry for storage.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + self.value.len());
        for number in [self.version, self.created, self.modified, self.ttl.unwrap_or(0)] {
            bytes.put_u64_le(number);
        }
        bytes.put_slice(&self.value.0);
        bytes.freeze()
    }

    /// Decodes a stored entry.
    ///
    /// # Errors
    /// Kind `Internal` if the bytes are invalid.
    pub fn decode(mut bytes: Bytes) -> Result<Self> {
        if bytes.len() < HEADER_BYTES {
            return Err(Error::internal("cannot decode an entry of the replicated map"));
        }
        let mut number = || bytes.get_u64_le();
        let version = number();
        let created = number();
        let modified = number();
        let ttl = number();
        Ok(Self { version, created, modified, ttl: Some(ttl).filter(|ttl| *ttl > 0), value: Encoded(bytes) })
    }

    /// Looks up the entry `key`.
    ///
    /// # Errors
    /// Failed or damaged storage.
    pub fn find(keys: &impl Keys, key: &str) -> Result<Option<Self>> {
        keys.get(&Space::Map.key(key))?.map(Self::decode).transpose()
    }
}

/// The new value and time to live of an entry, and the details for the response.
struct EntryUpdate {
    value: Encoded,
    ttl: Option<u64>,
    details: WriteDetails,
}

/// The fields of a write response other than the version.
#[derive(Default)]
struct WriteDetails {
    old: Option<Encoded>,
    new: Option<Encoded>,
    length: u64,
}

/// Updates an entry if it meets the precondition.
fn update_entry<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: Text,
    expect: Expect,
    compute: impl FnOnce(Option<&Entry>) -> Result<std::result::Result<EntryUpdate, Refusal>>,
) -> Result<CommandResult> {
    if let Err(refusal) = check_name("key", &key) {
        return Ok(Err(refusal));
    }
    let existing = Entry::find(cx.keys, &key)?;
    if let Err(refusal) = check_expected(&key, expect, existing.as_ref()) {
        return Ok(Err(refusal));
    }
    let EntryUpdate { value, ttl, details } = match compute(existing.as_ref())? {
        Ok(update) => update,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let (version, created) =
        existing.map_or((1, cx.index), |existing| (existing.version + 1, existing.created));
    let entry = Entry { version, created, modified: cx.index, ttl, value }.encode();
    // The change history shares this buffer with the key store.
    let value = Encoded(entry.slice(HEADER_BYTES..));
    cx.keys.put(Space::Map.key(&key), entry);
    cx.set_timer(
        TimerKey::Entry(key.clone()),
        ttl.map(|ttl| Timer { token: FencingToken(version), renewals: 0, ttl }),
    );
    cx.emit_change(ChangeKind::Put { key, value, version });
    let WriteDetails { old, new, length } = details;
    Ok(Ok(CommandResponse::Written { version, old, new, length }))
}

fn check_expected(key: &str, expect: Expect, found: Option<&Entry>) -> std::result::Result<(), Refusal> {
    let (is_met, expected) = match expect {
        Expect::Any => return Ok(()),
        Expect::Absent => (found.is_none(), "absent".to_owned()),
        Expect::Present => (found.is_some(), "present".to_owned()),
        Expect::Version(version) => {
            (found.is_some_and(|entry| entry.version == version), format!("at version {version}"))
        }
    };
    if is_met {
        return Ok(());
    }
    let actual = found.map_or("does not exist".to_owned(), |entry| format!("has version {}", entry.version));
    Err(Refusal::conflict("map.version", format!("`{key}` {actual}, but was expected to be {expected}")))
}

pub(super) fn put<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: Text,
    value: Encoded,
    expect: Expect,
    ttl: Option<u64>,
) -> Result<CommandResult> {
    update_entry(cx, key, expect, |_| Ok(Ok(EntryUpdate { value, ttl, details: WriteDetails::default() })))
}

pub(super) fn increment<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: &Text,
    by: &Encoded,
) -> Result<CommandResult> {
    update_entry(cx, key.clone(), Expect::Any, |existing| {
        // Reject an unreadable value. An error would stop every member at this entry, even after a restart.
        let old = existing.map_or(Some(Value::Int(0)), |entry| entry.value.value().ok());
        let Some((sum, old)) = old.and_then(|old| Some((sum(&old, &by.value().ok()?)?, old))) else {
            let message = format!("`{key}` or the increment is not a number, or their sum is out of range");
            return Ok(Err(Refusal::conflict("map.number", message)));
        };
        let old = Encoded::of(&old)?;
        let new = Encoded::of(&sum)?;
        let details = WriteDetails { old: Some(old), new: Some(new.clone()), length: 0 };
        Ok(Ok(EntryUpdate { value: new, ttl: existing.and_then(|entry| entry.ttl), details }))
    })
}

/// Adds two numbers; two integers give an integer. Returns `None` on overflow and for non-numeric values.
fn sum(old: &Value, by: &Value) -> Option<Value> {
    match (old, by) {
        (Value::Int(old), Value::Int(by)) => old.checked_add(*by).map(Value::Int),
        _ => Some(old.as_f64()? + by.as_f64()?).filter(|sum| sum.is_finite()).map(Value::from),
    }
}

pub(super) fn append<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: &Text,
    value: &Encoded,
) -> Result<CommandResult> {
    update_entry(cx, key.clone(), Expect::Any, |existing| {
        let list = existing.map_or(Ok(Value::list(Vec::new())), |entry| entry.value.value());
        let Some(mut list) = list.ok().and_then(|list| list.into_list().ok()) else {
            return Ok(Err(Refusal::conflict("map.list", format!("`{key}` is not a list"))));
        };
        let Ok(value) = value.value() else {
            return Ok(Err(Refusal::invalid(
                "map.list",
                format!("the value to append to `{key}` cannot be read"),
            )));
        };
        list.push(value);
        if list.iter().any(has_false_tag) {
            let message = format!(
                "the list `{key}` would hold a map whose only key is `{BYTES_TAG}` or `{ARRAY_TAG}`: set the whole list"
            );
            return Ok(Err(Refusal::invalid("map.list", message)));
        }
        let details = WriteDetails { length: list.len() as u64, ..WriteDetails::default() };
        // An error here would stop every member.
        let value = Encoded::of_any_depth(&Value::list(list))?;
        Ok(Ok(EntryUpdate { value, ttl: existing.and_then(|entry| entry.ttl), details }))
    })
}

/// Returns whether `value` holds a map that only resembles tagged bytes or an array. Members of earlier releases refuse
/// to append it, and all members must reach the same state.
fn has_false_tag(value: &Value) -> bool {
    match value {
        Value::Map(map) if map.len() == 1 && (map.contains_key(BYTES_TAG) || map.contains_key(ARRAY_TAG)) => {
            !matches!(value.read(), Ok(Value::Bytes(_) | Value::Array(_)))
        }
        Value::Map(map) => map.values().any(has_false_tag),
        Value::List(items) => items.iter().any(has_false_tag),
        _ => false,
    }
}

pub(super) fn delete<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: Text,
    expect: Expect,
) -> Result<CommandResult> {
    let existing = Entry::find(cx.keys, &key)?;
    let checked = check_name("key", &key).and_then(|()| check_expected(&key, expect, existing.as_ref()));
    if let Err(refusal) = checked {
        return Ok(Err(refusal));
    }
    let existed = existing.is_some();
    if existed {
        remove(cx, key, false);
    }
    Ok(Ok(CommandResponse::Deleted { existed }))
}

pub(super) fn expire<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    key: Text,
    version: u64,
) -> Result<CommandResult> {
    let existing = Entry::find(cx.keys, &key)?;
    let is_expired = existing.is_some_and(|entry| entry.version == version && entry.ttl.is_some());
    if is_expired {
        remove(cx, key, true);
    }
    Ok(Ok(CommandResponse::Deleted { existed: is_expired }))
}

fn remove<K: Keys>(cx: &mut ApplyContext<'_, K>, key: Text, expired: bool) {
    cx.keys.delete(Space::Map.key(&key));
    cx.set_timer(TimerKey::Entry(key.clone()), None);
    cx.emit_change(ChangeKind::Deleted { key, expired });
}
