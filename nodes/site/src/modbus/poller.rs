//! Reads all registers of a node, and keeps a failing unit or register from spoiling the others.

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Text, Value,
    exec::{Clock, RetryDelays},
};
use tokio::time::Instant;
use tokio_modbus::{ExceptionCode, Request, Response};

use super::{
    line::{CallFailure, ModbusLine},
    register::{Register, RegisterTable},
    requests::{MergeLimits, merge},
};
use crate::reading::{Measured, reading};

/// A silent unit holds its line for a whole timeout, so it is asked less and less often, between these times.
const FIRST_PAUSE: Duration = Duration::from_millis(500);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// The result of a poll.
#[derive(Default)]
pub(super) struct PollResult {
    /// A register that cannot be read has one bad reading, and then none until it is back.
    pub(super) readings: Vec<Value>,
    pub(super) has_answers: bool,
    /// Why the first of those registers cannot be read.
    pub(super) failure: Option<Error>,
}

/// A request for some of the registers.
#[derive(Default)]
struct ReadRequest {
    registers: Range<usize>,
    is_failing: bool,
    /// Since when it has no answer. Such requests go last, because some units ignore one that they cannot serve.
    silent_at: Option<Instant>,
    /// Set if its unit answers other requests.
    outage: Option<Outage>,
}

/// The time in which a unit or a request has no answer.
struct Outage {
    cause: Error,
    pauses: RetryDelays,
    retry_at: Instant,
}

impl Outage {
    fn after(previous: Option<Self>, cause: Error) -> Self {
        let mut pauses =
            previous.map_or_else(|| RetryDelays::new(FIRST_PAUSE, LONGEST_PAUSE), |outage| outage.pauses);
        Self { cause, retry_at: Instant::now() + pauses.next_delay(), pauses }
    }
}

/// What a poll has learned so far.
struct PollProgress {
    started: Instant,
    /// Why there is no connection.
    unreachable: Option<Error>,
    answering_units: HashSet<u8>,
}

pub(super) struct Poller {
    line: ModbusLine,
    registers: Vec<Register>,
    requests: Vec<ReadRequest>,
    unit_outages: HashMap<u8, Outage>,
}

impl Poller {
    pub(super) fn new(line: ModbusLine, mut registers: Vec<Register>, limits: MergeLimits) -> Self {
        let requests = merge(&mut registers, limits).into_iter();
        let requests =
            requests.map(|registers| ReadRequest { registers, ..ReadRequest::default() }).collect();
        Self { line, registers, requests, unit_outages: HashMap::new() }
    }

    pub(super) async fn poll(&mut self, clock: &dyn Clock) -> PollResult {
        let mut result =
            PollResult { readings: Vec::with_capacity(self.registers.len()), ..PollResult::default() };
        let mut progress =
            PollProgress { started: Instant::now(), unreachable: None, answering_units: HashSet::new() };
        self.requests.sort_by_key(|request| (request.silent_at, request.registers.start));
        let mut index = 0;
        while let Some(request) = self.requests.get(index) {
            let range = request.registers.clone();
            let Some(words) = self.attempt(index, &mut progress).await.transpose() else {
                self.split(index);
                continue;
            };
            let time = Text::from(clock.now().to_string());
            let registers = &self.registers[range];
            let was_failing = std::mem::replace(&mut self.requests[index].is_failing, words.is_err());
            match words {
                Ok(words) => {
                    let start = registers[0].address;
                    result.has_answers = true;
                    result.readings.extend(registers.iter().map(|register| {
                        let own =
                            &words[usize::from(register.address - start)..][..register.format.words.into()];
                        let measured = register.format.decode(own).map_or(Measured::Bad, Measured::Good);
                        reading(&register.name, measured, &time)
                    }));
                }
                Err(error) => {
                    result.failure.get_or_insert(error);
                    if !was_failing {
                        result.readings.extend(
                            registers.iter().map(|register| reading(&register.name, Measured::Bad, &time)),
                        );
                    }
                }
            }
            index += 1;
        }
        result
    }

    /// Halves a request for good: the unit lacks one of its addresses, or allows only shorter requests.
    fn split(&mut self, index: usize) {
        let ReadRequest { registers, is_failing, .. } = &mut self.requests[index];
        let middle = registers.start.midpoint(registers.end);
        let second = ReadRequest {
            registers: middle..std::mem::replace(&mut registers.end, middle),
            is_failing: *is_failing,
            ..ReadRequest::default()
        };
        self.requests.insert(index + 1, second);
    }

    /// Returns the words of the request at `index`, or `None` if it must be split.
    async fn attempt(
        &mut self,
        index: usize,
        progress: &mut PollProgress,
    ) -> Result<Option<Vec<u16>>, Error> {
        let request = &mut self.requests[index];
        let registers = &self.registers[request.registers.clone()];
        let unit_id = registers[0].unit_id;
        let mut outages = self.unit_outages.get(&unit_id).into_iter().chain(&request.outage);
        if let Some(outage) = outages.find(|outage| outage.retry_at > progress.started) {
            return Err(outage.cause.clone());
        }
        let read = match &progress.unreachable {
            Some(error) => Err(CallFailure::Unsent(error.clone())),
            None => read(&self.line, registers).await,
        };
        let unit_outage = self.unit_outages.remove(&unit_id);
        let own_outage = request.outage.take();
        let was_silent = request.silent_at.take().is_some();
        let failure = match read {
            Ok(words) => {
                progress.answering_units.insert(unit_id);
                return Ok(Some(words));
            }
            Err(CallFailure::Refused(
                ExceptionCode::IllegalDataAddress | ExceptionCode::IllegalDataValue,
            )) if registers.len() > 1 => {
                return Ok(None);
            }
            Err(failure) => failure,
        };
        if let CallFailure::Unsent(error) = &failure {
            progress.unreachable = Some(error.clone());
        }
        let cause = self.line.describe(unit_id, &registers[0], failure);
        if cause.kind() == ErrorKind::Invalid || cause.code() == "modbus.busy" {
            return Err(cause);
        }
        request.silent_at = progress.unreachable.is_none().then(Instant::now);
        if progress.answering_units.contains(&unit_id) {
            request.outage = Some(Outage::after(own_outage, cause.clone()));
        } else {
            self.unit_outages.insert(unit_id, Outage::after(unit_outage, cause.clone()));
        }
        // The unit may just have died, and must not cost a timeout for each of its requests.
        if !was_silent {
            progress.answering_units.remove(&unit_id);
        }
        Err(cause)
    }
}

/// Returns a word for each address from the first of `registers` to the end of the last. A bit becomes 0 or 1.
pub(super) async fn read(line: &ModbusLine, registers: &[Register]) -> Result<Vec<u16>, CallFailure> {
    let Register { unit_id, table, address, .. } = registers[0];
    let end = registers.iter().map(Register::end).max().unwrap_or_default();
    let count = (end - u32::from(address)) as u16;
    let request = match table {
        RegisterTable::Coil => Request::ReadCoils(address, count),
        RegisterTable::Discrete => Request::ReadDiscreteInputs(address, count),
        RegisterTable::Input => Request::ReadInputRegisters(address, count),
        RegisterTable::Holding => Request::ReadHoldingRegisters(address, count),
    };
    let response = match line.call(unit_id, request.clone()).await {
        // The late answer of another unit, or noise on the line.
        Err(CallFailure::Garbled(_)) => line.call(unit_id, request).await?,
        response => response?,
    };
    let count = usize::from(count);
    match response {
        // Bits come in whole bytes, and some machines send more of those than needed.
        Response::ReadCoils(bits) | Response::ReadDiscreteInputs(bits) if bits.len() >= count => {
            Ok(bits.into_iter().map(u16::from).collect())
        }
        Response::ReadInputRegisters(words) | Response::ReadHoldingRegisters(words)
            if words.len() == count =>
        {
            Ok(words)
        }
        _ => Err(CallFailure::Garbled(format!(
            "the answer does not have the {count} values that were requested"
        ))),
    }
}
