//! Encodes messages as MessagePack with their format version, and compresses the larger ones with gzip.

use std::io::{Read as _, Write as _};

use bytes::Bytes;
use flate2::{Compression, bufread::GzDecoder, write::GzEncoder};
use kailash_core::{Error, ErrorKind, FormatVersion, Result, Retry};
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

/// The version of the messages, and of the records in them. 1.1 adds sets, and 1.2 the health of flows and requests.
pub const FORMAT: FormatVersion = FormatVersion::new(1, 2);

/// The media type of an encoded message.
pub const MEDIA_TYPE: &str = "application/vnd.kailash.uplink";

/// The maximum size of a message, before and after decompression.
pub const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// Smaller messages fit one packet anyway.
const MIN_COMPRESSED_BYTES: usize = 1024;

/// No encoded message starts like this: it is a list of two.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The maximum nesting of a message or record, which bounds the stack of the decoder.
pub(super) const MAX_DEPTH: usize = 140;

/// Encodes a message.
///
/// # Errors
/// Kind `Limit`, code `uplink.size`, above [`MAX_MESSAGE_BYTES`].
pub fn encode(message: &impl Serialize) -> Result<Bytes> {
    let plain = rmp_serde::to_vec_named(&(FORMAT, message)).map_err(|error| encode_error(&error))?;
    if plain.len() > MAX_MESSAGE_BYTES {
        return Err(too_large());
    }
    if plain.len() < MIN_COMPRESSED_BYTES {
        return Ok(plain.into());
    }
    let mut encoder = GzEncoder::new(Vec::with_capacity(plain.len() / 4), Compression::new(2));
    let compressed = encoder.write_all(&plain).and_then(|()| encoder.finish());
    let compressed = compressed.map_err(|error| encode_error(&error))?;
    Ok(if compressed.len() < plain.len() { compressed } else { plain }.into())
}

/// Decodes a message.
///
/// # Errors
/// Kind `Invalid`, code `uplink.message` or `format.newer`; kind `Limit`, code `uplink.size`.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let mut inflated = Vec::new();
    let plain = if bytes.starts_with(&GZIP_MAGIC) {
        let mut decoder = GzDecoder::new(bytes).take(MAX_MESSAGE_BYTES as u64 + 1);
        decoder.read_to_end(&mut inflated).map_err(|error| malformed(&error))?;
        &inflated
    } else {
        bytes
    };
    if plain.len() > MAX_MESSAGE_BYTES {
        return Err(too_large());
    }
    // The version comes first, because it explains why the rest does not decode.
    let (format, IgnoredAny) = from_msgpack::<(FormatVersion, IgnoredAny)>(plain)?;
    FORMAT.check_message(format)?;
    from_msgpack::<(IgnoredAny, T)>(plain).map(|(_, message)| message)
}

pub(super) fn from_msgpack<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let mut deserializer = rmp_serde::Deserializer::from_read_ref(bytes);
    deserializer.set_max_depth(MAX_DEPTH);
    T::deserialize(&mut deserializer).map_err(|error| malformed(&error))
}

pub(super) fn malformed(cause: &dyn std::fmt::Display) -> Error {
    // The cause may quote any amount of the input.
    let cause: String = cause.to_string().chars().take(200).collect();
    Error::invalid("uplink.message", format!("the message is malformed: {cause}"))
}

pub(super) fn encode_error(cause: &dyn std::fmt::Display) -> Error {
    Error::internal(format!("cannot encode a message: {cause}"))
}

fn too_large() -> Error {
    let message = format!("a message may have {MAX_MESSAGE_BYTES} bytes at most");
    Error::new(ErrorKind::Limit, "uplink.size", message)
        .with_retry(Retry::Never)
        .with_fixed_limit("keep large data out of results and entries")
}

#[cfg(test)]
mod tests {
    use kailash_core::Value;
    use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

    use super::*;
    use crate::uplink::{DeviceRecord, Upload};

    #[test]
    fn large_message_is_compressed_and_restored() {
        let text = "cold room ".repeat(10_000);
        let encoded = encode(&text).unwrap();
        assert!(encoded.len() < text.len() / 20, "{} bytes", encoded.len());
        assert_eq!(decode::<String>(&encoded).unwrap(), text);
    }

    #[test]
    fn message_that_inflates_beyond_the_limit_is_refused() {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&vec![0; MAX_MESSAGE_BYTES + 1]).unwrap();
        assert_eq!(decode::<Value>(&encoder.finish().unwrap()).unwrap_err().code(), "uplink.size");
    }

    #[test]
    fn message_of_a_later_major_version_is_refused_by_its_version() {
        let bytes = rmp_serde::to_vec_named(&(FormatVersion::new(2, 0), "anything")).unwrap();
        assert_eq!(decode::<Upload>(&bytes).unwrap_err().code(), "format.newer");
    }

    #[test]
    fn deep_nesting_is_refused() {
        assert_eq!(from_msgpack::<Value>(&[0x91; 100_000]).unwrap_err().code(), "uplink.message");
    }

    #[test]
    fn mutated_uploads_never_panic() {
        let mut upload = Upload::default();
        upload.records.push(&DeviceRecord::example(1).encode().unwrap());
        let intact = encode(&upload).unwrap();
        let mut random = StdRng::seed_from_u64(1);
        let mut refused = 0;
        for _ in 0..5000 {
            let mut bytes = intact.to_vec();
            bytes[random.random_range(0..intact.len())] = random.random();
            let records = decode::<Upload>(&bytes).and_then(|upload| {
                upload.records.iter().map(DeviceRecord::decode).collect::<Result<Vec<_>>>()
            });
            refused += usize::from(records.is_err());
        }
        assert!(refused > 1000, "only {refused} were refused");
    }
}
