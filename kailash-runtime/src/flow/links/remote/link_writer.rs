//! Writes the server's messages on a remote link, with a heartbeat between them.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use kailash_core::Result;
use tokio::{
    io::AsyncWrite,
    sync::futures::Notified,
    time::{Instant, Sleep, sleep},
};

use super::{frame::write, protocol::LinkMessage};
use crate::flow::links::lag::{LagMeter, SendPosition};

/// The pause between two heartbeats. Each process before a node delays its timers by up to this.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The write half of a connection to a downstream node.
pub(super) struct LinkWriter<W> {
    transport: W,
    /// Set if the heartbeats say how far the nodes before the link are behind.
    lag: Option<Box<dyn LagMeter>>,
    /// Fires when the next heartbeat is due.
    timer: Pin<Box<Sleep>>,
}

impl<W: AsyncWrite + Unpin> LinkWriter<W> {
    /// The first heartbeat is due at once, so that the client learns of the `lag` before it gets an item.
    pub(super) fn new(transport: W, lag: Option<Box<dyn LagMeter>>) -> Self {
        Self { transport, lag, timer: Box::pin(sleep(Duration::ZERO)) }
    }

    /// Sends a message with its body.
    ///
    /// # Errors
    /// The connection broke.
    pub(super) async fn send(&mut self, message: &LinkMessage, body: &[Bytes]) -> Result<()> {
        write(&mut self.transport, message, body).await
    }

    /// Sends a heartbeat if one is due. `position` returns how far the link has been sent.
    ///
    /// # Errors
    /// The connection broke.
    pub(super) async fn beat(&mut self, position: impl Fn() -> SendPosition) -> Result<()> {
        let now = Instant::now();
        if now < self.timer.deadline() {
            return Ok(());
        }
        self.timer.as_mut().reset(now + HEARTBEAT_INTERVAL);

        let message = match &mut self.lag {
            Some(lag) => {
                let millis = |lag: Duration| u64::try_from(lag.as_millis()).unwrap_or(u64::MAX);
                LinkMessage::Lag { millis: lag.measure(&position).map(millis) }
            }
            None => LinkMessage::Heartbeat,
        };
        self.send(&message, &[]).await
    }

    /// Waits for `wakeup`, which signals that there may be something to send, or until a heartbeat is due.
    pub(super) async fn wait(&mut self, wakeup: Notified<'_>) {
        tokio::select! {
            biased;
            () = wakeup => {}
            () = &mut self.timer => {}
        }
    }
}
