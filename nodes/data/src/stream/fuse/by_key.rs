//! `Fuse` with a `key`: joins items of several streams that have the same key and are close in time.

use kailash_core::{Map, Result, Text, Value};

use super::Out;
use crate::keyed::{self, Emitted, Event, Key, KeyedLogic, Micros};

pub(super) const UNMATCHED: usize = Out::LEN;

#[derive(Clone)]
pub(super) struct KeyedFuse {
    pub(super) streams: Vec<Text>,
    pub(super) within: Micros,
    pub(super) max_waiting: usize,
}

/// The items of one key that wait for their partners.
pub(super) struct Waiting {
    /// For each stream, its items with their times, oldest first.
    queues: Vec<Vec<(Micros, Value)>>,
    /// The memory of those items.
    bytes: u64,
}

impl Waiting {
    fn new(queues: Vec<Vec<(Micros, Value)>>) -> Self {
        let bytes = queues.iter().flatten().map(|(_, item)| keyed::value_bytes(item)).sum();
        Self { queues, bytes }
    }

    fn is_empty(&self) -> bool {
        self.queues.iter().all(Vec::is_empty)
    }

    fn insert(&mut self, stream: usize, time: Micros, item: Value) {
        self.bytes += keyed::value_bytes(&item);
        let queue = &mut self.queues[stream];
        queue.insert(queue.partition_point(|(other, _)| *other <= time), (time, item));
    }

    fn remove(&mut self, stream: usize, position: usize) -> Value {
        let (_, item) = self.queues[stream].remove(position);
        self.bytes -= keyed::value_bytes(&item);
        item
    }
}

impl KeyedFuse {
    fn unmatched(&self, stream: usize, item: Value, out: &mut Emitted) {
        out.push(UNMATCHED, Map::from_iter([(self.streams[stream].clone(), item)]));
    }

    /// Returns the position of a partner for each other stream: the oldest with which all are within the time.
    fn find_partners(&self, waiting: &Waiting, event: Event<'_>) -> Option<Vec<Option<usize>>> {
        let times = waiting.queues.iter().flatten().map(|(time, _)| *time);
        let mut starts: Vec<Micros> =
            times.filter(|time| (event.time - self.within..event.time).contains(time)).collect();
        starts.sort_unstable();
        starts.into_iter().chain([event.time]).find_map(|start| {
            let positions = waiting.queues.iter().enumerate().map(|(stream, queue)| {
                if stream == event.port {
                    return Some(None);
                }
                let position = queue.partition_point(|(time, _)| *time < start);
                queue.get(position).filter(|(time, _)| *time <= start + self.within).map(|_| Some(position))
            });
            positions.collect()
        })
    }
}

impl KeyedLogic for KeyedFuse {
    type State = Waiting;

    fn settings(&self) -> Value {
        self.streams.iter().cloned().map(Value::from).collect()
    }

    fn needs_time(&self) -> bool {
        true
    }

    fn leftover_output(&self, port: usize) -> Option<&'static str> {
        (port == UNMATCHED).then_some("unmatched")
    }

    /// Such an item leaves by `unmatched`, which has a warning of its own.
    fn needs_no_key(&self, _: &Value) -> bool {
        true
    }

    fn state_bytes(&self, waiting: &Waiting) -> u64 {
        waiting.bytes
    }

    fn on_item(&self, slot: &mut Option<Waiting>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = event.item.value.clone();
        if *event.key == Key::Null {
            self.unmatched(event.port, item, out);
            return Ok(());
        }

        let positions = slot.as_ref().and_then(|waiting| self.find_partners(waiting, event));
        if positions.is_none() {
            // In a full queue, the item takes the place of the oldest.
            let queue = slot.as_ref().map(|waiting| &waiting.queues[event.port]);
            let oldest =
                queue.filter(|queue| queue.len() >= self.max_waiting).and_then(|queue| queue.first());
            match oldest {
                Some((_, oldest)) => out.check_replacement(Some(oldest), &item)?,
                None => out.check_room(keyed::value_bytes(&item))?,
            }
        }

        let waiting = slot.get_or_insert_with(|| Waiting::new(vec![Vec::new(); self.streams.len()]));
        if let Some(positions) = positions {
            let mut group = Map::new();
            for (stream, position) in positions.into_iter().enumerate() {
                let part = match position {
                    Some(position) => waiting.remove(stream, position),
                    None => item.clone(),
                };
                group.insert(self.streams[stream].clone(), part);
            }
            out.push(Out::GROUPS, event.item.with_value(group));
        } else {
            waiting.insert(event.port, event.time, item);
            if waiting.queues[event.port].len() > self.max_waiting {
                self.unmatched(event.port, waiting.remove(event.port, 0), out);
            }
        }

        slot.take_if(|waiting| waiting.is_empty());
        Ok(())
    }

    fn due(&self, waiting: &Waiting) -> Option<Micros> {
        waiting.queues.iter().filter_map(|queue| queue.first()).map(|(time, _)| time + self.within + 1).min()
    }

    fn on_timer(&self, slot: &mut Option<Waiting>, _: &Key, now: Micros, out: &mut Emitted) {
        let Some(waiting) = slot else { return };
        for (stream, queue) in waiting.queues.iter_mut().enumerate() {
            let over = queue.partition_point(|(time, _)| time + self.within < now);
            for (_, item) in queue.drain(..over) {
                waiting.bytes -= keyed::value_bytes(&item);
                self.unmatched(stream, item, out);
            }
        }

        slot.take_if(|waiting| waiting.is_empty());
    }

    fn on_end(&self, waiting: Waiting, key: &Key, out: &mut Emitted) {
        self.on_timer(&mut Some(waiting), key, Micros::MAX, out);
    }

    fn encode(&self, waiting: &Waiting) -> Result<Value> {
        keyed::encode(&waiting.queues)
    }

    fn decode(&self, stored: &Value) -> Option<Waiting> {
        keyed::decode(stored).map(Waiting::new)
    }
}
