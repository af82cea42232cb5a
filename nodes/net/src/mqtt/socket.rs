//! A TCP socket that coalesces many MQTT packets into one system call.
//!
//! rumqttc flushes after each acknowledgement, and after each message that had to wait for the broker's Receive Maximum. It
//! reads only when it has nothing left to send. So this socket holds packets back until the next read, which delays none.

use std::{
    io,
    os::fd::AsFd,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU8, AtomicU16, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Buf, BytesMut};
use futures_util::task::AtomicWaker;
use kailash_core::locks::MutexExt;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf},
    net::TcpStream,
    time::{Sleep, sleep},
};

/// The most bytes that are held back.
const MAX_HELD_BYTES: usize = 16 << 10;

/// Controls the sockets of a connection, which rumqttc owns.
#[derive(Default)]
pub(super) struct SocketControl {
    /// How many [`WriteThrough`] guards exist.
    write_through: AtomicUsize,
    awaits_replies: AtomicBool,
    /// How long the next read waits, in ms.
    linger_ms: AtomicU8,
    /// The keep-alive time of the connection. It is 0 until the broker has accepted that.
    keep_alive_s: AtomicU16,
    is_paused: AtomicBool,
    /// The reader that waits for the end of a pause.
    reader: AtomicWaker,
    is_closing: AtomicBool,
    /// The connection of a socket that was dropped while closing.
    closing: Mutex<Option<std::net::TcpStream>>,
}

/// While it exists, a flush hands the packets to the kernel.
pub(super) struct WriteThrough(Arc<SocketControl>);

impl SocketControl {
    /// Returns a guard for packets that get no reply, so that a flush is their only confirmation.
    pub(super) fn write_through(self: &Arc<Self>) -> WriteThrough {
        self.write_through.fetch_add(1, Relaxed);
        WriteThrough(Arc::clone(self))
    }

    /// Sets whether the broker still owes replies.
    pub(super) fn set_awaits_replies(&self, awaits: bool) {
        self.awaits_replies.store(awaits, Relaxed);
    }

    /// Delays the next read, but no write.
    pub(super) fn linger(&self, millis: u8) {
        self.linger_ms.store(millis, Relaxed);
    }

    pub(super) fn set_keep_alive(&self, seconds: u16) {
        self.keep_alive_s.store(seconds, Relaxed);
    }

    /// Returns the time between two pings, or zero for none. A ping is missed when the next is due, so a frozen broker
    /// shows within the keep-alive time.
    pub(super) fn ping_interval(&self) -> Duration {
        Duration::from_secs(self.keep_alive_s.load(Relaxed).into()) / 2
    }

    /// Stops reading, so that TCP slows the broker down. Acknowledgements and pings are still sent.
    pub(super) fn pause(&self) {
        self.is_paused.store(true, Relaxed);
    }

    pub(super) fn is_paused(&self) -> bool {
        self.is_paused.load(Relaxed)
    }

    pub(super) fn resume(&self) {
        if self.is_paused.swap(false, Relaxed) {
            self.reader.wake();
        }
    }

    /// Keeps the connection open beyond its socket, for [`SocketControl::closed_by_broker`].
    pub(super) fn begin_closing(&self) {
        self.is_closing.store(true, Relaxed);
    }

    /// Waits until the broker has read everything and closes its side. Closing first would reset the connection as soon
    /// as the broker sends more data. The broker then discards the acknowledgements that it has not read.
    pub(super) async fn closed_by_broker(&self) -> io::Result<()> {
        let closing = self.closing.locked().take();
        let Some(mut stream) = closing.map(TcpStream::from_std).transpose()? else { return Ok(()) };
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
    }

    fn poll_resumed(&self, cx: &Context<'_>) -> Poll<()> {
        if self.is_paused() {
            self.reader.register(cx.waker());
        }
        if self.is_paused() { Poll::Pending } else { Poll::Ready(()) }
    }
}

impl Drop for WriteThrough {
    fn drop(&mut self) {
        self.0.write_through.fetch_sub(1, Relaxed);
    }
}

/// Whether TCP delays its acknowledgements, as it does after a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TcpAck {
    Immediate,
    /// The next one will be delayed.
    Delaying,
    /// One is delayed now.
    Delayed,
}

/// A TCP connection to a broker that buffers writes until the next read.
pub(super) struct CoalescingSocket {
    stream: TcpStream,
    control: Arc<SocketControl>,
    held: BytesMut,
    ack: TcpAck,
    linger: Option<Pin<Box<Sleep>>>,
}

impl CoalescingSocket {
    /// # Errors
    /// Fails if a socket option cannot be set.
    pub(super) fn new(stream: TcpStream, control: Arc<SocketControl>) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream, control, held: BytesMut::new(), ack: TcpAck::Immediate, linger: None })
    }

    fn poll_send_held(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, &self.held))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => self.held.advance(sent),
            }
            self.ack = TcpAck::Delaying;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_lingered(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if let millis @ 1.. = self.control.linger_ms.swap(0, Relaxed) {
            self.linger = Some(Box::pin(sleep(Duration::from_millis(millis.into()))));
        }
        if let Some(linger) = &mut self.linger {
            ready!(linger.as_mut().poll(cx));
            self.linger = None;
        }
        Poll::Ready(())
    }

    /// Sends the delayed TCP acknowledgement now. A broker with Nagle's algorithm, Mosquitto's default, holds further
    /// replies until TCP acknowledges the first. With nothing more to send, that would take 40 ms for each batch.
    fn acknowledge_now(&mut self) {
        self.ack = TcpAck::Immediate;
        #[cfg(any(target_os = "linux", target_os = "android"))]
        if let Err(error) = self.stream.set_quickack(true) {
            tracing::debug!(target: "kailash_nodes::mqtt::socket", %error, "cannot set TCP_QUICKACK");
        }
    }
}

impl AsyncRead for CoalescingSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // A full send buffer must not stop reading: the broker may wait for that.
        if let Poll::Ready(sent) = self.poll_send_held(cx) {
            sent?;
        }
        ready!(self.control.poll_resumed(cx));
        ready!(self.poll_lingered(cx));
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        match (&read, self.ack) {
            (Poll::Ready(_), TcpAck::Delaying) => self.ack = TcpAck::Delayed,
            (Poll::Pending, TcpAck::Delayed) if self.control.awaits_replies.load(Relaxed) => {
                self.acknowledge_now();
            }
            _ => {}
        }
        read
    }
}

impl AsyncWrite for CoalescingSocket {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.held.len() + bytes.len() > MAX_HELD_BYTES {
            ready!(self.poll_send_held(cx))?;
        }
        if bytes.len() > MAX_HELD_BYTES {
            self.ack = TcpAck::Delaying;
            return Pin::new(&mut self.stream).poll_write(cx, bytes);
        }
        self.held.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.control.write_through.load(Relaxed) == 0 {
            return Poll::Ready(Ok(()));
        }
        self.poll_send_held(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send_held(cx))?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Drop for CoalescingSocket {
    /// Sends the DISCONNECT that rumqttc writes after a protocol error; no read follows it.
    fn drop(&mut self) {
        if !self.held.is_empty() {
            drop(self.stream.try_write(&self.held));
        }
        if self.control.is_closing.load(Relaxed) {
            let stream = self.stream.as_fd().try_clone_to_owned().ok().map(Into::into);
            *self.control.closing.locked() = stream;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::{io::AsyncReadExt, net::TcpListener};

    use super::*;

    async fn connected() -> (CoalescingSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        (CoalescingSocket::new(stream, Arc::default()).unwrap(), listener.accept().await.unwrap().0)
    }

    async fn send(socket: &mut CoalescingSocket, packet: &[u8]) {
        socket.write_all(packet).await.unwrap();
        socket.flush().await.unwrap();
    }

    #[tokio::test]
    async fn packets_are_held_until_a_read_a_write_through_flush_or_the_end() {
        let (mut socket, mut broker) = connected().await;
        send(&mut socket, b"a").await;
        send(&mut socket, b"b").await;
        assert_eq!(&*socket.held, b"ab");
        assert!(socket.read_u8().now_or_never().is_none());
        assert!(socket.held.is_empty());
        let guard = socket.control.write_through();
        send(&mut socket, b"c").await;
        assert!(socket.held.is_empty());
        drop(guard);
        send(&mut socket, b"d").await;
        assert_eq!(&*socket.held, b"d");
        drop(socket);
        let mut received = Vec::new();
        broker.read_to_end(&mut received).await.unwrap();
        assert_eq!(received, b"abcd");
    }

    #[tokio::test]
    async fn packets_of_any_size_keep_their_order_when_the_broker_reads_slowly() {
        let (mut socket, mut broker) = connected().await;
        let sizes = [4, MAX_HELD_BYTES, 1, MAX_HELD_BYTES + 1, 8 << 20, 100];
        let packets: Vec<Vec<u8>> = sizes.iter().zip(0..).map(|(size, byte)| vec![byte; *size]).collect();
        let sending = async {
            for packet in &packets {
                send(&mut socket, packet).await;
                assert!(socket.held.len() <= MAX_HELD_BYTES);
            }
            socket.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        tokio::join!(sending, broker.read_to_end(&mut received)).1.unwrap();
        assert!(received == packets.concat());
    }
}
