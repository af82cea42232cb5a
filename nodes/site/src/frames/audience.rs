//! Reads one stream, and gives its bytes and its pauses to each of its readers.

use std::io;

use tokio::{
    io::{AsyncRead, AsyncReadExt},
    sync::mpsc,
    time::{Instant, sleep_until},
};

use super::receiver::{FrameReceiver, StreamReceiver};

const READ_BYTES: usize = 16 << 10;

/// The readers of one stream. Without any, its bytes are discarded.
pub(super) struct Audience {
    readers: Vec<StreamReceiver>,
    newcomers: mpsc::UnboundedReceiver<StreamReceiver>,
}

impl Audience {
    /// Also returns the channel through which further readers join. It closes when the stream ends.
    pub(super) fn new(
        first_readers: impl IntoIterator<Item = StreamReceiver>,
    ) -> (Self, mpsc::UnboundedSender<StreamReceiver>) {
        let (entrance, newcomers) = mpsc::unbounded_channel();
        let mut audience = Self { readers: Vec::new(), newcomers };
        for reader in first_readers {
            audience.admit(reader, false);
        }
        (audience, entrance)
    }

    /// Reads `stream` to its end.
    pub(super) async fn read(&mut self, mut stream: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut chunk = vec![0; READ_BYTES];
        let mut has_carried_bytes = false;
        let mut silent_since = Instant::now();
        loop {
            self.readers.retain(|reader| !reader.is_closed());
            let silence = self.readers.iter().filter_map(StreamReceiver::awaited_silence).min();

            // Waiting bytes come before the timer, so that a busy gateway does not see a pause that the sender never made.
            tokio::select! {
                biased;
                Some(reader) = self.newcomers.recv() => self.admit(reader, has_carried_bytes),
                read = stream.read(&mut chunk) => {
                    let count = read?;
                    if count == 0 {
                        return Ok(());
                    }
                    for reader in &mut self.readers {
                        reader.receive(&chunk[..count]).await;
                    }
                    has_carried_bytes = true;
                    silent_since = Instant::now();
                }
                () = sleep_until(silent_since + silence.unwrap_or_default()), if silence.is_some() => {
                    for reader in &mut self.readers {
                        if reader.awaited_silence() == silence {
                            reader.notice_silence().await;
                        }
                    }
                }
            }
        }
    }

    /// Delivers the last frames of a stream that has ended, and returns the queues of its readers.
    pub(super) async fn finish(self, is_orderly: bool) -> Vec<FrameReceiver> {
        drop(self.newcomers);

        let mut receivers = Vec::new();
        for mut reader in self.readers {
            reader.notice_end(is_orderly).await;
            receivers.push(reader.into_receiver());
        }
        receivers
    }

    fn admit(&mut self, mut reader: StreamReceiver, has_carried_bytes: bool) {
        reader.join(&self.readers, has_carried_bytes);
        self.readers.push(reader);
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::atomic::Ordering::Relaxed, time::Duration};

    use kailash_core::{Text, Value, from_value, value};
    use tokio::{io::AsyncWriteExt, time::sleep};

    use super::{
        super::receiver::{Arrival, Inbox, StreamKind},
        *,
    };

    fn reader(kind: StreamKind, framing: &Value) -> (StreamReceiver, Inbox) {
        let (receiver, inbox) = FrameReceiver::new(from_value(framing).unwrap(), 64, false);
        (StreamReceiver::new(receiver, Text::default(), kind), inbox)
    }

    /// Returns the messages in `inbox`. A problem becomes its code.
    fn contents(mut inbox: Inbox) -> Vec<String> {
        let describe = |arrival| match arrival {
            Arrival::Frame { frame, .. } => match frame.damage {
                Some(error) => error.code().to_owned(),
                None => frame.content.escape_ascii().to_string(),
            },
            Arrival::Warning(error) | Arrival::End(error) => error.code().to_owned(),
        };
        std::iter::from_fn(|| inbox.arrivals.try_recv().ok()).map(describe).collect()
    }

    /// Returns what a reader gets from a stream on which each of `pieces` comes after its number of milliseconds.
    async fn received(kind: StreamKind, framing: &Value, pieces: &[(u64, &str)]) -> Vec<String> {
        let (mut machine, port) = tokio::io::duplex(64);
        let (reader, inbox) = reader(kind, framing);
        let (mut audience, _) = Audience::new([reader]);
        let send = async move {
            for (millis, piece) in pieces {
                sleep(Duration::from_millis(*millis)).await;
                machine.write_all(piece.as_bytes()).await.unwrap();
            }
        };
        tokio::join!(audience.read(port), send).0.unwrap();
        contents(inbox)
    }

    #[tokio::test(start_paused = true)]
    async fn stream_that_is_joined_within_a_frame_gives_a_warning_and_no_wrong_value() {
        let lines = value!("lines");
        let counted = value!({"length": 3});
        for kind in [StreamKind::Serial, StreamKind::TcpMidStream] {
            assert_eq!(
                received(kind, &lines, &[(5, "2."), (500, "5\n112.5\n1")]).await,
                ["frame.skipped", "112.5"]
            );
            assert_eq!(received(kind, &lines, &[(500, "112.5\n")]).await, ["112.5"]);
            assert_eq!(received(kind, &counted, &[(5, "c"), (50, "abc")]).await, ["frame.skipped", "abc"]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn serial_line_that_loses_a_byte_loses_one_frame() {
        let pieces = [(500, "abcab"), (500, "abc")];
        let frames = received(StreamKind::Serial, &value!({"length": 3}), &pieces).await;
        assert_eq!(frames, ["abc", "frame.incomplete", "abc"]);
    }

    #[tokio::test]
    async fn bytes_without_an_end_are_counted_for_the_warning_of_their_reader() {
        let (reader, inbox) = reader(StreamKind::Tcp, &value!("lines"));
        Audience::new([reader]).0.read(&b"12.5;12.7;"[..]).await.unwrap();
        assert_eq!(inbox.pending_bytes.load(Relaxed), 10);
    }

    #[tokio::test(start_paused = true)]
    async fn first_frame_is_kept_if_it_has_a_start_mark() {
        assert_eq!(
            received(StreamKind::Serial, &value!({"start": "="}), &[(5, "=112.5\n")]).await,
            ["112.5"]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn reader_that_joins_others_within_a_frame_gets_no_wrong_value() {
        let (mut machine, socket) = tokio::io::duplex(64);
        let (first, _first_inbox) = reader(StreamKind::Tcp, &value!("lines"));
        let (twin, twin_inbox) = reader(StreamKind::Tcp, &value!("lines"));
        let (other, other_inbox) = reader(StreamKind::Tcp, &value!({"delimiter": "\n"}));
        let (mut audience, entrance) = Audience::new([first]);

        let send = async move {
            machine.write_all(b"11").await.unwrap();
            sleep(Duration::from_millis(5)).await;
            for reader in [twin, other] {
                assert!(entrance.send(reader).is_ok());
            }
            machine.write_all(b"2.5\n113\n").await.unwrap();
        };
        tokio::join!(audience.read(socket), send).0.unwrap();

        assert_eq!(contents(twin_inbox), ["112.5", "113"]);
        assert_eq!(contents(other_inbox), ["frame.skipped", "113"]);
    }
}
