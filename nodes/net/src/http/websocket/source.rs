//! The `WebSocket` source: emits messages until the server, the count or the duration ends the stream, and reconnects.
//!
//! ```text
//! socket ──> buffer (bounded) ──batch──> emit
//!    ^ also read while emit blocks: pings get replies, and a full buffer blocks or drops its oldest message
//! ```

use std::{collections::VecDeque, pin::pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::FutureExt;
use kailash_core::{
    Error, ErrorKind, Result, Retry, Value,
    exec::jitter_of,
    node::{Backpressure, Context, Emit, Item, Outputs, Progress, Source},
};
use kailash_nodes_kit::pull::within_pull;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::node::Out;
use super::{
    connect::WebSocketInputs,
    frame,
    node::{CLOSE_CODE, WebSocketSettings},
    session::{NO_STATUS_CODE, SessionEvent, WebSocketSession},
};

/// The maximum number of messages in a batch.
const MAX_BATCH_SIZE: usize = 256;

/// The policy for a message that arrives when the buffer is full, because the consumers are slower than the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum OnFull {
    /// Stops reading, so the server must wait or disconnect.
    #[default]
    Wait,
    /// Drops the oldest message and counts it as lost.
    DropOldest,
}

/// A message that waits to be emitted.
struct BufferedMessage {
    value: Value,
    size: usize,
    /// The decoding error, if any. `value` is then the raw payload.
    error: Option<Error>,
}

/// A source that emits messages as they arrive.
pub(super) struct WebSocketSource {
    settings: Arc<WebSocketSettings>,
    inputs: WebSocketInputs,
    /// Whether a flow opens the source again after a failure. One with a limit would begin to count again.
    is_reopened: bool,
    session: Option<WebSocketSession>,
    /// Whether the current connection has sent all its initial messages.
    all_sent: bool,
    /// Whether any connection has sent all initial messages, or there are none.
    sent_once: bool,
    /// The result with which the connection ended. It is held until the buffered messages have been emitted.
    end: Option<Result<u16>>,
    buffer: VecDeque<BufferedMessage>,
    buffered_bytes: usize,
    /// The number of messages received over all connections.
    received: u64,
    emitted: u64,
    lost: u64,
    reconnects: u32,
    /// The number of consecutive connections that delivered no message.
    failures: u32,
    close_code: Option<u16>,
    deadline: Option<Instant>,
    finished: bool,
}

impl WebSocketSource {
    /// Creates a source that connects on its first pull.
    pub(super) fn new(settings: Arc<WebSocketSettings>, inputs: WebSocketInputs, cx: &Context) -> Self {
        let is_endless = settings.max_messages.is_none() && settings.duration.is_none();
        let sent_once = inputs.messages.is_empty();
        Self {
            settings,
            inputs,
            is_reopened: is_endless && cx.flow_start().is_some(),
            session: None,
            all_sent: false,
            sent_once,
            end: None,
            buffer: VecDeque::new(),
            buffered_bytes: 0,
            received: 0,
            emitted: 0,
            lost: 0,
            reconnects: 0,
            failures: 0,
            close_code: None,
            deadline: None,
            finished: false,
        }
    }

    fn reached_max_messages(&self) -> bool {
        self.settings.max_messages.is_some_and(|max| self.received >= max)
    }

    /// Returns whether the source needs no further messages.
    fn is_done(&self) -> bool {
        let is_expired = self.deadline.is_some_and(|deadline| deadline <= Instant::now());
        self.finished || is_expired || self.reached_max_messages() && self.all_sent
    }

    fn is_full(&self) -> bool {
        self.buffer.len() >= self.settings.buffer_messages
            || self.buffered_bytes >= self.settings.max_total_bytes
    }

    /// Returns whether the socket should be read now.
    fn is_reading(&self) -> bool {
        let has_capacity = self.settings.on_full == OnFull::DropOldest || !self.is_full();
        self.session.is_some() && self.end.is_none() && has_capacity && !self.is_done()
    }

    async fn connect(&mut self, cx: &Context) -> Result<()> {
        let socket = match self.settings.connector.connect(&self.inputs, cx).await {
            Ok(socket) => socket,
            Err(error) => return self.wait_to_reconnect(error, cx).await,
        };
        cx.report_connection(Ok(()));

        let messages = self.inputs.messages.clone();
        self.session =
            Some(WebSocketSession::new(socket, messages, self.settings.format, self.settings.heartbeat));
        self.all_sent = false;
        if self.deadline.is_none() {
            self.deadline = self.settings.duration.map(|duration| Instant::now() + duration);
        }
        Ok(())
    }

    /// Waits for the reconnect delay, or fails with `error` if the policy allows no further attempt.
    async fn wait_to_reconnect(&mut self, error: Error, cx: &Context) -> Result<()> {
        self.failures = self.failures.saturating_add(1);
        // Messages that were already sent do not prevent a retry here, because every connection starts by sending them.
        let is_transient = matches!(error.code(), "websocket.io" | "websocket.silent" | frame::CLOSED_CODE);
        let error = if is_transient { error.with_retry(Retry::After(Duration::ZERO)) } else { error };
        let policy = self.settings.reconnect.as_ref();
        let delay = policy.and_then(|policy| {
            policy.next_delay(self.failures, &error, jitter_of((cx.idempotency_key(), self.reconnects)))
        });
        let Some(delay) = delay else { return Err(error.at(self.inputs.display_url())) };
        if self.deadline.is_some_and(|deadline| deadline <= Instant::now() + delay) {
            self.finished = true;
            return Ok(());
        }
        cx.report_connection(Err(&error));
        self.reconnects = self.reconnects.saturating_add(1);
        tracing::debug!(
            target: "kailash_nodes::http::websocket::source",
            url = self.inputs.display_url(),
            ?delay,
            %error,
            "reconnecting WebSocket"
        );
        sleep(delay).await;
        Ok(())
    }

    /// Drops the oldest messages until one of `size` bytes fits or the buffer is empty.
    fn evict_oldest(&mut self, size: usize) {
        let max = self.settings.max_total_bytes;
        while self.is_full() || self.buffered_bytes.saturating_add(size) > max {
            let Some(BufferedMessage { size, .. }) = self.buffer.pop_front() else { return };
            self.buffered_bytes -= size;
            self.lost += 1;
        }
    }

    fn push(&mut self, message: BufferedMessage) {
        self.failures = 0;
        if self.settings.on_full == OnFull::DropOldest {
            self.evict_oldest(message.size);
        }
        self.buffered_bytes += message.size;
        self.buffer.push_back(message);
    }

    /// Handles an event of the session.
    fn handle_event(&mut self, event: Result<SessionEvent>) {
        match event {
            Ok(SessionEvent::Sent) => {
                self.all_sent = true;
                self.sent_once = true;
            }
            Ok(SessionEvent::Message(..) | SessionEvent::Invalid(..)) if self.reached_max_messages() => {}
            Ok(SessionEvent::Message(value, size)) => {
                self.received += 1;
                self.push(BufferedMessage { value, size, error: None });
            }
            Ok(SessionEvent::Invalid(value, size, error)) => {
                self.push(BufferedMessage { value, size, error: Some(error) });
            }
            Ok(SessionEvent::Closed(code)) => self.end = Some(Ok(code)),
            Err(error) => self.end = Some(Err(error)),
        }
    }

    /// Reconnects, finishes or fails after a connection has ended.
    async fn handle_disconnect(&mut self, end: Result<u16>, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let session = self.session.take();
        let code = match end {
            // The library cannot skip a message that is too large, so the next ones need a new connection.
            Err(error) if error.kind() == ErrorKind::Limit && self.is_reopened => {
                out.leave_out(Item::default(), error.clone().at(self.inputs.display_url())).await?;
                return self.wait_to_reconnect(error.with_retry(Retry::After(Duration::ZERO)), cx).await;
            }
            Err(error) => return self.wait_to_reconnect(error, cx).await,
            Ok(code) => code,
        };
        self.close_code = Some(code);
        if let Some(session) = session {
            session.acknowledge_close().await;
        }

        if is_transient_close(code) && self.settings.reconnect.is_some() {
            return self.wait_to_reconnect(frame::closed(code), cx).await;
        }
        if !self.all_sent {
            return Err(frame::closed_early(code).at(self.inputs.display_url()));
        }
        check_close(code, cx).map_err(|error| error.at(self.inputs.display_url()))?;

        self.finished = true;
        Ok(())
    }

    /// Waits for a message, then buffers all that are immediately available. Cancel-safe.
    async fn fill_buffer(&mut self) {
        let remaining = self.deadline.map_or(Duration::MAX, |deadline| deadline - Instant::now());
        let Some(session) = &mut self.session else { return };
        let Ok(event) = timeout(remaining, session.next()).await else { return };
        self.handle_event(event);
        while self.buffer.len() < MAX_BATCH_SIZE && self.is_reading() {
            let Some(event) = self.session.as_mut().and_then(|session| session.next().now_or_never()) else {
                return;
            };
            self.handle_event(event);
        }
    }

    /// Emits the buffered messages up to the next invalid one, and continues to read the socket meanwhile.
    async fn emit(&mut self, out: &mut dyn Emit) -> Result<()> {
        while let Some(BufferedMessage { value, size, error: Some(error) }) =
            self.buffer.pop_front_if(|message| message.error.is_some())
        {
            self.buffered_bytes -= size;
            out.leave_out(value.into(), error.at(self.inputs.display_url())).await?;
        }
        let limit = MAX_BATCH_SIZE.min(out.room());
        let count = self.buffer.iter().take(limit).take_while(|message| message.error.is_none()).count();
        if count == 0 {
            return Ok(());
        }
        let batch = self.buffer.drain(..count).map(|message| (message.value, message.size));
        let (batch, sizes): (Vec<Value>, Vec<usize>) = batch.unzip();
        self.buffered_bytes -= sizes.into_iter().sum::<usize>();
        let mut emitting = pin!(out.emit(Out::MESSAGES, Item::all(batch)));
        loop {
            let is_reading = self.is_reading();
            let event = match &mut self.session {
                Some(session) if is_reading => tokio::select! {
                    biased;
                    emitted = &mut emitting => break emitted?,
                    event = session.next() => event,
                },
                _ => break emitting.await?,
            };
            self.handle_event(event);
        }
        self.emitted += count as u64;
        Ok(())
    }
}

#[async_trait]
impl Source for WebSocketSource {
    async fn pull(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Progress> {
        if self.buffer.is_empty()
            && let Some(end) = self.end.take()
        {
            self.handle_disconnect(end, cx, out).await?;
        }
        if self.session.is_none() && !self.finished {
            self.connect(cx).await?;
        }
        if self.buffer.is_empty() && self.is_reading() {
            within_pull(out, self.fill_buffer()).await;
        }
        self.emit(out).await?;
        if !self.is_done() || !self.buffer.is_empty() {
            return Ok(Progress::More);
        }
        if !self.sent_once {
            let limit = self.settings.duration.unwrap_or_default();
            return Err(frame::send_timeout(limit).at(self.inputs.display_url()));
        }
        if let Some(session) = self.session.take() {
            self.close_code = match self.end.take() {
                Some(Ok(code)) => {
                    session.acknowledge_close().await;
                    Some(code)
                }
                _ => session.close().await,
            };
        }
        Ok(Progress::End)
    }

    async fn finish(&mut self, _: &Context) -> Result<Outputs> {
        let mut outputs = Outputs::none(Out::LEN);
        outputs.set(Out::COUNT, self.emitted);
        outputs.set(Out::CLOSE_CODE, self.close_code);
        outputs.set(Out::LOST, self.lost);
        outputs.set(Out::RECONNECTS, self.reconnects);
        Ok(outputs)
    }

    fn pressure(&self) -> Backpressure {
        // Messages lost between two connections cannot be counted.
        match (self.settings.on_full, &self.settings.reconnect) {
            (OnFull::Wait, None) if !self.is_reopened => Backpressure::Pausable,
            _ => Backpressure::Lossy,
        }
    }
}

/// Fails unless the close `code` says that the messages are complete, gives no reason, or is read by the workflow.
pub(super) fn check_close(code: u16, cx: &Context) -> Result<()> {
    if matches!(code, 1000 | NO_STATUS_CODE) || !cx.is_unread(CLOSE_CODE) {
        return Ok(());
    }

    let retry = if is_transient_close(code) { Retry::After(Duration::ZERO) } else { Retry::Never };
    Err(frame::closed(code).with_retry(retry))
}

/// Returns whether the close `code` justifies a reconnect (RFC 6455, 7.4.1, and its registry): the server is going
/// away, failed, restarts or requests a retry.
fn is_transient_close(code: u16) -> bool {
    matches!(code, 1001 | 1006 | 1011 | 1012 | 1013)
}
