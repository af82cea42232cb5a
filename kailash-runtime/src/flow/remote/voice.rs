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
    /// Fires when a beat is due at the earliest. It is moved then, not with each item.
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

    /// Waits until there may be something to say, because the link rings. Says at times that this end is there.
    ///
    /// # Errors
    /// Why the connection broke.
    pub(super) async fn wait(&mut self, rings: Notified<'_>) -> Result<()> {
        tokio::select! {
            biased;
            () = rings => return Ok(()),
            () = &mut self.timer => {}
        }
        if self.said.elapsed() >= BEAT {
            self.say(&Said::Beat, &[]).await?;
        }
        self.timer.as_mut().reset(self.said + BEAT);
        Ok(())
    }
}
