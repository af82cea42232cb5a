//! Replaces the parts of a value that JSON carries badly with tags, and back.
//!
//! Large bytes and arrays become `{TAG: [offset, dtype, shape]}`, a place in shared memory. `TAG` is random, so that no
//! item can pass for one.

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
};

use bytemuck::cast_slice;
use kailash_core::{Array, Error, Map, Numbers, Result, Text, Value, from_value, value};

use super::shared_memory::{SHARED_BYTES, SharedMemory};
use crate::non_finite;

/// The size from which shared memory is quicker than base64.
const MIN_SHARED_BYTES: usize = 2048;
/// The `dtype` of bytes that are no array.
const BYTES: &str = "bytes";

/// Returns `value` with each part that `replace` maps to another, or `None` if there is no such part.
pub(super) fn rewrite(
    value: &Value,
    replace: &mut impl FnMut(&Value) -> Result<Option<Value>>,
) -> Result<Option<Value>> {
    if let Some(replaced) = replace(value)? {
        return Ok(Some(replaced));
    }
    match value {
        Value::List(items) => {
            let mut copy: Option<Vec<Value>> = None;
            for (index, item) in items.iter().enumerate() {
                if let Some(replaced) = rewrite(item, replace)? {
                    copy.get_or_insert_with(|| items.to_vec())[index] = replaced;
                }
            }
            Ok(copy.map(Value::list))
        }
        Value::Map(fields) => {
            let mut copy: Option<Map> = None;
            for (name, field) in fields.iter() {
                if let Some(replaced) = rewrite(field, replace)? {
                    copy.get_or_insert_with(|| Map::clone(fields)).insert(name.clone(), replaced);
                }
            }
            Ok(copy.map(Value::from))
        }
        _ => Ok(None),
    }
}

/// Writes and reads the tags of one process.
pub(super) struct ValueTagger {
    pub(super) tag: Text,
    pub(super) memory: Option<SharedMemory>,
    /// The size of the bytes and arrays in the current message.
    pub(super) message_bytes: usize,
}

impl ValueTagger {
    pub(super) fn new(memory: Option<SharedMemory>) -> Self {
        let tag = format!("$shared{:x}", RandomState::new().hash_one(0)).into();
        Self { tag, memory, message_bytes: 0 }
    }

    /// Returns `value` as the worker reads it.
    pub(super) fn tag(&mut self, value: &Value) -> Value {
        let tagged = rewrite(value, &mut |part| {
            Ok(match part {
                Value::Float(number) if !number.is_finite() => Some(non_finite::tag(part)),
                Value::Bytes(bytes) => self.share(bytes, BYTES, &[bytes.len()]),
                Value::Array(array) => {
                    self.share(bytes_of(array.numbers()), array.numbers().dtype(), array.shape())
                }
                _ => None,
            })
        });
        tagged.ok().flatten().unwrap_or_else(|| value.clone())
    }

    fn share(&mut self, bytes: &[u8], dtype: &str, shape: &[usize]) -> Option<Value> {
        self.message_bytes += bytes.len();
        let offset = self.memory.as_mut().filter(|_| bytes.len() >= MIN_SHARED_BYTES)?.write(bytes)?;
        let shape: Value = shape.iter().map(|len| Value::from(*len as u64)).collect();
        Some(Map::from_iter([(self.tag.clone(), value!([offset, dtype, shape]))]).into())
    }

    /// Replaces the tags that the worker has written into `value`.
    pub(super) fn untag(&mut self, value: &mut Value) -> Result<()> {
        let untagged = rewrite(value, &mut |part| {
            if part.as_map().is_none_or(|fields| fields.len() != 1) {
                return Ok(None);
            }
            let Some(place) = part.get(&self.tag) else {
                return Ok(non_finite::number_of(part).map(Value::Float));
            };
            let invalid = || Error::invalid("python.value", "the process has returned an invalid array");
            self.read(place).map(Some).ok_or_else(invalid)
        })?;
        untagged.into_iter().for_each(|untagged| *value = untagged);
        Ok(())
    }

    fn read(&mut self, place: &Value) -> Option<Value> {
        let (offset, dtype, shape): (u64, String, Vec<usize>) = from_value(place).ok()?;
        let count = shape.iter().try_fold(1_usize, |count, len| count.checked_mul(*len))?;
        // Many tags for the same range must not multiply the memory that an answer takes here.
        self.message_bytes =
            self.message_bytes.checked_add(count).filter(|sum| *sum as u64 <= SHARED_BYTES)?;
        let memory = self.memory.as_ref()?;
        let numbers = match dtype.as_str() {
            BYTES => return memory.read_bytes(offset, count).map(Value::bytes),
            "u8" => Numbers::U8(memory.read_bytes(offset, count)?.into()),
            "i16" => Numbers::I16(memory.read(offset, count)?.into()),
            "i32" => Numbers::I32(memory.read(offset, count)?.into()),
            "i64" => Numbers::I64(memory.read(offset, count)?.into()),
            "f32" => Numbers::F32(memory.read(offset, count)?.into()),
            "f64" => Numbers::F64(memory.read(offset, count)?.into()),
            _ => return None,
        };
        Some(Value::Array(Arc::new(Array::with_shape(numbers, shape)?)))
    }
}

fn bytes_of(numbers: &Numbers) -> &[u8] {
    match numbers {
        Numbers::U8(numbers) => numbers,
        Numbers::I16(numbers) => cast_slice(numbers),
        Numbers::I32(numbers) => cast_slice(numbers),
        Numbers::I64(numbers) => cast_slice(numbers),
        Numbers::F32(numbers) => cast_slice(numbers),
        Numbers::F64(numbers) => cast_slice(numbers),
    }
}
