//! MQTT 3.1.1, as a translation of the packets that the MQTT 5 client writes and reads.
//!
//! Both versions exchange the same packets in the same order, and 3.1.1 lacks their properties and reason codes. So one
//! implementation of sessions, acknowledgements and resending serves both.

use bytes::BytesMut;
use mqttbytes_core::primitives;

use super::codec::{PUBLISH, split_publish, string_length, write_packet};

const CONNECT: u8 = 1;
const CONNACK: u8 = 2;
const PUBACK: u8 = 4;
const PUBCOMP: u8 = 7;
const SUBSCRIBE: u8 = 8;
const SUBACK: u8 = 9;
const UNSUBSCRIBE: u8 = 10;
const UNSUBACK: u8 = 11;
const DISCONNECT: u8 = 14;

/// Marks a CONNECT with a will, which has properties of its own.
const WILL_FLAG: u8 = 0b100;

const NO_PROPERTIES: &[u8] = &[0];
/// A Receive Maximum of 16. A broker of 3.1.1 cannot announce its limit, and may drop what exceeds it.
const CONNACK_PROPERTIES: &[u8] = &[3, 0x21, 0, 16];
/// The MQTT 5 reason code for each return code of a CONNACK.
const CONNACK_REASONS: [u8; 6] = [0, 0x84, 0x85, 0x88, 0x86, 0x87];
const SUCCESS: u8 = 0;
const UNSPECIFIED_ERROR: u8 = 0x80;

/// Writes a packet of MQTT 5 as 3.1.1. Returns `None` if it is malformed.
pub(super) fn downgrade(first: u8, body: &[u8], out: &mut BytesMut) -> Option<()> {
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
        UNSUBSCRIBE => {
            let (id, rest) = body.split_at_checked(2)?;
            write_packet(first, &[id, skip_properties(rest)?], out)
        }
        DISCONNECT => write_packet(first, &[], out),
        _ => write_packet(first, &[body], out),
    }
}

/// Writes a packet of MQTT 3.1.1 as 5. Returns `None` if it is malformed.
pub(super) fn upgrade(first: u8, body: &[u8], out: &mut BytesMut) -> Option<()> {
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
        // MQTT 5 has a reason code for each filter, and the client unsubscribes from one at a time.
        UNSUBACK => write_packet(first, &[body, NO_PROPERTIES, &[SUCCESS]], out),
        _ => write_packet(first, &[body], out),
    }
}

fn skip_properties(bytes: &[u8]) -> Option<&[u8]> {
    let (prefix, length) = primitives::length(bytes.iter()).ok()?;
    bytes.get(prefix + length..)
}
