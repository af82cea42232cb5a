//! A link in memory as another process gets it.
//!
//! ```text
//! link ──> [ 3 4 5 ] ──> wire      kept until the other end says that it has them, and sent again over another connection
//! ```

use std::collections::VecDeque;

use bytes::Bytes;
use kailash_core::{Result, RunId, node::Item};
use tokio::{
    io::AsyncWrite,
    sync::{Notify, watch},
};

use super::{
    items::Packed,
    said::{Ask, Position, Said},
    voice::Voice,
};
use crate::flow::{
    link::Consumer,
    portion::BATCH,
    scope::{FlowScope, Phase},
};

/// What takes from a link for a node elsewhere.
pub(super) struct Sending {
    link: Consumer,
    /// Whether late items are worth sending.
    waits: bool,
    /// What was taken and may not have come, each with how many were left out before it. The first has the number `first`.
    taken: VecDeque<(Item, u64)>,
    first: u64,
    /// How many were left out since the last one that was taken.
    missed: u64,
}

impl Sending {
    pub(super) fn new(link: Consumer, waits: bool) -> Self {
        Self { link, waits, taken: VecDeque::new(), first: 0, missed: 0 }
    }

    /// The number behind the last item that was taken.
    fn end(&self) -> u64 {
        self.first + self.taken.len() as u64
    }

    /// Forgets what the other end has.
    pub(super) fn forget(&mut self, have: u64) {
        while self.first < have && self.taken.pop_front().is_some() {
            self.first += 1;
        }
    }

    /// Leaves out the item at `at`.
    fn leave_out(&mut self, at: usize) {
        let missed = self.taken.remove(at).map_or(0, |(_, missed)| missed + 1);
        match self.taken.get_mut(at) {
            Some((_, before)) => *before += missed,
            None => self.missed += missed,
        }
    }

    /// Begins with a connection. Returns the number of the next item.
    pub(super) fn begin(&mut self, life: RunId, position: Position) -> u64 {
        if let Position::Memory { life: Some(known), have } = position
            && known == life
        {
            self.forget(have);
        }
        // Newer ones may have come meanwhile.
        while !self.waits && self.taken.len() > self.link.room() {
            self.leave_out(0);
        }
        self.first
    }

    /// Sends what is asked for, from number `next` on, until the connection breaks.
    ///
    /// # Errors
    /// Why that ended.
    pub(super) async fn send(
        &mut self,
        flow: &FlowScope,
        voice: &mut Voice<impl AsyncWrite + Unpin>,
        asks: &mut watch::Receiver<Ask>,
        bell: &Notify,
        mut next: u64,
    ) -> Result<()> {
        let mut has_ended = false;
        loop {
            // Made before the look, so that no ring is missed.
            let rings = bell.notified();
            let ask = *asks.borrow_and_update();
            // What was not sent cannot have come.
            self.forget(ask.have.min(next));
            if let Some((said, rest)) = self.pack(&mut next, ask) {
                voice.say(&said, &rest).await?;
                continue;
            }
            if !has_ended && next == self.end() && self.link.has_ended() {
                has_ended = true;
                let phase = *flow.phase.borrow();
                match phase {
                    Phase::Running => voice.say(&Said::End, &[]).await?,
                    Phase::Stopping => voice.say(&Said::Stopped, &[]).await?,
                    // Whoever waits for the flow is told why it ended.
                    Phase::Cancelled => {}
                }
            }
            voice.wait(rings).await?;
        }
    }

    /// The next of the items that were asked for; none if there are none.
    fn pack(&mut self, next: &mut u64, ask: Ask) -> Option<(Said, Vec<Bytes>)> {
        // Who does not wait for old items gets no new ones before it has taken those.
        let is_ready = self.waits || ask.have >= *next;
        let upto = ask.upto.min(self.first + self.link.capacity() as u64);
        let room = if is_ready { upto.saturating_sub(*next) } else { 0 };
        let room = usize::try_from(room).unwrap_or(usize::MAX).min(BATCH);
        let mut packed = Packed::default();
        let (start, mut before) = (usize::try_from(*next - self.first).unwrap_or(usize::MAX), 0);
        while (packed.count as usize) < room {
            let at = start + packed.count as usize;
            if at == self.taken.len() && (packed.count > 0 || !self.take(room)) {
                break;
            }
            let (item, missed) = &self.taken[at];
            match packed.add(item) {
                Ok(true) => before += missed,
                Ok(false) => break,
                Err(error) => {
                    tracing::warn!(%error, "an item cannot go to another process, and is left out");
                    self.leave_out(at);
                }
            }
        }
        let count = packed.count;
        *next += u64::from(count);
        let (small, rest) = (count > 0).then(|| packed.rest())?;
        Some((Said::Items { count, small, missed: before }, rest))
    }

    /// Takes `most` items at most from the link. Returns whether there were some.
    fn take(&mut self, most: usize) -> bool {
        let Some((items, missed)) = self.link.take(most) else { return false };
        self.missed += missed;
        self.taken.extend(items.into_iter().map(|item| (item, std::mem::take(&mut self.missed))));
        true
    }
}
