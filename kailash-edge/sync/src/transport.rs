//! The port through which a [`Store`] reaches a peer, and the round that fetches all its changes.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join;
use kailash_core::{Error, ErrorKind, Result, exec::Monotonic};

use crate::{Batch, Pull, Store, message::MAX_BATCH_BYTES, replica::unix_millis};

/// Batches grow while each takes less than this. On a slow link they stay small, so that a break loses little.
const FAST_BATCH_TIME: Duration = Duration::from_secs(1);

/// A connection to one peer.
#[async_trait]
pub trait Transport: Send {
    /// Sends `pull`, and returns the batch that answers it. It must have a timeout, because it holds up other rounds.
    ///
    /// # Errors
    /// The peer is unreachable, or refuses.
    async fn exchange(&mut self, pull: &Pull) -> Result<Batch>;
}

/// A peer in the same process. It learns of no acknowledgement, because a pull does not name its host.
#[async_trait]
impl Transport for Store {
    async fn exchange(&mut self, pull: &Pull) -> Result<Batch> {
        Batch::decode(self.replica().reply(pull, self.shared.clock.now())?)
    }
}

/// What a round has fetched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Round {
    /// The number of deltas that arrived.
    pub received: usize,
    /// How many of them changed this replica.
    pub changed: usize,
    /// The number of conflicts that they brought.
    pub conflicts: usize,
}

/// A batch, with the time at which it was requested.
type Fetched = (Batch, Monotonic);

impl Store {
    /// Fetches and merges all changes of `peer`. After an error or a crash, the next round continues from the last stored
    /// batch. Cancel-safe.
    ///
    /// # Errors
    /// The errors of `transport` and of [`Store::receive`].
    pub async fn pull_from(&self, peer: &str, transport: &mut dyn Transport) -> Result<Round> {
        let mut round = Round::default();
        let mut pull = self.replica().pull(peer);
        let mut fetched = self.fetch(transport, &pull).await?;
        let mut catch_up = None;
        while !fetched.0.is_last() {
            if catch_up.is_none() {
                // Other peers have mostly the same backlog, and leave it out once one of them has sent it.
                self.merge(peer, fetched, &mut round).await?;
                catch_up = Some(self.shared.catch_up.lock().await);
                pull = self.replica().pull(peer);
                fetched = self.fetch(transport, &pull).await?;
                continue;
            }
            // The next batch travels while this one is stored. It is dropped if that fails.
            pull.cursor = fetched.0.header.to;
            if self.shared.clock.monotonic().saturating_since(fetched.1) < FAST_BATCH_TIME {
                pull.max_bytes = pull.max_bytes.saturating_mul(2).min(MAX_BATCH_BYTES);
            }
            let (merged, next) =
                join(self.merge(peer, fetched, &mut round), self.fetch(transport, &pull)).await;
            fetched = merged.and(next)?;
        }
        self.merge(peer, fetched, &mut round).await?;
        Ok(round)
    }

    async fn fetch(&self, transport: &mut dyn Transport, pull: &Pull) -> Result<Fetched> {
        let requested_at = self.shared.clock.monotonic();
        let batch = transport.exchange(pull).await?;
        if (batch.header.requester, batch.header.from) != (pull.session, pull.cursor) {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "sync.reply",
                "the batch answers another request",
            ));
        }
        Ok((batch, requested_at))
    }

    async fn merge(&self, peer: &str, (batch, requested_at): Fetched, round: &mut Round) -> Result<()> {
        let offset = batch.header.sent_millis.checked_signed_diff(unix_millis(self.shared.clock.now()));
        let received = batch.len();
        let is_last = batch.is_last();
        let applied = self.receive(peer, batch).await?;
        round.received += received;
        round.changed += applied.changed;
        round.conflicts += applied.conflicts.len();
        let mut peers = self.peers();
        let state = peers.entry(peer.into()).or_default();
        state.clock_offset_ms = offset;
        state.complete_at = state.complete_at.max(is_last.then_some(requested_at));
        drop(peers);
        self.shared.changed.send_replace(());
        Ok(())
    }
}
