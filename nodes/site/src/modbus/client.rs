//! Reads and writes registers through a line.

use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    ops::Range,
    time::Duration,
};

use async_trait::async_trait;
use kailash_core::{Error, Result, Text, Value, node::Context};

use super::{
    failure::describe,
    line::{CallFailure, ModbusLine},
    pdu::{Exception, ModbusRequest},
    register::{Register, RegisterTable},
    requests::{MergeLimits, cover, merge},
    value_format::{ValueFormat, ValuePart},
};
use crate::{
    machine::{MachineClient, Point, ReadFailure, WriteFailure},
    machine_write::WriteDeadline,
    reading::Measured,
};

pub(super) struct ModbusClient {
    pub(super) line: ModbusLine,
    pub(super) limits: MergeLimits,
    pub(super) is_always_multiple: bool,
    /// The registers whose unit does not answer a request that reaches to their scale factor.
    pub(super) read_apart: HashSet<Text>,
}

/// The words of some addresses of one table.
struct WordBlock {
    start: u32,
    words: Vec<u16>,
}

impl WordBlock {
    fn get(&self, addresses: Range<u32>) -> Option<&[u16]> {
        let start = addresses.start.checked_sub(self.start)? as usize;
        self.words.get(start..start + addresses.len())
    }
}

impl ModbusClient {
    /// Reads `addresses` in the table of `register`.
    async fn read_block(&self, register: &Register, addresses: Range<u32>) -> Result<WordBlock, ReadFailure> {
        let request = ModbusRequest::read(
            register.table.read_function(),
            addresses.start as u16,
            addresses.len() as u16,
        );
        let mut result = self.line.call(register.unit_id, &request, WriteDeadline::NONE).await;
        // The cause may be the late answer of another unit, or noise on the line.
        if matches!(result, Err(CallFailure::Garbled(_))) {
            match self.line.call(register.unit_id, &request, WriteDeadline::NONE).await {
                Err(CallFailure::Silent) => {}
                second => result = second,
            }
        }

        let failure = match result {
            Ok(words) => return Ok(WordBlock { start: addresses.start, words }),
            Err(failure) => failure,
        };
        let classify = match failure {
            CallFailure::Unsent(_) => ReadFailure::Unreachable,
            CallFailure::Refused(Exception::BUSY | Exception::ACKNOWLEDGE) => ReadFailure::Busy,
            CallFailure::Refused(Exception::GATEWAY_PATH | Exception::GATEWAY_TARGET) => {
                ReadFailure::Unanswered
            }
            CallFailure::Refused(_) => ReadFailure::Refused,
            _ => ReadFailure::Unanswered,
        };
        Err(classify(describe(&self.line.settings, register, &request, failure)))
    }

    /// Reads `registers`, with their scale factors if those are near. A factor may change together with its value.
    async fn read_together(&mut self, registers: &[Register]) -> Result<WordBlock, ReadFailure> {
        let first = &registers[0];
        let mut addresses = self.limits.span(first);
        for register in registers {
            addresses = cover(&addresses, &self.limits.span(register));
        }

        if registers.len() == 1 && addresses != first.addresses() {
            return self.read_with_factor(first, addresses).await;
        }
        self.read_block(first, addresses).await
    }

    /// Reads `span`, which reaches from `register` to its scale factor, or else only `register`.
    async fn read_with_factor(
        &mut self,
        register: &Register,
        span: Range<u32>,
    ) -> Result<WordBlock, ReadFailure> {
        if self.read_apart.contains(&register.name) {
            return self.read_block(register, register.addresses()).await;
        }

        let mut result = self.read_block(register, span.clone()).await;
        // One lost answer must not part a value from its factor for good. The unit has to answer a short request, and
        // then ignore the long one again.
        if matches!(result, Err(ReadFailure::Unanswered(_))) {
            self.read_block(register, register.addresses()).await?;
            result = self.read_block(register, span).await;
        }

        match result {
            Err(ReadFailure::Unanswered(_)) => {
                let block = self.read_block(register, register.addresses()).await?;
                self.read_apart.insert(register.name.clone());
                Ok(block)
            }
            // An address between the value and its factor may be missing.
            Err(ReadFailure::Refused(_)) => self.read_block(register, register.addresses()).await,
            result => result,
        }
    }

    /// Returns the format of `register` with its present scale factor.
    async fn format_for_writing(&self, register: &Register) -> Result<ValueFormat> {
        let Some(factor) = register.factor_register() else { return Ok(register.format.clone()) };
        let block = self.read_block(factor, factor.addresses()).await.map_err(ReadFailure::into_error)?;
        let unwritable = || Register::unwritable(&register.name, "its scale factor has no valid value");
        register.format.with_factor(&factor.format, &block.words).ok_or_else(unwritable)
    }
}

#[async_trait]
impl MachineClient for ModbusClient {
    type Point = Register;
    type Write = ModbusRequest;

    fn timeout(&self) -> Duration {
        self.line.settings.timeout
    }

    fn merge(&self, registers: &[Register]) -> Vec<Range<usize>> {
        merge(registers, self.limits)
    }

    async fn read(&mut self, registers: &[Register]) -> Result<Vec<Result<Measured>>, ReadFailure> {
        let block = self.read_together(registers).await?;

        let mut factors = HashMap::new();
        for factor in registers.iter().filter_map(Register::factor_register) {
            if let Entry::Vacant(entry) = factors.entry(factor.address) {
                let words = match block.get(factor.addresses()) {
                    Some(words) => words.to_vec(),
                    None => self.read_block(factor, factor.addresses()).await?.words,
                };
                entry.insert(words);
            }
        }

        let decode = |register: &Register| {
            let words = block.get(register.addresses())?;
            match register.factor_register() {
                Some(factor) => {
                    register.format.with_factor(&factor.format, &factors[&factor.address])?.decode(words)
                }
                None => register.format.decode(words),
            }
        };
        Ok(registers.iter().map(|register| Ok(decode(register).into())).collect())
    }

    async fn prepare(&self, register: &Register, value: &Value) -> Result<ModbusRequest> {
        let unwritable = |problem: &str| Register::unwritable(&register.name, problem);
        if matches!(register.table, RegisterTable::Input | RegisterTable::Discrete) {
            return Err(unwritable("its table can only be read"));
        }
        let format = self.format_for_writing(register).await?;
        let words = format.encode(value).map_err(|error: Error| unwritable(error.message()))?;

        if register.table == RegisterTable::Coil {
            return Ok(ModbusRequest::write_coil(register.address, words != [0], self.is_always_multiple));
        }
        if format.part == ValuePart::Whole {
            return Ok(ModbusRequest::write_registers(register.address, &words, self.is_always_multiple));
        }
        // Reading the register and writing it back could undo a change of its other bits.
        let masks = format.masks();
        let index = masks.iter().position(|mask| *mask != 0).unwrap_or(0);
        Ok(ModbusRequest::write_bits(register.address + index as u16, masks[index], words[index]))
    }

    async fn write(
        &self,
        register: &Register,
        request: ModbusRequest,
        deadline: WriteDeadline,
    ) -> Result<(), WriteFailure> {
        let Err(failure) = self.line.call(register.unit_id, &request, deadline).await else { return Ok(()) };
        let is_in_doubt = match failure {
            CallFailure::Unsent(_) => false,
            CallFailure::Silent | CallFailure::Garbled(_) | CallFailure::Mismatch(_) => true,
            CallFailure::Refused(exception) => {
                matches!(
                    exception,
                    Exception::ACKNOWLEDGE | Exception::GATEWAY_TARGET | Exception::DEVICE_FAILURE
                )
            }
        };
        Err(WriteFailure { cause: describe(&self.line.settings, register, &request, failure), is_in_doubt })
    }

    async fn check_connection(&self) -> Result<()> {
        self.line.check().await
    }

    fn keep_open(&self, cx: &Context) {
        // An open serial port is locked against all other readers, so a run releases it at once.
        if !self.line.settings.is_serial() || cx.flow_start().is_some() {
            self.line.shared.keep_open();
        }
    }
}
