//! One open connection: sends queued messages, receives messages, and detects a dead server with pings.
//!
//! All methods are cancel-safe, because the state is in the session and not in their futures.

use std::{
    collections::VecDeque,
    future::poll_fn,
    pin::Pin,
    task::{Context as Waker, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{Sink, Stream};
use kailash_core::{Error, ErrorKind, Result, Retry, Value};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_tungstenite::tungstenite::{
    self, Message,
    protocol::{CloseFrame, frame::coding::CloseCode},
};

use super::{
    connect::UpgradedSocket,
    frame::{self, MessageFormat},
};

/// The timeout for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The close code for a close frame without a code (RFC 6455, 7.4.1).
pub(super) const NO_STATUS_CODE: u16 = 1005;

/// An event on a connection.
#[derive(Debug)]
pub(super) enum SessionEvent {
    /// A message arrived, with its size in bytes.
    Message(Value, usize),
    /// A message arrived that does not match the format, with its size in bytes. The connection is still usable.
    Invalid(Value, usize, Error),
    /// All queued messages have been sent.
    Sent,
    /// The server closed the connection with this code.
    Closed(u16),
}

/// The state of one open connection.
pub(super) struct WebSocketSession {
    socket: UpgradedSocket,
    format: MessageFormat,
    outgoing: VecDeque<Message>,
    unflushed: bool,
    /// Whether the `Sent` event has yet to be returned.
    sent_event_pending: bool,
    has_sent: bool,
    /// The silence after which a ping is sent, and then the wait for its reply.
    ping_interval: Option<Duration>,
    next_heartbeat: Instant,
    /// Whether a ping is outstanding.
    awaiting_pong: bool,
}

impl WebSocketSession {
    /// Creates a session with `messages` queued for sending. It fails once the server is silent for `heartbeat`.
    pub(super) fn new(
        socket: UpgradedSocket,
        messages: Vec<Message>,
        format: MessageFormat,
        heartbeat: Option<Duration>,
    ) -> Self {
        let ping_interval = heartbeat.map(|heartbeat| heartbeat / 2);
        Self {
            socket,
            format,
            outgoing: messages.into(),
            unflushed: false,
            sent_event_pending: true,
            has_sent: false,
            ping_interval,
            next_heartbeat: Instant::now() + ping_interval.unwrap_or_default(),
            awaiting_pong: false,
        }
    }

    /// Waits for the next event.
    ///
    /// # Errors
    /// Kind `Unavailable`, codes `websocket.io` and `websocket.silent`; kind `Limit`, code `websocket.too_large`; kind
    /// `Invalid`, code `websocket.protocol`.
    pub(super) async fn next(&mut self) -> Result<SessionEvent> {
        loop {
            let deadline = self.next_heartbeat;
            let sends_pings = self.ping_interval.is_some();
            tokio::select! {
                biased;
                step = poll_fn(|cx| self.poll_step(cx)) => {
                    if let Some(event) = step? {
                        return Ok(event);
                    }
                }
                () = sleep_until(deadline), if sends_pings => self.on_heartbeat()?,
            }
        }
    }

    /// Receives one frame or completes the sending. Returns `None` for a ping or pong.
    fn poll_step(&mut self, cx: &mut Waker<'_>) -> Poll<Result<Option<SessionEvent>>> {
        if let Err(error) = self.poll_send(cx) {
            return Poll::Ready(Err(frame::map_error(error, self.has_sent)));
        }
        if self.sent_event_pending && self.outgoing.is_empty() && !self.unflushed {
            self.sent_event_pending = false;
            return Poll::Ready(Ok(Some(SessionEvent::Sent)));
        }
        let mut received = match ready!(Pin::new(&mut self.socket.stream).poll_next(cx)) {
            Some(Ok(message)) => message,
            Some(Err(error)) => return Poll::Ready(Err(frame::map_error(error, self.has_sent))),
            None => {
                return Poll::Ready(Err(frame::map_error(
                    tungstenite::Error::ConnectionClosed,
                    self.has_sent,
                )));
            }
        };
        self.awaiting_pong = false;
        self.next_heartbeat = Instant::now() + self.ping_interval.unwrap_or_default();
        if let Message::Close(frame) = &received {
            let code = frame.as_ref().map_or(NO_STATUS_CODE, |frame| u16::from(frame.code));
            return Poll::Ready(Ok(Some(SessionEvent::Closed(code))));
        }
        if let Message::Text(text) = &mut received
            && let Some(masked) = self.socket.secrets.mask_data(text.as_bytes())
        {
            *text = masked.into();
        }
        let size = received.len();
        Poll::Ready(Ok(match frame::decode(received.clone(), self.format) {
            Ok(value) => value.map(|(value, size)| SessionEvent::Message(value, size)),
            Err(error) => Some(SessionEvent::Invalid(frame::raw_value(received), size, error)),
        }))
    }

    /// Sends as much as possible without waiting.
    fn poll_send(&mut self, cx: &mut Waker<'_>) -> Result<(), tungstenite::Error> {
        while !self.outgoing.is_empty() {
            match Pin::new(&mut self.socket.stream).poll_ready(cx) {
                Poll::Ready(result) => result?,
                Poll::Pending => return Ok(()),
            }
            if let Some(message) = self.outgoing.pop_front() {
                self.has_sent |= matches!(message, Message::Text(_) | Message::Binary(_));
                self.unflushed = true;
                Pin::new(&mut self.socket.stream).start_send(message)?;
            }
        }
        if self.unflushed
            && let Poll::Ready(result) = Pin::new(&mut self.socket.stream).poll_flush(cx)
        {
            result?;
            self.unflushed = false;
        }
        Ok(())
    }

    /// Sends a ping, or fails if the previous ping is still outstanding.
    fn on_heartbeat(&mut self) -> Result<()> {
        let interval = self.ping_interval.unwrap_or_default();
        if self.awaiting_pong {
            let message = format!("the server did not reply to a ping within {interval:?}");
            let retry = if self.has_sent { Retry::Never } else { Retry::After(Duration::ZERO) };
            return Err(Error::new(ErrorKind::Unavailable, "websocket.silent", message).with_retry(retry));
        }
        self.awaiting_pong = true;
        self.next_heartbeat = Instant::now() + interval;
        self.outgoing.push_back(Message::Ping(Bytes::new()));
        Ok(())
    }

    /// Closes the connection. Returns the server's close code if it arrives in time.
    pub(super) async fn close(mut self) -> Option<u16> {
        self.ping_interval = None;
        let frame = CloseFrame { code: CloseCode::Normal, reason: tungstenite::Utf8Bytes::default() };
        self.outgoing.push_back(Message::Close(Some(frame)));
        let acknowledged = async {
            loop {
                match self.next().await {
                    Ok(SessionEvent::Closed(code)) => return Some(code),
                    Ok(SessionEvent::Message(..) | SessionEvent::Invalid(..) | SessionEvent::Sent) => {}
                    Err(_) => return None,
                }
            }
        };
        timeout(CLOSE_TIMEOUT, acknowledged).await.unwrap_or(None)
    }

    /// Flushes the reply to the server's close frame.
    pub(super) async fn acknowledge_close(mut self) {
        let flushed = poll_fn(|cx| Pin::new(&mut self.socket.stream).poll_flush(cx));
        match timeout(CLOSE_TIMEOUT, flushed).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                tracing::debug!(
                    target: "kailash_nodes::http::websocket::session",
                    %error,
                    "WebSocket connection lost before the close reply was sent"
                );
            }
            Err(_) => {
                tracing::debug!(
                    target: "kailash_nodes::http::websocket::session",
                    "timed out sending the WebSocket close reply"
                );
            }
        }
    }
}
