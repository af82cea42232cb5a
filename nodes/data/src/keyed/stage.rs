//! The stage that drives a [`KeyedLogic`] with items and a clock.

use std::{iter::Peekable, time::Duration, vec};

use async_trait::async_trait;
use kailash_core::{
    Error, Result,
    data_warnings::{self, reporting},
    expr::EvaluationTime,
    node::{Context, Emit, Item, KeyedState, Outputs, Stage, StageState},
};
use kailash_nodes_kit::field::UnseenFields;

use super::{
    Emitted, Event, Key, KeyReader, KeyedLogic, KeyedSettings, Listing, Micros, an_item_of,
    table::KeyTable,
    timeline::{Arrival, KeyOffset, Moment, Placement, Timeline, TimerWait},
    wakes::{RESTART_GRACE, Wakes},
};

/// Warns of `count` items that a node could not use and emits by `output`, unless a link of a flow takes them.
fn report_leftovers(output: &str, count: usize, cause: Option<&str>, cx: &Context) {
    // A node in a run cannot tell whether the output is linked.
    let is_in_run = cx.flow_start().is_none();
    if !is_in_run && !cx.is_unread(output) {
        return;
    }

    cx.warn("state.leftover", count as u64, || {
        let fate = if is_in_run { "are not in the main result" } else { "are dropped" };
        let mut message = format!("items of the output `{output}` {fate}");
        if let Some(cause) = cause {
            message = format!("{message}: {cause}");
        }

        let error = Error::invalid("state.leftover", message);
        if is_in_run { error } else { error.with_hint(format!("link `{output}` to keep them")) }
    });
}

/// What remains of a batch.
struct PendingItems {
    port: usize,
    items: Peekable<vec::IntoIter<Item>>,
    /// The key and the place of the first item, if they were read already.
    placed: Option<(Key, Placement)>,
    failed: Vec<(Item, Error)>,
    /// The items that have come too late, and that no link takes.
    late: Vec<(Item, Error)>,
}

pub(super) struct KeyedStage<L: KeyedLogic> {
    pub(super) table: KeyTable<L>,
    pub(super) keys: Vec<KeyReader>,
    pub(super) timeline: Timeline,
    pub(super) emitted: Emitted,
    /// Why the first late item among the emitted ones is late.
    late_cause: Option<String>,
    unseen: UnseenFields,
    pub(super) state: StageState,
    /// Whether checkpoints save the state. Only then does the stage mirror its keys there.
    pub(super) is_saved: bool,
    /// Whether the present version of the flow has a ledger for them. A new one lacks the entries that were handed over.
    pub(super) has_ledger: bool,
    is_started: bool,
    /// The steady time before which the clock fires no timer.
    pub(super) quiet_until: Micros,
    wakes: Wakes,
}

impl<L: KeyedLogic> KeyedStage<L> {
    pub(super) fn new(settings: &KeyedSettings, logic: L) -> Self {
        Self {
            unseen: UnseenFields::new(logic.fields().into_iter()),
            timeline: Timeline::new(settings, &logic),
            table: KeyTable::new(logic, settings.expire, settings.max_keys),
            keys: settings.keys.clone(),
            emitted: Emitted::new(settings.zone.clone()),
            late_cause: None,
            state: StageState::default(),
            is_saved: false,
            has_ledger: false,
            is_started: false,
            quiet_until: Micros::MIN,
            wakes: Wakes::default(),
        }
    }

    pub(super) fn read_clock<'c>(&mut self, cx: &'c Context) -> Moment<'c> {
        let reading = self.table.timers.read(cx.clock());
        let now = Moment::new(reading, cx);
        if self.timeline.is_steady() {
            self.emitted.skew = now.steady - reading.to_wall(reading.steady).unix_micros();
        }

        // The sources were paused too, so they cannot know yet what has waited for them.
        if self.wakes.has_overslept(&now) {
            self.quiet_until = now.steady + RESTART_GRACE;
        }

        if !std::mem::replace(&mut self.is_started, true) {
            self.timeline.start(&now);
            if self.timeline.is_steady() {
                self.add_initial_keys(now.steady);
            }
            self.join_budget(cx);
            self.list_alarms(cx);
        }
        now
    }

    pub(super) fn list_alarms(&mut self, cx: &Context) {
        self.table.list_all(&self.timeline, &self.emitted, &self.state, cx);
    }

    /// Counts the states in the budget of `cx` from now on. Those that exist are kept, however large they are.
    pub(super) fn join_budget(&mut self, cx: &Context) {
        self.emitted.memory = Some(cx.reservation("the state of the keys"));
        self.update_budget();
    }

    fn update_budget(&mut self) {
        if let Some(memory) = &mut self.emitted.memory {
            memory.set(self.table.bytes());
        }
    }

    fn add_initial_keys(&mut self, start: Micros) {
        for (key, state) in self.table.logic.initial(start) {
            self.table.insert(&key, state, start, &self.timeline);
        }
    }

    /// Reads the key and the time of an `item`, and advances the time. Returns `None` for an item that is ignored.
    fn place(&mut self, port: usize, item: &Item, now: &Moment<'_>) -> Result<Option<(Key, Placement)>> {
        let reader = &self.keys[port];
        let key = reader.read(&item.value)?;
        if key.has_missing_part() && !reader.is_empty() && !self.table.logic.needs_no_key(&item.value) {
            warn_of_missing_key(&key, reader);
        }

        self.table.inherit(&key, &mut self.state, &mut self.timeline, &self.emitted)?;

        let is_first = self.timeline.has_event_time() && self.timeline.reached().is_none();
        let seen = if self.timeline.asks_for_seen() { self.table.seen(&key) } else { None };
        let arrival = Arrival { port, item, key: &key, seen };
        let Some(placement) = self.timeline.place(arrival, now)? else { return Ok(None) };
        if is_first {
            self.add_initial_keys(placement.time);
        }

        // A run that waits for its end leaves at least as much memory free as its states take.
        let lacks_memory =
            self.timeline.waits_for_end && self.emitted.check_room(self.table.bytes()).is_err();
        if lacks_memory || self.table.is_full() {
            self.timeline.release(now);
        }
        self.retime_keys();
        Ok(Some((key, placement)))
    }

    fn retime_keys(&mut self) {
        while let Some(key) = self.timeline.next_retimed() {
            self.table.retime(&key, &self.timeline);
        }
    }

    /// Fires up to [`KeyedLogic::TIMER_BATCH`] due timers. Returns whether there may be more.
    fn fire_batch(&mut self) -> bool {
        for _ in 0..L::TIMER_BATCH {
            if !self.table.fire_next(&mut self.timeline, &mut self.emitted) {
                self.timeline.end_firing();
                return false;
            }
        }
        true
    }

    /// Adds the items of `batch`, each after the timers that it makes due. Returns false if it has stopped after many
    /// timers, whose items must leave first: the windows of all keys may close at once. It also stops after much work.
    fn add_items(&mut self, batch: &mut PendingItems, now: &Moment<'_>, cx: &Context) -> bool {
        let fires_timers = self.timeline.has_event_time() || now.steady >= self.quiet_until;
        for _ in 0..self.table.logic.items_per_turn() {
            let Some(item) = batch.items.peek() else { break };
            let placed = match batch.placed.take() {
                Some(placed) => Ok(Some(placed)),
                None => self.place(batch.port, item, now),
            };
            let added = match placed {
                Ok(Some(placed)) if fires_timers && self.fire_batch() => {
                    batch.placed = Some(placed);
                    return false;
                }
                Ok(Some((key, placement))) => {
                    let offset = self.timeline.offset_of(&key);
                    if let Some(own_limit) = placement.own_limit
                        && self.table.fire_own(&key, (own_limit, offset), &mut self.emitted)
                    {
                        batch.placed = Some((key, placement));
                        return false;
                    }

                    let Placement { time, watermark, .. } = placement;
                    let added =
                        self.add_item(Event { item, port: batch.port, key: &key, time, watermark }, offset);
                    if let Some(port) = self.emitted.late_port.take() {
                        batch.late.extend(self.emit_late(port, (item, &key), placement, cx));
                    }
                    added
                }
                Ok(None) => Ok(()),
                Err(error) => Err(error),
            };
            if let (Some(item), Err(error)) = (batch.items.next(), added) {
                batch.failed.push((item, error));
            }
        }
        batch.items.peek().is_none()
    }

    fn add_item(&mut self, event: Event<'_>, offset: KeyOffset) -> Result<()> {
        // Timers may have freed memory since the last item.
        self.update_budget();
        let added = self.table.add(event, offset, &mut self.emitted);
        self.timeline.trim(self.table.len(), |key| self.table.contains(key));
        added
    }

    /// Emits a late `item` by `port`. If nothing reads that output, it returns the item with its error instead.
    #[cold]
    fn emit_late(
        &mut self,
        port: usize,
        (item, key): (&Item, &Key),
        placement: Placement,
        cx: &Context,
    ) -> Option<(Item, Error)> {
        let explain = || self.timeline.explain_lateness(key, placement);
        if let Some(output) = self.table.logic.leftover_output(port).filter(|output| cx.is_unread(output)) {
            let hint = format!("raise `lateness` or `idle`, or link `{output}` to keep such items");
            return Some((item.clone(), Error::invalid("state.late", explain()).with_hint(hint)));
        }

        self.late_cause.get_or_insert_with(explain);
        self.emitted.push(port, item.clone());
        None
    }

    async fn emit(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.update_budget();

        if let Some(listing) = &mut self.table.listing {
            let raised = self.emitted.ports.first_mut().map(Vec::as_mut_slice);
            listing.add_wording(raised.unwrap_or_default(), cx);
            listing.flush(&mut self.state).await;
        }

        let late_cause = self.late_cause.take();
        for (port, items) in self.emitted.ports.iter_mut().enumerate() {
            if items.is_empty() {
                continue;
            }
            if let Some(output) = self.table.logic.leftover_output(port) {
                report_leftovers(output, items.len(), late_cause.as_deref(), cx);
            }
            out.emit(port, std::mem::take(items)).await?;
        }
        Ok(())
    }

    /// Lets the time pass that no waiting item can belong to. Returns what the first timer then waits for.
    fn advance(&mut self, now: &Moment<'_>, cx: &Context) -> TimerWait {
        if now.steady < self.quiet_until {
            return TimerWait::Until(self.quiet_until);
        }
        let Some(due) = self.table.timers.next_due() else { return TimerWait::ForItems };

        reporting(cx, || self.timeline.advance(due, now));
        self.retime_keys();
        self.timeline.wait(self.table.timers.next_due().unwrap_or(due), now)
    }
}

#[cold]
fn warn_of_missing_key(key: &Key, reader: &KeyReader) {
    data_warnings::record("state.key", || {
        let sources: Vec<&str> =
            reader.expressions().map(|expression| expression.source().as_str()).collect();
        let message = format!("{} has null in its `key`, `{}`", an_item_of(key), sources.join("`, `"));
        Error::invalid("state.key", message)
            .with_hint("filter such items out, or give them a key, as in `line or 'unknown'`")
    });
}

#[async_trait]
impl<L: KeyedLogic> Stage for KeyedStage<L> {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        self.restore(cx)
    }

    async fn process(
        &mut self,
        port: usize,
        items: Vec<Item>,
        cx: &Context,
        out: &mut dyn Emit,
    ) -> Result<()> {
        self.table.logic.prepare(cx).await?;
        self.unseen.observe(&items, cx);
        self.wakes.record_batch();
        let now = self.read_clock(cx);
        reporting(cx, || self.timeline.start_batch(&now));

        let mut batch = PendingItems {
            port,
            items: items.into_iter().peekable(),
            placed: None,
            failed: Vec::new(),
            late: Vec::new(),
        };
        while !reporting(cx, || {
            let _now = EvaluationTime::set(cx.logical_time());
            self.add_items(&mut batch, &now, cx)
        }) {
            self.emit(cx, out).await?;
            tokio::task::yield_now().await;
            // A flow finishes the batch, because the state of its first items has changed already.
            if cx.flow_start().is_none() {
                cx.check()?;
            }
        }

        for (item, error) in batch.failed {
            out.leave_out(item, error).await?;
        }
        for (item, error) in batch.late {
            out.leave_out_late(item, error).await?;
        }
        self.save(cx)?;
        self.emit(cx, out).await
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        let now = self.read_clock(cx);
        if self.table.listing.as_ref().is_some_and(Listing::is_flush_due) {
            return Some(Duration::ZERO);
        }
        self.table.timers.next_due()?;

        let wait = self.advance(&now, cx);
        if self.timeline.has_event_time() {
            self.wakes.watch(wait, &now, cx);
        }
        self.wakes.plan(wait, self.timeline.has_event_time(), &now)
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        if let Some(listing) = &mut self.table.listing {
            listing.flush(&mut self.state).await;
        }

        let now = self.read_clock(cx);
        // A look upstream that fires nothing must not write a checkpoint.
        if self.advance(&now, cx) != TimerWait::Due {
            return Ok(());
        }

        self.table.logic.prepare(cx).await?;
        if reporting(cx, || self.fire_batch()) {
            tokio::task::yield_now().await;
        }
        self.save(cx)?;
        self.emit(cx, out).await
    }

    fn state(&mut self) -> Option<&mut StageState> {
        Some(&mut self.state)
    }

    fn keys(&mut self) -> Option<&mut dyn KeyedState> {
        Some(self)
    }

    async fn finish(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<Outputs> {
        self.unseen.report(cx);
        self.table.logic.on_input_end(cx);
        if self.timeline.has_event_time() && self.table.timers.next_due().is_some() {
            self.table.logic.prepare(cx).await?;
            let now = self.read_clock(cx);
            self.timeline.finish(&now);
            self.retime_keys();
            while reporting(cx, || self.fire_batch()) {
                self.emit(cx, out).await?;
                tokio::task::yield_now().await;
            }
            self.emit(cx, out).await?;
        }

        let now = self.read_clock(cx);
        self.emitted.end_of_input = self.timeline.shared_present(&now);

        let mut keys = self.table.take_all().peekable();
        while keys.peek().is_some() {
            reporting(cx, || {
                for (key, state) in keys.by_ref().take(L::TIMER_BATCH) {
                    self.emitted.shift = self.timeline.offset_of(&key).shift;
                    self.table.logic.on_end(state, &key, &mut self.emitted);
                }
            });
            self.emit(cx, out).await?;
            tokio::task::yield_now().await;
        }
        Ok(Outputs::default())
    }
}
