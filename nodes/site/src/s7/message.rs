//! Builds the jobs for a PLC, and parses its answers.
//!
//! A message of S7 travels in data units of ISO 8073, each in a packet of RFC 1006.

use std::ops::Range;

use super::address::MemoryArea;

/// The longest message that any PLC takes, and the one that is proposed.
pub(super) const MAX_PDU_BYTES: usize = 960;
/// A PLC takes 240 bytes or more. With less than this, a job could not hold the largest number or time.
const MIN_PDU_BYTES: usize = 64;
/// The header of a job, its function and its number of items.
pub(super) const JOB_OVERHEAD: usize = 12;
/// The same for an answer, which also has an error code.
pub(super) const ANSWER_OVERHEAD: usize = 14;
/// The address of an item in a job.
pub(super) const ITEM_ADDRESS_BYTES: usize = 12;
/// The result, the unit and the length before the data of an item.
pub(super) const ITEM_HEADER_BYTES: usize = 4;

const PACKET_VERSION: u8 = 3;
const PACKET_HEADER_BYTES: usize = 4;
const CONNECTION_REQUEST: u8 = 0xE0;
const CONNECTION_CONFIRM: u8 = 0xD0;
const DISCONNECT_REQUEST: u8 = 0x80;
const DATA_UNIT: u8 = 0xF0;
const LAST_UNIT: u8 = 0x80;

const PROTOCOL_ID: u8 = 0x32;
const JOB: u8 = 1;
const ACKNOWLEDGEMENT: u8 = 2;
const ANSWER: u8 = 3;
const SETUP: u8 = 0xF0;
const READ: u8 = 4;
const WRITE: u8 = 5;
const ITEM_SUCCESS: u8 = 0xFF;

/// The units in the address of an item.
const ADDRESS_OF_BIT: u8 = 1;
const ADDRESS_OF_BYTES: u8 = 2;
/// The units of the data of an item. These three state their length in bits, and all others in bytes.
const DATA_BIT: u8 = 3;
const DATA_BYTES: u8 = 4;
const DATA_INTEGERS: u8 = 5;

/// Why an answer has no result.
#[derive(Debug, PartialEq)]
pub(super) enum S7Fault {
    Malformed(String),
    /// The PLC has refused or ended the connection.
    Disconnected,
    /// The class and the code of an error of the whole job.
    Job(u16),
}

fn malformed<T>(problem: &str) -> Result<T, S7Fault> {
    Err(S7Fault::Malformed(problem.to_owned()))
}

/// The result with which a PLC refuses one item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ItemRefusal(pub(super) u8);

impl ItemRefusal {
    pub(super) const HARDWARE_FAULT: Self = Self(1);
    pub(super) const ACCESS_DENIED: Self = Self(3);
    pub(super) const OUT_OF_RANGE: Self = Self(5);
    pub(super) const MISSING_OBJECT: Self = Self(10);
}

/// Adjacent bytes, which are one item of a job.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MemoryRange {
    pub(super) area: MemoryArea,
    pub(super) bytes: Range<u32>,
}

impl MemoryRange {
    /// Returns the address of these bytes, or of one `bit` of the first.
    fn item_address(&self, bit: Option<u8>) -> Vec<u8> {
        let (area, block) = self.area.code();
        let start = self.bytes.start;
        let (unit, count, position) = match bit {
            Some(bit) => (ADDRESS_OF_BIT, 1, 8 * start + u32::from(bit)),
            // The code of such an area is also that of its unit.
            None if self.area.has_elements() => (area, self.bytes.len() / 2, start / 2),
            None => (ADDRESS_OF_BYTES, self.bytes.len(), 8 * start),
        };

        // An address of ten more bytes, in the form of a pointer.
        let mut address = vec![0x12, 10, 0x10, unit];
        address.extend((count as u16).to_be_bytes());
        address.extend(block.to_be_bytes());
        address.push(area);
        address.extend(&position.to_be_bytes()[1..]);
        address
    }
}

fn packet(unit: &[u8]) -> Vec<u8> {
    let length = (PACKET_HEADER_BYTES + unit.len()) as u16;
    [&[PACKET_VERSION, 0][..], &length.to_be_bytes(), unit].concat()
}

/// Returns the first packet of a connection. `access_point` has the connection type, the rack and the slot.
pub(super) fn connection_request(access_point: u16) -> Vec<u8> {
    let [connection_type, position] = access_point.to_be_bytes();
    let header = [17, CONNECTION_REQUEST, 0, 0, 0, 1, 0];
    let units_of_1024_bytes = [0xC0, 1, 10];
    let caller = [0xC1, 2, 1, 0];
    let called = [0xC2, 2, connection_type, position];
    packet(&[&header[..], &units_of_1024_bytes, &caller, &called].concat())
}

/// Returns the first message in `received`, or `None` if it is incomplete. The confirmation of a connection is empty.
pub(super) fn find_message(mut received: &[u8]) -> Result<Option<Vec<u8>>, S7Fault> {
    let mut message = Vec::new();
    loop {
        if received.first().is_some_and(|version| *version != PACKET_VERSION) {
            let start = received[..received.len().min(16)].escape_ascii();
            return malformed(&format!("`{start}` is no packet of ISO on TCP"));
        }
        let [_, _, high, low, ..] = *received else { return Ok(None) };
        let length = usize::from(u16::from_be_bytes([high, low]));
        if message.len() + length > 2 * MAX_PDU_BYTES {
            return malformed("the answer is longer than any that was requested");
        }
        let Some((packet, rest)) = received.split_at_checked(length) else { return Ok(None) };
        received = rest;

        match packet.get(PACKET_HEADER_BYTES..).unwrap_or_default() {
            [2, DATA_UNIT, flags, data @ ..] => {
                message.extend(data);
                // Some PLCs send empty units between their messages.
                if flags & LAST_UNIT != 0 && !message.is_empty() {
                    return Ok(Some(message));
                }
            }
            [_, code, ..] if code & 0xF0 == CONNECTION_CONFIRM => return Ok(Some(Vec::new())),
            [_, DISCONNECT_REQUEST, ..] => return Err(S7Fault::Disconnected),
            _ => return malformed("a packet has no data"),
        }
    }
}

/// A request to a PLC.
#[derive(Debug)]
pub(super) struct S7Job {
    /// Begins with the function.
    parameters: Vec<u8>,
    data: Vec<u8>,
}

/// An answer that belongs to its job.
#[derive(Debug)]
pub(super) struct S7Answer {
    /// Those after the function.
    parameters: Vec<u8>,
    data: Vec<u8>,
}

impl S7Job {
    /// Proposes one job at a time, and the largest size.
    pub(super) fn setup() -> Self {
        let [high, low] = (MAX_PDU_BYTES as u16).to_be_bytes();
        Self { parameters: vec![SETUP, 0, 0, 1, 0, 1, high, low], data: Vec::new() }
    }

    pub(super) fn read(items: &[MemoryRange]) -> Self {
        let mut parameters = vec![READ, items.len() as u8];
        parameters.extend(items.iter().flat_map(|item| item.item_address(None)));
        Self { parameters, data: Vec::new() }
    }

    /// Writes `bytes` to `item`, or their only byte to one `bit` of it.
    pub(super) fn write(item: &MemoryRange, bit: Option<u8>, bytes: &[u8]) -> Self {
        let (unit, bits) = match bit {
            Some(_) => (DATA_BIT, 1),
            None => (DATA_BYTES, 8 * bytes.len() as u16),
        };
        let parameters = [&[WRITE, 1][..], &item.item_address(bit)].concat();
        Self { parameters, data: [&[0, unit][..], &bits.to_be_bytes(), bytes].concat() }
    }

    /// Returns the packet. The answer repeats the `reference`.
    pub(super) fn packet(&self, reference: u16) -> Vec<u8> {
        let fields = [reference, self.parameters.len() as u16, self.data.len() as u16].map(u16::to_be_bytes);
        let start = [2, DATA_UNIT, LAST_UNIT, PROTOCOL_ID, JOB, 0, 0];
        packet(&[&start[..], fields.as_flattened(), &self.parameters, &self.data].concat())
    }

    pub(super) fn interpret(&self, reference: u16, message: &[u8]) -> Result<S7Answer, S7Fault> {
        let Some((header @ [PROTOCOL_ID, ACKNOWLEDGEMENT | ANSWER, ..], body)) =
            message.split_first_chunk::<12>()
        else {
            return malformed("the message is no answer of S7");
        };
        let field = |index: usize| u16::from_be_bytes([header[index], header[index + 1]]);
        if field(4) != reference {
            return malformed(&format!("the answer has the reference {} instead of {reference}", field(4)));
        }
        if field(10) != 0 {
            return Err(S7Fault::Job(field(10)));
        }

        match body.split_at_checked(field(6).into()) {
            Some(([function, parameters @ ..], data)) if data.len() == usize::from(field(8)) => {
                if *function != self.parameters[0] {
                    return malformed(&format!(
                        "the answer has the function {function} instead of {}",
                        self.parameters[0]
                    ));
                }
                Ok(S7Answer { parameters: parameters.to_vec(), data: data.to_vec() })
            }
            _ => malformed("the answer has another length than it states"),
        }
    }
}

impl S7Answer {
    /// Returns the size of a message on which the answer to the setup agrees.
    pub(super) fn pdu_size(&self) -> Result<usize, S7Fault> {
        let [_, _, _, _, _, high, low] = self.parameters[..] else {
            return malformed("the answer has no PDU size");
        };
        let size = usize::from(u16::from_be_bytes([high, low]));
        if size < MIN_PDU_BYTES {
            return malformed(&format!("the PDU size of {size} bytes is too small"));
        }
        Ok(size.min(MAX_PDU_BYTES))
    }

    /// Returns the bytes of each of the `items` that were requested.
    pub(super) fn read_results(
        &self,
        items: &[MemoryRange],
    ) -> Result<Vec<Result<Vec<u8>, ItemRefusal>>, S7Fault> {
        if self.parameters != [items.len() as u8] {
            return malformed(&format!(
                "the answer does not have the {} items that were requested",
                items.len()
            ));
        }

        let mut results = Vec::with_capacity(items.len());
        let mut data = &self.data[..];
        for item in items {
            let [result, unit, high, low, ref rest @ ..] = *data else {
                return malformed("the answer lacks an item");
            };
            // No data follows a refusal, although some PLCs state a length.
            if result != ITEM_SUCCESS {
                results.push(Err(ItemRefusal(result)));
                data = rest;
                continue;
            }

            let mut length = usize::from(u16::from_be_bytes([high, low]));
            if matches!(unit, DATA_BIT | DATA_BYTES | DATA_INTEGERS) {
                length = length.div_ceil(8);
            }
            let Some(bytes) = rest.get(..length).filter(|bytes| bytes.len() == item.bytes.len()) else {
                return malformed(&format!(
                    "an item does not have the {} bytes that were requested",
                    item.bytes.len()
                ));
            };
            results.push(Ok(bytes.to_vec()));
            // Each item begins at an even position.
            data = rest.get(length.next_multiple_of(2)..).unwrap_or_default();
        }

        if !data.is_empty() {
            return malformed("the answer has bytes after its last item");
        }
        Ok(results)
    }

    pub(super) fn write_result(&self) -> Result<Result<(), ItemRefusal>, S7Fault> {
        match (&self.parameters[..], &self.data[..]) {
            ([1], [ITEM_SUCCESS, ..]) => Ok(Ok(())),
            ([1], [result, ..]) => Ok(Err(ItemRefusal(*result))),
            _ => malformed("the answer does not confirm one item"),
        }
    }
}
