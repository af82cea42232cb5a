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

/// The waiting items of each stream with their times, oldest first.
type Waiting = Vec<Vec<(Micros, Value)>>;

impl KeyedFuse {
    fn unmatched(&self, stream: usize, item: Value, out: &mut Emitted) {
        out.push(UNMATCHED, Map::from_iter([(self.streams[stream].clone(), item)]));
    }

    /// Returns the position of a partner for each other stream: the oldest with which all are within the time.
    fn find_partners(&self, waiting: &Waiting, event: Event<'_>) -> Option<Vec<Option<usize>>> {
        let times = waiting.iter().flatten().map(|(time, _)| *time);
        let mut starts: Vec<Micros> =
            times.filter(|time| (event.time - self.within..event.time).contains(time)).collect();
        starts.sort_unstable();
        starts.into_iter().chain([event.time]).find_map(|start| {
            let positions = waiting.iter().enumerate().map(|(stream, queue)| {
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

    /// The newest item of a stream stands for all of them, so that the estimate is quick.
    fn state_bytes(&self, waiting: &Waiting) -> u64 {
        let of_queue =
            |queue: &Vec<(Micros, Value)>| Some(queue.len() as u64 * keyed::value_bytes(&queue.last()?.1));
        waiting.iter().filter_map(of_queue).sum()
    }

    fn on_item(&self, slot: &mut Option<Waiting>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let item = event.item.value.clone();
        if *event.key == Key::Null {
            self.unmatched(event.port, item, out);
            return Ok(());
        }
        let waiting = slot.get_or_insert_with(|| vec![Vec::new(); self.streams.len()]);
        if let Some(positions) = self.find_partners(waiting, event) {
            let parts = waiting.iter_mut().zip(positions).map(|(queue, position)| {
                position.map_or_else(|| item.clone(), |position| queue.remove(position).1)
            });
            out.push(
                Out::GROUPS,
                event.item.with_value(self.streams.iter().cloned().zip(parts).collect::<Map>()),
            );
        } else {
            let queue = &mut waiting[event.port];
            if queue.len() < self.max_waiting {
                out.check_room(keyed::value_bytes(&item))?;
            }
            queue.insert(queue.partition_point(|(time, _)| *time <= event.time), (event.time, item));
            if queue.len() > self.max_waiting {
                self.unmatched(event.port, queue.remove(0).1, out);
            }
        }
        slot.take_if(|waiting| waiting.iter().all(Vec::is_empty));
        Ok(())
    }

    fn due(&self, waiting: &Waiting) -> Option<Micros> {
        waiting.iter().filter_map(|queue| queue.first()).map(|(time, _)| time + self.within + 1).min()
    }

    fn on_timer(&self, slot: &mut Option<Waiting>, _: &Key, now: Micros, out: &mut Emitted) {
        for (stream, queue) in slot.iter_mut().flatten().enumerate() {
            let over = queue.partition_point(|(time, _)| time + self.within < now);
            queue.drain(..over).for_each(|(_, item)| self.unmatched(stream, item, out));
        }
        slot.take_if(|waiting| waiting.iter().all(Vec::is_empty));
    }

    fn on_end(&self, waiting: Waiting, key: &Key, out: &mut Emitted) {
        self.on_timer(&mut Some(waiting), key, Micros::MAX, out);
    }

    fn encode(&self, waiting: &Waiting) -> Result<Value> {
        keyed::encode(waiting)
    }

    fn decode(&self, stored: &Value) -> Option<Waiting> {
        keyed::decode(stored)
    }
}
