//! Taps: show the items that nodes emit, and never make a node wait.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use kailash_core::{
    Map, Size, Text, Value,
    exec::Timestamp,
    locks::MutexExt,
    node::{Item, Origin},
};
use tokio::sync::mpsc;

use super::recent_items::RecentItem;

/// How many items wait for the reader of a sample. Further ones are skipped.
const SAMPLE_CAPACITY: usize = 32;

/// What a tap gives, and what it skips when its reader is slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TapMode {
    /// Values that are masked and cut to about a kilobyte, without origin and metadata.
    Sample,
    /// Whole, unmasked items. A new one is skipped while one of the limits is reached.
    Whole {
        /// How many items may wait.
        max_items: usize,
        /// How many bytes their values may have.
        max_bytes: u64,
    },
    /// The newest whole, unmasked item, which replaces the one that waits.
    Newest,
}

/// An item that a node has emitted.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TappedItem {
    /// The node.
    pub node: Text,
    /// The output by which it left.
    pub output: Text,
    /// When it left.
    pub at: Timestamp,
    /// Its value. That of a [sample](TapMode::Sample) is masked and cut to about a kilobyte.
    pub value: Value,
    /// Its origin, unless it is a sample.
    pub origin: Option<Origin>,
    /// Its metadata, unless it is a sample.
    pub meta: Option<Arc<Map>>,
    /// How many items the tap has skipped since the one before.
    pub skipped: u64,
}

#[derive(Default)]
struct TapQueue {
    /// Each item with the bytes that it counts for.
    waiting: VecDeque<(TappedItem, u64)>,
    waiting_bytes: u64,
    /// How many items were skipped after the last one that was queued.
    skipped: u64,
}

impl TapQueue {
    fn pop(&mut self) -> Option<TappedItem> {
        let (item, bytes) = self.waiting.pop_front()?;
        self.waiting_bytes -= bytes;
        Some(item)
    }
}

/// Receives the items of nodes, in the order in which they left. A slow reader misses items, and dropping it ends the
/// tap.
pub struct Tap {
    queue: Arc<Mutex<TapQueue>>,
    arrivals: mpsc::Receiver<()>,
}

impl Tap {
    /// Creates a tap, and the feed that [connects](crate::FlowControl::feed_tap) it to nodes.
    #[must_use]
    pub fn with_feed(mode: TapMode) -> (Self, TapFeed) {
        let queue = Arc::default();
        let (sender, arrivals) = mpsc::channel(1);
        let feed = TapFeed { mode, queue: Arc::clone(&queue), arrivals: sender };
        (Self { queue, arrivals }, feed)
    }

    /// Returns the next item, or `None` when its nodes have ended and its feed was dropped.
    pub async fn next(&mut self) -> Option<TappedItem> {
        loop {
            if let Some(item) = self.try_next() {
                return Some(item);
            }
            self.arrivals.recv().await?;
        }
    }

    /// Returns the next item, if one waits.
    pub fn try_next(&mut self) -> Option<TappedItem> {
        self.queue.locked().pop()
    }

    /// Returns how many items were skipped that no [`TappedItem::skipped`] counts yet.
    #[must_use]
    pub fn skipped_since_last(&self) -> u64 {
        self.queue.locked().skipped
    }
}

/// The end of a [`Tap`] that nodes write to.
#[derive(Clone)]
pub struct TapFeed {
    mode: TapMode,
    queue: Arc<Mutex<TapQueue>>,
    arrivals: mpsc::Sender<()>,
}

impl TapFeed {
    /// Queues an item that `node` has emitted before the tap was opened.
    pub(in crate::flow) fn push_recent(
        &self,
        node: &Text,
        output: &Text,
        RecentItem { at, value, .. }: RecentItem,
    ) {
        let item = TappedItem {
            node: node.clone(),
            output: output.clone(),
            at,
            value,
            origin: None,
            meta: None,
            skipped: 0,
        };
        self.queue.locked().waiting.push_back((item, 0));
    }

    fn push(&self, node: &Text, output: &Text, items: &[Item], now: impl Fn() -> Timestamp) {
        let mut queue = self.queue.locked();
        // The clock is read under the lock, so that the times of several nodes are in order.
        let at = now();
        for (index, item) in items.iter().enumerate() {
            let (shown, bytes) = match self.mode {
                TapMode::Sample if queue.waiting.len() < SAMPLE_CAPACITY => (item.value.preview().into(), 0),
                TapMode::Whole { max_items, max_bytes }
                    if queue.waiting.len() < max_items && queue.waiting_bytes < max_bytes =>
                {
                    (item.clone(), Size::of(&item.value, max_bytes).bytes)
                }
                TapMode::Newest => {
                    queue.skipped += queue.pop().map_or(0, |replaced| replaced.skipped + 1);
                    (item.clone(), 0)
                }
                TapMode::Sample | TapMode::Whole { .. } => {
                    queue.skipped += (items.len() - index) as u64;
                    break;
                }
            };
            let Item { value, origin, meta } = shown;
            let skipped = std::mem::take(&mut queue.skipped);
            let tapped =
                TappedItem { node: node.clone(), output: output.clone(), at, value, origin, meta, skipped };
            queue.waiting.push_back((tapped, bytes));
            queue.waiting_bytes += bytes;
        }
        drop(queue);
        // A full channel already wakes the reader.
        self.arrivals.try_send(()).ok();
    }
}

/// A feed that is connected to a node.
struct ConnectedFeed {
    node: Text,
    /// The name of each output that is tapped, by port.
    outputs: Vec<Option<Text>>,
    feed: TapFeed,
}

/// The open taps of one node.
#[derive(Default)]
pub(in crate::flow) struct Taps {
    /// Spares a node without taps the lock.
    has_feeds: AtomicBool,
    feeds: Mutex<Vec<ConnectedFeed>>,
}

impl Taps {
    pub(in crate::flow) fn connect(&self, node: Text, outputs: Vec<Option<Text>>, feed: TapFeed) {
        let mut feeds = self.feeds.locked();
        // A node that emits nothing never notices that a reader has left.
        feeds.retain(|connected| !connected.feed.arrivals.is_closed());
        feeds.push(ConnectedFeed { node, outputs, feed });
        self.has_feeds.store(true, Relaxed);
    }

    pub(in crate::flow) fn close(&self) {
        self.feeds.locked().clear();
    }

    pub(super) fn has_feeds(&self) -> bool {
        self.has_feeds.load(Relaxed)
    }

    pub(in crate::flow) fn offer(&self, port: usize, items: &[Item], now: impl Fn() -> Timestamp) {
        if !self.has_feeds.load(Relaxed) {
            return;
        }
        let mut feeds = self.feeds.locked();
        feeds.retain(|connected| !connected.feed.arrivals.is_closed());
        self.has_feeds.store(!feeds.is_empty(), Relaxed);
        for ConnectedFeed { node, outputs, feed } in feeds.iter() {
            if let Some(Some(output)) = outputs.get(port) {
                feed.push(node, output, items, &now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    fn now() -> Timestamp {
        Timestamp::from_unix_millis(1)
    }

    /// Returns the taps of a node whose second output is tapped, the tap, and 100 items.
    fn tapped(mode: TapMode) -> (Taps, Tap, Vec<Item>) {
        let taps = Taps::default();
        let (tap, feed) = Tap::with_feed(mode);
        taps.connect("read".into(), vec![None, Some("rows".into())], feed);
        let item = |n: i64| Item::from(value!({"n": (n), "token": "hush"})).with_meta("line", n);
        (taps, tap, (0..100).map(item).collect())
    }

    #[tokio::test]
    async fn slow_reader_misses_items_and_learns_how_many() {
        let (taps, mut tap, items) = tapped(TapMode::Sample);
        taps.offer(0, &items, now);
        taps.offer(1, &items, now);
        let first = tap.next().await.unwrap();
        assert_eq!((first.value, first.meta), (value!({"n": 0, "token": "***"}), None));
        taps.offer(1, &items[99..], now);
        taps.close();

        let mut skipped = Vec::new();
        while let Some(item) = tap.next().await {
            skipped.push(item.skipped);
        }
        assert_eq!(skipped, [vec![0; SAMPLE_CAPACITY - 1], vec![100 - SAMPLE_CAPACITY as u64]].concat());
    }

    #[test]
    fn whole_items_wait_up_to_either_limit() {
        for (max_items, max_bytes, kept) in [(3, u64::MAX, 3), (50, 1, 1)] {
            let (taps, mut tap, items) = tapped(TapMode::Whole { max_items, max_bytes });
            taps.offer(1, &items, now);
            let waiting: Vec<_> = std::iter::from_fn(|| tap.try_next()).collect();
            assert_eq!((&waiting[0].value, &waiting[0].meta), (&items[0].value, &items[0].meta));
            assert_eq!((waiting.len() as u64, tap.skipped_since_last()), (kept, 100 - kept));
        }
    }

    #[test]
    fn newest_item_replaces_the_one_that_waits() {
        let (taps, mut tap, items) = tapped(TapMode::Newest);
        taps.offer(1, &items[..40], now);
        taps.offer(1, &items[40..], now);
        let newest = tap.try_next().unwrap();
        assert_eq!((&newest.value, newest.skipped), (&items[99].value, 99));
        assert_eq!(tap.try_next(), None);
    }
}
