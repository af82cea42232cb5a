//! `ModbusWrite`: writes values to the coils and holding registers of a machine.

use std::{sync::Arc, time::Duration};

use kailash_core::{
    Error, Kind, Map, Result, Value, nearest,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
};
use kailash_nodes_kit::{
    policy::{FileAccess, MachineAddress},
    seconds::{SECOND, Seconds},
};
use tokio::time::sleep;
use tokio_modbus::{ExceptionCode, Request, Response};

use super::{
    config::{ModbusMachine, modbus_config},
    line::{CallFailure, ModbusLine, ModbusLines},
    poller,
    register::{Register, RegisterTable},
};
use crate::machine_write::{WritePolicy, default_max_age, named_values};

/// After a longer pause, a read might not end within the time that a flow gives a check.
const MAX_CHECK_PAUSE: Duration = Duration::from_secs(2);
/// How long a serial port stays open after a check: until the next one, but not for long after its flow has stopped.
const PORT_HOLD_TIME: Duration = Duration::from_secs(6);

modbus_config! {
    /// Writes values to a machine over Modbus TCP or RTU, one request for each, in their order.
    pub(crate) struct ModbusWrite {
        /// Whether to write a single register or coil with function 16 or 15, for machines that lack 6 and 5.
        #[serde(default)]
        always_multiple: bool,
        /// Whether a write that may have arrived is repeated. Otherwise it fails, and becomes a dead letter in a flow.
        #[serde(default)]
        idempotent: bool,
        /// The age beyond which an item of a flow fails instead of being written [default: 60s].
        #[serde(default = "default_max_age")]
        max_age: Seconds,
        /// Whether a flow reads the first register every few seconds, to notice a machine that has frozen. Otherwise it
        /// only checks that it can connect [default: true, unless `pause` or `connect_pause` is over 2s].
        check_by_reading: Option<bool>,
    }
}

impl ModbusWrite {
    fn write_policy(&self) -> WritePolicy {
        WritePolicy { is_idempotent: self.idempotent, max_age: self.max_age }
    }
}

ports! {
    inputs In {
        VALUES as Data: required(
            Kind::Map,
            "The new values by the names of their registers, or a reading with `name` and `value`. A number is \
             rounded to the nearest that its register can hold.",
        ),
    }
    outputs Out {
        WRITTEN: new(Kind::Int, "The number of values that the machine has confirmed."),
    }
}

impl NodeType for ModbusWrite {
    fn spec() -> Spec {
        Spec::new("ModbusWrite", "machines", "Writes values to a Modbus machine.")
            .ports(In)
            .role("address", Role::ControlledMachine { default_port: Some(502) })
            .ports(Out)
            .requires::<ModbusLines>("ModbusLines")
            .effect(Effect::Effectful)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        self.machine(&FileAccess::default())?;
        self.write_policy().configure(setup)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let machine = self.machine(&FileAccess::of(cx))?;
        machine.line.peer.policy.check_machine_write(&machine.line.peer.address)?;
        let longest_pause = machine.line.pause.max(machine.line.connect_pause);
        let writer = Arc::new(MachineWriter {
            machine,
            lines: cx.services.require::<ModbusLines>("ModbusLines")?.clone(),
            is_always_multiple: self.always_multiple,
            policy: self.write_policy(),
            checks_by_reading: self.check_by_reading.unwrap_or(longest_pause <= MAX_CHECK_PAUSE),
        });
        let checked = Arc::clone(&writer);
        let body = self.write_policy().body(move |mut inputs: Inputs, cx: Context| {
            let writer = Arc::clone(&writer);
            async move { Ok(Outputs::one(writer.write(inputs.map(In::VALUES)?, &cx).await?).into()) }
        });
        Ok(body.with_peer_check(move |cx| {
            let writer = Arc::clone(&checked);
            async move { writer.check(&cx).await }
        }))
    }
}

struct MachineWriter {
    machine: ModbusMachine,
    lines: ModbusLines,
    is_always_multiple: bool,
    policy: WritePolicy,
    checks_by_reading: bool,
}

/// A request, and the response that confirms it.
struct RegisterWrite<'r> {
    register: &'r Register,
    request: Request<'static>,
    confirmation: Response,
}

impl MachineWriter {
    /// Checks that the machine answers a read of the first register, or only that the line can be opened.
    ///
    /// A connection over TCP is closed again, because a machine may accept only one.
    async fn check(&self, cx: &Context) -> Result<()> {
        use ExceptionCode::{GatewayPathUnavailable, GatewayTargetDevice};

        let (line, registers) = self.machine.open(&self.lines, cx).await?;
        if !self.checks_by_reading {
            return line.check().await;
        }

        let first = &registers[0];
        let answer = poller::read(&line, std::slice::from_ref(first)).await;
        if matches!(line.settings.peer.address, MachineAddress::Device(_)) {
            hold_open(line.clone());
        }

        match answer {
            Ok(_) => Ok(()),
            // A machine that refuses the read has answered too, unless its gateway has answered for it.
            Err(CallFailure::Refused(code))
                if !matches!(code, GatewayPathUnavailable | GatewayTargetDevice) =>
            {
                Ok(())
            }
            Err(failure) => Err(line.describe(first.unit_id, first, failure)),
        }
    }

    async fn write(&self, values: Map, cx: &Context) -> Result<usize> {
        let (line, registers) = self.machine.open(&self.lines, cx).await?;
        let values = named_values(values, registers.iter().any(|register| register.name == "value"));
        // No value is written unless all are valid.
        let writes = values.iter().map(|(name, value)| self.prepare(&registers, name, value));
        for (done, write) in writes.collect::<Result<Vec<_>>>()?.into_iter().enumerate() {
            let RegisterWrite { register, request, confirmation } = write;
            let failure = match line.call(register.unit_id, request).await {
                Ok(response) if response == confirmation => continue,
                Ok(_) => CallFailure::Garbled("the answer confirms another write".to_owned()),
                Err(failure) => failure,
            };
            let is_in_doubt = may_have_arrived(&failure);
            let error = line.describe(register.unit_id, register, failure);
            return Err(self.policy.interrupted(&values, done, error, is_in_doubt));
        }
        Ok(values.len())
    }

    fn prepare<'r>(&self, registers: &'r [Register], name: &str, value: &Value) -> Result<RegisterWrite<'r>> {
        let invalid =
            |problem: &str| Error::invalid("modbus.value", format!("cannot write `{name}`: {problem}"));
        let Some(register) = registers.iter().find(|register| register.name == name) else {
            let similar = nearest(name, registers.iter().map(|register| register.name.as_str()));
            let hint = similar
                .map_or("list it in `registers`".to_owned(), |similar| format!("did you mean `{similar}`?"));
            return Err(invalid("no register has that name").with_hint(hint));
        };
        let encode = |value| register.format.encode(value).map_err(|error| invalid(error.message()));
        let words = encode(value)?;
        let address = register.address;
        let (request, confirmation) = match (register.table, &words[..]) {
            (RegisterTable::Input | RegisterTable::Discrete, _) => {
                return Err(invalid("its table can only be read"));
            }
            (RegisterTable::Coil, _) => {
                let is_on = words != [0];
                match self.is_always_multiple {
                    true => (
                        Request::WriteMultipleCoils(address, vec![is_on].into()),
                        Response::WriteMultipleCoils(address, 1),
                    ),
                    false => {
                        (Request::WriteSingleCoil(address, is_on), Response::WriteSingleCoil(address, is_on))
                    }
                }
            }
            // Reading the register and writing it back could undo a change of its other bits.
            _ if register.format.bit.is_some() => {
                let masks = encode(&Value::Bool(true))?;
                let index = masks.iter().position(|mask| *mask != 0).unwrap_or(0);
                let address = address + index as u16;
                let keep = !masks[index];
                (
                    Request::MaskWriteRegister(address, keep, words[index]),
                    Response::MaskWriteRegister(address, keep, words[index]),
                )
            }
            (_, &[word]) if !self.is_always_multiple => {
                (Request::WriteSingleRegister(address, word), Response::WriteSingleRegister(address, word))
            }
            _ => (
                Request::WriteMultipleRegisters(address, words.into()),
                Response::WriteMultipleRegisters(address, register.format.words),
            ),
        };
        Ok(RegisterWrite { register, request, confirmation })
    }
}

/// Keeps a serial port open for the next check, because opening it restarts some devices.
fn hold_open(port: ModbusLine) {
    tokio::spawn(async move {
        sleep(PORT_HOLD_TIME).await;
        drop(port);
    });
}

fn may_have_arrived(failure: &CallFailure) -> bool {
    use ExceptionCode::{Acknowledge, GatewayTargetDevice, ServerDeviceFailure};
    match failure {
        CallFailure::Unsent(_) => false,
        CallFailure::Silent | CallFailure::Garbled(_) => true,
        CallFailure::Refused(code) => matches!(code, Acknowledge | GatewayTargetDevice | ServerDeviceFailure),
    }
}
