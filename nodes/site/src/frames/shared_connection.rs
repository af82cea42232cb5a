//! One open TCP connection or serial port. A task reads it for all readers, and writers take turns.

use std::{
    io,
    sync::{Arc, OnceLock},
    time::Duration,
};

use kailash_core::Result;
use kailash_nodes_kit::policy::MachineAddress;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, Interest},
    net::tcp::OwnedWriteHalf,
    sync::{Mutex, mpsc, watch},
    task::{AbortHandle, JoinHandle},
    time::timeout,
};

use super::{audience::Audience, receiver::StreamReceiver};
use crate::{
    connection::{Peer, connect_tcp},
    serial_port::PortUse,
};

/// How long a peer may take no byte.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a writer waits for readers to join. They need longer only if a slow flow holds up the connection.
const MAX_JOIN_WAIT: Duration = Duration::from_secs(1);

pub(super) const CLOSED: &str = "the connection was closed";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionState {
    Open,
    Closed,
    /// It was reset or has timed out, so the last bytes that were written may be lost.
    CutOff,
}

/// Why a frame was not written.
pub(super) struct WriteFailure {
    pub(super) cause: io::Error,
    /// Whether the peer may have got a part of it.
    pub(super) has_begun: bool,
}

/// Ends the task that reads a connection when it is dropped.
struct ReadingGuard(AbortHandle);

impl Drop for ReadingGuard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

struct SendingHalf {
    socket: OwnedWriteHalf,
    _reading: ReadingGuard,
}

/// It closes when the last node drops it.
pub(super) struct SharedConnection {
    pub(super) peer: Peer,
    entrance: mpsc::UnboundedSender<StreamReceiver>,
    /// Each reader that is joining holds a receiver of this.
    writer_gate: watch::Sender<()>,
    /// A writer takes it out. If the write fails or is cancelled, the connection ends, and no frame follows half of one.
    /// A serial port has none, because its writers open it themselves.
    sending: Mutex<Option<SendingHalf>>,
    ending: Arc<OnceLock<ConnectionState>>,
    _reading: ReadingGuard,
}

impl SharedConnection {
    /// Connects, and gives all bytes from the first to `readers`. Also returns the task that reads.
    pub(super) async fn open(
        peer: &Peer,
        mut readers: Vec<StreamReceiver>,
    ) -> Result<(Self, JoinHandle<()>)> {
        let (stream, socket): (Box<dyn AsyncRead + Send + Unpin>, _) = match &peer.address {
            MachineAddress::Device(_) => (Box::new(peer.connect(PortUse::Exclusive).await?), None),
            MachineAddress::Host(host, port) => {
                let (reading, writing) = connect_tcp(&peer.policy, host, *port).await?.into_split();
                (Box::new(reading), Some(writing))
            }
        };

        let writer_gate = watch::Sender::new(());
        for reader in &mut readers {
            reader.writer_gate = Some(writer_gate.subscribe());
        }
        let (audience, entrance) = Audience::new(readers);
        let ending = Arc::default();
        let task = tokio::spawn(read_to_end(peer.clone(), stream, audience, Arc::clone(&ending)));

        let guard = || ReadingGuard(task.abort_handle());
        let sending = Mutex::new(socket.map(|socket| SendingHalf { socket, _reading: guard() }));
        let connection =
            Self { peer: peer.clone(), entrance, writer_gate, sending, ending, _reading: guard() };
        Ok((connection, task))
    }

    /// Adds a reader. If the connection has just ended, its queue closes.
    pub(super) fn admit(&self, mut reader: StreamReceiver) {
        reader.writer_gate = Some(self.writer_gate.subscribe());
        drop(self.entrance.send(reader));
    }

    /// Waits until each reader would take the next byte as the beginning of a frame, or has seen that the peer is sending.
    pub(super) async fn wait_for_readers(&self) {
        drop(timeout(MAX_JOIN_WAIT, self.writer_gate.closed()).await);
    }

    pub(super) async fn state(&self) -> ConnectionState {
        if let Some(state) = self.ending.get() {
            return *state;
        }
        // A write in progress finds out for itself.
        let Ok(sending) = self.sending.try_lock() else { return ConnectionState::Open };
        match (&*sending, &self.peer.address) {
            (Some(sending), _) => socket_state(&sending.socket).await,
            (None, MachineAddress::Device(_)) => ConnectionState::Open,
            (None, MachineAddress::Host(..)) => ConnectionState::Closed,
        }
    }

    /// Writes `frame` to a TCP connection, between the frames of other writers.
    pub(super) async fn send(&self, frame: &[u8]) -> Result<(), WriteFailure> {
        let mut sending = self.sending.lock().await;
        let Some(mut half) = sending.take() else {
            return Err(WriteFailure { cause: io::Error::other(CLOSED), has_begun: false });
        };

        write_frame(&mut half.socket, frame).await?;
        *sending = Some(half);
        Ok(())
    }

    /// Lets the peer close first. Closing a socket with an unread answer would discard the bytes that are not sent yet.
    pub(super) async fn close(mut self) {
        if let Some(half) = self.sending.get_mut()
            && half.socket.shutdown().await.is_ok()
        {
            drop(timeout(CLOSE_TIMEOUT, self.entrance.closed()).await);
        }
    }
}

async fn read_to_end(
    peer: Peer,
    stream: Box<dyn AsyncRead + Send + Unpin>,
    mut audience: Audience,
    ending: Arc<OnceLock<ConnectionState>>,
) {
    let result = audience.read(stream).await;
    ending.get_or_init(|| if result.is_ok() { ConnectionState::Closed } else { ConnectionState::CutOff });

    let cause = match (&peer.address, &result) {
        (MachineAddress::Device(_), _) => "the port is gone".to_owned(),
        (_, Ok(())) => CLOSED.to_owned(),
        (_, Err(error)) => error.to_string(),
    };
    for receiver in audience.finish(result.is_ok()).await {
        receiver.end(peer.unreachable(&cause)).await;
    }
}

/// Returns the state without waiting. The task that reads may not have got to the end yet.
async fn socket_state(socket: &OwnedWriteHalf) -> ConnectionState {
    tokio::select! {
        biased;
        ready = socket.ready(Interest::READABLE | Interest::WRITABLE) => match ready {
            Ok(ready) if ready.is_write_closed() => ConnectionState::CutOff,
            Ok(ready) if ready.is_read_closed() => ConnectionState::Closed,
            Ok(_) => ConnectionState::Open,
            Err(_) => ConnectionState::CutOff,
        },
        () = std::future::ready(()) => ConnectionState::Open,
    }
}

/// Writes all of `frame`, as long as the peer keeps taking bytes.
pub(super) async fn write_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    frame: &[u8],
) -> Result<(), WriteFailure> {
    let mut written = 0;
    while written < frame.len() {
        let cause = match timeout(WRITE_TIMEOUT, stream.write(&frame[written..])).await {
            Ok(Ok(count @ 1..)) => {
                written += count;
                continue;
            }
            Ok(Ok(_)) => io::ErrorKind::WriteZero.into(),
            Ok(Err(error)) => error,
            Err(_) => io::ErrorKind::TimedOut.into(),
        };
        return Err(WriteFailure { cause, has_begun: written > 0 });
    }
    Ok(())
}
