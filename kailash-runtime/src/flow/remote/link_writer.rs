//! Writes the server's messages on a remote link, with heartbeats while the link is idle.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use kailash_core::Result;
use tokio::{
    io::AsyncWrite,
    sync::futures::Notified,
    time::{Instant, Sleep, sleep},
};

use super::{frame::write, protocol::LinkMessage};

/// The idle time after which the server sends a heartbeat.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The write half of a connection to a downstream node.
pub(super) struct LinkWriter<W> {
    transport: W,
    /// When the last message was sent.
    last_sent: Instant,
    /// Fires at the earliest time that a heartbeat can be due. It is reset then, not for each item.
    timer: Pin<Box<Sleep>>,
}

impl<W: AsyncWrite + Unpin> LinkWriter<W> {
    pub(super) fn new(transport: W) -> Self {
        Self { transport, last_sent: Instant::now(), timer: Box::pin(sleep(HEARTBEAT_INTERVAL)) }
    }

    /// Sends a message with its body.
    ///
    /// # Errors
    /// The connection broke.
    pub(super) async fn send(&mut self, message: &LinkMessage, body: &[Bytes]) -> Result<()> {
        write(&mut self.transport, message, body).await?;
        self.last_sent = Instant::now();
        Ok(())
    }

    /// Waits for `wakeup`, which signals that there may be something to send, or for the timer. Sends a heartbeat if one is due.
    ///
    /// # Errors
    /// The connection broke.
    pub(super) async fn wait(&mut self, wakeup: Notified<'_>) -> Result<()> {
        tokio::select! {
            biased;
            () = wakeup => return Ok(()),
            () = &mut self.timer => {}
        }
        if self.last_sent.elapsed() >= HEARTBEAT_INTERVAL {
            self.send(&LinkMessage::Heartbeat, &[]).await?;
        }
        self.timer.as_mut().reset(self.last_sent + HEARTBEAT_INTERVAL);
        Ok(())
    }
}
