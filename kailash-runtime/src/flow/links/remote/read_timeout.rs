//! A read timeout for a connection, with one timer for all reads.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant, Sleep, sleep},
};

/// A reader that fails with `TimedOut` when a read has waited for `limit`. The timer is reset only when it fires:
/// resetting it for each read would cost as much as decoding a small frame.
pub(super) struct ReadTimeout<R> {
    reader: R,
    limit: Duration,
    timer: Pin<Box<Sleep>>,
    pending_since: Option<Instant>,
}

impl<R> ReadTimeout<R> {
    pub(super) fn new(reader: R, limit: Duration) -> Self {
        Self { reader, limit, timer: Box::pin(sleep(limit)), pending_since: None }
    }
}

impl<R: AsyncRead + Unpin> AsyncRead for ReadTimeout<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let read @ Poll::Ready(_) = Pin::new(&mut self.reader).poll_read(cx, buffer) {
            self.pending_since = None;
            return read;
        }
        let since = *self.pending_since.get_or_insert_with(Instant::now);
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let deadline = since + self.limit;
            if self.timer.deadline() >= deadline {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
            self.timer.as_mut().reset(deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn timeout_applies_to_each_read_separately() {
        let seconds = Duration::from_secs;
        let (mut writer, reader) = duplex(8);
        let mut reader = ReadTimeout::new(reader, seconds(10));
        for busy in [0, 0, 60] {
            sleep(seconds(busy)).await;
            let late = async {
                sleep(seconds(9)).await;
                writer.write_u8(7).await.unwrap();
            };
            assert_eq!(tokio::join!(reader.read_u8(), late).0.unwrap(), 7);
        }
        let started = Instant::now();
        assert_eq!(reader.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(started.elapsed().as_secs(), 10);
    }
}
