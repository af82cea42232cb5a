//! Encodes items as a frame body: small values in MessagePack, followed by large byte values as raw data.

use bytes::Bytes;
use kailash_core::{Error, ErrorKind, Map, Result, Value, node::Item};

use super::frame::{INITIAL_CAPACITY, MAX_BODY_BYTES};
use crate::flow::storage::codec::{self, ItemMetadata};

/// Byte values of at least this size are not copied.
const ZERO_COPY_MIN_BYTES: usize = 4 << 10;

/// The size at which a frame accepts no more items.
const TARGET_FRAME_BYTES: usize = 1 << 20;

/// The encoded form of an item. The number is the length of its value if that follows as raw data, and otherwise 0.
type FrameItem<M, V> = (ItemMetadata<M>, u32, V);

/// Collects the items of one frame.
#[derive(Default)]
pub(in crate::flow) struct ItemEncoder {
    pub(in crate::flow) count: u32,
    small: Vec<u8>,
    large: Vec<Bytes>,
    large_bytes: usize,
}

impl ItemEncoder {
    /// Adds an item, unless the frame is full. Returns whether it was added.
    ///
    /// # Errors
    /// Kind `Limit`, code `link.item`, for an item that is too large for any frame; an item that cannot be encoded.
    pub(in crate::flow) fn add(&mut self, item: &Item) -> Result<bool> {
        if self.large_bytes + self.small.len() >= TARGET_FRAME_BYTES {
            return Ok(false);
        }
        codec::check_depth(&item.value)?;
        let large_value = item.value.as_bytes().filter(|bytes| bytes.len() >= ZERO_COPY_MIN_BYTES);
        let before = self.small.len();
        let null = Value::Null;
        let encoded: FrameItem<&Map, &Value> = match large_value {
            Some(bytes) => (codec::metadata(item), u32::try_from(bytes.len()).unwrap_or(u32::MAX), &null),
            None => (codec::metadata(item), 0, &item.value),
        };
        if self.count == 0 {
            self.small.reserve(INITIAL_CAPACITY);
        }
        codec::encode(&mut self.small, &encoded)?;
        let length = self.large_bytes + large_value.map_or(0, Bytes::len);
        if self.small.len() + length > MAX_BODY_BYTES as usize {
            self.small.truncate(before);
            return if self.count > 0 { Ok(false) } else { Err(too_large()) };
        }
        self.large_bytes = length;
        self.large.extend(large_value.cloned());
        self.count += 1;
        Ok(true)
    }

    /// Returns the length of the MessagePack section, and the parts of the frame body.
    pub(in crate::flow) fn finish(self) -> (u32, Vec<Bytes>) {
        let small = u32::try_from(self.small.len()).unwrap_or(u32::MAX);
        (small, std::iter::once(Bytes::from(self.small)).chain(self.large).collect())
    }
}

/// Decodes `count` items from a frame body whose MessagePack section has `small` bytes.
///
/// # Errors
/// Kind `Internal` if the body is truncated or invalid.
pub(in crate::flow) fn decode_items(count: u32, small: u32, mut body: Bytes) -> Result<Vec<Item>> {
    let truncated = || Error::internal("a frame with items is truncated");
    if small as usize > body.len() {
        return Err(truncated());
    }
    let small = body.split_to(small as usize);
    let mut next = codec::decoder::<FrameItem<Map, Value>>(&small);
    let mut items = Vec::new();
    for _ in 0..count {
        let (metadata, large_length, value) = next()?;
        let value = match large_length as usize {
            0 => value,
            length if length <= body.len() => Value::bytes(body.split_to(length)),
            _ => return Err(truncated()),
        };
        items.push(codec::item_from_parts(metadata, value));
    }
    Ok(items)
}

fn too_large() -> Error {
    let message =
        format!("the item exceeds the limit of {} MiB for a link between processes", MAX_BODY_BYTES >> 20);
    Error::new(ErrorKind::Limit, "link.item", message)
        .with_fixed_limit("split the item, or pass the path of a file")
}

#[cfg(test)]
mod tests {
    use kailash_core::{exec::Timestamp, node::Origin, value};

    use super::*;

    #[test]
    fn items_round_trip_and_large_values_are_not_copied() {
        let large = Bytes::from(vec![5; 100_000]);
        let origin = Some(Origin { id: 7, at: Timestamp::from_unix_micros(123_456) });
        let mut items =
            vec![Item::from(value!({"a": [1, 2.5, null]})), Item::from(Value::bytes(large.clone()))];
        items.push(Item { origin, ..Item::from(Value::bytes(vec![1; 10])).with_meta("frame", 3) });
        let mut encoder = ItemEncoder::default();
        assert!(items.iter().all(|item| encoder.add(item).unwrap()));
        let count = encoder.count;
        let (small, body) = encoder.finish();
        assert_eq!(body[1].as_ptr(), large.as_ptr());
        let body = Bytes::from(body.concat());
        assert_eq!(decode_items(count, small, body.clone()).unwrap(), items);
        assert!(decode_items(count, small, body.slice(..body.len() - 1)).is_err());
        assert!(decode_items(count + 1, small, body).is_err());
    }

    #[test]
    fn full_frame_rejects_further_items() {
        let mut encoder = ItemEncoder::default();
        let item = Item::from(Value::bytes(vec![0; 600 << 10]));
        assert_eq!([0; 3].map(|_| encoder.add(&item).unwrap()), [true, true, false]);
        let huge = Item::from(Value::bytes(vec![0; 81 << 20]));
        assert_eq!(ItemEncoder::default().add(&huge).unwrap_err().code(), "link.item");
    }
}
