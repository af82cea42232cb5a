//! The streams and accept queues that simulated processes use.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use kailash_core::locks::MutexExt;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{
    SimNetwork,
    connection::{Segment, SimConnection},
};

/// One end of a connection.
pub(crate) struct SimStream {
    net: SimNetwork,
    id: u64,
    side: usize,
}

impl SimStream {
    pub(super) fn new(net: SimNetwork, id: u64, side: usize) -> Self {
        Self { net, id, side }
    }

    /// Waits until the other side accepts the connection.
    pub(super) async fn established(&self) -> io::Result<()> {
        let refused = || io::ErrorKind::ConnectionRefused.into();
        let opened = poll_fn(|cx| self.with(|connection| connection.poll_established(self.side, cx)));
        if opened.await? { Ok(()) } else { Err(refused()) }
    }

    fn with<T>(&self, poll: impl FnOnce(&mut SimConnection) -> Poll<T>) -> Poll<io::Result<T>> {
        match self.net.0.locked().connections.get_mut(&self.id) {
            Some(connection) => poll(connection).map(Ok),
            None => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
        }
    }

    fn send(&self, segment: Segment) {
        self.net.0.locked().send(self.id, self.side, segment);
    }
}

impl AsyncRead for SimStream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let read = self.with(|connection| connection.poll_read(self.side, buf.remaining(), cx));
        read.map(|read| {
            buf.put_slice(&read?.ok_or(io::ErrorKind::ConnectionReset)?);
            Ok(())
        })
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let capacity = self.with(|connection| connection.poll_write(self.side, cx));
        capacity.map(|capacity| {
            let length = bytes.len().min(capacity?.ok_or(io::ErrorKind::BrokenPipe)?);
            self.send(Segment::Data(Bytes::copy_from_slice(&bytes[..length])));
            Ok(length)
        })
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.send(Segment::Endpoint);
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        let open = {
            let mut state = self.net.0.locked();
            state.connections.get_mut(&self.id).is_some_and(|connection| connection.close(self.side))
        };
        if open {
            self.send(Segment::Reset);
        }
    }
}

/// Incoming connections that have not been accepted.
#[derive(Clone, Default)]
pub(crate) struct AcceptQueue(Arc<Mutex<(VecDeque<SimStream>, Option<Waker>)>>);

impl AcceptQueue {
    pub(super) fn push(&self, stream: SimStream) {
        let mut queue = self.0.locked();
        queue.0.push_back(stream);
        if let Some(waker) = queue.1.take() {
            waker.wake();
        }
    }

    /// Waits for the next connection.
    pub(crate) async fn accept(&self) -> SimStream {
        poll_fn(|cx| {
            let mut queue = self.0.locked();
            match queue.0.pop_front() {
                Some(stream) => Poll::Ready(stream),
                None => {
                    queue.1 = Some(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}
