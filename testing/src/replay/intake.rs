//! Lets a node take the items that it took live, at the recorded times and in the recorded order.
//!
//! Nodes take no time in a replay. Without this, a window after a slow node would see other times, and a node after a
//! realtime link would see the items that the live link dropped.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, Mutex, atomic::Ordering::Relaxed},
};

use futures_util::{FutureExt, future::select_all};
use kailash_core::{Result, exec::Clock, locks::MutexExt, node::Item, workflow::Link};
use kailash_runtime::recording::LinkGate;
use tokio::task::yield_now;

use super::{
    comparison::{Comparison, Twin},
    lookahead::{Lookahead, is_created},
    player::CallBook,
    recording::{OriginKey, Recording, origin_key},
    tally::NodeDoubts,
};
use crate::clock::TestClock;

/// The time at which a node took an item, in microseconds, and the number of that entry in the recording.
type Turn = (i64, u64);

/// What the recording has for one input of a node.
pub(super) struct RecordedInput {
    pub(super) comparison: Option<Arc<Mutex<Comparison>>>,
    pub(super) taken: Option<Lookahead>,
}

/// A link to the node.
pub(super) struct IncomingLink {
    gate: LinkGate,
    /// The position of its [`RecordedInput`].
    input: usize,
    is_open: bool,
    /// The turn and the origin of its last item that was let through.
    last_turn: Turn,
    last_origin: Option<OriginKey>,
}

impl IncomingLink {
    pub(super) fn new(gate: LinkGate, input: usize) -> Self {
        Self { gate, input, is_open: true, last_turn: (0, 0), last_origin: None }
    }
}

/// An item that waits for its turn.
struct HeldItem {
    link: usize,
    item: Item,
    twin: Twin,
    was_taken: bool,
}

/// The incoming links of one node.
pub(super) struct Intake {
    pub(super) recording: Arc<Recording>,
    pub(super) clock: Arc<TestClock>,
    pub(super) node: Arc<NodeDoubts>,
    pub(super) inputs: Vec<RecordedInput>,
    pub(super) links: Vec<IncomingLink>,
    /// Whether several links or replicas lead to the node, so that chance has decided the order.
    pub(super) is_order_open: bool,
    /// Set if the node is switched off and its recorded answers are played.
    pub(super) calls: Option<Arc<Mutex<CallBook>>>,
    /// Whether the live node still had items to take when the recording ended.
    pub(super) was_behind: bool,
}

impl Intake {
    /// Runs until the links have ended.
    pub(super) async fn run(mut self) -> Result<()> {
        let capacity: usize =
            self.links.iter().map(|link| link.gate.link.holds().max(Link::default().holds())).sum();
        // By turn, and then by arrival.
        let mut held = BTreeMap::<(Turn, u64), HeldItem>::new();
        let mut arrivals = 0;
        let mut last_turn = (0, 0);
        loop {
            let due = held.first_key_value().map(|(((at, _), _), _)| self.recording.clock_time(*at));
            let can_receive = held.len() < capacity && self.links.iter().any(|link| link.is_open);
            let turn = async {
                self.clock.sleep_until(due.unwrap_or_default()).await;
                if self.is_order_open {
                    // Other items of this millisecond may be on their way.
                    yield_now().await;
                }
            };
            let received = tokio::select! {
                biased;
                received = receive_any(&mut self.links), if can_receive => Some(received?),
                () = turn, if due.is_some() => None,
                // An end would make the node emit what the live one still held.
                else => return if self.was_behind && self.recording.is_cut() { pending().await } else { Ok(()) },
            };
            match received {
                Some((link, Some(items))) => {
                    for item in items {
                        arrivals += 1;
                        held.extend(self.admit(link, item)?.map(|(turn, item)| ((turn, arrivals), item)));
                    }
                }
                Some((link, None)) => self.links[link].is_open = false,
                None => self.release(&mut held, &mut last_turn).await?,
            }
        }
    }

    /// Compares an item that has arrived on `link`. Returns it with its turn, unless the live node never took it.
    fn admit(&mut self, link: usize, item: Item) -> Result<Option<(Turn, HeldItem)>> {
        let now = self.clock.now().unix_micros();
        let incoming = &mut self.links[link];
        let RecordedInput { comparison, taken } = &mut self.inputs[incoming.input];
        let drops_items = !incoming.gate.link.qos.waits();
        let name = &self.node.probe.node.name;
        let own_key = origin_key(&item).unwrap_or((now, u64::MAX));
        let twin = match comparison {
            Some(comparison) => comparison.locked().add(&item, now)?,
            None if drops_items && !is_created(own_key) => Twin::Unequal,
            None => Twin::Absent,
        };
        if twin == Twin::AfterEnd {
            self.was_behind = true;
            return Ok(None);
        }
        let key = if let Twin::Equal(key) = twin { key } else { own_key };
        if self.calls.is_some() && comparison.is_some() && !matches!(twin, Twin::Equal(_)) {
            let doubt = || format!("`{name}` has no recorded answer for some items; `--real {name}` runs it");
            self.node.other.get_or_init(doubt);
        }
        let mut turn = None;
        if let Some(taken) = taken.as_mut().filter(|_| twin != Twin::Absent) {
            turn = taken.find(&(key..=key), now, |_| true, drop)?.map(|entry| (entry.at, entry.number));
            if turn.is_none() && (drops_items || taken.ends_before(key)?) {
                self.was_behind |= !drops_items;
                if drops_items && incoming.last_origin == Some(key) {
                    self.node
                        .other
                        .get_or_init(|| format!("the link to `{name}` dropped a part of a split item"));
                }
                return Ok(None);
            }
        }
        let was_taken = turn.is_some();
        incoming.last_turn = turn.unwrap_or_else(|| incoming.last_turn.max((now, 0)));
        incoming.last_origin = Some(key);
        Ok(Some((incoming.last_turn, HeldItem { link, item, twin, was_taken })))
    }

    /// Delivers the items that are due and that come from the link of the first.
    async fn release(
        &mut self,
        held: &mut BTreeMap<(Turn, u64), HeldItem>,
        last_turn: &mut Turn,
    ) -> Result<()> {
        let Some(link) = held.values().next().map(|first| first.link) else { return Ok(()) };
        let elapsed = self.clock.elapsed();
        let mut items = Vec::new();
        while let Some(first) = held.first_entry() {
            let (turn, _) = *first.key();
            if first.get().link != link || self.recording.clock_time(turn.0) > elapsed {
                break;
            }
            let HeldItem { item, twin, was_taken, .. } = first.remove();
            if was_taken && turn < std::mem::replace(last_turn, turn) && self.is_order_open {
                self.node.is_reordered.store(true, Relaxed);
            }
            if let (Some(calls), Twin::Equal(key)) = (&self.calls, twin) {
                calls.locked().repeat(key, item.origin);
            }
            items.push(item);
        }
        self.links[link].gate.deliver(items).await
    }
}

/// Waits for the next items on any open link, or for its end. Returns its position too.
async fn receive_any(links: &mut [IncomingLink]) -> Result<(usize, Option<Vec<Item>>)> {
    let open = links.iter_mut().enumerate().filter(|(_, link)| link.is_open);
    let receives =
        open.map(|(position, link)| async move { Ok((position, link.gate.receive().await?)) }.boxed());
    select_all(receives).await.0
}
