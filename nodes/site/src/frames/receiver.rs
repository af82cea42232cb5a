//! Reads the frames of one connection into the queue of a node.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::{Error, Text};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::mpsc::Sender,
    time::{Instant, timeout},
};

use super::framing::{Frame, FrameEnd, FrameSplitter, Framing};

const READ_BYTES: usize = 16 << 10;

/// Bytes that come this soon after a serial port was opened may be the rest of a frame.
const JOIN_TIME: Duration = Duration::from_millis(100);
/// The silence after which a frame of a known length begins, and how often it is reported that none has begun.
const START_GAP: Duration = Duration::from_millis(40);
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// How long a frame waits for room in the queue, if its sender cannot be slowed down. Later ones would get a wrong time.
const MAX_QUEUE_WAIT: Duration = Duration::from_secs(1);

/// A frame with its origin.
pub(super) struct Arrival {
    pub(super) frame: Frame,
    pub(super) sender: Text,
    pub(super) at: Instant,
}

/// An arrival, or why the node must be reopened.
pub(super) type ArrivalQueue = Sender<Result<Arrival, Error>>;

#[derive(Clone)]
pub(super) struct FrameReceiver {
    pub(super) framing: Framing,
    pub(super) max_bytes: usize,
    pub(super) queue: ArrivalQueue,
    /// The number of frames without room since the last pull. `None` for TCP, whose senders wait.
    pub(super) dropped: Option<Arc<AtomicU64>>,
}

impl FrameReceiver {
    async fn deliver(&self, frame: Option<Frame>, sender: &Text) -> bool {
        let Some(frame) = frame else { return false };
        let arrival = Ok(Arrival { frame, sender: sender.clone(), at: Instant::now() });
        let Some(dropped) = &self.dropped else { return self.queue.send(arrival).await.is_ok() };
        let is_queued = match dropped.load(Relaxed) {
            0 => self.queue.send_timeout(arrival, MAX_QUEUE_WAIT).await.is_ok(),
            _ => self.queue.try_send(arrival).is_ok(),
        };
        dropped.fetch_add(u64::from(!is_queued), Relaxed);
        true
    }

    pub(super) async fn receive_datagram(&self, datagram: &[u8], sender: &Text) {
        let mut splitter = FrameSplitter::new(self.framing.clone(), self.max_bytes);
        splitter.buffer.extend_from_slice(datagram);
        while self.deliver(splitter.next_frame(), sender).await {}
        self.deliver(splitter.end_frame(FrameEnd::Datagram), sender).await;
    }

    /// Reads `stream` to its end. A serial line may be joined in the middle of a frame, and may lose bytes.
    pub(super) async fn receive_stream(
        &self,
        mut stream: impl AsyncRead + Unpin,
        sender: &Text,
        is_serial: bool,
    ) -> io::Result<()> {
        let mut splitter = FrameSplitter::new(self.framing.clone(), self.max_bytes);
        splitter.is_skipping = is_serial;
        let mut is_joining = is_serial;
        let pause = splitter.pause().or((is_serial && splitter.is_counted()).then_some(JOIN_TIME));
        let mut synchronized_at = Instant::now();
        loop {
            if !splitter.is_skipping {
                synchronized_at = Instant::now();
            } else if is_serial && synchronized_at.elapsed() > SEARCH_TIME {
                synchronized_at = Instant::now();
                let error = Error::invalid("frame.incomplete", "bytes arrive, but no frame begins");
                let damage = Some(error.with_hint("check that `framing` and `serial` fit the sender"));
                self.deliver(Some(Frame { content: splitter.buffer.clone().freeze(), damage }), sender).await;
            }
            splitter.buffer.reserve(READ_BYTES);
            let wait = match std::mem::take(&mut is_joining) {
                true => Some(JOIN_TIME),
                false if splitter.is_skipping && splitter.is_counted() => Some(START_GAP),
                false => pause.filter(|_| splitter.is_within_frame()),
            };
            let read = stream.read_buf(&mut splitter.buffer);
            let read = match wait {
                Some(wait) => timeout(wait, read).await.ok(),
                None => Some(read.await),
            };
            match read {
                None => drop(self.deliver(splitter.end_frame(FrameEnd::Silence), sender).await),
                Some(Ok(1..)) => while self.deliver(splitter.next_frame(), sender).await {},
                Some(end) => {
                    // Only a sender that has closed the connection itself has finished its last frame.
                    let end_kind =
                        if end.is_err() || is_serial { FrameEnd::Broken } else { FrameEnd::Silence };
                    self.deliver(splitter.end_frame(end_kind), sender).await;
                    return end.map(drop);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, sync::mpsc, time::sleep};

    use super::*;

    /// Returns the intact frames of a serial line on which each of `pieces` comes after its number of milliseconds.
    async fn received(framing: Framing, pieces: &[(u64, &str)]) -> Vec<String> {
        let (mut machine, port) = tokio::io::duplex(64);
        let (queue, mut arrivals) = mpsc::channel(8);
        let receiver = FrameReceiver { framing, max_bytes: 64, queue, dropped: Some(Arc::default()) };
        let send = async move {
            for (millis, piece) in pieces {
                sleep(Duration::from_millis(*millis)).await;
                machine.write_all(piece.as_bytes()).await.unwrap();
            }
        };
        let sender = Text::default();
        tokio::join!(receiver.receive_stream(port, &sender, true), send).0.unwrap();
        let frames = std::iter::from_fn(|| arrivals.try_recv().ok()?.ok()).map(|arrival| arrival.frame);
        frames
            .filter(|frame| frame.damage.is_none())
            .map(|frame| frame.content.escape_ascii().to_string())
            .collect()
    }

    #[tokio::test(start_paused = true)]
    async fn serial_line_that_is_joined_within_a_frame_gives_no_wrong_value() {
        assert_eq!(received(Framing::Lines, &[(5, "2."), (500, "5\n112.5\n1")]).await, ["112.5"]);
        assert_eq!(received(Framing::Lines, &[(500, "112.5\n")]).await, ["112.5"]);
        let lossy = [(5, "bcabc"), (500, "abcab"), (500, "abc")];
        assert_eq!(received(Framing::Length(3), &lossy).await, ["abc", "abc"]);
        assert_eq!(received(Framing::Length(3), &[(5, "c"), (50, "abc"), (50, "abc")]).await, ["abc", "abc"]);
    }

    #[tokio::test(start_paused = true)]
    async fn frames_without_room_are_counted_instead_of_getting_a_later_time() {
        let (queue, _arrivals) = mpsc::channel(1);
        let dropped = Arc::new(AtomicU64::new(0));
        let receiver = FrameReceiver {
            framing: Framing::Lines,
            max_bytes: 64,
            queue,
            dropped: Some(Arc::clone(&dropped)),
        };
        receiver.receive_datagram(b"a\nb\nc\n", &Text::default()).await;
        assert_eq!(dropped.load(Relaxed), 2);
    }
}
