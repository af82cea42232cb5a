//! The stage that drives a [`KeyedLogic`] with items and a clock, and the same for a whole list.

use std::{collections::HashSet, iter::Peekable, sync::Arc, time::Duration, vec};

use async_trait::async_trait;
use jiff::tz::TimeZone;
use kailash_core::{
    Error, Result, Value,
    data_warnings::reporting,
    exec::ClockReading,
    expr::{EvaluationTime, Expr},
    node::{Body, Context, Emit, Inputs, Item, KeyedState, Outputs, Setup, Stage, StageFactory, StageState},
    validate::Issue,
};
use kailash_nodes_kit::field::UnseenFields;

use super::{
    Emitted, Event, EventTime, Key, KeyConfig, KeyReader, KeyedLogic, Micros, Seconds, TimeBase,
    collect_outputs,
    table::KeyTable,
    time::{time_zone, to_duration},
    timeline::Timeline,
};

/// The state keys beside those of the table.
const SETTINGS_KEY: &str = "settings";
const PROGRESS_KEY: &str = "progress";
/// The keys that existed before their first item, according to the settings of the last start.
const INITIAL_KEY: &str = "initial";
/// How long timers wait after a restart, so that items which have waited in links and brokers can still cancel them.
const RESTART_GRACE: Micros = 2_000_000;

/// The parameters that all keyed nodes have.
#[derive(Clone, Debug)]
pub(crate) struct KeyedSettings {
    /// One reader for each input.
    pub(crate) keys: Vec<KeyReader>,
    pub(crate) time: TimeBase,
    pub(crate) zone: TimeZone,
    pub(crate) expire: Option<Micros>,
    pub(crate) max_keys: usize,
}

impl KeyedSettings {
    pub(crate) fn new(
        key: Option<&KeyConfig>,
        time: Option<&str>,
        zone: Option<&str>,
        expire: Option<Seconds>,
        max_keys: usize,
    ) -> Result<Self> {
        if max_keys == 0 {
            return Err(Error::invalid("config.limit", "`max_keys` must be at least 1").at("max_keys"));
        }
        let time = match time.map(Expr::compile).transpose().map_err(|error| error.at("time"))? {
            Some(time) => {
                TimeBase::Event(EventTime { expressions: vec![Arc::new(time)], lateness: None, idle: None })
            }
            None => TimeBase::Steady,
        };
        let expire = expire.map(|expire| expire.positive("expire")).transpose()?;
        Ok(Self { keys: vec![KeyReader::new(key)?], time, zone: time_zone(zone)?, expire, max_keys })
    }

    /// Reports the unknown names in the expressions of `key` and `time`.
    pub(crate) fn warn(&self, setup: &mut Setup<'_>) {
        let keys = self.keys.iter().flat_map(KeyReader::expressions).flat_map(|key| key.warnings("key"));
        setup.issues.extend(keys.map(Issue::in_config));
        if let TimeBase::Event(event) = &self.time {
            setup.issues.extend(
                event.expressions.iter().flat_map(|time| time.warnings("time")).map(Issue::in_config),
            );
        }
    }

    /// Returns a body that runs `logic` on streams, and on a list at its only input.
    pub(crate) fn body<L: KeyedLogic>(self, logic: L, outputs: usize) -> Body {
        let has_one_input = self.keys.len() == 1;
        let factory = KeyedFactory { settings: self, logic };
        let list_factory = factory.clone();
        let on_list = move |mut inputs: Inputs, cx: Context| {
            let mut stage = list_factory.stage();
            async move {
                stage.table.logic.start(&cx)?;
                stage.table.logic.prepare(&cx).await?;
                if !stage.has_event_time() && stage.table.logic.needs_time() {
                    let error = Error::invalid(
                        "state.time",
                        "the items of a list all arrive at once, so the node needs `time`",
                    );
                    return Err(error
                        .with_hint("set `time` to the field with the time of an item, or run it as a flow"));
                }
                collect_outputs(stage, inputs.list(0)?, outputs, &cx).await.map(Into::into)
            }
        };
        if has_one_input { Body::future(on_list).with_stage(factory) } else { Body::stage(factory) }
    }
}

#[derive(Clone)]
struct KeyedFactory<L> {
    settings: KeyedSettings,
    logic: L,
}

impl<L: KeyedLogic> KeyedFactory<L> {
    fn stage(&self) -> Box<KeyedStage<L>> {
        Box::new(KeyedStage::new(&self.settings, self.logic.clone()))
    }
}

impl<L: KeyedLogic> StageFactory for KeyedFactory<L> {
    fn open(&self, _: Inputs, cx: &Context) -> Result<Box<dyn Stage>> {
        let mut stage = self.stage();
        stage.table.logic.start(cx)?;
        Ok(stage)
    }

    fn is_keyed(&self) -> bool {
        self.settings.keys.iter().any(|key| !key.is_empty())
    }
}

/// Warns of `count` items that a node could not use and emits by `output`, unless a link of a flow takes them.
pub(crate) fn report_leftovers(output: &str, count: usize, cx: &Context) {
    let is_in_run = cx.flow_start().is_none();
    if is_in_run || cx.discards(output) {
        cx.warn("state.leftover", count as u64, || {
            let error =
                |fate| Error::invalid("state.leftover", format!("items of the output `{output}` {fate}"));
            // A node in a run cannot tell whether the output is linked.
            if is_in_run {
                error("are not in the main result")
            } else {
                error("are dropped").with_hint(format!("link `{output}` to keep them"))
            }
        });
    }
}

/// What remains of a batch.
struct PendingItems {
    port: usize,
    items: Peekable<vec::IntoIter<Item>>,
    /// The key and the time of the first item, if they were read already.
    placed: Option<(Key, Micros)>,
    failed: Vec<(Item, Error)>,
}

pub(super) struct KeyedStage<L: KeyedLogic> {
    pub(super) table: KeyTable<L>,
    keys: Vec<KeyReader>,
    timeline: Timeline,
    pub(super) emitted: Emitted,
    unseen: UnseenFields,
    state: StageState,
    /// Whether checkpoints save the state. Only then does the stage mirror its keys there.
    is_saved: bool,
    is_started: bool,
    /// The steady time before which the clock fires no timer.
    quiet_until: Micros,
}

impl<L: KeyedLogic> KeyedStage<L> {
    fn new(settings: &KeyedSettings, logic: L) -> Self {
        Self {
            unseen: UnseenFields::new(logic.fields().into_iter()),
            table: KeyTable::new(logic, settings.expire, settings.max_keys),
            keys: settings.keys.clone(),
            timeline: Timeline::new(settings.time.clone(), settings.zone.clone()),
            emitted: Emitted::new(settings.zone.clone()),
            state: StageState::default(),
            is_saved: false,
            is_started: false,
            quiet_until: Micros::MIN,
        }
    }

    fn read_clock(&mut self, cx: &Context) -> ClockReading {
        let now = self.table.timers.read(cx.clock());
        if matches!(self.timeline.base, TimeBase::Steady) {
            self.emitted.skew = now.steady.unix_micros() - now.to_wall(now.steady).unix_micros();
        }
        if !std::mem::replace(&mut self.is_started, true) {
            self.timeline.start(now);
            if !self.has_event_time() {
                let start = self.timeline.advance(now);
                self.add_initial_keys(start);
            }
        }
        now
    }

    fn has_event_time(&self) -> bool {
        matches!(self.timeline.base, TimeBase::Event(_))
    }

    fn add_initial_keys(&mut self, start: Micros) {
        for (key, state) in self.table.logic.initial(start) {
            self.table.insert(&key, state, start);
        }
    }

    /// Reads the key and the time of an `item`, and advances the watermark.
    fn place(&mut self, port: usize, item: &Item, now: ClockReading, is_live: bool) -> Result<(Key, Micros)> {
        let key = self.keys[port].read(&item.value)?;
        let is_first = self.timeline.watermark == Micros::MIN;
        let time = self.timeline.observe(port, &item.value, now, is_live)?;
        if is_first {
            self.add_initial_keys(time);
        }
        Ok((key, time))
    }

    /// Fires up to [`KeyedLogic::TIMER_BATCH`] due timers. Returns whether there may be more.
    fn fire_batch(&mut self) -> bool {
        let watermark = self.timeline.watermark;
        (0..L::TIMER_BATCH).all(|_| self.table.fire_next(watermark, &mut self.emitted))
    }

    /// Adds the items of `batch`, each after the timers that it makes due. Returns false if it has stopped after many
    /// timers, whose items must leave first: the windows of all keys may close at once.
    fn add_items(&mut self, batch: &mut PendingItems, now: ClockReading, is_live: bool) -> bool {
        let fires_timers = self.has_event_time() || now.steady.unix_micros() >= self.quiet_until;
        let port = batch.port;
        while let Some(item) = batch.items.peek() {
            let placed = batch.placed.take().map_or_else(|| self.place(port, item, now, is_live), Ok);
            let added = match placed {
                Ok(placed) if fires_timers && self.fire_batch() => {
                    batch.placed = Some(placed);
                    return false;
                }
                Ok((key, time)) => {
                    let event = Event { item, port, key: &key, time, watermark: self.timeline.watermark };
                    self.table.add(event, &mut self.emitted)
                }
                Err(error) => Err(error),
            };
            batch.failed.extend(batch.items.next().zip(added.err()));
        }
        true
    }

    async fn emit(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        for (port, items) in self.emitted.ports.iter_mut().enumerate().filter(|(_, items)| !items.is_empty())
        {
            if let Some(output) = self.table.logic.leftover_output(port) {
                report_leftovers(output, items.len(), cx);
            }
            out.emit(port, std::mem::take(items)).await?;
        }
        Ok(())
    }

    /// Returns what must be the same for the saved keys to mean the same.
    fn settings(&self) -> Value {
        let key_count = self.keys[0].names().len();
        Value::list(vec![self.table.logic.settings(), self.has_event_time().into(), key_count.into()])
    }

    /// Converts the saved keys to `settings`, if the logic can.
    fn convert_keys(&mut self, settings: &Value) -> Option<()> {
        let (stored_logic, stored_rest) = self.state.get(SETTINGS_KEY)?.as_list()?.split_first()?;
        if Some(stored_rest) != settings.as_list()?.get(1..) {
            return None;
        }
        let convert = self.table.logic.converter(stored_logic)?;
        KeyTable::<L>::convert(&mut self.state, &convert)
    }

    /// Forgets the keys that the settings no longer expect, and starts to expect their new ones.
    fn update_initial_keys(&mut self) -> Result<()> {
        let watermark = self.timeline.watermark;
        let initial = self.table.logic.initial(watermark);
        let listed: Value = initial.iter().map(|(key, _)| key.to_value()).collect();
        let stored = self.state.get(INITIAL_KEY).cloned().unwrap_or_else(|| Value::list(Vec::new()));
        if stored == listed {
            return Ok(());
        }

        let stored = stored.as_list().unwrap_or_default().iter().cloned().map(Key::new);
        let mut former = stored.collect::<Result<HashSet<Key>>>()?;
        for (key, state) in initial {
            // Without event time, every start adds them. With it, the first item does, unless it has already come.
            if !former.remove(&key) && self.has_event_time() && watermark != Micros::MIN {
                self.table.insert(&key, state, watermark);
            }
        }
        for key in &former {
            self.table.remove(key);
        }
        self.state.set(INITIAL_KEY, listed);
        Ok(())
    }

    /// Continues after a pause of the flow, in which no item could come. If it `saves`, the state is complete afterwards.
    pub(super) fn continue_after_pause(&mut self, saves: bool, cx: &Context) -> Result<()> {
        if saves && !self.is_saved {
            self.is_saved = true;
            self.table.start_saving();
            self.state.set(SETTINGS_KEY, self.settings());
            self.update_initial_keys()?;
        }

        let now = self.read_clock(cx);
        self.timeline.start(now);
        self.quiet_until = now.steady.unix_micros() + RESTART_GRACE;
        self.save(cx)
    }

    pub(super) fn save(&mut self, cx: &Context) -> Result<()> {
        if self.is_saved && (self.table.save(&mut self.state)? || self.has_event_time()) {
            self.state.set(PROGRESS_KEY, self.timeline.progress());
            self.table.timers.save_clock(&mut self.state, cx.clock());
        }
        Ok(())
    }
}

#[async_trait]
impl<L: KeyedLogic> Stage for KeyedStage<L> {
    async fn resume(&mut self, cx: &Context) -> Result<()> {
        let settings = self.settings();
        let has_keys = KeyTable::<L>::has_saved_keys(&self.state);
        if self.state.get(SETTINGS_KEY) != Some(&settings) {
            if !has_keys {
                self.state.remove(PROGRESS_KEY);
            } else if self.convert_keys(&settings).is_none() {
                let message = "the stored state belongs to another node type, or to other settings";
                return Err(Error::invalid("flow.state", message).with_hint(
                    "start the flow with its previous settings, or raise the node's `flow.state_version`",
                ));
            }
            self.state.set(SETTINGS_KEY, settings);
        }

        self.table.timers.restore_clock(&self.state, cx.clock());
        self.state.get(PROGRESS_KEY).into_iter().for_each(|progress| self.timeline.restore(progress));
        self.table.restore(&self.state)?;
        self.is_saved = true;
        self.update_initial_keys()?;

        let now = self.read_clock(cx);
        if has_keys {
            self.quiet_until = now.steady.unix_micros() + RESTART_GRACE;
        }
        self.save(cx)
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
        let now = self.read_clock(cx);
        let is_live = cx.flow_start().is_some();
        let mut batch =
            PendingItems { port, items: items.into_iter().peekable(), placed: None, failed: Vec::new() };
        while !reporting(cx, || {
            let _now = EvaluationTime::set(cx.logical_time());
            self.add_items(&mut batch, now, is_live)
        }) {
            self.emit(cx, out).await?;
            tokio::task::yield_now().await;
        }
        for (item, error) in batch.failed {
            out.leave_out(item, error).await?;
        }
        self.save(cx)?;
        self.emit(cx, out).await
    }

    fn next_wake(&mut self, cx: &Context) -> Option<Duration> {
        let now = self.read_clock(cx);
        let wait = self.timeline.until(self.table.timers.next_due()?, now)?;
        Some(wait.max(to_duration(self.quiet_until.saturating_sub(now.steady.unix_micros()))))
    }

    async fn wake(&mut self, cx: &Context, out: &mut dyn Emit) -> Result<()> {
        self.table.logic.prepare(cx).await?;
        let now = self.read_clock(cx);
        self.timeline.advance(now);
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
        let mut keys = self.table.take_all().peekable();
        while keys.peek().is_some() {
            reporting(cx, || {
                for (key, state) in keys.by_ref().take(L::TIMER_BATCH) {
                    self.table.logic.on_end(state, &key, &mut self.emitted);
                }
            });
            self.emit(cx, out).await?;
            tokio::task::yield_now().await;
        }
        Ok(Outputs::default())
    }
}
