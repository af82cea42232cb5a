//! What the node before a link says, and that it is there when it has nothing to say.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use kailash_core::Result;
use tokio::{
    io::AsyncWrite,
    sync::futures::Notified,
    time::{Instant, Sleep, sleep},
};

use super::{frame::write, said::Said};

/// After how long without anything else it says that it is there.
const BEAT: Duration = Duration::from_secs(2);

/// The way to the node behind a link.
pub(super) struct Voice<W> {
    wire: W,
    /// When something was said last.
    said: Instant,
    /// Fires at the earliest time that a heartbeat can be due. It is reset then, not for each item.
    timer: Pin<Box<Sleep>>,
}

impl<W: AsyncWrite + Unpin> Voice<W> {
    pub(super) fn new(wire: W) -> Self {
        Self { wire, said: Instant::now(), timer: Box::pin(sleep(BEAT)) }
    }

    /// Says something.
    ///
    /// # Errors
    /// Why the connection broke.
    pub(super) async fn say(&mut self, said: &Said, rest: &[Bytes]) -> Result<()> {
        write(&mut self.wire, said, rest).await?;
        self.said = Instant::now();
        Ok(())
    }

    /// Waits for `wakeup`, which signals that there may be something to send, or for the timer. Sends a heartbeat if one is due.
    ///
    /// # Errors
    /// Why the connection broke.
    pub(super) async fn wait(&mut self, wakeup: Notified<'_>) -> Result<()> {
        tokio::select! {
            biased;
            () = wakeup => return Ok(()),
            () = &mut self.timer => {}
        }
        if self.said.elapsed() >= BEAT {
            self.say(&Said::Beat, &[]).await?;
        }
        self.timer.as_mut().reset(self.said + BEAT);
        Ok(())
    }
}
