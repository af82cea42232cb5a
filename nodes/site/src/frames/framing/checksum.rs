//! The checksums that machines append to their messages.

use kailash_core::{Error, Result};
use schemars::JsonSchema;
use serde::Deserialize;

/// How a checksum is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChecksumAlgorithm {
    /// One byte: the exclusive or of all bytes, often called BCC.
    Xor,
    /// One byte: the sum of all bytes.
    Sum,
    /// One byte: the two's complement of that sum.
    NegativeSum,
    /// Two bytes, least significant first: the CRC of Modbus RTU.
    Crc16Modbus,
    /// Two bytes, most significant first: the polynomial 0x1021, starting from 0.
    Crc16Xmodem,
    /// Two bytes, most significant first: the polynomial 0x1021, starting from 0xFFFF.
    Crc16Ccitt,
}

/// The bytes over which a checksum is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum ChecksumCoverage {
    /// The message alone.
    Message,
    /// All bytes between the start mark and the checksum.
    AfterStart,
    /// All bytes before the checksum, with the start mark.
    Frame,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Checksum {
    pub(super) algorithm: ChecksumAlgorithm,
    pub(super) coverage: ChecksumCoverage,
    /// Whether each byte is sent as two hexadecimal digits.
    pub(super) is_hex: bool,
    pub(super) is_before_delimiter: bool,
}

impl Checksum {
    /// Returns the number of bytes that the checksum takes in a frame.
    pub(super) fn size(self) -> usize {
        let bytes = match self.algorithm {
            ChecksumAlgorithm::Xor | ChecksumAlgorithm::Sum | ChecksumAlgorithm::NegativeSum => 1,
            ChecksumAlgorithm::Crc16Modbus
            | ChecksumAlgorithm::Crc16Xmodem
            | ChecksumAlgorithm::Crc16Ccitt => 2,
        };
        if self.is_hex { 2 * bytes } else { bytes }
    }

    /// Returns the checksum of `covered` as it stands in a frame.
    pub(super) fn compute(self, covered: &[u8]) -> Vec<u8> {
        let bytes = match self.algorithm {
            ChecksumAlgorithm::Xor => vec![covered.iter().fold(0, |result, byte| result ^ byte)],
            ChecksumAlgorithm::Sum => vec![sum(covered)],
            ChecksumAlgorithm::NegativeSum => vec![sum(covered).wrapping_neg()],
            ChecksumAlgorithm::Crc16Modbus => crc16_modbus(covered).to_le_bytes().to_vec(),
            ChecksumAlgorithm::Crc16Xmodem => crc16_ccitt(0, covered).to_be_bytes().to_vec(),
            ChecksumAlgorithm::Crc16Ccitt => crc16_ccitt(0xFFFF, covered).to_be_bytes().to_vec(),
        };
        if self.is_hex { hex(&bytes).into_bytes() } else { bytes }
    }

    /// # Errors
    /// Code `frame.checksum` if the `received` checksum is not the `expected` one.
    pub(super) fn compare(self, received: &[u8], expected: &[u8]) -> Result<()> {
        if received == expected || (self.is_hex && received.eq_ignore_ascii_case(expected)) {
            return Ok(());
        }

        let show = |bytes: &[u8]| if self.is_hex { bytes.escape_ascii().to_string() } else { hex(bytes) };
        let message =
            format!("a frame has the checksum {}, but its bytes give {}", show(received), show(expected));
        Err(Error::invalid("frame.checksum", message).with_hint(
            "if all frames fail, compare `checksum` and `checksum_covers` with the machine's manual; otherwise check the line",
        ))
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02X}")).collect()
}

fn sum(bytes: &[u8]) -> u8 {
    bytes.iter().fold(0, |sum, byte| sum.wrapping_add(*byte))
}

fn crc16_modbus(bytes: &[u8]) -> u16 {
    let mut crc = 0xFFFF;
    for byte in bytes {
        crc ^= u16::from(*byte);
        for _ in 0..8 {
            crc = if crc & 1 == 0 { crc >> 1 } else { (crc >> 1) ^ 0xA001 };
        }
    }
    crc
}

fn crc16_ccitt(initial: u16, bytes: &[u8]) -> u16 {
    let mut crc = initial;
    for byte in bytes {
        crc ^= u16::from(*byte) << 8;
        for _ in 0..8 {
            crc = if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
        }
    }
    crc
}
