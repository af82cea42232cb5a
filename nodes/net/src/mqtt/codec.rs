//! The packets between the client and its broker: cuts off oversized messages, and translates for MQTT 3.1.1.
//!
//! The client does not announce its size limit, because a broker of MQTT 5 would silently drop a larger message.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mqttbytes_core::primitives::{self, Error as FramingError, ParsedFixedHeader};
use rumqttc::Publish;
use tokio_util::codec::{Decoder, Encoder};

use super::v311::{downgrade, upgrade};

pub(super) const PUBLISH: u8 = 3;

/// The subscription identifier that marks a message whose payload was discarded. No subscription uses it.
const OVERSIZED_ID: usize = 0x0fff_ffff;
const OVERSIZED_PROPERTIES: &[u8] = &[5, 0x0b, 0xff, 0xff, 0xff, 0x7f];

/// Returns whether `message` exceeded the size limit. It has no payload, but still needs its acknowledgement.
pub(super) fn is_oversized(message: &Publish) -> bool {
    message
        .properties
        .as_ref()
        .is_some_and(|properties| properties.subscription_identifiers == [OVERSIZED_ID])
}

/// Converts between the MQTT 5 of the client and the version of the broker.
pub(super) struct PacketCodec {
    max_packet_bytes: usize,
    is_v311: bool,
    /// The start of a packet that the client has not written completely.
    outgoing: BytesMut,
    /// The bytes of an oversized payload that are still to come.
    to_discard: usize,
}

impl PacketCodec {
    pub(super) fn new(max_packet_bytes: usize, is_v311: bool) -> Self {
        Self { max_packet_bytes, is_v311, outgoing: BytesMut::new(), to_discard: 0 }
    }
}

impl Encoder<&[u8]> for PacketCodec {
    type Error = io::Error;

    fn encode(&mut self, bytes: &[u8], out: &mut BytesMut) -> io::Result<()> {
        if !self.is_v311 {
            out.extend_from_slice(bytes);
            return Ok(());
        }

        self.outgoing.extend_from_slice(bytes);
        while let Some(header) = read_header(&self.outgoing)?
            && header.frame_length() <= self.outgoing.len()
        {
            let packet = self.outgoing.split_to(header.frame_length());
            downgrade(header.byte1, &packet[1 + header.remaining_len_len..], out).ok_or_else(malformed)?;
        }
        Ok(())
    }
}

impl Decoder for PacketCodec {
    type Item = Bytes;
    type Error = io::Error;

    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Bytes>> {
        let discarded = self.to_discard.min(input.len());
        input.advance(discarded);
        self.to_discard -= discarded;
        let Some(header) = read_header(input)? else { return Ok(None) };
        let body = &input[1 + header.remaining_len_len..header.frame_length().min(input.len())];
        let is_complete = body.len() == header.remaining_len;
        let mut out = BytesMut::new();
        if header.frame_length() <= self.max_packet_bytes {
            if !is_complete {
                return Ok(None);
            }
            if !self.is_v311 {
                return Ok(Some(input.split_to(header.frame_length()).freeze()));
            }
            upgrade(header.byte1, body, &mut out).ok_or_else(malformed)?;
        } else if header.byte1 >> 4 == PUBLISH {
            // After a disconnect the broker would send the same message again.
            let Some((head, _)) = split_publish(header.byte1, body) else {
                return if is_complete { Err(malformed()) } else { Ok(None) };
            };
            write_packet(header.byte1, &[head, OVERSIZED_PROPERTIES], &mut out).ok_or_else(malformed)?;
        } else {
            return Err(malformed());
        }
        self.to_discard = header.remaining_len - body.len();
        input.advance(header.frame_length() - self.to_discard);
        Ok(Some(out.freeze()))
    }
}

/// Splits the body of a PUBLISH after its topic and packet identifier.
pub(super) fn split_publish(first: u8, body: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_qos_0 = first & 0b110 == 0;
    body.split_at_checked(string_length(body)? + if is_qos_0 { 0 } else { 2 })
}

/// Returns the length of the string at the start of `bytes`, with its prefix.
pub(super) fn string_length(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk::<2>().map(|prefix| 2 + usize::from(u16::from_be_bytes(*prefix)))
}

fn read_header(bytes: &[u8]) -> io::Result<Option<ParsedFixedHeader>> {
    match primitives::parse_fixed_header(bytes.iter()) {
        Ok(header) => Ok(Some(header)),
        Err(FramingError::InsufficientBytes(_)) => Ok(None),
        Err(_) => Err(malformed()),
    }
}

pub(super) fn write_packet(first: u8, parts: &[&[u8]], out: &mut BytesMut) -> Option<()> {
    out.put_u8(first);
    primitives::write_remaining_length(out, parts.iter().map(|part| part.len()).sum()).ok()?;
    parts.iter().for_each(|part| out.extend_from_slice(part));
    Some(())
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a packet is malformed")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode_bytewise(bytes: &[u8], is_v311: bool) -> io::Result<Vec<u8>> {
        let mut codec = PacketCodec::new(10, is_v311);
        let mut input = BytesMut::new();
        let mut decoded = Vec::new();
        for byte in bytes {
            input.put_u8(*byte);
            decoded.extend(codec.decode(&mut input)?.unwrap_or_default());
        }
        Ok(decoded)
    }

    #[test]
    fn packets_of_the_client_lose_properties_options_and_reasons() {
        let cases: [(&[u8], &[u8]); 7] = [
            (
                b"\x10\x11\0\x04MQTT\x05\x02\0\x1e\x03\x21\0\x09\0\x01c",
                b"\x10\x0d\0\x04MQTT\x04\x02\0\x1e\0\x01c",
            ),
            (b"\x31\x05\0\x01t\0x", b"\x31\x04\0\x01tx"),
            (b"\x34\x07\0\x01t\0\x07\0x", b"\x34\x06\0\x01t\0\x07x"),
            (b"\x70\x04\0\x07\x92\0", b"\x70\x02\0\x07"),
            (b"\x82\x0b\0\x01\0\0\x01t\x11\0\x01u\x12", b"\x82\x0a\0\x01\0\x01t\x01\0\x01u\x02"),
            (b"\xa2\x06\0\x02\0\0\x01t", b"\xa2\x05\0\x02\0\x01t"),
            (b"\xc0\0\xe0\x02\0\0", b"\xc0\0\xe0\0"),
        ];
        for (written, sent) in cases {
            let mut codec = PacketCodec::new(10, true);
            let mut out = BytesMut::new();
            written.chunks(3).for_each(|chunk| codec.encode(chunk, &mut out).unwrap());
            assert_eq!(&*out, sent);
        }
    }

    #[test]
    fn oversized_payload_is_discarded_and_the_next_message_is_read() {
        let decoded = decode_bytewise(b"\x32\x0d\0\x01t\0\x07too long\x30\x04\0\x01tx", true).unwrap();
        let expected: [&[u8]; 3] = [b"\x32\x0b\0\x01t\0\x07", OVERSIZED_PROPERTIES, b"\x30\x05\0\x01t\0x"];
        assert_eq!(decoded, expected.concat());
    }

    #[test]
    fn oversized_message_of_version_5_loses_its_properties_too() {
        let decoded =
            decode_bytewise(b"\x32\x0d\0\x01t\0\x07\x02\x01\x01large\x30\x05\0\x01t\0x", false).unwrap();
        let expected: [&[u8]; 3] = [b"\x32\x0b\0\x01t\0\x07", OVERSIZED_PROPERTIES, b"\x30\x05\0\x01t\0x"];
        assert_eq!(decoded, expected.concat());
    }

    proptest! {
        #[test]
        fn no_packet_causes_a_panic(first in any::<u8>(), rest in prop::collection::vec(0_u8..16, 0..32)) {
            let packet = [vec![first], rest].concat();
            drop(decode_bytewise(&packet, true));
            drop(decode_bytewise(&packet, false));
        }
    }
}
