//! Turns the bytes of one connection into frames in the queue of one reader.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use kailash_core::{Error, Text};
use tokio::{
    sync::{mpsc, watch},
    time::Instant,
};

use super::framing::{Frame, FrameEnd, FrameSplitter, Framing};

/// The frames that wait for the flow take at most this much memory, and are at most this many.
const QUEUE_BYTES: usize = 64 << 20;
pub(super) const QUEUE_FRAMES: usize = 1024;

/// Bytes that come this soon after a reader has joined a stream may be the rest of a frame.
const JOIN_TIME: Duration = Duration::from_millis(100);
/// The silence after which a frame of a known length begins, and how often it is reported that none has begun.
const START_GAP: Duration = Duration::from_millis(40);
const SEARCH_TIME: Duration = Duration::from_secs(5);
/// How long a frame waits for room in the queue, if its sender cannot be slowed down. Later ones would get a wrong time.
const MAX_QUEUE_WAIT: Duration = Duration::from_secs(1);

/// What a reader finds in its queue.
pub(super) enum Arrival {
    Frame {
        frame: Frame,
        sender: Text,
        at: Instant,
    },
    /// Bytes that belong to no whole frame were discarded.
    Warning(Error),
    /// Nothing more comes until the reader is opened again.
    End(Error),
}

/// The receiving end of the queue of a reader.
pub(super) struct Inbox {
    pub(super) arrivals: mpsc::Receiver<Arrival>,
    /// The number of frames without room since the last pull.
    pub(super) dropped: Arc<AtomicU64>,
    /// The size of the frame that had not ended after the last read.
    pub(super) pending_bytes: Arc<AtomicUsize>,
}

/// The sending end of the queue of a reader, with the layout of its frames.
#[derive(Clone)]
pub(super) struct FrameReceiver {
    framing: Framing,
    max_bytes: usize,
    queue: mpsc::Sender<Arrival>,
    /// `None` for TCP, whose senders wait.
    dropped: Option<Arc<AtomicU64>>,
    pending_bytes: Arc<AtomicUsize>,
}

impl FrameReceiver {
    pub(super) fn new(framing: Framing, max_bytes: usize, is_tcp: bool) -> (Self, Inbox) {
        let (queue, arrivals) = mpsc::channel((QUEUE_BYTES / max_bytes).clamp(1, QUEUE_FRAMES));
        let inbox = Inbox { arrivals, dropped: Arc::default(), pending_bytes: Arc::default() };
        let dropped = if is_tcp { None } else { Some(Arc::clone(&inbox.dropped)) };
        let pending_bytes = Arc::clone(&inbox.pending_bytes);
        (Self { framing, max_bytes, queue, dropped, pending_bytes }, inbox)
    }

    pub(super) async fn receive_datagram(&self, datagram: &[u8], sender: &Text) {
        let mut splitter = self.splitter();
        splitter.push(datagram);
        self.deliver_frames(&mut splitter, sender).await;
        self.end_frame(&mut splitter, FrameEnd::Datagram, sender).await;
    }

    /// Reports why nothing more comes.
    pub(super) async fn end(&self, cause: Error) {
        drop(self.queue.send(Arrival::End(cause)).await);
    }

    fn splitter(&self) -> FrameSplitter {
        FrameSplitter::new(self.framing.clone(), self.max_bytes)
    }

    async fn deliver_frames(&self, splitter: &mut FrameSplitter, sender: &Text) {
        while let Some(frame) = splitter.next_frame() {
            self.deliver(frame, sender).await;
        }
        self.pending_bytes.store(splitter.pending().len(), Relaxed);

        if let count @ 1.. = splitter.take_stray_bytes() {
            let message =
                format!("{count} bytes from {sender} were discarded, because they follow no start mark");
            self.warn(
                message,
                "if this repeats, check that `framing` names all parts of the sender's frames",
            );
        }
    }

    async fn end_frame(&self, splitter: &mut FrameSplitter, end: FrameEnd, sender: &Text) {
        self.pending_bytes.store(0, Relaxed);
        if let Some(frame) = splitter.end_frame(end) {
            self.deliver(frame, sender).await;
        }
    }

    async fn deliver(&self, frame: Frame, sender: &Text) {
        let arrival = Arrival::Frame { frame, sender: sender.clone(), at: Instant::now() };
        let Some(dropped) = &self.dropped else {
            drop(self.queue.send(arrival).await);
            return;
        };

        let is_queued = match dropped.load(Relaxed) {
            0 => self.queue.send_timeout(arrival, MAX_QUEUE_WAIT).await.is_ok(),
            _ => self.queue.try_send(arrival).is_ok(),
        };
        dropped.fetch_add(u64::from(!is_queued), Relaxed);
    }

    /// Queues a warning if there is room. It is not worth holding up the frames.
    fn warn(&self, message: String, hint: &str) {
        drop(self.queue.try_send(Arrival::Warning(Error::invalid("frame.skipped", message).with_hint(hint))));
    }
}

/// What carries the bytes of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StreamKind {
    /// A TCP connection that begins with a frame.
    Tcp,
    /// A TCP connection that may begin within a frame.
    TcpMidStream,
    /// A serial line, which may be opened within a frame, and may lose bytes.
    Serial,
}

/// The position of one reader within one stream.
pub(super) struct StreamReceiver {
    receiver: FrameReceiver,
    splitter: FrameSplitter,
    sender: Text,
    kind: StreamKind,
    /// Whether the next bytes may be the rest of a frame, unless a silence comes first.
    is_joining: bool,
    /// Since when the reader has looked for its first frame, if it has missed the beginning of one.
    searching_since: Option<Instant>,
    /// Writers wait until this is dropped, so that an answer is not mistaken for the rest of a frame.
    pub(super) writer_gate: Option<watch::Receiver<()>>,
}

impl StreamReceiver {
    pub(super) fn new(receiver: FrameReceiver, sender: Text, kind: StreamKind) -> Self {
        let splitter = receiver.splitter();
        Self { receiver, splitter, sender, kind, is_joining: false, searching_since: None, writer_gate: None }
    }

    /// Finds its place in a stream that `others` are reading, and that may already have carried bytes.
    pub(super) fn join(&mut self, others: &[Self], has_carried_bytes: bool) {
        let Self { receiver: FrameReceiver { framing, max_bytes, .. }, kind, .. } = &*self;
        let twin = others.iter().find(|other| {
            other.kind == *kind
                && other.receiver.framing == *framing
                && other.receiver.max_bytes == *max_bytes
        });

        if let Some(twin) = twin {
            self.splitter = twin.splitter.clone();
            self.is_joining = twin.is_joining;
            self.searching_since = twin.searching_since;
        } else if (has_carried_bytes || *kind != StreamKind::Tcp) && !framing.has_start() {
            self.splitter.skip_frame();
            self.is_joining = true;
        }

        if !self.is_joining {
            self.writer_gate = None;
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.receiver.queue.is_closed()
    }

    /// Returns the silence after which the next byte begins a frame, if there is one.
    pub(super) fn awaited_silence(&self) -> Option<Duration> {
        let framing = &self.receiver.framing;
        if self.is_joining {
            Some(JOIN_TIME)
        } else if !self.splitter.is_within_frame() {
            None
        } else if framing.is_counted() && self.searching_since.is_some() {
            Some(START_GAP)
        } else if framing.is_counted() && self.kind == StreamKind::Serial {
            Some(JOIN_TIME)
        } else {
            framing.pause()
        }
    }

    pub(super) async fn receive(&mut self, bytes: &[u8]) {
        if self.finish_joining() {
            self.searching_since = Some(Instant::now());
            let message = format!("{} was already sending, so its first message was discarded", self.sender);
            self.receiver.warn(message, "if its frames have a start mark, set `start` in `framing`");
        }

        self.splitter.push(bytes);
        self.receiver.deliver_frames(&mut self.splitter, &self.sender).await;

        if !self.splitter.is_skipping() {
            self.searching_since = None;
        }
        if self.searching_since.is_some_and(|since| since.elapsed() > SEARCH_TIME) {
            self.searching_since = Some(Instant::now());
            let error = Error::invalid("frame.incomplete", "bytes arrive, but no frame begins")
                .with_hint("check that `framing` and `serial` fit the sender");
            let frame =
                Frame { content: Bytes::copy_from_slice(self.splitter.pending()), damage: Some(error) };
            self.receiver.deliver(frame, &self.sender).await;
        }
    }

    /// Ends the frame that has begun, after the [awaited silence](Self::awaited_silence).
    pub(super) async fn notice_silence(&mut self) {
        self.finish_joining();
        self.searching_since = None;
        self.receiver.end_frame(&mut self.splitter, FrameEnd::Silence, &self.sender).await;
    }

    /// Ends the last frame. Only a sender that has closed the connection itself has finished it.
    pub(super) async fn notice_end(&mut self, is_orderly: bool) {
        self.finish_joining();
        let end =
            if is_orderly && self.kind != StreamKind::Serial { FrameEnd::Silence } else { FrameEnd::Broken };
        self.receiver.end_frame(&mut self.splitter, end, &self.sender).await;
    }

    pub(super) fn into_receiver(self) -> FrameReceiver {
        self.receiver
    }

    /// Returns whether the reader was joining.
    fn finish_joining(&mut self) -> bool {
        self.writer_gate = None;
        std::mem::take(&mut self.is_joining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn frames_without_room_are_counted_instead_of_getting_a_later_time() {
        let (receiver, inbox) = FrameReceiver::new(Framing::lines(), QUEUE_BYTES, false);
        receiver.receive_datagram(b"a\nb\nc\n", &Text::default()).await;
        assert_eq!(inbox.dropped.load(Relaxed), 2);
    }
}
