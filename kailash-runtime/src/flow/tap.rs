//! Taps: show a sample of the items that a node emits, and never make it wait.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use kailash_core::{Text, Value, exec::Timestamp, locks::MutexExt, node::Item};
use tokio::sync::mpsc;

/// How many items wait for the reader of a tap. Further ones are skipped.
const CAPACITY: usize = 32;

/// An item that a node has emitted.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TappedItem {
    /// The output by which it left.
    pub output: Text,
    /// When it left.
    pub at: Timestamp,
    /// Its value, masked and cut to about a kilobyte.
    pub value: Value,
    /// How many items the tap has skipped since the one before.
    pub skipped: u64,
}

/// Receives the items of a node. A slow reader misses items, and dropping it ends the tap.
pub struct Tap(mpsc::Receiver<TappedItem>);

impl Tap {
    /// Returns the next item, or `None` when the node has ended.
    pub async fn next(&mut self) -> Option<TappedItem> {
        self.0.recv().await
    }
}

struct TapFeed {
    /// The name of each output that is tapped, by port.
    outputs: Vec<Option<Text>>,
    sender: mpsc::Sender<TappedItem>,
    skipped: u64,
}

/// The open taps of one node.
#[derive(Default)]
pub(super) struct Taps {
    /// Spares a node without taps the lock.
    has_feeds: AtomicBool,
    feeds: Mutex<Vec<TapFeed>>,
}

impl Taps {
    pub(super) fn open(&self, outputs: Vec<Option<Text>>) -> Tap {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        let mut feeds = self.feeds.locked();
        // A node that emits nothing never notices that a reader has left.
        feeds.retain(|feed| !feed.sender.is_closed());
        feeds.push(TapFeed { outputs, sender, skipped: 0 });
        self.has_feeds.store(true, Relaxed);
        Tap(receiver)
    }

    pub(super) fn close(&self) {
        self.feeds.locked().clear();
    }

    pub(super) fn offer(&self, port: usize, items: &[Item], now: impl Fn() -> Timestamp) {
        if !self.has_feeds.load(Relaxed) {
            return;
        }
        let mut feeds = self.feeds.locked();
        feeds.retain(|feed| !feed.sender.is_closed());
        self.has_feeds.store(!feeds.is_empty(), Relaxed);
        for feed in feeds.iter_mut() {
            let Some(Some(output)) = feed.outputs.get(port) else { continue };
            let (shown, skipped) = items.split_at(items.len().min(feed.sender.capacity()));
            for item in shown {
                let tapped = TappedItem {
                    output: output.clone(),
                    at: now(),
                    value: item.value.preview(),
                    skipped: std::mem::take(&mut feed.skipped),
                };
                drop(feed.sender.try_send(tapped));
            }
            feed.skipped += skipped.len() as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::value;

    use super::*;

    #[tokio::test]
    async fn slow_reader_misses_items_and_learns_how_many() {
        let taps = Taps::default();
        let mut tap = taps.open(vec![None, Some("rows".into())]);
        let items = Item::all((0..100).map(|n| value!({"n": (n), "token": "hush"})).collect::<Vec<_>>());
        let now = || Timestamp::from_unix_millis(1);
        taps.offer(0, &items, now);
        taps.offer(1, &items, now);
        assert_eq!(tap.next().await.unwrap().value, value!({"n": 0, "token": "***"}));
        taps.offer(1, &items[99..], now);
        taps.close();

        let mut skipped = Vec::new();
        while let Some(item) = tap.next().await {
            skipped.push(item.skipped);
        }
        assert_eq!(skipped, [vec![0; CAPACITY - 1], vec![100 - CAPACITY as u64]].concat());
    }
}
