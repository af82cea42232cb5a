//! Charges the replies of a server to the budget of memory while they arrive. The client would read one of any size.

use std::{
    io,
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
};

use kailash_core::{Error, Reservation};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A reply is in memory twice: as it was received, and as it was parsed.
const COPIES_OF_A_REPLY: u64 = 2;

/// A connection whose reads fail once the bytes since the last request exceed the budget.
pub(super) struct LimitedReplies<S> {
    stream: S,
    memory: Reservation,
    /// The client reports only a broken connection, so the cause is kept here.
    refusal: Arc<OnceLock<Error>>,
}

impl<S> LimitedReplies<S> {
    pub(super) fn new(stream: S, memory: Reservation, refusal: Arc<OnceLock<Error>>) -> Self {
        Self { stream, memory, refusal }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedReplies<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;

        let received = (buffer.filled().len() - before) as u64;
        if let Err(error) = self.memory.grow_for_work(received * COPIES_OF_A_REPLY) {
            buffer.set_filled(before);
            return Poll::Ready(Err(io::Error::other(self.refusal.get_or_init(|| error).clone())));
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedReplies<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.memory.set(0);
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::MemoryBudget;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, join, repeat, sink};

    use super::*;

    #[tokio::test]
    async fn each_reply_has_the_budget_and_an_endless_one_fails() {
        let refusal = Arc::<OnceLock<Error>>::default();
        let memory = MemoryBudget::for_run(16 << 20).reservation("the reply");
        let mut stream = LimitedReplies::new(join(repeat(b'a'), sink()), memory, Arc::clone(&refusal));

        for _ in 0..3 {
            stream.write_all(b"GET").await.unwrap();
            stream.read_exact(&mut vec![0; 6 << 20]).await.unwrap();
        }
        assert!(refusal.get().is_none());

        tokio::io::copy(&mut stream, &mut sink()).await.unwrap_err();
        assert_eq!(refusal.get().unwrap().code(), "value.memory");
    }
}
