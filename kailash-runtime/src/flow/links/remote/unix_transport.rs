//! A Unix socket transport that wakes its process only for data.
//!
//! tokio always watches a socket in both directions, and Linux reports a Unix socket as writable whenever the peer has
//! read from it. The sender of an item would get a spurious wakeup, so writability is watched only while writes block.

use std::{
    io::{self, IoSlice, Write},
    net::Shutdown,
    os::unix::net::UnixStream,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::unix::pipe,
};

/// A connection to another process. Pipe ends are tokio's safe way to watch a descriptor for one direction.
pub(super) struct UnixTransport {
    socket: UnixStream,
    reader: pipe::Receiver,
    /// Reports when the send buffer has free space again.
    writable: Option<pipe::Sender>,
    /// Whether a write has blocked since the last flush.
    has_blocked: bool,
}

impl UnixTransport {
    /// # Errors
    /// No file descriptor is free.
    pub(super) fn new(stream: tokio::net::UnixStream) -> io::Result<Self> {
        let socket = stream.into_std()?;
        let reader = pipe::Receiver::from_owned_fd_unchecked(socket.try_clone()?.into())?;
        Ok(Self { socket, reader, writable: None, has_blocked: false })
    }

    fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        send: impl Fn(&UnixStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            let sent = match &self.writable {
                None => send(&self.socket),
                Some(writable) => {
                    let readiness = writable.poll_write_ready(cx);
                    self.has_blocked |= readiness.is_pending();
                    ready!(readiness)?;
                    writable.try_io(|| send(&self.socket))
                }
            };
            if !sent.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                return Poll::Ready(sent);
            }
            if self.writable.is_none() {
                self.writable = Some(pipe::Sender::from_owned_fd_unchecked(self.socket.try_clone()?.into())?);
            }
        }
    }
}

impl AsyncRead for UnixTransport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.reader).poll_read(cx, buffer)
    }
}

impl AsyncWrite for UnixTransport {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |mut socket| socket.write(bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_send(cx, |mut socket| socket.write_vectored(parts))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::take(&mut self.has_blocked) {
            self.writable = None;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.socket.shutdown(Shutdown::Write))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    fn pair() -> (UnixTransport, UnixTransport) {
        let (first, second) = tokio::net::UnixStream::pair().unwrap();
        (UnixTransport::new(first).unwrap(), UnixTransport::new(second).unwrap())
    }

    #[tokio::test]
    async fn writability_is_watched_only_while_writes_block() {
        let (mut writer, mut reader) = pair();
        let large: Vec<u8> = (0..=250).cycle().take(4 << 20).collect();
        let mut received = vec![0; large.len()];
        let (written, read) = tokio::join!(writer.write_all(&large), reader.read_exact(&mut received));
        written.and(read).unwrap();
        assert!(received == large && writer.writable.is_some());
        for byte in 0..3 {
            writer.write_u8(byte).await.unwrap();
            writer.flush().await.unwrap();
            assert_eq!(reader.read_u8().await.unwrap(), byte);
        }
        assert!(writer.writable.is_none());
    }

    #[tokio::test]
    async fn peer_disconnect_fails_a_blocked_write_and_a_read() {
        let (mut transport, peer) = pair();
        let large = vec![0; 4 << 20];
        let disconnect = async {
            tokio::task::yield_now().await;
            drop(peer);
        };
        tokio::join!(transport.write_all(&large), disconnect).0.unwrap_err();
        transport.read_u8().await.unwrap_err();
    }
}
