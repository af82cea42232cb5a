//! The connection to a PLC. It carries one job at a time.

use std::{io, sync::Arc, time::Duration};

use kailash_core::Error;
use tokio::{
    sync::MutexGuard,
    time::{Instant, timeout_at},
};

use super::message::{MAX_PDU_BYTES, S7Answer, S7Fault, S7Job, connection_request, find_message};
use crate::{
    connection::{Peer, RequestStream, is_unsent},
    serial_port::PortUse,
    shared_lines::{SharedLine, SharedLines},
};

/// An answer must be within this many bytes, even if it comes in many small packets.
const MAX_RECEIVED_BYTES: usize = 8 * MAX_PDU_BYTES;

pub(crate) type S7Connections = SharedLines<Option<S7Connection>>;

#[derive(Clone, Debug)]
pub(super) struct PlcSettings {
    pub(super) peer: Peer,
    pub(super) rack: u8,
    pub(super) slot: u8,
    /// The code of the connection type.
    pub(super) resource: u8,
    pub(super) timeout: Duration,
}

impl PlcSettings {
    pub(super) fn access_point(&self) -> u16 {
        u16::from_be_bytes([self.resource, self.rack << 5 | self.slot])
    }
}

/// Why a job has no result.
#[derive(Debug)]
pub(super) enum JobFailure {
    Unreachable(Error),
    /// The PLC has accepted the connection over TCP, but not that of S7.
    Rejected(Box<Self>),
    /// No byte came in time.
    Silent,
    Broken(io::Error),
    Fault(S7Fault),
}

impl From<S7Fault> for JobFailure {
    fn from(fault: S7Fault) -> Self {
        Self::Fault(fault)
    }
}

pub(crate) struct S7Connection {
    stream: RequestStream,
    pdu_size: usize,
    /// The reference of the last job.
    reference: u16,
}

impl S7Connection {
    async fn open(settings: &PlcSettings) -> Result<Self, JobFailure> {
        let stream = settings.peer.connect(PortUse::Exclusive).await.map_err(JobFailure::Unreachable)?;
        let mut connection = Self { stream: RequestStream::new(stream), pdu_size: 0, reference: 0 };
        connection.negotiate(settings).await.map_err(|failure| JobFailure::Rejected(Box::new(failure)))?;
        Ok(connection)
    }

    async fn negotiate(&mut self, settings: &PlcSettings) -> Result<(), JobFailure> {
        let confirmation =
            self.exchange(&connection_request(settings.access_point()), settings.timeout).await?;
        if !confirmation.is_empty() {
            return Err(S7Fault::Malformed("the answer does not confirm the connection".to_owned()).into());
        }
        self.pdu_size = self.call(&S7Job::setup(), settings.timeout).await?.pdu_size()?;
        Ok(())
    }

    async fn call(&mut self, job: &S7Job, timeout: Duration) -> Result<S7Answer, JobFailure> {
        self.reference = self.reference.wrapping_add(1);
        let message = self.exchange(&job.packet(self.reference), timeout).await?;
        Ok(job.interpret(self.reference, &message)?)
    }

    async fn exchange(&mut self, packet: &[u8], timeout: Duration) -> Result<Vec<u8>, JobFailure> {
        let deadline = Instant::now() + timeout;
        self.stream.send(packet, timeout).await.map_err(JobFailure::Broken)?;

        let mut received = Vec::new();
        while received.len() < MAX_RECEIVED_BYTES
            && let Ok(result) = timeout_at(deadline, self.stream.receive(&mut received)).await
        {
            result.map_err(JobFailure::Broken)?;
            if let Some(message) = find_message(&received)? {
                return Ok(message);
            }
        }

        if received.is_empty() {
            return Err(JobFailure::Silent);
        }
        Err(S7Fault::Malformed(format!("the answer is incomplete after {} bytes", received.len())).into())
    }
}

pub(super) struct PlcLine {
    pub(super) settings: PlcSettings,
    pub(super) shared: Arc<SharedLine<Option<S7Connection>>>,
}

impl PlcLine {
    /// Waits for the other nodes, and connects if that is needed.
    pub(super) async fn take_turn(&self) -> Result<PlcTurn<'_>, JobFailure> {
        let mut slot = self.shared.state.lock().await;
        let mut kept = slot.take();
        // A PLC closes its connections when it restarts or gets a new configuration.
        if let Some(connection) = &mut kept
            && !connection.stream.is_open().await
        {
            kept = None;
        }

        let connection = match kept {
            Some(connection) => connection,
            None => S7Connection::open(&self.settings).await?,
        };
        let pdu_size = connection.pdu_size;
        *slot = Some(connection);
        Ok(PlcTurn { settings: &self.settings, slot, pdu_size })
    }
}

/// The sole use of an open connection.
pub(super) struct PlcTurn<'l> {
    settings: &'l PlcSettings,
    slot: MutexGuard<'l, Option<S7Connection>>,
    pub(super) pdu_size: usize,
}

impl PlcTurn<'_> {
    /// Sends `job` at most once. Without its answer the connection is closed, so that a late one reaches no other job.
    pub(super) async fn call(&mut self, job: &S7Job) -> Result<S7Answer, JobFailure> {
        let peer = &self.settings.peer;
        // Taken out, so that a cancelled call closes it too.
        let Some(mut connection) = self.slot.take() else {
            return Err(JobFailure::Unreachable(peer.unreachable(&"the connection was closed")));
        };

        let result = connection.call(job, self.settings.timeout).await;
        match &result {
            Ok(_) | Err(JobFailure::Fault(S7Fault::Job(_))) => *self.slot = Some(connection),
            Err(JobFailure::Broken(error)) if is_unsent(error) => {
                return Err(JobFailure::Unreachable(peer.unreachable(error)));
            }
            Err(_) => {}
        }
        result
    }
}
