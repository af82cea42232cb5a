//! A connection that simulates a network partition: it drops writes and never completes reads.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    task::{Context, Poll},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};

use crate::coordination::net::{Dial, PeerTransport};

/// Whether a host is partitioned.
pub(super) type PartitionFlag = Arc<AtomicBool>;

/// A connection of a host that can be partitioned.
pub(super) struct PartitionableStream {
    pub(super) stream: TcpStream,
    pub(super) partitioned: PartitionFlag,
}

/// Returns a dialer whose connections obey the host's partition flag, and that counts its attempts.
pub(super) fn dial(partitioned: PartitionFlag, dial_count: Arc<AtomicU64>) -> Dial {
    Arc::new(move |address| {
        dial_count.fetch_add(1, Ordering::Relaxed);
        let partitioned = Arc::clone(&partitioned);
        Box::pin(async move {
            if partitioned.load(Ordering::SeqCst) {
                return std::future::pending().await;
            }
            let stream = TcpStream::connect(&*address).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(PartitionableStream { stream, partitioned }) as Box<dyn PeerTransport>)
        })
    })
}

impl AsyncRead for PartitionableStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.partitioned.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for PartitionableStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.partitioned.load(Ordering::SeqCst) {
            return Poll::Ready(Ok(bytes.len()));
        }
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
