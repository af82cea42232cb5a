//! The connection to a Modbus machine, a gateway or a serial line. It carries one request at a time.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, locks::MutexExt};
use kailash_nodes_kit::policy::MachineAddress;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_modbus::{
    ExceptionCode, Request, Response, Slave,
    client::{self, Client},
    slave::SlaveContext,
};

use crate::{
    connection::{Peer, RequestStream, is_unsent},
    serial_port::{PortUse, SerialSettings},
};

/// The shortest silence between two frames of RTU, which applies above 19200 baud.
const MIN_FRAME_GAP: Duration = Duration::from_micros(1750);

type SharedLine = tokio::sync::Mutex<LineState>;

#[derive(Default)]
struct LineState {
    connection: Option<Connection>,
    /// Until when a unit may still send an answer that was missed. RTU cannot tell it from the next one.
    owed_answers: HashMap<u8, Instant>,
}

/// The service through which nodes share a line. Many machines accept only one connection.
#[derive(Clone, Default)]
pub(crate) struct ModbusLines(Arc<Mutex<HashMap<MachineAddress, Weak<SharedLine>>>>);

impl ModbusLines {
    /// Returns a handle of a line. Its connection closes with the last one.
    pub(super) fn open(&self, settings: &LineSettings) -> ModbusLine {
        // A link to a device leads elsewhere after it was plugged in again, so it is resolved each time.
        let resolved = |address: &MachineAddress| match address {
            MachineAddress::Device(path) => {
                MachineAddress::Device(path.canonicalize().unwrap_or_else(|_| path.clone()))
            }
            host => host.clone(),
        };
        let address = &settings.peer.address;
        let target = resolved(address);
        let mut lines = self.0.locked();
        lines.retain(|_, line| line.strong_count() > 0);
        let known = lines.iter().find(|(other, _)| resolved(other) == target);
        let state = known.and_then(|(_, line)| line.upgrade()).unwrap_or_default();
        lines.insert(address.clone(), Arc::downgrade(&state));
        ModbusLine { settings: settings.clone(), state }
    }
}

#[derive(Clone, Debug)]
pub(super) struct LineSettings {
    pub(super) peer: Peer,
    pub(super) is_rtu: bool,
    pub(super) has_echo: bool,
    pub(super) timeout: Duration,
    pub(super) pause: Duration,
    pub(super) connect_pause: Duration,
}

impl LineSettings {
    /// Returns what two nodes must agree on to use the same connection.
    fn wiring(&self) -> (SerialSettings, bool, bool) {
        (self.peer.serial, self.is_rtu, self.has_echo)
    }

    fn pause(&self) -> Duration {
        match self.peer.address {
            MachineAddress::Device(_) => {
                self.pause.max(self.peer.serial.character_time() * 7 / 2).max(MIN_FRAME_GAP)
            }
            MachineAddress::Host(..) => self.pause,
        }
    }
}

struct Connection {
    client: client::Context,
    wiring: (SerialSettings, bool, bool),
    /// When the next request may be sent.
    free_at: Instant,
}

/// Why a request has no response.
#[derive(Debug)]
pub(super) enum CallFailure {
    Unsent(Error),
    /// No answer came in time.
    Silent,
    /// The connection broke, or the answer does not fit the request.
    Garbled(String),
    Refused(ExceptionCode),
}

#[derive(Clone)]
pub(super) struct ModbusLine {
    pub(super) settings: LineSettings,
    state: Arc<SharedLine>,
}

impl ModbusLine {
    /// Sends `request` at most once. After a failure the connection is closed, so that a late answer reaches no other
    /// request.
    pub(super) async fn call(&self, unit_id: u8, request: Request<'_>) -> Result<Response, CallFailure> {
        let settings = &self.settings;
        let mut shared = self.state.lock().await;
        // Taken out, so that a cancelled call closes it too.
        let mut open = shared.connection.take().filter(|connection| connection.wiring == settings.wiring());
        loop {
            let is_new = open.is_none();
            let mut connection = match open.take() {
                Some(connection) => connection,
                None => self.connect().await.map_err(CallFailure::Unsent)?,
            };
            let free_at = shared
                .owed_answers
                .get(&unit_id)
                .map_or(connection.free_at, |until| connection.free_at.max(*until));
            if free_at > Instant::now() {
                sleep_until(free_at).await;
            }
            if settings.is_rtu {
                shared.owed_answers.insert(unit_id, Instant::now() + 2 * settings.timeout);
            }
            connection.client.set_slave(Slave(unit_id));
            return match timeout(settings.timeout, connection.client.call(request.clone())).await {
                Ok(Ok(answer)) => {
                    shared.owed_answers.remove(&unit_id);
                    shared.connection =
                        Some(Connection { free_at: Instant::now() + settings.pause(), ..connection });
                    answer.map_err(CallFailure::Refused)
                }
                Ok(Err(tokio_modbus::Error::Transport(error))) if is_unsent(&error) => match is_new {
                    true => Err(CallFailure::Unsent(
                        settings
                            .peer
                            .unreachable(&error)
                            .with_hint("the machine may accept only one connection; close other clients"),
                    )),
                    // Machines close idle connections.
                    false => {
                        shared.owed_answers.remove(&unit_id);
                        continue;
                    }
                },
                Ok(Err(tokio_modbus::Error::Transport(error))) => {
                    Err(CallFailure::Garbled(error.to_string()))
                }
                Ok(Err(tokio_modbus::Error::Protocol(_))) => {
                    Err(CallFailure::Garbled("the answer belongs to another request".to_owned()))
                }
                Err(_) => Err(CallFailure::Silent),
            };
        }
    }

    /// Checks that the line is open or can be opened. A line that another node uses counts as open.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let Ok(mut shared) = self.state.try_lock() else { return Ok(()) };
        let is_there = match &self.settings.peer.address {
            // Opening a port toggles its control lines, which restarts some devices.
            MachineAddress::Device(path) => path.exists(),
            MachineAddress::Host(..) => shared.connection.is_some(),
        };
        if !is_there {
            shared.connection = Some(self.connect().await?);
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, Error> {
        let settings = &self.settings;
        let stream = RequestStream::new(settings.peer.connect(PortUse::Exclusive).await?, settings.has_echo);
        let client = if settings.is_rtu { client::rtu::attach(stream) } else { client::tcp::attach(stream) };
        let free_at = Instant::now() + settings.connect_pause.max(settings.pause());
        Ok(Connection { client, wiring: settings.wiring(), free_at })
    }

    /// Describes `failure` of a request to `unit_id` about `subject`.
    pub(super) fn describe(
        &self,
        unit_id: u8,
        subject: &dyn std::fmt::Display,
        failure: CallFailure,
    ) -> Error {
        let unit = format!("unit {unit_id} at {}", self.settings.peer.address);
        let unavailable = |code, message| Error::new(ErrorKind::Unavailable, code, message);
        match failure {
            CallFailure::Unsent(error) => error,
            CallFailure::Silent => {
                let seconds = self.settings.timeout.as_secs_f64();
                let settings = match self.settings.peer.address {
                    MachineAddress::Device(_) => "`serial`, `echo`",
                    MachineAddress::Host(..) => "`protocol`",
                };
                unavailable("modbus.silent", format!("{unit} does not answer within {seconds} s"))
                    .with_hint(format!("check `unit_id`, {settings} and the wiring, or raise `timeout`"))
            }
            CallFailure::Garbled(cause) => {
                unavailable("modbus.garbled", format!("{unit} gives no valid answer: {cause}"))
            }
            CallFailure::Refused(
                ExceptionCode::GatewayPathUnavailable | ExceptionCode::GatewayTargetDevice,
            ) => unavailable("modbus.silent", format!("{unit} does not answer its gateway"))
                .with_hint("check `unit_id`"),
            CallFailure::Refused(ExceptionCode::ServerDeviceBusy) => {
                unavailable("modbus.busy", format!("{unit} is busy"))
            }
            CallFailure::Refused(code) => {
                let reason = code.to_string().to_lowercase();
                let message = format!("{unit} refuses {subject} with exception {}: {reason}", u8::from(code));
                Error::invalid("modbus.refused", message)
                    .with_hint("check `table`, `address` and `numbering` with `kailash probe modbus`")
            }
        }
    }
}
