//! [`RecordBatch`]: encoded records in one buffer, so that a device forwards them without decoding them.

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// The maximum number of records in a batch.
pub const MAX_BATCH_RECORDS: usize = 8192;

/// Encoded [records](super::DeviceRecord), each after its length as a little-endian `u32`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordBatch {
    bytes: Vec<u8>,
    len: usize,
}

impl RecordBatch {
    /// Appends an encoded record.
    pub fn push(&mut self, record: &[u8]) {
        self.bytes.extend_from_slice(&u32::try_from(record.len()).unwrap_or(u32::MAX).to_le_bytes());
        self.bytes.extend_from_slice(record);
        self.len += 1;
    }

    /// Returns the number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there is no record.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the size before compression.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Iterates over the encoded records.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.bytes.as_slice();
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let (record, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            rest = tail;
            Some(record)
        })
    }
}

impl Serialize for RecordBatch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.bytes)
    }
}

impl<'de> Deserialize<'de> for RecordBatch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut batch = Self { bytes: Bytes::deserialize(deserializer)?.into(), len: 0 };
        let (len, framed) =
            batch.iter().fold((0, 0), |(len, bytes), record| (len + 1, bytes + 4 + record.len()));
        if framed != batch.bytes.len() {
            return Err(D::Error::custom("the last record of the batch is cut off"));
        }
        if len > MAX_BATCH_RECORDS {
            return Err(D::Error::custom(format!(
                "a batch may have {MAX_BATCH_RECORDS} records (a fixed limit), not {len}"
            )));
        }
        batch.len = len;
        Ok(batch)
    }
}
