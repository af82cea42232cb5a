//! Puts a request into a frame of TCP, RTU or ASCII, and finds its answer among the bytes that arrive.

use schemars::JsonSchema;
use serde::Deserialize;

use super::pdu::{EXCEPTION_FLAG, ModbusRequest};

/// The transaction, the protocol and the length of what follows.
const TCP_HEADER_BYTES: usize = 6;
/// The unit id and the checksum.
const RTU_OVERHEAD_BYTES: usize = 3;
const MAX_PDU_BYTES: usize = 253;
/// Devices without a gateway use these unit ids for themselves.
const DIRECT_UNIT_IDS: [u8; 2] = [0, 255];
const SHOWN_BYTES: usize = 12;

/// The frames on the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ModbusProtocol {
    /// Modbus TCP.
    Tcp,
    /// Modbus RTU, also through a converter that passes its bytes over TCP.
    Rtu,
    /// Modbus ASCII, also through such a converter.
    Ascii,
}

/// What the bytes that have arrived so far amount to. The texts say what is wrong if no more arrive.
#[derive(Debug, PartialEq)]
pub(super) enum AnswerSearch {
    /// The function code and the data of the answer.
    Answer(Vec<u8>),
    Nothing,
    /// The answer has begun.
    Partial(String),
    /// The answer may still follow.
    Unusable(String),
    /// No answer can follow.
    Broken(String),
}

/// What surrounds a request and its answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Envelope {
    pub(super) protocol: ModbusProtocol,
    /// Whether the line returns each written byte, as some RS-485 adapters do.
    pub(super) has_echo: bool,
    pub(super) transaction: u16,
    pub(super) unit_id: u8,
}

impl Envelope {
    pub(super) fn frame(self, pdu: &[u8]) -> Vec<u8> {
        let addressed = [&[self.unit_id], pdu].concat();
        match self.protocol {
            ModbusProtocol::Tcp => {
                let header = [self.transaction, 0, addressed.len() as u16].map(u16::to_be_bytes);
                [header.as_flattened(), &addressed].concat()
            }
            ModbusProtocol::Rtu => [&addressed[..], &crc(&addressed).to_le_bytes()].concat(),
            ModbusProtocol::Ascii => {
                format!(":{}{:02X}\r\n", hex(&addressed, ""), sum(&addressed).wrapping_neg()).into_bytes()
            }
        }
    }

    pub(super) fn find_answer(self, request: &ModbusRequest, received: &[u8]) -> AnswerSearch {
        let sent = self.frame(request.bytes());
        let echo_start = received.windows(sent.len()).position(|window| window == sent);
        let is_own_confirmation = !request.is_read() && request.answer_length() == request.bytes().len();
        let rest = match echo_start {
            Some(start) if self.has_echo => &received[start + sent.len()..],
            None if self.has_echo && !received.is_empty() => {
                let problem =
                    format!("`echo` is set, but the request has not come back in {}", shown(received));
                return AnswerSearch::Unusable(problem);
            }
            // An unexpected echo could pass for an answer. At most a stray byte comes before it.
            Some(start @ 0..=1) if !is_own_confirmation => match &received[start + sent.len()..] {
                [] => {
                    return AnswerSearch::Unusable(
                        "only the request has come back, as with `echo`".to_owned(),
                    );
                }
                rest => rest,
            },
            _ => received,
        };

        match self.protocol {
            _ if rest.is_empty() => AnswerSearch::Nothing,
            ModbusProtocol::Tcp => self.find_in_tcp(rest),
            ModbusProtocol::Rtu => self.find_in_rtu(request, rest),
            ModbusProtocol::Ascii => self.find_in_ascii(rest),
        }
    }

    /// Skips the answers to earlier requests, which a gateway may pass on even to a new connection.
    fn find_in_tcp(self, mut bytes: &[u8]) -> AnswerSearch {
        loop {
            let Some((header, rest)) = bytes.split_first_chunk::<TCP_HEADER_BYTES>() else {
                return cut_off(bytes);
            };
            let transaction = u16::from_be_bytes([header[0], header[1]]);
            let length = usize::from(u16::from_be_bytes([header[4], header[5]]));
            if header[2..4] != [0, 0] || !(2..=MAX_PDU_BYTES + 1).contains(&length) {
                return AnswerSearch::Broken(format!("{} is no frame of Modbus TCP", shown(bytes)));
            }
            let Some(([unit_id, pdu @ ..], following)) = rest.split_at_checked(length) else {
                return cut_off(bytes);
            };

            if transaction == self.transaction {
                let is_direct = DIRECT_UNIT_IDS.contains(unit_id) || DIRECT_UNIT_IDS.contains(&self.unit_id);
                if *unit_id != self.unit_id && !is_direct {
                    return AnswerSearch::Broken(self.other_unit(*unit_id));
                }
                return AnswerSearch::Answer(pdu.to_vec());
            }
            if following.is_empty() {
                let expected = self.transaction;
                let mut problem =
                    format!("the answer has the transaction id {transaction} instead of {expected}");
                if transaction == 0 {
                    problem.push_str("; if it always has, set `zero_transaction_id: true`");
                }
                return AnswerSearch::Unusable(problem);
            }
            bytes = following;
        }
    }

    /// RTU has no start mark, and a line gives stray bytes when it turns round. So each position is tried.
    fn find_in_rtu(self, request: &ModbusRequest, bytes: &[u8]) -> AnswerSearch {
        let mut problem = None;
        for start in 0..bytes.len() {
            let rest = &bytes[start..];
            let [unit_id, function, third, ..] = *rest else { break };
            if function & !EXCEPTION_FLAG != request.function() {
                continue;
            }

            let is_exception = function & EXCEPTION_FLAG != 0;
            let length = match is_exception {
                true => 2,
                false if request.is_read() => 2 + usize::from(third),
                false => request.answer_length(),
            };
            let is_expected = unit_id == self.unit_id && (is_exception || length == request.answer_length());
            match rest.get(..length + RTU_OVERHEAD_BYTES) {
                Some(frame) if crc(frame) == 0 && unit_id == self.unit_id => {
                    return AnswerSearch::Answer(frame[1..=length].to_vec());
                }
                Some(frame) if crc(frame) == 0 => problem = Some(self.other_unit(unit_id)),
                Some(frame) if is_expected => problem = Some(wrong_checksum(frame)),
                // The search stops here, because the data of this answer could look like another frame.
                None if is_expected => return cut_off(rest),
                _ => {}
            }
        }
        AnswerSearch::Unusable(
            problem.unwrap_or_else(|| format!("{} is no answer in Modbus RTU", shown(bytes))),
        )
    }

    fn find_in_ascii(self, bytes: &[u8]) -> AnswerSearch {
        let mut search = AnswerSearch::Unusable(format!("{} is no answer in Modbus ASCII", shown(bytes)));
        for text in bytes.split(|byte| *byte == b':').skip(1) {
            let Some(end) = text.iter().position(|byte| *byte == b'\n') else {
                search = cut_off(text);
                continue;
            };
            let frame = from_hex(text[..end].trim_ascii_end()).unwrap_or_default();
            let problem = match &frame[..] {
                [] | [_] | [_, _] => {
                    format!("the answer `{}` is damaged", text[..end.min(40)].escape_ascii())
                }
                _ if sum(&frame) != 0 => wrong_checksum(&frame),
                [unit_id, ..] if *unit_id != self.unit_id => self.other_unit(*unit_id),
                [_, pdu @ .., _] => return AnswerSearch::Answer(pdu.to_vec()),
            };
            search = AnswerSearch::Unusable(problem);
        }
        search
    }

    fn other_unit(self, unit_id: u8) -> String {
        format!("the answer has the unit id {unit_id} instead of {}", self.unit_id)
    }
}

fn cut_off(start: &[u8]) -> AnswerSearch {
    AnswerSearch::Partial(format!("the answer breaks off after {} bytes", start.len()))
}

fn wrong_checksum(frame: &[u8]) -> String {
    format!("the answer {} has a wrong checksum", shown(frame))
}

/// Returns the CRC of RTU. It is zero for bytes that end with their own.
fn crc(bytes: &[u8]) -> u16 {
    let mut crc = 0xFFFF;
    for byte in bytes {
        crc ^= u16::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 1 { crc >> 1 ^ 0xA001 } else { crc >> 1 };
        }
    }
    crc
}

fn sum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_add(*byte))
}

fn hex(bytes: &[u8], separator: &str) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect::<Vec<_>>().join(separator)
}

fn from_hex(digits: &[u8]) -> Option<Vec<u8>> {
    let (pairs, []) = digits.as_chunks::<2>() else { return None };
    let value = |digit: u8| char::from(digit).to_digit(16);
    pairs.iter().map(|[high, low]| Some((value(*high)? << 4 | value(*low)?) as u8)).collect()
}

fn shown(bytes: &[u8]) -> String {
    if bytes.len() > SHOWN_BYTES {
        return format!("`{} …`", hex(&bytes[..SHOWN_BYTES], " "));
    }
    format!("`{}`", hex(bytes, " "))
}
