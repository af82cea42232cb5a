//! Statistics for each node of a flow: item counters and a histogram of item ages.

use std::{
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::{
    Error, ErrorKind, Result, Text,
    exec::{Clock, Timestamp},
    locks::MutexExt,
    node::Origin,
};
use serde::{Deserialize, Serialize};

use super::{
    first_items::FirstItems,
    health::{FieldStatus, FirstPull, NodeActivity, NodeHealth, PeerStatus},
    recent_items::RecentItems,
    tap::Taps,
};
use crate::flow::storage::router::RoutingSwitch;

/// The statistics of one node of a flow.
#[derive(Clone, Debug)]
pub struct NodeStats {
    /// The id of the node.
    pub node: Text,
    /// The number of items that the node has received.
    pub taken: u64,
    /// The number of items that the node has emitted.
    pub given: u64,
    /// The number of items that were dropped because the node failed on them.
    pub failed: u64,
    /// The number of items that were dropped because newer ones arrived while the node was busy, or because no matching
    /// item arrived at its other inputs.
    pub missed: u64,
    /// The number of items that are queued for the node.
    pub waiting: usize,
    /// The p50 and p99 of the age of items when the node received them. Each is at most 25 % too high.
    pub age: [Duration; 2],
    /// The node's last error, or the present loss of its peer, or its stall.
    pub error: Option<Error>,
    /// Whether the node has ended.
    pub ended: bool,
}

impl NodeStats {
    /// Returns the statistics of a node that has done nothing yet.
    #[cfg(feature = "isolated")]
    pub(in crate::flow) fn new(node: Text) -> Self {
        let age = [Duration::ZERO; 2];
        Self { node, taken: 0, given: 0, failed: 0, missed: 0, waiting: 0, age, error: None, ended: false }
    }
}

/// The live counters of one node, shared by its replicas.
pub(in crate::flow) struct NodeCounters {
    clock: Arc<dyn Clock>,
    has_peer: bool,
    pub(in crate::flow) received: AtomicU64,
    emitted: AtomicU64,
    failed: AtomicU64,
    dropped: AtomicU64,
    ages: AgeHistogram,
    /// The last error, with its time.
    error: Mutex<Option<(Error, Timestamp)>>,
    running_replicas: AtomicUsize,
    is_failing: AtomicBool,
    handled: AtomicU64,
    pub(in crate::flow) dead_letters: AtomicU64,
    /// The letters that the replicas have yet to write. They count against the limit.
    pub(in crate::flow) unwritten_letters: AtomicU64,
    pub(in crate::flow) is_blocked: AtomicBool,
    pub(in crate::flow) drops_late_items: AtomicBool,
    pub(in crate::flow) holds_state: AtomicBool,
    pub(in crate::flow) set_aside: OnceLock<Vec<u8>>,
    pub(in crate::flow) taps: Taps,
    pub(in crate::flow) first_items: FirstItems,
    /// Switches the routing of the links from the node.
    pub(in crate::flow) routing: RoutingSwitch,
    /// The taps on the items that the node takes from its links.
    pub(in crate::flow) input_taps: Taps,
    pub(in crate::flow) recent_items: RecentItems,
    pub(in crate::flow) peer: Mutex<PeerStatus>,
    pub(in crate::flow) field: Mutex<FieldStatus>,
    pub(in crate::flow) activity: NodeActivity,
}

impl NodeCounters {
    pub(in crate::flow) fn new(clock: &Arc<dyn Clock>, has_peer: bool) -> Self {
        Self {
            clock: Arc::clone(clock),
            has_peer,
            received: AtomicU64::default(),
            emitted: AtomicU64::default(),
            failed: AtomicU64::default(),
            dropped: AtomicU64::default(),
            ages: AgeHistogram::default(),
            error: Mutex::default(),
            running_replicas: AtomicUsize::default(),
            is_failing: AtomicBool::default(),
            handled: AtomicU64::default(),
            dead_letters: AtomicU64::default(),
            unwritten_letters: AtomicU64::default(),
            is_blocked: AtomicBool::default(),
            drops_late_items: AtomicBool::default(),
            holds_state: AtomicBool::default(),
            set_aside: OnceLock::new(),
            taps: Taps::default(),
            first_items: FirstItems::default(),
            routing: RoutingSwitch::default(),
            input_taps: Taps::default(),
            recent_items: RecentItems::default(),
            peer: Mutex::default(),
            field: Mutex::default(),
            activity: NodeActivity::default(),
        }
    }

    /// Returns the number of received items.
    pub(in crate::flow) fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    pub(in crate::flow) fn is_starting(&self) -> bool {
        self.activity.starting.load(Relaxed) > 0 && self.peer.locked().first_pull != FirstPull::Reported
    }

    /// Records what the node, or the check of its peer, says about its connection.
    pub(in crate::flow) fn report_connection(&self, state: Result<(), &Error>) {
        self.peer.locked().report(state, &*self.clock);
    }

    /// Records that a source has been pulled for the first time since it was opened, or was closed after an error.
    pub(super) fn record_pull(&self, result: Result<(), &Error>) {
        match result {
            _ if !self.has_peer => {}
            Ok(()) => self.peer.locked().record_attempt(Ok(()), &*self.clock),
            Err(error) => self.peer.locked().record_closed(error, &*self.clock),
        }
    }

    /// Records that an item is tried again after `error`, which may be the loss of the node's peer.
    pub(super) fn record_retry(&self, error: &Error) {
        self.record_failed(0, error);
        if self.has_peer && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) {
            self.peer.locked().record_attempt(Err(error), &*self.clock);
        }
    }

    /// Counts the items with these `origins` as received at `now`. Only those whose origin lies after `ageless_until` have
    /// an age.
    pub(in crate::flow) fn record_received(
        &self,
        origins: impl ExactSizeIterator<Item = Option<Origin>>,
        now: Timestamp,
        ageless_until: i64,
    ) {
        self.received.fetch_add(origins.len() as u64, Relaxed);

        // The items of one pull have the same time, and are counted at once.
        let mut times = origins.flatten().map(|origin| origin.at).peekable();
        while let Some(at) = times.next() {
            let count = 1 + std::iter::from_fn(|| times.next_if_eq(&at)).count();
            if at.unix_micros() > ageless_until {
                self.ages.record(now.saturating_since(at), count as u64);
            }
        }
    }

    /// Counts dropped items.
    pub(in crate::flow) fn record_dropped(&self, items: u64) {
        self.dropped.fetch_add(items, Relaxed);
    }

    /// Returns the number of emitted items.
    pub(in crate::flow) fn emitted(&self) -> u64 {
        self.emitted.load(Relaxed)
    }

    pub(super) fn record_emitted(&self, items: usize) {
        self.emitted.fetch_add(items as u64, Relaxed);
    }

    /// Stores the last error of the node.
    pub(super) fn record_error(&self, error: &Error) {
        *self.error.locked() = Some((error.clone(), self.clock.now()));
    }

    /// Counts failed items and stores their error. Returns the new total.
    pub(in crate::flow) fn record_failed(&self, items: usize, error: &Error) -> u64 {
        self.record_error(error);
        self.is_failing.store(true, Relaxed);
        self.failed.fetch_add(items as u64, Relaxed) + items as u64
    }

    pub(in crate::flow) fn failed(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    pub(super) fn record_success(&self) {
        // Replicas would contend for the cache line if each item wrote it.
        if self.is_failing.load(Relaxed) {
            self.is_failing.store(false, Relaxed);
            let mut peer = self.peer.locked();
            if peer.has_failed_attempt() {
                peer.record_attempt(Ok(()), &*self.clock);
            }
        }
    }

    /// Records that the last failed item has left by the output `error`.
    pub(super) fn record_handled(&self) {
        self.handled.fetch_add(1, Relaxed);
        self.record_success();
    }

    /// Returns the error of the latest attempt, if that has failed.
    pub(in crate::flow) fn current_failure(&self) -> Option<Error> {
        self.last_error().filter(|_| self.is_failing.load(Relaxed))
    }

    fn last_error(&self) -> Option<Error> {
        self.error.locked().as_ref().map(|(error, _)| error.clone())
    }

    pub(in crate::flow) fn health(&self) -> NodeHealth {
        NodeHealth {
            is_failing: self.is_failing.load(Relaxed),
            handled: self.handled.load(Relaxed),
            dead_letters: self.dead_letters.load(Relaxed),
            is_blocked: self.is_blocked.load(Relaxed),
            drops_late_items: self.drops_late_items.load(Relaxed),
            holds_state: self.holds_state.load(Relaxed),
            set_aside: self.set_aside.get().cloned().unwrap_or_default(),
            is_starting: self.is_starting(),
            error_at: self.error.locked().as_ref().map(|(_, at)| *at),
            ..NodeHealth::default()
        }
    }

    /// Records how many replicas have started.
    pub(in crate::flow) fn replicas_started(&self, replicas: usize) {
        self.running_replicas.store(replicas, Relaxed);
        self.activity.starting.store(replicas, Relaxed);
    }

    /// Records that one replica has ended.
    pub(super) fn replica_ended(&self) {
        if self.running_replicas.fetch_sub(1, Relaxed) == 1 {
            self.taps.close();
        }
    }

    pub(in crate::flow) fn has_ended(&self) -> bool {
        self.running_replicas.load(Relaxed) == 0
    }

    pub(in crate::flow) fn ages(&self) -> ItemAges {
        self.ages.snapshot()
    }

    pub(in crate::flow) fn snapshot(&self, node: &Text, waiting: usize) -> NodeStats {
        let ages = self.ages();
        NodeStats {
            node: node.clone(),
            taken: self.received.load(Relaxed),
            given: self.emitted.load(Relaxed),
            failed: self.failed.load(Relaxed),
            missed: self.dropped.load(Relaxed),
            waiting,
            age: [0.5, 0.99].map(|quantile| ages.quantile(quantile)),
            error: self.last_error(),
            ended: self.has_ended(),
        }
    }
}

/// Four buckets for each power of two of microseconds.
const BUCKETS: usize = 4 * 40;

/// A histogram of item ages.
struct AgeHistogram([AtomicU64; BUCKETS]);

impl Default for AgeHistogram {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }
}

impl AgeHistogram {
    fn record(&self, age: Duration, items: u64) {
        let micros = u64::try_from(age.as_micros()).unwrap_or(u64::MAX);
        self.0[bucket_of(micros).min(BUCKETS - 1)].fetch_add(items, Relaxed);
    }

    fn snapshot(&self) -> ItemAges {
        ItemAges(self.0.iter().map(|count| count.load(Relaxed)).collect())
    }
}

/// The distribution of the ages of the items that a node has received.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ItemAges(Vec<u64>);

impl ItemAges {
    /// Returns the ages of the items that arrived after `earlier`. If the node has restarted since, that is all of them.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        let earlier = earlier.0.iter().chain(std::iter::repeat(&0));
        let counts = self.0.iter().zip(earlier).map(|(count, earlier)| count.checked_sub(*earlier));
        counts.collect::<Option<_>>().map_or_else(|| self.clone(), Self)
    }

    /// Returns an age that `fraction` of the items did not exceed. It is at most 25 % too high, and zero without items.
    #[must_use]
    pub fn quantile(&self, fraction: f64) -> Duration {
        let counts = &self.0[..self.0.len().min(BUCKETS)];
        let total: u64 = counts.iter().sum();
        #[expect(
            clippy::cast_precision_loss,
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a fraction of a count"
        )]
        let rank = (total as f64 * fraction).ceil() as u64;
        let mut cumulative = 0;
        let bucket = counts.iter().position(|count| {
            cumulative += count;
            cumulative >= rank.max(1)
        });
        bucket.map_or(Duration::ZERO, |bucket| Duration::from_micros(upper_bound(bucket)))
    }
}

/// Returns the bucket of an age, from its highest set bit and the next two bits.
fn bucket_of(micros: u64) -> usize {
    if micros < 4 {
        return usize::try_from(micros).unwrap_or(0);
    }
    let exponent = micros.ilog2();
    ((exponent as usize - 1) << 2) | usize::try_from((micros >> (exponent - 2)) & 3).unwrap_or(0)
}

/// Returns the highest age in a bucket.
fn upper_bound(bucket: usize) -> u64 {
    if bucket < 4 {
        return bucket as u64;
    }
    let exponent = (bucket >> 2) + 1;
    let sub_bucket = (bucket & 3) as u64;
    ((4 + sub_bucket + 1) << (exponent - 2)) - 1
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn reported_age_is_at_most_a_quarter_too_high(micros in 0..1_u64 << 38) {
            let reported = upper_bound(bucket_of(micros));
            prop_assert!(reported >= micros && reported <= micros + micros / 4, "{micros} reported as {reported}");
        }
    }

    #[test]
    fn quantiles_match_the_recorded_ages() {
        let ages = AgeHistogram::default();
        assert_eq!(ages.snapshot().quantile(0.5), Duration::ZERO);
        for millis in 1..=100 {
            ages.record(Duration::from_millis(millis), 1);
        }
        let [p50, p99] = [0.5, 0.99].map(|quantile| ages.snapshot().quantile(quantile).as_millis());
        assert!((50..=63).contains(&p50) && (99..=124).contains(&p99), "{p50} {p99}");
    }

    #[test]
    fn ages_since_a_snapshot_leave_out_earlier_items_unless_the_node_has_restarted() {
        let [ages, restarted] = [(); 2].map(|()| AgeHistogram::default());
        ages.record(Duration::from_secs(1), 1);
        let earlier = ages.snapshot();
        for histogram in [&ages, &restarted] {
            histogram.record(Duration::from_micros(3), 1);
            assert_eq!(histogram.snapshot().since(&earlier).quantile(1.0), Duration::from_micros(3));
        }
    }
}
