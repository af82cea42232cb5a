//! Connects to a machine, over TCP or a serial line.

use std::{
    fmt::Display,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use kailash_core::{Error, ErrorKind, Result};
use kailash_nodes_kit::policy::{MachineAddress, NodePolicy};
use rustix::net::sockopt;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::timeout,
};

use crate::serial_port::{PortUse, SerialPort, SerialSettings};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A peer that has lost its power or its cable is noticed after four of these.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A peer that keeps sending must not hold up a request.
const MAX_DISCARDED_READS: usize = 256;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin + std::fmt::Debug {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin + std::fmt::Debug> ByteStream for T {}

/// A machine that a node may connect to.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) address: MachineAddress,
    pub(crate) serial: SerialSettings,
    pub(crate) policy: NodePolicy,
}

impl Peer {
    /// # Errors
    /// Kind `Unavailable`, unless the policy forbids the connection.
    pub(crate) async fn connect(&self, port_use: PortUse) -> Result<Box<dyn ByteStream>> {
        match &self.address {
            MachineAddress::Device(path) => {
                self.policy.check_device(path)?;
                let port = SerialPort::open(path, self.serial, port_use).map_err(|error| {
                    let hint = match error.kind() {
                        io::ErrorKind::PermissionDenied => {
                            "add the user to the group of the device, usually `dialout`"
                        }
                        _ => "`kailash probe serial` lists the ports",
                    };
                    self.unreachable(&error).with_hint(hint)
                })?;
                Ok(Box::new(port))
            }
            MachineAddress::Host(host, port) => Ok(Box::new(connect_tcp(&self.policy, host, *port).await?)),
        }
    }

    pub(crate) fn unreachable(&self, cause: &dyn Display) -> Error {
        unreachable(&self.address, cause)
    }

    /// Returns the error for a new connection that the machine has closed.
    pub(crate) fn dropped_at_once(&self, cause: &dyn Display) -> Error {
        self.unreachable(cause).with_hint("the machine may accept only one connection; close other clients")
    }
}

/// Returns the same address for each spelling of a machine, so that its nodes find one connection.
///
/// A link to a device leads elsewhere after it was plugged in again, so the key of a device may change.
#[must_use]
pub fn machine_key(address: &MachineAddress) -> MachineAddress {
    match address {
        MachineAddress::Device(path) => {
            MachineAddress::Device(path.canonicalize().unwrap_or_else(|_| path.clone()))
        }
        MachineAddress::Host(host, port) => MachineAddress::Host(host.to_ascii_lowercase(), *port),
    }
}

/// Connects to the first address of `host` that `policy` allows and that answers.
///
/// # Errors
/// Kind `Unavailable`, unless the policy forbids the connection.
pub async fn connect_tcp(policy: &NodePolicy, host: &str, port: u16) -> Result<TcpStream> {
    let failure = |cause: &dyn Display| unreachable(&MachineAddress::Host(host.to_owned(), port), cause);
    let connect = async {
        let addresses = policy.resolve(host, port).await?;
        TcpStream::connect(&addresses[..]).await.and_then(tune).map_err(|error| failure(&error))
    };
    timeout(CONNECT_TIMEOUT, connect).await.unwrap_or_else(|_| Err(failure(&"no answer")))
}

fn unreachable(address: &MachineAddress, cause: &dyn Display) -> Error {
    Error::new(ErrorKind::Unavailable, "machine.unreachable", format!("cannot reach {address}: {cause}"))
}

/// Sends small messages at once, and probes a silent peer.
pub(crate) fn tune(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(&stream, true)?;
    sockopt::set_tcp_keepidle(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_INTERVAL)?;
    sockopt::set_tcp_keepcnt(&stream, 3)?;
    sockopt::set_tcp_user_timeout(&stream, 4 * 1000 * KEEPALIVE_INTERVAL.as_secs() as u32)?;
    Ok(stream)
}

/// A stream for requests. Before each one, it discards what has arrived unasked, such as a late answer.
///
/// If that shows the connection to be closed, the write fails with an error that [`is_unsent`].
#[derive(Debug)]
pub(crate) struct RequestStream {
    stream: Box<dyn ByteStream>,
    /// Whether a request is written, but not flushed.
    is_within_request: bool,
}

/// Returns whether a request has failed before any of it was written.
pub(crate) fn is_unsent(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<ClosedConnection>())
}

#[derive(Debug)]
struct ClosedConnection;

impl Display for ClosedConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the connection was closed")
    }
}

impl std::error::Error for ClosedConnection {}

impl RequestStream {
    pub(crate) fn new(stream: Box<dyn ByteStream>) -> Self {
        Self { stream, is_within_request: false }
    }

    /// Writes a whole request within `limit`.
    pub(crate) async fn send(&mut self, request: &[u8], limit: Duration) -> io::Result<()> {
        let send = async {
            self.write_all(request).await?;
            self.flush().await
        };
        timeout(limit, send).await?
    }

    /// Waits for bytes, and appends them to `received`.
    pub(crate) async fn receive(&mut self, received: &mut Vec<u8>) -> io::Result<()> {
        let mut bytes = [0; 1024];
        let count = self.read(&mut bytes).await?;
        received.extend_from_slice(&bytes[..count]);
        Ok(())
    }

    /// Returns whether the peer has not closed the connection. Does not wait.
    pub(crate) async fn is_open(&mut self) -> bool {
        let skipped = std::future::poll_fn(|cx| Poll::Ready(self.poll_skip(cx))).await;
        !matches!(skipped, Poll::Ready(Err(_)))
    }

    /// Reads and drops some bytes.
    fn poll_skip(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut bytes = [0; 256];
        let mut buffer = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut buffer))?;
        Poll::Ready(if buffer.filled().is_empty() { Err(closed_error()) } else { Ok(()) })
    }
}

fn closed_error() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed")
}

impl AsyncRead for RequestStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        // An answer is due, so the end of the stream is a failure.
        Poll::Ready(if buffer.filled().len() == before { Err(closed_error()) } else { Ok(()) })
    }
}

impl AsyncWrite for RequestStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.is_within_request {
            for _ in 0..MAX_DISCARDED_READS {
                match self.poll_skip(cx) {
                    Poll::Pending => break,
                    Poll::Ready(Ok(())) => {}
                    Poll::Ready(Err(error)) => {
                        return Poll::Ready(Err(io::Error::new(error.kind(), ClosedConnection)));
                    }
                }
            }
        }
        let count = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.is_within_request = true;
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_within_request = false;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
