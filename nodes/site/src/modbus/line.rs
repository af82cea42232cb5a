//! The connection to a Modbus machine, a gateway or a serial line. It carries one request at a time.

use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::Duration,
};

use kailash_core::Error;
use kailash_nodes_kit::policy::MachineAddress;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{
    envelope::{AnswerSearch, Envelope, ModbusProtocol},
    pdu::{AnswerFault, Exception, ModbusRequest},
};
use crate::{
    connection::{Peer, RequestStream, is_unsent},
    machine_write::WriteDeadline,
    serial_port::{PortUse, SerialSettings},
    shared_lines::{SharedLine, SharedLines},
};

/// The shortest silence between two frames of RTU, which applies above 19200 baud.
const MIN_FRAME_GAP: Duration = Duration::from_micros(1750);
/// How much longer an answer may take once it has begun. The longest frame of RTU takes this long at 300 baud.
const MAX_TRANSFER_TIME: Duration = Duration::from_secs(10);
/// The answer must be within this many bytes, which is room for an echo and several late answers.
const MAX_RECEIVED_BYTES: usize = 2048;

/// Until when each unit may still send an answer that was missed. Only a transaction id can tell it from the next one.
type OwedAnswers = HashMap<u8, Instant>;

/// The service through which nodes share a line.
#[derive(Clone, Default)]
pub(crate) struct ModbusLines {
    connections: SharedLines<ModbusLineState>,
    /// These are held until they expire, which must not keep a connection open.
    owed_answers: SharedLines<OwedAnswers>,
}

impl ModbusLines {
    pub(super) fn open(&self, settings: &LineSettings) -> ModbusLine {
        let address = &settings.peer.address;
        ModbusLine {
            settings: settings.clone(),
            shared: self.connections.open(address, 0),
            owed_answers: self.owed_answers.open(address, 0),
        }
    }
}

pub(super) struct ModbusLineState {
    connection: Option<Connection>,
    /// The id of the last request. It counts across connections, because a gateway may pass a late answer to the next.
    transaction: u16,
}

impl Default for ModbusLineState {
    /// The ids start at random, because the late answer may also be one to an earlier process.
    fn default() -> Self {
        let transaction = RandomState::new().hash_one(()) as u16;
        Self { connection: None, transaction }
    }
}

#[derive(Clone, Debug)]
pub(super) struct LineSettings {
    pub(super) peer: Peer,
    pub(super) protocol: ModbusProtocol,
    pub(super) has_echo: bool,
    pub(super) has_zero_transaction_id: bool,
    pub(super) timeout: Duration,
    pub(super) pause: Duration,
    pub(super) connect_pause: Duration,
}

impl LineSettings {
    pub(super) fn is_serial(&self) -> bool {
        matches!(self.peer.address, MachineAddress::Device(_))
    }

    /// Returns whether an answer says which request it belongs to.
    fn has_numbered_answers(&self) -> bool {
        self.protocol == ModbusProtocol::Tcp && !self.has_zero_transaction_id
    }

    fn pause(&self) -> Duration {
        if !self.is_serial() {
            return self.pause;
        }
        self.pause.max(self.peer.serial.character_time() * 7 / 2).max(MIN_FRAME_GAP)
    }

    /// Returns the wait for the answer to `request`: the timeout, and the time in which a serial line carries both.
    fn patience(&self, envelope: Envelope, request: &ModbusRequest) -> Duration {
        if self.protocol == ModbusProtocol::Tcp {
            return self.timeout;
        }
        let bytes =
            envelope.frame(request.bytes()).len() + envelope.frame(&vec![0; request.answer_length()]).len();
        self.timeout + self.peer.serial.character_time() * bytes as u32
    }
}

struct Connection {
    stream: RequestStream,
    serial: SerialSettings,
    /// When the next request may be sent.
    free_at: Instant,
}

/// Why a request has no result.
#[derive(Debug)]
pub(super) enum CallFailure {
    Unsent(Error),
    /// No byte came in time.
    Silent,
    /// The connection broke, or the bytes are no answer to the request.
    Garbled(String),
    /// The answer is intact, but does not fit the request.
    Mismatch(String),
    Refused(Exception),
}

pub(super) struct ModbusLine {
    pub(super) settings: LineSettings,
    pub(super) shared: Arc<SharedLine<ModbusLineState>>,
    owed_answers: Arc<SharedLine<OwedAnswers>>,
}

impl ModbusLine {
    /// Sends `request` at most once, and returns the words of its answer. After a failure the connection is closed, so
    /// that a late answer reaches no other request.
    pub(super) async fn call(
        &self,
        unit_id: u8,
        request: &ModbusRequest,
        deadline: WriteDeadline,
    ) -> Result<Vec<u16>, CallFailure> {
        let settings = &self.settings;
        let mut state = self.shared.state.lock().await;
        let mut owed_answers = self.owed_answers.state.lock().await;
        state.transaction = state.transaction.wrapping_add(1);
        let envelope = Envelope {
            protocol: settings.protocol,
            has_echo: settings.has_echo,
            transaction: if settings.has_zero_transaction_id { 0 } else { state.transaction },
            unit_id,
        };
        let patience = settings.patience(envelope, request);

        // Taken out, so that a cancelled call closes it too.
        let mut kept = state.connection.take();
        kept.take_if(|connection| settings.is_serial() && connection.serial != settings.peer.serial);
        let mut connection = loop {
            let is_new = kept.is_none();
            let mut connection = match kept.take() {
                Some(connection) => connection,
                None => self.connect().await.map_err(CallFailure::Unsent)?,
            };
            let owed_until = owed_answers.get(&unit_id).copied().unwrap_or(connection.free_at);
            let free_at = connection.free_at.max(owed_until);
            if free_at > Instant::now() {
                sleep_until(free_at).await;
            }
            if let Err(error) = deadline.check() {
                state.connection = Some(connection);
                return Err(CallFailure::Unsent(error));
            }

            if !settings.has_numbered_answers() {
                let expiry = Instant::now() + patience + settings.timeout;
                owed_answers.insert(unit_id, expiry);
                self.owed_answers.hold_until(expiry);
            }
            match connection.stream.send(&envelope.frame(request.bytes()), patience).await {
                Ok(()) => break connection,
                Err(error) if !is_unsent(&error) => return Err(CallFailure::Garbled(error.to_string())),
                Err(error) if is_new => {
                    return Err(CallFailure::Unsent(settings.peer.dropped_at_once(&error)));
                }
                // Machines close idle connections.
                Err(_) => owed_answers.remove(&unit_id),
            };
        };

        let answer = self.receive(&mut connection.stream, envelope, request, patience).await?;
        let result = match request.interpret(&answer) {
            Ok(words) => Ok(words),
            Err(AnswerFault::Exception(exception)) => Err(CallFailure::Refused(exception)),
            Err(AnswerFault::Mismatch(problem)) => return Err(CallFailure::Mismatch(problem)),
        };
        owed_answers.remove(&unit_id);
        state.connection = Some(Connection { free_at: Instant::now() + settings.pause(), ..connection });
        result
    }

    async fn receive(
        &self,
        stream: &mut RequestStream,
        envelope: Envelope,
        request: &ModbusRequest,
        patience: Duration,
    ) -> Result<Vec<u8>, CallFailure> {
        let mut deadline = Instant::now() + patience;
        let last_deadline = deadline + MAX_TRANSFER_TIME;
        let mut received = Vec::new();
        let mut problem = None;
        while received.len() < MAX_RECEIVED_BYTES {
            match timeout_at(deadline, stream.receive(&mut received)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    return Err(CallFailure::Garbled(problem.unwrap_or_else(|| error.to_string())));
                }
                Err(_) => break,
            }
            problem = match envelope.find_answer(request, &received) {
                AnswerSearch::Answer(answer) => return Ok(answer),
                AnswerSearch::Broken(problem) => return Err(CallFailure::Garbled(problem)),
                AnswerSearch::Nothing => None,
                AnswerSearch::Unusable(problem) => Some(problem),
                AnswerSearch::Partial(problem) => {
                    // The line behind a converter may be slower than `serial` says.
                    deadline = (Instant::now() + self.settings.timeout).clamp(deadline, last_deadline);
                    Some(problem)
                }
            };
        }

        match problem {
            Some(problem) => Err(CallFailure::Garbled(problem)),
            None => Err(CallFailure::Silent),
        }
    }

    /// Checks that the line is open or can be opened. A line that another node uses counts as open.
    pub(super) async fn check(&self) -> Result<(), Error> {
        let Ok(mut state) = self.shared.state.try_lock() else { return Ok(()) };
        let is_there = match (&self.settings.peer.address, &mut state.connection) {
            // Opening a port toggles its control lines, which restarts some devices.
            (MachineAddress::Device(path), _) => path.exists(),
            (MachineAddress::Host(..), Some(connection)) => connection.stream.is_open().await,
            (MachineAddress::Host(..), None) => false,
        };
        if !is_there {
            state.connection = None;
            state.connection = Some(self.connect().await?);
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, Error> {
        let settings = &self.settings;
        let stream = RequestStream::new(settings.peer.connect(PortUse::Exclusive).await?);
        let free_at = Instant::now() + settings.connect_pause.max(settings.pause());
        Ok(Connection { stream, serial: settings.peer.serial, free_at })
    }
}
