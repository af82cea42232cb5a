//! The requests of Modbus and their answers, without the frame around them.

use std::fmt;

pub(super) const READ_COILS: u8 = 1;
pub(super) const READ_DISCRETE_INPUTS: u8 = 2;
pub(super) const READ_HOLDING_REGISTERS: u8 = 3;
pub(super) const READ_INPUT_REGISTERS: u8 = 4;
pub(super) const WRITE_COIL: u8 = 5;
pub(super) const WRITE_REGISTER: u8 = 6;
pub(super) const WRITE_COILS: u8 = 15;
pub(super) const WRITE_REGISTERS: u8 = 16;
pub(super) const MASK_REGISTER: u8 = 22;
/// Set in the function of an answer that is an exception.
pub(super) const EXCEPTION_FLAG: u8 = 0x80;

/// The reason for which a unit or its gateway refuses a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Exception(pub(super) u8);

impl Exception {
    pub(super) const ILLEGAL_FUNCTION: Self = Self(1);
    pub(super) const DEVICE_FAILURE: Self = Self(4);
    pub(super) const ACKNOWLEDGE: Self = Self(5);
    pub(super) const BUSY: Self = Self(6);
    pub(super) const GATEWAY_PATH: Self = Self(10);
    pub(super) const GATEWAY_TARGET: Self = Self(11);
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reason = match self.0 {
            1 => "illegal function",
            2 => "illegal data address",
            3 => "illegal data value",
            4 => "server device failure",
            5 => "acknowledge",
            6 => "server device busy",
            8 => "memory parity error",
            10 => "gateway path unavailable",
            11 => "gateway target device failed to respond",
            _ => "specific to the vendor",
        };
        write!(f, "exception {}: {reason}", self.0)
    }
}

/// Why an answer has no result.
#[derive(Debug, PartialEq)]
pub(super) enum AnswerFault {
    Exception(Exception),
    Mismatch(String),
}

/// A function code and its data.
#[derive(Clone, Debug)]
pub(super) struct ModbusRequest(Vec<u8>);

impl ModbusRequest {
    fn new(function: u8, fields: &[u16]) -> Self {
        let mut bytes = vec![function];
        bytes.extend(fields.iter().flat_map(|field| field.to_be_bytes()));
        Self(bytes)
    }

    pub(super) fn read(function: u8, address: u16, count: u16) -> Self {
        Self::new(function, &[address, count])
    }

    pub(super) fn write_coil(address: u16, is_on: bool, as_multiple: bool) -> Self {
        if !as_multiple {
            return Self::new(WRITE_COIL, &[address, if is_on { 0xFF00 } else { 0 }]);
        }
        let mut request = Self::new(WRITE_COILS, &[address, 1]);
        request.0.extend([1, u8::from(is_on)]);
        request
    }

    pub(super) fn write_registers(address: u16, words: &[u16], as_multiple: bool) -> Self {
        if words.len() == 1 && !as_multiple {
            return Self::new(WRITE_REGISTER, &[address, words[0]]);
        }
        let mut request = Self::new(WRITE_REGISTERS, &[address, words.len() as u16]);
        request.0.push(2 * words.len() as u8);
        request.0.extend(words.iter().flat_map(|word| word.to_be_bytes()));
        request
    }

    /// Changes the bits of `mask` to those of `word`.
    pub(super) fn write_bits(address: u16, mask: u16, word: u16) -> Self {
        Self::new(MASK_REGISTER, &[address, !mask, word])
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn function(&self) -> u8 {
        self.0[0]
    }

    pub(super) fn is_read(&self) -> bool {
        self.function() <= READ_INPUT_REGISTERS
    }

    /// Returns the number of addresses of a read.
    pub(super) fn count(&self) -> usize {
        u16::from_be_bytes([self.0[3], self.0[4]]).into()
    }

    /// Returns the length of a regular answer. That to a write is the start of the request.
    pub(super) fn answer_length(&self) -> usize {
        match self.function() {
            READ_COILS | READ_DISCRETE_INPUTS => 2 + self.count().div_ceil(8),
            READ_HOLDING_REGISTERS | READ_INPUT_REGISTERS => 2 + 2 * self.count(),
            MASK_REGISTER => 7,
            _ => 5,
        }
    }

    /// Returns a word for each address that was read. A bit becomes 0 or 1.
    pub(super) fn interpret(&self, answer: &[u8]) -> Result<Vec<u16>, AnswerFault> {
        let function = self.function();
        let mismatch = |problem: String| Err(AnswerFault::Mismatch(problem));
        let data = match answer {
            [code, exception] if *code == function | EXCEPTION_FLAG => {
                return Err(AnswerFault::Exception(Exception(*exception)));
            }
            [code, ..] if *code != function => {
                return mismatch(format!("the answer has the function {code} instead of {function}"));
            }
            _ if !self.is_read() && answer == &self.0[..self.answer_length()] => return Ok(Vec::new()),
            _ if !self.is_read() => return mismatch("the answer confirms another write".to_owned()),
            [_, length, data @ ..] if usize::from(*length) == data.len() => data,
            _ => return mismatch("the answer has another length than it states".to_owned()),
        };

        let count = self.count();
        let has_bits = matches!(function, READ_COILS | READ_DISCRETE_INPUTS);
        // Bits come in whole bytes, and some machines send more of those than needed.
        if has_bits && 8 * data.len() >= count {
            return Ok((0..count).map(|bit| u16::from(data[bit / 8] >> (bit % 8) & 1)).collect());
        }
        if !has_bits && data.len() == 2 * count {
            return Ok(data.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair)).collect());
        }
        mismatch(format!("the answer does not have the {count} values that were requested"))
    }
}
