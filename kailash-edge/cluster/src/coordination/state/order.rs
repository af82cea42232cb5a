//! Total ordering of the proposals and events of a group.

use std::collections::BTreeMap;

use bytes::Bytes;
use kailash_core::{Error, Result, Text};

use super::{
    ChangeKind, CommandResponse, CommandResult, Encoded, Keys, NewEvent, OrderedEvent, Refusal, Space,
    machine::{ApplyContext, check_name},
};

/// The number of recent events per group whose ids are retained for deduplication.
pub(super) const MAX_RETAINED_EVENTS: u64 = 65_536;

pub(super) fn propose<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    group: Text,
    id: Option<Text>,
    proposer: Text,
    proposal: Encoded,
) -> Result<CommandResult> {
    let id = id.unwrap_or_else(|| cx.index.to_string().into());
    if let Err(refusal) = check_name("group", &group).and_then(|()| check_name("proposal id", &id)) {
        return Ok(Err(refusal));
    }
    let mut positions = GroupPositions::load(cx.keys, &group, cx.index)?;
    if let Some(EventPosition { position, index }) = positions.lookup(&id)? {
        return Ok(Ok(CommandResponse::Accepted { index, place: position, at: cx.at }));
    }
    let first = positions.count;
    let position = positions.assign(&id);
    positions.store(first)?;
    cx.keys.put(Space::Accepted.key(&group), proposal.0.clone());
    cx.emit_change(ChangeKind::Accepted { group, proposer, proposal });
    Ok(Ok(CommandResponse::Accepted { index: cx.index, place: position, at: cx.at }))
}

pub(super) fn order<K: Keys>(
    cx: &mut ApplyContext<'_, K>,
    group: &Text,
    events: Vec<NewEvent>,
) -> Result<CommandResult> {
    let identified = match check_name("group", group).and_then(|()| assign_ids(cx.index, events)) {
        Ok(identified) => identified,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut positions = GroupPositions::load(cx.keys, group, cx.index)?;
    let sorted = match positions.sort(identified)? {
        Ok(sorted) => sorted,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut ordered = Vec::with_capacity(sorted.len());
    let first_new = positions.count;
    let mut changes = Vec::new();
    for IdentifiedEvent { id, data, .. } in sorted {
        let (position, duplicate) = match positions.lookup(&id)? {
            Some(EventPosition { position, .. }) => (position, true),
            None => (positions.assign(&id), false),
        };
        if !duplicate {
            changes.push(ChangeKind::Ordered { group: group.clone(), id: id.clone(), place: position, data });
        }
        ordered.push(OrderedEvent { id, place: position, duplicate });
    }
    positions.store(first_new)?;
    changes.into_iter().for_each(|change| cx.emit_change(change));
    ordered.sort_unstable_by_key(|event| event.place);
    Ok(Ok(CommandResponse::Ordered { events: ordered, at: cx.at }))
}

/// An event that has an id.
struct IdentifiedEvent {
    id: Text,
    after: Vec<Text>,
    data: Encoded,
}

/// Generates an id for every event that has none.
fn assign_ids(index: u64, events: Vec<NewEvent>) -> std::result::Result<Vec<IdentifiedEvent>, Refusal> {
    let mut identified = Vec::with_capacity(events.len());
    for (offset, NewEvent { id, after, data }) in events.into_iter().enumerate() {
        let id = id.unwrap_or_else(|| format!("{index}-{offset}").into());
        check_name("event id", &id)?;
        identified.push(IdentifiedEvent { id, after, data });
    }
    Ok(identified)
}

/// The position that an event was assigned.
#[derive(Clone, Copy)]
struct EventPosition {
    /// The position in the group.
    position: u64,
    /// The log index of the command that assigned it.
    index: u64,
}

impl EventPosition {
    fn encode(self) -> Bytes {
        [self.position.to_le_bytes(), self.index.to_le_bytes()].concat().into()
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let (position, index) = bytes.split_at_checked(8).unwrap_or_default();
        Ok(Self { position: decode_u64(position)?, index: decode_u64(index)? })
    }
}

/// Assigns and stores the positions of a group's events.
struct GroupPositions<'k, K> {
    keys: &'k mut K,
    group: Text,
    /// The log index of the current command.
    index: u64,
    /// The position of the next event.
    count: u64,
    /// The positions that the current command has assigned.
    assigned: BTreeMap<Text, u64>,
}

impl<'k, K: Keys> GroupPositions<'k, K> {
    fn load(keys: &'k mut K, group: &Text, index: u64) -> Result<Self> {
        let count = keys.get(&Space::Count.key(group))?.map_or(Ok(0), |bytes| decode_u64(&bytes))?;
        Ok(Self { keys, group: group.clone(), index, count, assigned: BTreeMap::new() })
    }

    /// Returns the position of an event, if it has one.
    fn lookup(&self, id: &Text) -> Result<Option<EventPosition>> {
        if let Some(position) = self.assigned.get(id) {
            return Ok(Some(EventPosition { position: *position, index: self.index }));
        }
        let key = Space::Event.key_of(&[self.group.as_bytes(), id.as_bytes()]);
        self.keys.get(&key)?.map(|bytes| EventPosition::decode(&bytes)).transpose()
    }

    fn assign(&mut self, id: &Text) -> u64 {
        let position = self.count;
        self.assigned.insert(id.clone(), position);
        self.count += 1;
        position
    }

    /// Sorts the events topologically by their `after` dependencies, and otherwise keeps their order.
    fn sort(
        &self,
        events: Vec<IdentifiedEvent>,
    ) -> Result<std::result::Result<Vec<IdentifiedEvent>, Refusal>> {
        let mut waiting: Vec<Option<IdentifiedEvent>> = events.into_iter().map(Some).collect();
        let mut remaining: BTreeMap<Text, usize> = BTreeMap::new();
        for event in waiting.iter().flatten() {
            *remaining.entry(event.id.clone()).or_default() += 1;
        }
        let mut sorted = Vec::with_capacity(waiting.len());
        while sorted.len() < waiting.len() {
            let before = sorted.len();
            for slot in &mut waiting {
                let Some(event) =
                    slot.take_if(|event| !event.after.iter().any(|id| remaining.contains_key(id)))
                else {
                    continue;
                };
                if let Some(missing) = self.find_missing_dependency(&event, &sorted)? {
                    let message =
                        format!("`{}` must follow `{missing}`, which has not been ordered yet", event.id);
                    return Ok(Err(Refusal::conflict("order.dependency", message)));
                }
                if let Some(count) = remaining.get_mut(&event.id) {
                    *count -= 1;
                    if *count == 0 {
                        remaining.remove(&event.id);
                    }
                }
                sorted.push(event);
            }
            if sorted.len() == before {
                let ids: Vec<_> = waiting.iter().flatten().map(|event| &*event.id).take(5).collect();
                let message = format!("these events form a dependency cycle: {}", ids.join(", "));
                return Ok(Err(Refusal::invalid("order.cycle", message)));
            }
        }
        Ok(Ok(sorted))
    }

    /// Returns a dependency of `event` that is neither ordered nor in `sorted`.
    fn find_missing_dependency<'e>(
        &self,
        event: &'e IdentifiedEvent,
        sorted: &[IdentifiedEvent],
    ) -> Result<Option<&'e Text>> {
        for id in &event.after {
            if !sorted.iter().any(|before| before.id == *id) && self.lookup(id)?.is_none() {
                return Ok(Some(id));
            }
        }
        Ok(None)
    }

    /// Stores the positions assigned from `first` on, and evicts those beyond the retention limit.
    fn store(self, first: u64) -> Result<()> {
        let group = self.group.as_bytes();
        let by_position = |position: u64| Space::Place.key_of(&[group, &position.to_be_bytes()]);
        let by_id = |id: &[u8]| Space::Event.key_of(&[group, id]);
        for (id, position) in &self.assigned {
            let record = EventPosition { position: *position, index: self.index };
            self.keys.put(by_id(id.as_bytes()), record.encode());
            self.keys.put(by_position(*position), Bytes::copy_from_slice(id.as_bytes()));
        }
        for position in
            first.saturating_sub(MAX_RETAINED_EVENTS)..self.count.saturating_sub(MAX_RETAINED_EVENTS)
        {
            if let Some(id) = self.keys.get(&by_position(position))? {
                self.keys.delete(by_id(&id));
                self.keys.delete(by_position(position));
            }
        }
        if self.count > first {
            self.keys.put(Space::Count.key(&self.group), Bytes::copy_from_slice(&self.count.to_le_bytes()));
        }
        Ok(())
    }
}

fn decode_u64(bytes: &[u8]) -> Result<u64> {
    let prefix = bytes.first_chunk().ok_or_else(|| Error::internal("cannot decode a replicated number"))?;
    Ok(u64::from_le_bytes(*prefix))
}
