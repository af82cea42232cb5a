//! `ModbusRead`: reads the registers of a machine once, or polls them in a flow.

use std::time::Duration;

use async_trait::async_trait;
use kailash_core::{
    Error, ErrorKind, Kind, Result, Value,
    node::{
        Backpressure, Body, BuildContext, Context, Effect, Emit, Inputs, Item, NodeType, Outputs, Progress,
        Setup, Source, Spec,
    },
    ports,
};
use kailash_nodes_kit::{
    policy::{FileAccess, MachineAddress},
    pull::within_pull,
    seconds::{SECOND, Seconds},
};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::{
    config::{ModbusMachine, modbus_config},
    line::ModbusLines,
    poller::Poller,
    requests::MergeLimits,
};

/// The most registers that the protocol allows in one request.
const MAX_REGISTERS: u16 = 125;

modbus_config! {
    /// Reads the registers of a machine over Modbus TCP or RTU. As the source of a flow, it polls them.
    ///
    /// A register that cannot be read gets one reading of the quality `bad`, and the others are still read.
    pub(crate) struct ModbusRead {
        /// The time between two polls of a flow [default: 1s].
        every: Option<Seconds>,
        /// The most registers in one request [default: 125].
        max_registers: Option<u16>,
        /// How many unlisted addresses a request may span between two registers.
        #[serde(default)]
        max_gap: u16,
    }
}

ports! {
    outputs Out {
        READINGS: new(
            Kind::List,
            "Maps of name, value, time (RFC 3339) and quality: `good`, or `bad` with the value null.",
        ).streaming(),
    }
}

impl NodeType for ModbusRead {
    fn spec() -> Spec {
        Spec::new("ModbusRead", "machines", "Reads or polls the registers of a Modbus machine.")
            .ports(Out)
            .requires::<ModbusLines>("ModbusLines")
            .effect(Effect::Idempotent)
            .host_local()
            .with_peer()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        self.every.map(|every| every.positive("every")).transpose()?;
        if self.max_registers.is_some_and(|max| !(1..=MAX_REGISTERS).contains(&max)) {
            let message = format!("`max_registers` must be from 1 to {MAX_REGISTERS}");
            return Err(Error::invalid("config.invalid", message).at("max_registers"));
        }
        self.machine(&FileAccess::default()).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn is_endless(&self) -> bool {
        self.every.is_some()
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let machine = self.machine(&FileAccess::of(cx))?;
        machine.line.peer.policy.check_machine(&machine.line.peer.address)?;
        let limits =
            MergeLimits { max_registers: self.max_registers.unwrap_or(MAX_REGISTERS), max_gap: self.max_gap };
        let reader = MachineReader {
            machine,
            lines: cx.services.require::<ModbusLines>("ModbusLines")?.clone(),
            limits,
        };
        let every = self.every.unwrap_or(Seconds(SECOND)).duration();
        let source_reader = reader.clone();
        let source = move |_: Inputs, _: &Context| {
            Ok(Box::new(PollSource { reader: source_reader.clone(), every, polling: None })
                as Box<dyn Source>)
        };
        let read_once = move |_: Inputs, cx: Context| {
            let reader = reader.clone();
            async move { Ok(Outputs::one(reader.read_once(&cx).await?).into()) }
        };
        Ok(Body::future(read_once).with_source(source))
    }
}

#[derive(Clone)]
struct MachineReader {
    machine: ModbusMachine,
    lines: ModbusLines,
    limits: MergeLimits,
}

impl MachineReader {
    async fn poller(&self, cx: &Context) -> Result<Poller> {
        let (line, registers) = self.machine.open(&self.lines, cx).await?;
        Ok(Poller::new(line, registers, self.limits))
    }

    /// Fails if no register can be read, and warns if some cannot.
    async fn read_once(&self, cx: &Context) -> Result<Vec<Value>> {
        let result = self.poller(cx).await?.poll(cx.clock()).await;
        match result.failure {
            Some(error) if !result.has_answers => return Err(error),
            Some(error) => cx.warn(error.code(), 1, || error.clone()),
            None => {}
        }
        Ok(result.readings)
    }
}

struct PollSource {
    reader: MachineReader,
    every: Duration,
    /// Started by the first pull.
    polling: Option<(Poller, Interval)>,
}

#[async_trait]
impl Source for PollSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if cx.flow_start().is_none() {
            out.emit(Out::READINGS, Item::all(self.reader.read_once(cx).await?)).await?;
            return Ok(Progress::End);
        }
        let (poller, ticks) = match &mut self.polling {
            Some(polling) => polling,
            unstarted => {
                let mut ticks = interval(self.every);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
                unstarted.insert((self.reader.poller(cx).await?, ticks))
            }
        };
        if within_pull(out, ticks.tick()).await.is_some() {
            let result = poller.poll(cx.clock()).await;
            // A machine that refuses a register has answered too.
            let loss = result
                .failure
                .as_ref()
                .filter(|error| !result.has_answers && error.kind() == ErrorKind::Unavailable);
            cx.report_connection(loss.map_or(Ok(()), Err));

            out.emit(Out::READINGS, Item::all(result.readings)).await?;
            // Reported last, so that the node shows as failing until all registers are back.
            if let Some(error) = result.failure {
                out.leave_out(Item::default(), error).await?;
            }
        }
        Ok(Progress::More)
    }

    fn pressure(&self) -> Backpressure {
        Backpressure::Lossy
    }
}
