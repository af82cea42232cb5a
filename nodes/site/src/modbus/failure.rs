//! Turns the failure of a request into an error that names the way out.

use kailash_core::{Error, ErrorKind};

use super::{
    line::{CallFailure, LineSettings},
    pdu::{self, Exception, ModbusRequest},
    register::Register,
};

/// Every unit serves a read of this many registers, which is the size of the largest number.
const SHORT_READ: usize = 4;

/// Describes `failure` of `request`, which is about `register` and perhaps those after it.
pub(super) fn describe(
    line: &LineSettings,
    register: &Register,
    request: &ModbusRequest,
    failure: CallFailure,
) -> Error {
    let unit = format!("unit {} at {}", register.unit_id, line.peer.address);
    let unavailable = |code, message| Error::new(ErrorKind::Unavailable, code, message);
    let wiring = if line.is_serial() {
        "`serial`, `protocol`, `echo` and the wiring"
    } else {
        "`protocol` and the wiring"
    };
    let is_long = request.is_read() && request.count() > SHORT_READ;
    let shorten =
        if is_long { "; if the unit serves only short requests, lower `max_registers`" } else { "" };

    match failure {
        CallFailure::Unsent(error) => error,
        CallFailure::Silent => unavailable(
            "modbus.silent",
            format!("{unit} does not answer within {} s", line.timeout.as_secs_f64()),
        )
        .with_hint(format!("check `unit_id`, {wiring}, or raise `timeout`{shorten}")),
        CallFailure::Garbled(problem) | CallFailure::Mismatch(problem) => {
            unavailable("modbus.garbled", format!("{unit} gives no valid answer: {problem}"))
                .with_hint(format!("check `unit_id`, {wiring}{shorten}"))
        }
        CallFailure::Refused(exception @ (Exception::GATEWAY_PATH | Exception::GATEWAY_TARGET)) => {
            unavailable(
                "modbus.silent",
                format!("{unit} does not answer its gateway for {register}, with {exception}"),
            )
            .with_hint(format!("check `unit_id`{shorten}"))
        }
        CallFailure::Refused(Exception::BUSY) => unavailable("modbus.busy", format!("{unit} is busy")),
        CallFailure::Refused(exception) => {
            let function = request.function();
            let message = format!("{unit} refuses function {function} for {register} with {exception}");
            Error::invalid("modbus.refused", message).with_hint(refusal_hint(function, exception))
        }
    }
}

fn refusal_hint(function: u8, exception: Exception) -> &'static str {
    if exception != Exception::ILLEGAL_FUNCTION {
        return "check `table`, `address` and `numbering` with `kailash probe modbus`";
    }
    match function {
        pdu::WRITE_COIL | pdu::WRITE_REGISTER => {
            "the unit lacks this function; set `always_multiple: true` to use 15 and 16"
        }
        pdu::WRITE_COILS | pdu::WRITE_REGISTERS => {
            "the unit lacks this function; without `always_multiple`, a value in one register or coil uses 6 or 5"
        }
        pdu::MASK_REGISTER => {
            "the unit cannot change a part of a register; write the whole register as a `uint16`"
        }
        _ => "the unit lacks the function that reads this table; check `table` and `numbering`",
    }
}
