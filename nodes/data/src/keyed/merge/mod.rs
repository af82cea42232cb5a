//! Gives a stage the items of merged sources in the order of their time.
//!
//! ```text
//! buttons   start 8:00 ─────────────── stop 8:10      waits until the sensors have reached 8:10,
//! sensors      8:01   8:02   8:03 ...                 or have nothing on its way
//! ```
//! A silent source holds nothing back, unlike in the watermark of a window: a press must not wait for the next one.
//! One whose broker cannot be reached does, because that broker may keep older items.

mod queue;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use kailash_core::{
    Error, Reservation, Result,
    exec::Monotonic,
    node::{
        Context, Emit, Item, KeyedState, Lane, LaneLag, MAIN_PORT, Outputs, Reach, Stage, StageState,
        Upstream,
    },
    reading::read_stated_time,
};
use kailash_nodes_kit::field::ITEM;

use self::queue::TimeQueue;
pub(super) use self::queue::WAITING_PREFIX;
use super::{
    Key, KeyedSettings, Micros, TimeBase,
    timeline::{Moment, TimerWait},
    wakes::Wakes,
};

/// By how much an item may arrive after a later one of another source. It is short, because people wait for a machine.
const MAX_OVERTAKING: Duration = Duration::from_millis(200);

/// The pause between two looks upstream while items wait.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// The number of items after which the stage behind the queue emits its results.
const BATCH_SIZE: usize = 1024;

/// A stage with event time behind a queue. With one source, the items pass at once.
pub(super) struct InTimeOrder {
    stage: Box<dyn Stage>,
    settings: KeyedSettings,
    queue: TimeQueue,
    /// For each lane, the time before which no further item is expected.
    reached: Vec<Micros>,
    memory: Option<Reservation>,
    wakes: Wakes,
}

impl InTimeOrder {
    pub(super) fn new(stage: Box<dyn Stage>, settings: KeyedSettings) -> Self {
        Self {
            stage,
            settings,
            queue: TimeQueue::default(),
            reached: Vec::new(),
            memory: None,
            wakes: Wakes::default(),
        }
    }

    /// Returns the time of an `item` that follows one at `previous`, or `None` if the stage will fail it.
    fn time_of(&self, item: &Item, previous: Option<Micros>) -> Option<Micros> {
        let TimeBase::Event(event) = &self.settings.time else { return None };
        let value = event.expressions[MAIN_PORT].eval_item(ITEM, &item.value).ok()?;
        let stated = read_stated_time(&value, &self.settings.zone).ok()?;

        // In the hour that the clocks repeat, a source keeps its own order.
        Some(stated.second.filter(|_| Some(stated.first) < previous).unwrap_or(stated.first))
    }

    fn enqueue(&mut self, items: Vec<Item>, upstream: &dyn Upstream, now: Monotonic) {
        self.reached.resize(upstream.lanes().len(), Micros::MIN);
        for item in items {
            let lane = match upstream.lanes_of(MAIN_PORT, &item) {
                [lane] if upstream.lanes()[*lane].is_ordered => Some(*lane),
                _ => None,
            };
            let time = self.time_of(&item, lane.map(|lane| self.reached[lane]));
            if let (Some(lane), Some(time)) = (lane, time) {
                self.reached[lane] = time;
            }
            self.queue.push(time.unwrap_or(Micros::MIN), item, now);
        }
    }

    /// Returns the time up to which no lane is expected to bring an item.
    fn limit(&self, cx: &Context) -> Micros {
        let Some(upstream) = cx.upstream() else { return Micros::MAX };
        let now = cx.clock().monotonic();

        let mut limit = Micros::MAX;
        for lane in 0..upstream.lanes().len() {
            let LaneLag { lag, has_ended } = upstream.lag(lane, Reach::Peers);
            if !has_ended {
                let passed = lag.and_then(|lag| self.queue.latest_after_wait(lag + MAX_OVERTAKING, now));
                limit = limit.min(passed.max(self.reached.get(lane).copied()).unwrap_or(Micros::MIN));
            }
        }
        limit
    }

    /// Passes the items up to the time `limit` to the stage, and stores the others. Those that exceed the memory budget
    /// pass too, because the source that they wait for cannot come while the node is blocked.
    async fn release(&mut self, limit: Micros, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        let mut memory =
            self.memory.take().unwrap_or_else(|| cx.reservation("the items that wait for another source"));
        loop {
            let fits = memory.check(self.queue.bytes().saturating_sub(memory.bytes())).is_ok();
            let state = state_of(&mut *self.stage)?;
            let items = self.queue.pop_until(if fits { limit } else { Micros::MAX }, BATCH_SIZE, state);
            if items.is_empty() {
                break;
            }
            let behind_queue = self.behind_queue(cx);
            self.stage.process(MAIN_PORT, items, &behind_queue, out).await?;
        }

        memory.set(self.queue.bytes());
        self.memory = Some(memory);
        let key_of = |item: &Item| self.settings.keys[MAIN_PORT].read(&item.value).unwrap_or(Key::Null);
        self.queue.store(state_of(&mut *self.stage)?, key_of)
    }

    /// Returns the context of the stage, whose timers must wait for the queue as they do for a link.
    fn behind_queue(&self, cx: &Context) -> Context {
        let Some(upstream) = cx.upstream() else { return cx.clone() };
        let all_lanes = (0..upstream.lanes().len()).collect();
        cx.clone().with_upstream(Arc::new(QueuedUpstream {
            cx: cx.clone(),
            all_lanes,
            since: self.queue.waits_since(),
        }))
    }
}

fn state_of(stage: &mut dyn Stage) -> Result<&mut StageState> {
    stage.state().ok_or_else(|| Error::internal("a keyed stage has no state"))
}

#[async_trait]
impl Stage for InTimeOrder {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        self.queue = TimeQueue::restore(state_of(&mut *self.stage)?, cx.clock().monotonic())?;
        self.stage.resume(cx).await
    }

    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        let Some(upstream) = cx.upstream().filter(|upstream| upstream.lanes().len() > 1) else {
            // An earlier version of the flow may have had several sources.
            if !self.queue.is_empty() {
                self.release(Micros::MAX, cx, out).await?;
            }
            return self.stage.process(port, items, cx, out).await;
        };

        self.enqueue(items, upstream, cx.clock().monotonic());
        let limit = self.reached.iter().copied().min().unwrap_or(Micros::MIN);
        self.release(limit, cx, out).await
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        if self.queue.is_empty() {
            self.wakes = Wakes::default();
            return self.stage.next_wake(cx);
        }
        if self.queue.has_item_until(self.limit(cx)) {
            return Some(Duration::ZERO);
        }
        self.wakes.watch(TimerWait::ForUpstream, &Moment::in_process(cx), cx);

        let behind_queue = self.behind_queue(cx);
        Some(self.stage.next_wake(&behind_queue).unwrap_or(LOOK_INTERVAL).min(LOOK_INTERVAL))
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if self.queue.is_empty() {
            return self.stage.wake(cx, out).await;
        }

        let limit = self.limit(cx);
        self.release(limit, cx, out).await?;
        let behind_queue = self.behind_queue(cx);
        self.stage.wake(&behind_queue, out).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        self.stage.state()
    }

    fn keys(&mut self) -> Option<&mut dyn KeyedState> {
        self.stage.keys()
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.release(Micros::MAX, cx, out).await?;
        self.stage.finish(cx, out).await
    }
}

/// The lanes of a context with the queue at their end.
struct QueuedUpstream {
    cx: Context,
    all_lanes: Vec<usize>,
    /// Since when items wait in the queue.
    since: Option<Monotonic>,
}

impl Upstream for QueuedUpstream {
    fn lanes(&self) -> &[Lane] {
        self.cx.upstream().map(Upstream::lanes).unwrap_or_default()
    }

    fn lanes_of(&self, _: usize, _: &Item) -> &[usize] {
        &self.all_lanes
    }

    fn lag(&self, lane: usize, reach: Reach) -> LaneLag {
        let Some(upstream) = self.cx.upstream() else { return LaneLag { lag: None, has_ended: false } };
        let before_queue = upstream.lag(lane, reach);
        let Some(since) = self.since else { return before_queue };

        let waited = self.cx.clock().monotonic().saturating_since(since);
        LaneLag { lag: before_queue.lag.map(|lag| lag.max(waited)), has_ended: false }
    }
}
