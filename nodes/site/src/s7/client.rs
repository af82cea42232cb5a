//! Reads and writes variables through a connection.

use std::{ops::Range, time::Duration};

use async_trait::async_trait;
use kailash_core::{Error, ErrorKind, Result, Value, comparison::display_value, node::Context};

use super::{
    connection::{JobFailure, PlcLine, PlcTurn},
    data_type::S7Format,
    message::{ItemRefusal, MAX_PDU_BYTES, MemoryRange, S7Job},
    requests::{fit, items, max_read_bytes, max_write_bytes, merge},
    times::big_endian,
    variable::S7Variable,
};
use crate::{
    machine::{MachineClient, Point, ReadFailure, WriteFailure},
    machine_write::WriteDeadline,
    reading::Measured,
};

/// How often a string that needs several jobs is read, until two reads agree.
const MAX_STRING_READS: usize = 4;

pub(super) struct S7Client {
    line: PlcLine,
    /// That of the last connection, or the one that will be proposed.
    pdu_size: usize,
}

impl S7Client {
    pub(super) fn new(line: PlcLine) -> Self {
        Self { line, pdu_size: MAX_PDU_BYTES }
    }

    /// Reads the `bytes` of `variable`, counted from its start, in one job.
    async fn read_part(
        &self,
        turn: &mut PlcTurn<'_>,
        variable: &S7Variable,
        bytes: Range<usize>,
    ) -> Result<Vec<u8>, ReadFailure> {
        let settings = &self.line.settings;
        let results = read_items(turn, &[part(variable, bytes)]).await;
        let mut results = results.map_err(|failure| settings.read_failure(variable, failure))?;
        results.remove(0).map_err(|refusal| ReadFailure::Refused(settings.refusal(variable, refusal)))
    }

    /// Reads a string whose space exceeds a job.
    async fn read_long(
        &self,
        turn: &mut PlcTurn<'_>,
        variable: &S7Variable,
    ) -> Result<Measured, ReadFailure> {
        let step = max_read_bytes(turn.pdu_size);
        let mut previous = Vec::new();
        for _ in 0..MAX_STRING_READS {
            let mut bytes = self.read_part(turn, variable, 0..step).await?;
            let used = variable.format.used_size(&bytes);
            while bytes.len() < used {
                bytes
                    .extend(self.read_part(turn, variable, bytes.len()..used.min(bytes.len() + step)).await?);
            }

            // The program may change the text between two jobs, and a mixture must not pass for a value.
            if used <= step || bytes == previous {
                return Ok(variable.format.decode(&bytes).into());
            }
            previous = bytes;
        }

        let error =
            Error::new(ErrorKind::Unavailable, "s7.busy", format!("{variable} changes while it is read"));
        Err(ReadFailure::Busy(
            error.with_hint("the text needs several jobs; let the program change it less often"),
        ))
    }

    /// Returns the format of `variable`. A string gets the length that the PLC has declared, because a longer text
    /// would overwrite the variables behind it.
    async fn format_for_writing(&self, variable: &S7Variable) -> Result<S7Format> {
        let S7Format::String(set, _) = variable.format else { return Ok(variable.format) };
        let mut turn =
            self.line.take_turn().await.map_err(|failure| self.line.settings.describe(variable, failure))?;
        let declared =
            self.read_part(&mut turn, variable, 0..set.unit()).await.map_err(ReadFailure::into_error)?;
        match big_endian(&declared) as u16 {
            // The string was never initialised.
            0 if variable.has_length => Ok(variable.format),
            0 => {
                Err(S7Variable::unwritable(&variable.name, "the PLC has not stored the length of the string")
                    .with_hint("add the declared length to its `type`, as in `String[20]` or `WString[20]`"))
            }
            length => Ok(S7Format::String(set, length)),
        }
    }

    async fn write_part(
        &self,
        turn: &mut PlcTurn<'_>,
        variable: &S7Variable,
        start: usize,
        bytes: &[u8],
    ) -> Result<(), WriteFailure> {
        let bit = match variable.format {
            S7Format::Bool(bit) => Some(bit),
            _ => None,
        };
        let job = S7Job::write(&part(variable, start..start + bytes.len()), bit, bytes);

        let settings = &self.line.settings;
        match turn.call(&job).await.and_then(|answer| Ok(answer.write_result()?)) {
            Ok(Ok(())) => Ok(()),
            Ok(Err(refusal)) => Err(WriteFailure {
                cause: settings.refusal(variable, refusal),
                is_in_doubt: refusal == ItemRefusal::HARDWARE_FAULT,
            }),
            Err(failure) => Err(settings.write_failure(variable, failure)),
        }
    }
}

/// Returns the `bytes` of `variable`, counted from its start.
fn part(variable: &S7Variable, bytes: Range<usize>) -> MemoryRange {
    let start = variable.address.start;
    MemoryRange { area: variable.address.area, bytes: start + bytes.start as u32..start + bytes.end as u32 }
}

async fn read_items(
    turn: &mut PlcTurn<'_>,
    items: &[MemoryRange],
) -> Result<Vec<Result<Vec<u8>, ItemRefusal>>, JobFailure> {
    Ok(turn.call(&S7Job::read(items)).await?.read_results(items)?)
}

#[async_trait]
impl MachineClient for S7Client {
    type Point = S7Variable;
    type Write = Vec<u8>;

    fn timeout(&self) -> Duration {
        self.line.settings.timeout
    }

    fn merge(&self, variables: &[S7Variable]) -> Vec<Range<usize>> {
        merge(variables, self.pdu_size)
    }

    async fn read(&mut self, variables: &[S7Variable]) -> Result<Vec<Result<Measured>>, ReadFailure> {
        let settings = &self.line.settings;
        let describe = |failure| settings.read_failure(&variables[0], failure);
        let mut turn = self.line.take_turn().await.map_err(describe)?;
        self.pdu_size = turn.pdu_size;

        let items = items(variables);
        if !fit(&items, turn.pdu_size) {
            return match variables {
                [variable] => Ok(vec![Ok(self.read_long(&mut turn, variable).await?)]),
                _ => Err(ReadFailure::Oversized),
            };
        }
        let results = read_items(&mut turn, &items).await.map_err(describe)?;

        let mut values = Vec::with_capacity(variables.len());
        for (item, result) in items.iter().zip(results) {
            let is_within = |variable: &&S7Variable| {
                variable.address.area == item.area && item.bytes.contains(&variable.address.start)
            };
            for variable in variables[values.len()..].iter().take_while(is_within) {
                let offset = (variable.address.start - item.bytes.start) as usize;
                values.push(match &result {
                    Ok(bytes) => Ok(variable.format.decode(&bytes[offset..]).into()),
                    // Halving the item cannot help.
                    Err(refusal) if *refusal == ItemRefusal::MISSING_OBJECT || variable.range() == *item => {
                        Err(settings.refusal(variable, *refusal))
                    }
                    Err(refusal) => return Err(ReadFailure::Refused(settings.refusal(variable, *refusal))),
                });
            }
        }
        Ok(values)
    }

    async fn prepare(&self, variable: &S7Variable, value: &Value) -> Result<Vec<u8>> {
        if variable.address.area.has_elements() {
            return Err(S7Variable::unwritable(&variable.name, "timers and counters can only be read"));
        }

        let unwritable =
            |problem| S7Variable::unwritable(&variable.name, &format!("{} {problem}", display_value(value)));
        // The configured length applies too, and a wrong value needs no connection to be refused.
        variable.format.encode(value).map_err(unwritable)?;
        self.format_for_writing(variable).await?.encode(value).map_err(unwritable)
    }

    async fn write(
        &self,
        variable: &S7Variable,
        bytes: Vec<u8>,
        deadline: WriteDeadline,
    ) -> Result<(), WriteFailure> {
        let mut turn = self
            .line
            .take_turn()
            .await
            .map_err(|failure| self.line.settings.write_failure(variable, failure))?;
        deadline.check().map_err(|cause| WriteFailure { cause, is_in_doubt: false })?;

        // The first part of a long string has its length, so it goes last.
        let step = max_write_bytes(turn.pdu_size);
        for (done, (index, chunk)) in bytes.chunks(step).enumerate().rev().enumerate() {
            if let Err(failure) = self.write_part(&mut turn, variable, index * step, chunk).await {
                return Err(WriteFailure { is_in_doubt: failure.is_in_doubt || done > 0, ..failure });
            }
        }
        Ok(())
    }

    async fn check_connection(&self) -> Result<()> {
        self.line
            .take_turn()
            .await
            .map(drop)
            .map_err(|failure| self.line.settings.describe(&"the connection", failure))
    }

    fn keep_open(&self, _: &Context) {
        self.line.shared.keep_open();
    }
}
