//! Items in a frame: small ones in MessagePack, large bytes as they are behind them.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Map, Result, Value, node::Item};

use super::frame::{INITIAL_CAPACITY, MAX_REST};
use crate::flow::packed::{self, Known};

/// Bytes from this length on are not copied.
const LARGE: usize = 4 << 10;

/// The length in bytes from which on a frame takes no more items.
const FULL: usize = 1 << 20;

/// An item as it is written. If its value lies behind the others, it says how long it is.
type Written<M, V> = (Known<M>, u32, V);

/// The items of a frame.
#[derive(Default)]
pub(super) struct Packed {
    pub(super) count: u32,
    small: Vec<u8>,
    large: Vec<Bytes>,
    length: usize,
}

impl Packed {
    /// Adds an item, unless there is much already. Returns whether it did.
    ///
    /// # Errors
    /// Kind `Limit`, code `link.item`, for an item that no frame has room for; what has no form.
    pub(super) fn add(&mut self, item: &Item) -> Result<bool> {
        if self.length + self.small.len() >= FULL {
            return Ok(false);
        }
        let apart = item.value.as_bytes().filter(|bytes| bytes.len() >= LARGE);
        let (before, null) = (self.small.len(), Value::Null);
        let written: Written<&Map, &Value> = match apart {
            Some(bytes) => (packed::known(item), u32::try_from(bytes.len()).unwrap_or(u32::MAX), &null),
            None => (packed::known(item), 0, &item.value),
        };
        if self.count == 0 {
            self.small.reserve(INITIAL_CAPACITY);
        }
        packed::put(&mut self.small, &written)?;
        let length = self.length + apart.map_or(0, Bytes::len);
        if self.small.len() + length > MAX_REST as usize {
            self.small.truncate(before);
            return if self.count > 0 { Ok(false) } else { Err(too_large()) };
        }
        self.length = length;
        self.large.extend(apart.cloned());
        self.count += 1;
        Ok(true)
    }

    /// The rest of the frame, and how much of it is before the large values.
    pub(super) fn rest(self) -> (u32, Vec<Bytes>) {
        let small = u32::try_from(self.small.len()).unwrap_or(u32::MAX);
        (small, std::iter::once(Bytes::from(self.small)).chain(self.large).collect())
    }
}

/// The items of a frame, of which `small` bytes are before the large values.
///
/// # Errors
/// Kind `Internal`: something else is there.
pub(super) fn unpacked(count: u32, small: u32, mut rest: Bytes) -> Result<Vec<Item>> {
    let cut = || Error::internal("a frame with items is too short");
    if small as usize > rest.len() {
        return Err(cut());
    }
    let small = rest.split_to(small as usize);
    let (mut next, mut items) = (packed::reader::<Written<Map, Value>>(&small), Vec::new());
    for _ in 0..count {
        let (known, apart, value) = next()?;
        let value = match apart as usize {
            0 => value,
            length if length <= rest.len() => Value::bytes(rest.split_to(length)),
            _ => return Err(cut()),
        };
        items.push(packed::item(known, value));
    }
    Ok(items)
}

fn too_large() -> Error {
    let message = format!("no more than {} MiB of one item go to another process", MAX_REST >> 20);
    Error::new(ErrorKind::Limit, "link.item", message)
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::Timestamp, node::Origin, value};

    use super::*;

    #[test]
    fn items_arrive_as_they_were_and_large_ones_are_not_copied() {
        let large = Bytes::from(vec![5; 100_000]);
        let origin = Some(Origin { id: 7, at: Timestamp::from_unix_micros(123_456) });
        let mut items =
            vec![Item::from(value!({"a": [1, 2.5, null]})), Item::from(Value::bytes(large.clone()))];
        items.push(Item { origin, ..Item::from(Value::bytes(vec![1; 10])).with_meta("frame", 3) });
        let mut packed = Packed::default();
        assert!(items.iter().all(|item| packed.add(item).unwrap()));
        let count = packed.count;
        let (small, rest) = packed.rest();
        assert_eq!(rest[1].as_ptr(), large.as_ptr());
        let rest = Bytes::from(rest.concat());
        assert_eq!(unpacked(count, small, rest.clone()).unwrap(), items);
        assert!(unpacked(count, small, rest.slice(..rest.len() - 1)).is_err());
        assert!(unpacked(count + 1, small, rest).is_err());
    }

    #[test]
    fn a_frame_takes_no_more_than_it_has_room_for() {
        let mut packed = Packed::default();
        let item = Item::from(Value::bytes(vec![0; 600 << 10]));
        assert_eq!([0; 3].map(|_| packed.add(&item).unwrap()), [true, true, false]);
        let huge = Item::from(Value::bytes(vec![0; 81 << 20]));
        assert_eq!(Packed::default().add(&huge).unwrap_err().code(), "link.item");
    }
}
