//! Counts the differences on one link, and decides which of them the new version has caused for certain.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use kailash_core::exec::Timestamp;

use super::{
    equality::ItemEquality,
    lookahead::TICK_MICROS,
    recording::{Entry, OriginKey, Recording},
    report::{Difference, DifferenceKind, LinkReport},
};
use crate::probe::NodeProbe;

/// How long a live node may work on an item, beyond what it took for the previous one.
const WORK_MICROS: i64 = 1_000_000;

pub(super) const GAP_DOUBT: &str = "the recording has gaps, in which nothing can be compared";

const MASK_DOUBT: &str = "the recording has masked secrets; `flow record --unmasked` keeps them";

/// What the comparisons of a replay share.
pub(super) struct ComparisonRules {
    pub(super) recording: Arc<Recording>,
    pub(super) equality: ItemEquality,
    /// The time in microseconds before which the sources emitted the items that the recording lacks.
    pub(super) first_origin: i64,
    /// After how long the nodes no longer depend on earlier items.
    pub(super) warm_up: Option<Duration>,
    pub(super) max_examples: usize,
}

/// Why a node may emit other items than it did live, although it is unchanged.
pub(super) struct NodeDoubts {
    pub(super) probe: Arc<NodeProbe>,
    /// Whether it got its items in another order.
    pub(super) is_reordered: AtomicBool,
    pub(super) other: OnceLock<String>,
}

enum Certainty {
    Certain,
    Skipped,
    Unverified(String),
}

pub(super) struct Tally {
    pub(super) rules: Arc<ComparisonRules>,
    /// The nodes that the items have passed.
    upstream: Vec<Arc<NodeDoubts>>,
    pub(super) report: LinkReport,
    pub(super) doubts: BTreeSet<String>,
    /// How much later than in the replay the last item was recorded. Nodes take no time in a replay.
    pub(super) lag_micros: i64,
    /// The newest origin in the recording, as far as it was read.
    pub(super) newest: Option<OriginKey>,
    /// The newest origin that had to leave the window before its time.
    pub(super) evicted_early: Option<OriginKey>,
}

impl Tally {
    pub(super) fn new(link: String, rules: &Arc<ComparisonRules>, upstream: Vec<Arc<NodeDoubts>>) -> Self {
        Self {
            rules: Arc::clone(rules),
            upstream,
            report: LinkReport { link, ..LinkReport::default() },
            doubts: BTreeSet::new(),
            lag_micros: 0,
            newest: None,
            evicted_early: None,
        }
    }

    /// Whether the live flow may have emitted only after the recording what the replay emits at `now`.
    pub(super) fn may_follow_end(&self, now: i64) -> bool {
        self.is_after_end(now + self.lag_micros + WORK_MICROS)
    }

    fn is_after_end(&self, micros: i64) -> bool {
        let recording = &self.rules.recording;
        recording.is_cut() && micros >= recording.summary.until.unix_micros()
    }

    /// Whether `--warm-up` excuses a difference in `entry`, because a node that it has passed lacks its earlier state.
    fn is_in_warm_up(&self, entry: &Entry) -> bool {
        let Some(warm_up) = self.rules.warm_up else { return false };
        let header = &self.rules.recording.header;
        let has_passed_state = self.upstream.iter().any(|node| node.probe.keeps_state.load(Relaxed));

        has_passed_state && !header.is_from_start && entry.at <= header.started.after(warm_up).unix_micros()
    }

    /// Counts a recorded item, a replayed one, or a pair that differs.
    pub(super) fn add(&mut self, recorded: Option<&Entry>, replayed: Option<&Entry>) {
        let (kind, entry) = match (recorded, replayed) {
            (Some(entry), Some(_)) => (DifferenceKind::Changed, entry),
            (Some(entry), None) => (DifferenceKind::Missing, entry),
            (None, Some(entry)) => (DifferenceKind::New, entry),
            (None, None) => return,
        };
        let certainty = self.certainty(kind, entry);
        let unverified = matches!(certainty, Certainty::Unverified(_));
        let report = &mut self.report;
        match (certainty, kind) {
            (Certainty::Skipped, _) => return report.skipped += 1,
            (Certainty::Unverified(doubt), _) => {
                report.unverified += 1;
                self.doubts.insert(doubt);
            }
            (Certainty::Certain, DifferenceKind::Changed) => report.changed += 1,
            (Certainty::Certain, DifferenceKind::Missing) => report.missing += 1,
            (Certainty::Certain, DifferenceKind::New) => report.new += 1,
        }
        let at = Timestamp::from_unix_micros(entry.at);
        let position =
            report.examples.partition_point(|other| (other.unverified, other.at) <= (unverified, at));
        if position < self.rules.max_examples {
            let pair = recorded.zip(replayed);
            let field =
                pair.and_then(|(old, new)| self.rules.equality.first_difference(&old.item, &new.item));
            let [recorded, replayed] = [recorded, replayed].map(|entry| Some(entry?.item.value.preview()));
            report.examples.insert(position, Difference { kind, at, unverified, field, recorded, replayed });
            report.examples.truncate(self.rules.max_examples);
        }
    }

    fn certainty(&self, kind: DifferenceKind, entry: &Entry) -> Certainty {
        let recording = &self.rules.recording;
        // The latest time at which the live flow may have emitted the item.
        let latest =
            entry.at + if kind == DifferenceKind::New { self.lag_micros + WORK_MICROS } else { TICK_MICROS };
        let is_at_end = self.is_after_end(latest);
        match kind {
            DifferenceKind::Missing if is_at_end || entry.key.0 < self.rules.first_origin => {
                return Certainty::Skipped;
            }
            DifferenceKind::New if is_at_end && self.newest < Some(entry.key) => {
                if self.report.same > 0 || self.is_in_warm_up(entry) {
                    return Certainty::Skipped;
                }
                let link = &self.report.link;
                return Certainty::Unverified(format!(
                    "the recording ends before any item of `{link}` is confirmed"
                ));
            }
            _ => {}
        }
        let stateful = self.upstream.iter().filter(|node| node.probe.keeps_state.load(Relaxed));
        let first_stateful = stateful.clone().next().map(|node| &node.probe.node.name);
        let is_remembered = |loss: Timestamp| {
            first_stateful.is_some()
                && self.rules.warm_up.is_none_or(|warm_up| entry.at <= loss.after(warm_up).unix_micros())
        };
        let mut earlier_gaps = recording.summary.gaps.iter().filter(|gap| gap.from.unix_micros() <= latest);
        if earlier_gaps.any(|gap| entry.key.0 <= gap.until.unix_micros() || is_remembered(gap.until)) {
            return Certainty::Unverified(GAP_DOUBT.to_owned());
        }
        if self.is_in_warm_up(entry) {
            return Certainty::Skipped;
        }
        if let Some(node) = first_stateful
            && !recording.header.is_from_start
            && self.rules.warm_up.is_none()
        {
            return Certainty::Unverified(format!(
                "`{node}` may have had state before the recording began; `--warm-up` says how long that matters"
            ));
        }
        if let Some(node) = stateful.clone().find(|node| node.is_reordered.load(Relaxed)) {
            let node = &node.probe.node.name;
            return Certainty::Unverified(format!(
                "`{node}` keeps state, and got some items in another order"
            ));
        }
        if kind != DifferenceKind::Changed && self.evicted_early >= Some(entry.key) {
            return Certainty::Unverified(format!(
                "`{}` has too many differences at one time",
                self.report.link
            ));
        }
        if recording.summary.has_masks {
            return Certainty::Unverified(MASK_DOUBT.to_owned());
        }
        let other = self.upstream.iter().find_map(|node| node.other.get());
        other.map_or(Certainty::Certain, |doubt| Certainty::Unverified(doubt.clone()))
    }
}
