//! Turns the failure of a job into an error that says what to change in the PLC or in the node.

use kailash_core::{Error, ErrorKind};

use super::{
    address::MemoryArea,
    connection::{JobFailure, PlcSettings},
    message::{ItemRefusal, S7Fault},
    variable::S7Variable,
};
use crate::machine::{ReadFailure, WriteFailure};

/// The error of a job for a service that the PLC does not offer.
const FORBIDDEN_SERVICE: u16 = 0x8104;
/// The classes of errors, which are their high bytes.
const NO_RESOURCES: u16 = 0x83;
const SERVICE_FAILED: u16 = 0x84;

const PERMIT_ACCESS: &str = "in TIA Portal, open the properties of the CPU, and under Protection & Security enable \
                             \"Permit access with PUT/GET communication from remote partner\", choose an access level \
                             other than \"No access\", and download the hardware configuration";
const STANDARD_BLOCK: &str = "the block must be loaded and reach to the end of this variable; in TIA Portal, disable \
                              \"Optimized block access\" in its attributes, then compile and download it";
const CHECK_POSITION: &str = "check `rack` and `slot`: the slot is 1 for an S7-1200 or S7-1500, 2 for an S7-300, and \
                              usually 2 or 3 for an S7-400; if no connection is free, try another `connection_type`";

impl PlcSettings {
    /// Describes `failure` of a job about `variable` and perhaps those after it.
    pub(super) fn read_failure(&self, variable: &S7Variable, failure: JobFailure) -> ReadFailure {
        let classify = match failure {
            JobFailure::Unreachable(_)
            | JobFailure::Rejected(_)
            | JobFailure::Fault(S7Fault::Job(FORBIDDEN_SERVICE)) => ReadFailure::Unreachable,
            JobFailure::Fault(S7Fault::Job(code)) if code >> 8 == NO_RESOURCES => ReadFailure::Busy,
            JobFailure::Fault(S7Fault::Job(_)) => ReadFailure::Refused,
            _ => ReadFailure::Unanswered,
        };
        classify(self.describe(variable, failure))
    }

    pub(super) fn write_failure(&self, variable: &S7Variable, failure: JobFailure) -> WriteFailure {
        let is_in_doubt = match failure {
            JobFailure::Unreachable(_) | JobFailure::Rejected(_) => false,
            JobFailure::Fault(S7Fault::Job(code)) => code >> 8 == SERVICE_FAILED,
            _ => true,
        };
        WriteFailure { cause: self.describe(variable, failure), is_in_doubt }
    }

    pub(super) fn describe(&self, subject: &dyn std::fmt::Display, failure: JobFailure) -> Error {
        let plc = format!("the PLC at {}", self.peer.address);
        let unavailable = |code, message| Error::new(ErrorKind::Unavailable, code, message);
        match failure {
            JobFailure::Unreachable(error) => error,
            JobFailure::Rejected(cause) => {
                let Self { rack, slot, .. } = self;
                let message =
                    format!("{plc} gives no connection to rack {rack}, slot {slot}: {}", self.reason(&cause));
                unavailable("s7.rejected", message).with_hint(CHECK_POSITION)
            }
            JobFailure::Silent => unavailable(
                "s7.silent",
                format!("{plc} does not answer within {} s", self.timeout.as_secs_f64()),
            )
            .with_hint("check the network, or raise `timeout`"),
            JobFailure::Fault(S7Fault::Job(FORBIDDEN_SERVICE)) => {
                unavailable("s7.forbidden", format!("{plc} does not permit access with PUT/GET"))
                    .with_hint(PERMIT_ACCESS)
            }
            JobFailure::Fault(S7Fault::Job(code)) if code >> 8 == NO_RESOURCES => unavailable(
                "s7.busy",
                format!("{plc} lacks the resources for a job, with the error {code:#06X}"),
            )
            .with_hint("poll less often, or close other clients"),
            JobFailure::Fault(S7Fault::Job(code)) => {
                Error::invalid("s7.refused", format!("{plc} refuses {subject} with the error {code:#06X}"))
                    .with_hint("check the address with `kailash probe s7`")
            }
            JobFailure::Broken(_) | JobFailure::Fault(_) => {
                unavailable("s7.garbled", format!("{plc} gives no valid answer: {}", self.reason(&failure)))
                    .with_hint("check the network, and that the address is that of a PLC")
            }
        }
    }

    fn reason(&self, failure: &JobFailure) -> String {
        match failure {
            JobFailure::Unreachable(error) => error.message().to_owned(),
            JobFailure::Rejected(cause) => self.reason(cause),
            JobFailure::Silent => format!("it does not answer within {} s", self.timeout.as_secs_f64()),
            JobFailure::Broken(error) => error.to_string(),
            JobFailure::Fault(S7Fault::Malformed(problem)) => problem.clone(),
            JobFailure::Fault(S7Fault::Disconnected) => "it has ended the connection".to_owned(),
            JobFailure::Fault(S7Fault::Job(code)) => format!("it answers with the error {code:#06X}"),
        }
    }

    pub(super) fn refusal(&self, variable: &S7Variable, refusal: ItemRefusal) -> Error {
        // An optimized block has no addresses, so a PLC answers as if it were too short or missing.
        let address_hint = match variable.address.area {
            MemoryArea::DataBlock(_) => STANDARD_BLOCK,
            MemoryArea::Timers | MemoryArea::Counters => {
                "check the number; an S7-1200 has its timers and counters in data blocks"
            }
            _ => "the address must lie within the process image or the bit memory of the CPU",
        };
        let (reason, hint) = match refusal {
            ItemRefusal::HARDWARE_FAULT => {
                ("a hardware fault".to_owned(), "read the diagnostic buffer of the CPU")
            }
            ItemRefusal::ACCESS_DENIED => (
                "access is denied".to_owned(),
                "in TIA Portal, disable the write protection in the attributes of the block, or raise the access \
                 level of the CPU",
            ),
            ItemRefusal::OUT_OF_RANGE => ("the address is out of range".to_owned(), address_hint),
            ItemRefusal::MISSING_OBJECT => ("the object does not exist".to_owned(), address_hint),
            ItemRefusal(code) => (format!("the result is {code:#04X}"), "check the address and the `type`"),
        };
        Error::invalid("s7.refused", format!("the PLC at {} refuses {variable}: {reason}", self.peer.address))
            .with_hint(hint)
    }
}
