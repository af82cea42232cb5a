//! Watch invariants: every watcher receives the same changes, exactly once and in order.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use kailash_cluster::coordination::{Coordinator, state::Change};
use kailash_core::locks::MutexExt;

use super::Violation;
use crate::host::{SimHost, TaskHandle};

/// An event that a watcher receives.
enum WatchEvent {
    Change(Box<Change>),
    /// Earlier changes were evicted, and the watch resumes at this index.
    ResumedAt(u64),
}

type Inbox = Arc<Mutex<Vec<WatchEvent>>>;

/// The watcher on one host. It persists across restarts.
struct Watcher {
    inbox: Inbox,
    /// The watch task in the current process.
    _task: Option<TaskHandle<()>>,
    /// The watcher has received every change from this index up to `next`.
    from: u64,
    next: u64,
    count: usize,
}

/// The changes that all watchers have received.
#[derive(Default)]
pub(crate) struct WatchOracle {
    watchers: BTreeMap<usize, Watcher>,
    /// The changes at each index, with the time at which a watcher first received them.
    pub(crate) changes: BTreeMap<u64, (u64, Vec<Change>)>,
    /// Ranges that a watcher received without gaps: host, start, end and number of changes.
    spans: Vec<(usize, u64, u64, usize)>,
}

impl WatchOracle {
    /// Resumes the watch on a host whose process has started.
    pub(crate) fn restarted(&mut self, host: &SimHost) {
        let inbox = Inbox::default();
        let previous = self.watchers.remove(&host.number);
        let (from, next, count) =
            previous.map_or((0, 0, 0), |previous| (previous.from, previous.next, previous.count));
        let task = host.spawn({
            let inbox = Arc::clone(&inbox);
            move |coordinator| watch(coordinator, next, inbox)
        });
        self.watchers.insert(host.number, Watcher { inbox, _task: task, from, next, count });
    }

    /// Checks the newly received changes and returns their number.
    pub(crate) fn check(&mut self, now: u64) -> Result<u64, Violation> {
        let mut total = 0;
        for (host, watcher) in &mut self.watchers {
            let events = std::mem::take(&mut *watcher.inbox.locked());
            let mut groups: Vec<(u64, Vec<Change>)> = Vec::new();
            for event in events {
                match event {
                    WatchEvent::ResumedAt(index) => {
                        self.spans.push((*host, watcher.from, watcher.next, watcher.count));
                        watcher.from = index;
                        watcher.next = index;
                        watcher.count = 0;
                    }
                    WatchEvent::Change(change) => match groups.last_mut() {
                        Some((index, group)) if *index == change.index => group.push(*change),
                        _ => groups.push((change.index, vec![*change])),
                    },
                }
            }
            for (index, group) in groups {
                if index < watcher.next {
                    let next = watcher.next;
                    return Err(format!("a watcher on host {host} received {index} after {next}"));
                }
                watcher.next = index + 1;
                watcher.count += group.len();
                total += group.len() as u64;
                let (_, recorded) = self.changes.entry(index).or_insert_with(|| (now, group.clone()));
                if *recorded != group {
                    return Err(format!(
                        "host {host} reports {group:?} at {index}, another host {recorded:?}"
                    ));
                }
            }
        }
        Ok(total)
    }

    /// Checks that every watcher received all changes in its ranges.
    pub(crate) fn finish(&self) -> Result<(), Violation> {
        let current =
            self.watchers.iter().map(|(host, current)| (*host, current.from, current.next, current.count));
        for (host, from, next, count) in self.spans.iter().copied().chain(current) {
            let expected: usize =
                self.changes.range(from..next.max(from)).map(|(_, (_, group))| group.len()).sum();
            if expected != count {
                return Err(format!(
                    "a watcher on host {host} received {count} changes from {from} to {next}, not {expected}"
                ));
            }
        }
        Ok(())
    }

    /// Returns the index before which every change has been observed.
    pub(crate) fn observed_to(&self) -> u64 {
        let current = self.watchers.values().map(|current| (current.from, current.next));
        let mut spans: Vec<_> =
            self.spans.iter().map(|(_, from, next, _)| (*from, *next)).chain(current).collect();
        spans.sort_unstable();
        spans.into_iter().fold(0, |end, (from, next)| if from <= end { end.max(next) } else { end })
    }
}

async fn watch(coordinator: Coordinator, from: u64, inbox: Inbox) {
    let mut watch = coordinator.watch(from);
    let push = |event| inbox.locked().push(event);
    loop {
        match watch.next().await {
            Ok(change) => push(WatchEvent::Change(Box::new(change))),
            Err(error) if error.code() == "watch.forgotten" => {
                let Ok((index, _)) = coordinator.digest() else { return };
                push(WatchEvent::ResumedAt(index));
                watch = coordinator.watch(index);
            }
            Err(_) => return,
        }
    }
}
