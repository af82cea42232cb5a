//! MQTT 3.1.1, as a translation of the packets that the MQTT 5 client writes and reads.
//!
//! Both versions exchange the same packets in the same order, and 3.1.1 lacks their properties and reason codes. So one
//! implementation of sessions, acknowledgements and resending serves both.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mqttbytes_core::primitives::{self, Error as FramingError, ParsedFixedHeader};
use rumqttc::Publish;
use tokio_util::codec::{Decoder, Encoder};

const CONNECT: u8 = 1;
const CONNACK: u8 = 2;
const PUBLISH: u8 = 3;
const PUBACK: u8 = 4;
const PUBCOMP: u8 = 7;
const SUBSCRIBE: u8 = 8;
const SUBACK: u8 = 9;
const DISCONNECT: u8 = 14;

/// Marks a CONNECT with a will, which has properties of its own.
const WILL_FLAG: u8 = 0b100;

const NO_PROPERTIES: &[u8] = &[0];
/// A Receive Maximum of 16. A broker of 3.1.1 cannot announce its limit, and may drop what exceeds it.
const CONNACK_PROPERTIES: &[u8] = &[3, 0x21, 0, 16];
/// The MQTT 5 reason code for each return code of a CONNACK.
const CONNACK_REASONS: [u8; 6] = [0, 0x84, 0x85, 0x88, 0x86, 0x87];
const UNSPECIFIED_ERROR: u8 = 0x80;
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

/// Encodes the client's bytes as MQTT 3.1.1, and decodes the broker's as MQTT 5.
pub(super) struct TranslationCodec {
    max_packet_bytes: usize,
    /// The start of a packet that the client has not written completely.
    outgoing: BytesMut,
    /// The bytes of an oversized payload that are still to come.
    to_discard: usize,
}

impl TranslationCodec {
    pub(super) fn new(max_packet_bytes: usize) -> Self {
        Self { max_packet_bytes, outgoing: BytesMut::new(), to_discard: 0 }
    }
}

impl Encoder<&[u8]> for TranslationCodec {
    type Error = io::Error;

    fn encode(&mut self, bytes: &[u8], out: &mut BytesMut) -> io::Result<()> {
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

impl Decoder for TranslationCodec {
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
            upgrade(header.byte1, body, &mut out).ok_or_else(malformed)?;
        } else if header.byte1 >> 4 == PUBLISH {
            // The broker does not know the limit. After a disconnect it would send the same message again.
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

/// Writes a packet of MQTT 5 as 3.1.1. Returns `None` if it is malformed.
fn downgrade(first: u8, body: &[u8], out: &mut BytesMut) -> Option<()> {
    match first >> 4 {
        CONNECT => {
            let (flags_and_keep_alive, rest) = body.strip_prefix(b"\0\x04MQTT\x05")?.split_at_checked(3)?;
            let payload = skip_properties(rest)?;
            let (client_id, mut rest) = payload.split_at_checked(string_length(payload)?)?;
            if flags_and_keep_alive[0] & WILL_FLAG != 0 {
                rest = skip_properties(rest)?;
            }
            write_packet(first, &[b"\0\x04MQTT\x04", flags_and_keep_alive, client_id, rest], out)
        }
        PUBLISH => {
            let (head, rest) = split_publish(first, body)?;
            write_packet(first, &[head, skip_properties(rest)?], out)
        }
        PUBACK..=PUBCOMP => write_packet(first, &[body.get(..2)?], out),
        SUBSCRIBE => {
            let (id, rest) = body.split_at_checked(2)?;
            let mut filters = skip_properties(rest)?.to_vec();
            let mut offset = 0;
            while let Some(length) = string_length(&filters[offset..]) {
                // Of the options after each filter, only the QoS remains.
                *filters.get_mut(offset + length)? &= 0b11;
                offset += length + 1;
            }
            write_packet(first, &[id, &filters], out)
        }
        DISCONNECT => write_packet(first, &[], out),
        _ => write_packet(first, &[body], out),
    }
}

/// Writes a packet of MQTT 3.1.1 as 5. Returns `None` if it is malformed.
fn upgrade(first: u8, body: &[u8], out: &mut BytesMut) -> Option<()> {
    match first >> 4 {
        CONNACK => {
            let &[flags, code] = body else { return None };
            let reason = CONNACK_REASONS.get(usize::from(code)).copied().unwrap_or(UNSPECIFIED_ERROR);
            write_packet(first, &[&[flags, reason], CONNACK_PROPERTIES], out)
        }
        PUBLISH => {
            let (head, payload) = split_publish(first, body)?;
            write_packet(first, &[head, NO_PROPERTIES, payload], out)
        }
        SUBACK => {
            let (id, codes) = body.split_at_checked(2)?;
            write_packet(first, &[id, NO_PROPERTIES, codes], out)
        }
        _ => write_packet(first, &[body], out),
    }
}

/// Splits the body of a PUBLISH after its topic and packet identifier.
fn split_publish(first: u8, body: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_qos_0 = first & 0b110 == 0;
    body.split_at_checked(string_length(body)? + if is_qos_0 { 0 } else { 2 })
}

/// Returns the length of the string at the start of `bytes`, with its prefix.
fn string_length(bytes: &[u8]) -> Option<usize> {
    bytes.first_chunk::<2>().map(|prefix| 2 + usize::from(u16::from_be_bytes(*prefix)))
}

fn skip_properties(bytes: &[u8]) -> Option<&[u8]> {
    let (prefix, length) = primitives::length(bytes.iter()).ok()?;
    bytes.get(prefix + length..)
}

fn read_header(bytes: &[u8]) -> io::Result<Option<ParsedFixedHeader>> {
    match primitives::parse_fixed_header(bytes.iter()) {
        Ok(header) => Ok(Some(header)),
        Err(FramingError::InsufficientBytes(_)) => Ok(None),
        Err(_) => Err(malformed()),
    }
}

fn write_packet(first: u8, parts: &[&[u8]], out: &mut BytesMut) -> Option<()> {
    out.put_u8(first);
    primitives::write_remaining_length(out, parts.iter().map(|part| part.len()).sum()).ok()?;
    parts.iter().for_each(|part| out.extend_from_slice(part));
    Some(())
}

fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a packet is not valid in MQTT 3.1.1")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decode_bytewise(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut codec = TranslationCodec::new(10);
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
        let cases: [(&[u8], &[u8]); 6] = [
            (
                b"\x10\x11\0\x04MQTT\x05\x02\0\x1e\x03\x21\0\x09\0\x01c",
                b"\x10\x0d\0\x04MQTT\x04\x02\0\x1e\0\x01c",
            ),
            (b"\x31\x05\0\x01t\0x", b"\x31\x04\0\x01tx"),
            (b"\x34\x07\0\x01t\0\x07\0x", b"\x34\x06\0\x01t\0\x07x"),
            (b"\x70\x04\0\x07\x92\0", b"\x70\x02\0\x07"),
            (b"\x82\x0b\0\x01\0\0\x01t\x11\0\x01u\x12", b"\x82\x0a\0\x01\0\x01t\x01\0\x01u\x02"),
            (b"\xc0\0\xe0\x02\0\0", b"\xc0\0\xe0\0"),
        ];
        for (written, sent) in cases {
            let mut codec = TranslationCodec::new(10);
            let mut out = BytesMut::new();
            written.chunks(3).for_each(|chunk| codec.encode(chunk, &mut out).unwrap());
            assert_eq!(&*out, sent);
        }
    }

    #[test]
    fn oversized_payload_is_discarded_and_the_next_message_is_read() {
        let decoded = decode_bytewise(b"\x32\x0d\0\x01t\0\x07too long\x30\x04\0\x01tx").unwrap();
        let expected: [&[u8]; 3] = [b"\x32\x0b\0\x01t\0\x07", OVERSIZED_PROPERTIES, b"\x30\x05\0\x01t\0x"];
        assert_eq!(decoded, expected.concat());
    }

    proptest! {
        #[test]
        fn no_packet_causes_a_panic(first in any::<u8>(), rest in prop::collection::vec(0_u8..16, 0..32)) {
            drop(decode_bytewise(&[vec![first], rest].concat()));
        }
    }
}
