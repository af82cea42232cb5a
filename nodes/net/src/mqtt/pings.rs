//! Pings a broker, and fails the connection if the broker stays silent.
//!
//! The pings of rumqttc cannot do that in time. The first comes only after the whole keep-alive time, and each packet
//! that the client sends postpones the next, so a publisher of QoS 0 would never ping.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

use super::{socket::SocketControl, transport::BrokerStream};

/// The packet is the same in both versions of MQTT.
const PINGREQ: &[u8] = &[0xc0, 0];

/// A stream that adds a ping to the client's packets in each [interval](SocketControl::ping_interval). A read fails
/// with `TimedOut` if nothing has arrived between two pings.
pub(super) struct PingStream {
    stream: Box<dyn BrokerStream>,
    control: Arc<SocketControl>,
    next_ping: Option<Pin<Box<Sleep>>>,
    /// The rest of a ping that is due, until it is flushed.
    unsent: Option<&'static [u8]>,
    /// Whether anything has arrived since the last ping.
    is_answered: bool,
    /// Whether the client has written since its last flush. A ping could then land inside a packet.
    is_within_packet: bool,
}

impl PingStream {
    pub(super) fn new(stream: Box<dyn BrokerStream>, control: Arc<SocketControl>) -> Self {
        Self { stream, control, next_ping: None, unsent: None, is_answered: true, is_within_packet: false }
    }

    fn is_ping_due(&mut self, cx: &mut Context<'_>) -> bool {
        let interval = self.control.ping_interval();
        if interval.is_zero() {
            return false;
        }

        let timer = self.next_ping.get_or_insert_with(|| Box::pin(sleep(interval)));
        if timer.as_mut().poll(cx).is_pending() {
            return false;
        }
        self.next_ping = None;
        true
    }

    fn poll_send_ping(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_within_packet {
            return Poll::Ready(Ok(()));
        }

        while let Some(rest) = self.unsent {
            if rest.is_empty() {
                ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
                self.unsent = None;
                break;
            }
            match ready!(Pin::new(&mut self.stream).poll_write(cx, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.unsent = Some(&rest[sent..]),
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for PingStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // A full send buffer must not stop reading, because the broker may wait for that.
        if let Poll::Ready(sent) = self.poll_send_ping(cx) {
            sent?;
        }

        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        // A paused socket reads no answers, so its silence says nothing about the broker.
        if read.is_ready() || self.control.is_paused() {
            self.is_answered = true;
        }

        if self.is_ping_due(cx) {
            if !self.is_answered {
                let silence = io::Error::new(io::ErrorKind::TimedOut, "the broker does not answer pings");
                return Poll::Ready(Err(silence));
            }
            self.is_answered = false;
            self.unsent.get_or_insert(PINGREQ);
            // The next read sends the ping and starts the next interval.
            cx.waker().wake_by_ref();
        }
        read
    }
}

impl AsyncWrite for PingStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_send_ping(cx))?;
        self.is_within_packet = true;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(cx))?;
        self.is_within_packet = false;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
        time::{Instant, timeout},
    };

    use super::*;

    const KEEP_ALIVE_S: u16 = 30;

    /// Returns the client's end of a connection, and the broker's.
    fn connected() -> (PingStream, DuplexStream) {
        let (client, broker) = duplex(1024);
        let control = Arc::new(SocketControl::default());
        control.set_keep_alive(KEEP_ALIVE_S);
        (PingStream::new(Box::new(client), control), broker)
    }

    /// Reads for `seconds`, in which nothing may arrive or fail.
    async fn listen(client: &mut PingStream, seconds: u64) {
        timeout(Duration::from_secs(seconds), client.read_u8()).await.unwrap_err();
    }

    async fn received(client: PingStream, mut broker: DuplexStream) -> Vec<u8> {
        drop(client);
        let mut bytes = Vec::new();
        broker.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[tokio::test(start_paused = true)]
    async fn silent_broker_fails_a_sending_client_after_the_keep_alive_time() {
        let (mut client, _broker) = connected();
        let started = Instant::now();

        let error = loop {
            client.write_all(b"message").await.unwrap();
            client.flush().await.unwrap();
            if let Ok(read) = timeout(Duration::from_secs(4), client.read_u8()).await {
                break read.unwrap_err();
            }
        };

        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert_eq!(started.elapsed().as_secs(), u64::from(KEEP_ALIVE_S));
    }

    #[tokio::test(start_paused = true)]
    async fn ping_waits_for_the_end_of_a_packet() {
        let (mut client, broker) = connected();

        client.write_all(b"mess").await.unwrap();
        listen(&mut client, 16).await;
        client.write_all(b"age").await.unwrap();
        client.flush().await.unwrap();
        listen(&mut client, 1).await;

        assert_eq!(received(client, broker).await, [b"message", PINGREQ].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn paused_client_keeps_pinging_and_expects_no_answer() {
        let (mut client, broker) = connected();

        client.control.pause();
        listen(&mut client, 61).await;

        assert_eq!(received(client, broker).await, PINGREQ.repeat(4));
    }
}
