//! The parameters that all keyed nodes have, and the body that is built from them.

use std::sync::Arc;

use jiff::tz::TimeZone;
use kailash_core::{
    Error, Result,
    expr::Expr,
    node::{Body, Context, Inputs, MAIN_PORT, Setup, Stage, StageFactory},
    reading::time_zone,
    validate::Issue,
};

use super::{
    Clocks, EventTime, KeyConfig, KeyReader, KeyedLogic, Micros, Seconds, TimeBase, collect_outputs,
    merge::InTimeOrder, stage::KeyedStage,
};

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
            Some(time) => TimeBase::Event(EventTime {
                expressions: vec![Arc::new(time)],
                lateness: None,
                idle: None,
                clocks: Clocks::ByKey,
                waits_for_end: false,
            }),
            None => TimeBase::Steady,
        };
        let expire = expire.map(|expire| expire.positive("expire")).transpose()?;
        Ok(Self { keys: vec![KeyReader::new(key)?], time, zone: time_zone(zone)?, expire, max_keys })
    }

    /// Lets only its own items fire the timers of a key, until it has sent none for `idle`.
    pub(crate) fn with_idle(mut self, idle: Option<Seconds>) -> Result<Self> {
        let Some(idle) = idle else { return Ok(self) };
        let TimeBase::Event(event) = &mut self.time else {
            return Err(Error::invalid("config.invalid", "`idle` needs `time`").at("idle"));
        };
        event.idle = Some(idle.positive("idle")?);
        Ok(self)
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
                if !stage.timeline.has_event_time() && stage.table.logic.needs_time() {
                    let error = Error::invalid(
                        "state.time",
                        "the items of a list all arrive at once, so the node needs `time`",
                    );
                    return Err(error
                        .with_hint("set `time` to the field with the time of an item, or run it as a flow"));
                }
                collect_outputs(stage, inputs.list(MAIN_PORT)?, outputs, &cx).await.map(Into::into)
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
        if L::ORDERS_SOURCES && matches!(self.settings.time, TimeBase::Event(_)) {
            return Ok(Box::new(InTimeOrder::new(stage, self.settings.clone())));
        }
        Ok(stage)
    }

    fn is_keyed(&self) -> bool {
        self.settings.keys.iter().any(|key| !key.is_empty())
    }
}
