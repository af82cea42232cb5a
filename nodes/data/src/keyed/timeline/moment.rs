//! The present of the machine, and how far the input of a stage is behind it.

use kailash_core::{
    exec::{ClockReading, Monotonic},
    node::{Context, Reach, Upstream},
};

use crate::keyed::{Micros, time::SECOND};

/// The shortest pause that counts as silence.
pub(in crate::keyed) const MIN_SILENCE: Micros = SECOND;

/// How long a stage waits for something that may never come, such as the end of a backlog.
pub(in crate::keyed) const PATIENCE: Micros = 60 * SECOND;

/// One reading of the clocks, with the view of what waits before the stage.
#[derive(Clone, Copy)]
pub(in crate::keyed) struct Moment<'c> {
    /// The time that does not jump when the wall clock is set.
    pub(in crate::keyed) steady: Micros,
    pub(in crate::keyed) wall: Micros,
    /// `None` in a run.
    pub(super) upstream: Option<&'c dyn Upstream>,
}

/// How far the stage has taken the items of one lane.
pub(super) struct Drained {
    /// The stage has every item that was on its way at this steady time.
    pub(super) at: Micros,
    pub(super) has_ended: bool,
}

/// When a timer may fire, if no item comes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::keyed) enum TimerWait {
    Due,
    /// The timeline must be advanced at this steady time.
    Until(Micros),
    /// Its time has come, unless items wait that would cancel it.
    ForUpstream,
    ForItems,
}

impl<'c> Moment<'c> {
    pub(in crate::keyed) fn new(reading: ClockReading, cx: &'c Context) -> Self {
        Self {
            steady: reading.steady.unix_micros(),
            wall: reading.wall.unix_micros(),
            upstream: cx.upstream(),
        }
    }

    /// Returns the present for a wait that is not stored, so that its steady time may begin with the process.
    pub(in crate::keyed) fn in_process(cx: &'c Context) -> Self {
        let elapsed = cx.clock().monotonic().saturating_since(Monotonic::default());
        Self {
            steady: Micros::try_from(elapsed.as_micros()).unwrap_or(Micros::MAX),
            wall: cx.clock().now().unix_micros(),
            upstream: cx.upstream(),
        }
    }

    pub(super) fn is_in_flow(&self) -> bool {
        self.upstream.is_some()
    }

    /// Returns whether the items of one source or replica can overtake those of another.
    pub(super) fn can_overtake(&self) -> bool {
        let lanes = self.upstream.map(Upstream::lanes).unwrap_or_default();
        lanes.len() > 1 || lanes.iter().any(|lane| !lane.is_ordered)
    }

    /// In a run, the rest of the input always counts as waiting.
    pub(super) fn drained(&self, lane: usize, reach: Reach) -> Drained {
        let Some(upstream) = self.upstream else { return Drained { at: Micros::MIN, has_ended: false } };

        let lane = upstream.lag(lane, reach);
        let at = match lane.lag.and_then(|lag| Micros::try_from(lag.as_micros()).ok()) {
            Some(lag) => self.steady - lag,
            None => Micros::MIN,
        };
        Drained { at, has_ended: lane.has_ended }
    }

    /// Returns the steady time up to which the stage has the items of all lanes.
    pub(super) fn all_drained(&self, reach: Reach) -> Micros {
        let lanes = self.upstream.map_or(0, |upstream| upstream.lanes().len());
        (0..lanes).map(|lane| self.drained(lane, reach).at).min().unwrap_or(Micros::MIN)
    }

    /// Returns the sources whose items have been out of reach since the steady time `since`: they are with a broker or
    /// another process, and none waits in this one.
    pub(in crate::keyed) fn sources_out_of_reach(&self, since: Micros) -> Vec<&'c str> {
        let mut sources = Vec::new();
        for (index, lane) in self.upstream.map(Upstream::lanes).unwrap_or_default().iter().enumerate() {
            if self.drained(index, Reach::Peers).at < since && self.drained(index, Reach::Sources).at >= since
            {
                sources.push(lane.source.as_str());
            }
        }
        sources
    }

    /// Returns the wait for a silence that is long enough at the steady time `end`.
    pub(super) fn wait_for_silence(&self, end: Micros) -> TimerWait {
        if !self.is_in_flow() {
            TimerWait::ForItems
        } else if end > self.steady {
            TimerWait::Until(end)
        } else {
            TimerWait::ForUpstream
        }
    }
}
