//! `Forecast`: keeps the history of each key, and emits its forecast at intervals.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    expr::PartialExpr,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Role, Setup, Spec, StateSetting},
    ports, value,
};
use kailash_insights::forecast::{Calendar, ForecastError, SeriesHistory, point_count};
use kailash_nodes_kit::{policy::FileAccess, seconds::SECOND};

use super::{logged_model::LoggedModel, on_wall_clock, read_number};
use crate::{
    keyed::{
        self, Emitted, Event, Key, KeyReader, KeyedLogic, Micros, Seconds, field_is_taken, keyed_config,
        with_fields,
    },
    table::read_holidays,
};

const HOUR: Micros = 3600 * SECOND;

keyed_config! {
    /// Forecasts the values of each key, as `kailash forecast` does.
    pub(super) struct Forecast {
        /// An expression for the number, such as `payload.kw`. Null counts as a missing reading.
        #[schemars(transform = Role::Expression)]
        value: String,
        /// How far a forecast reaches, up to `7d`. Defaults to `1d`.
        #[serde(default = "one_day")]
        horizon: Seconds,
        /// The time between the points of a forecast. Defaults to `1h`.
        #[serde(default = "one_hour")]
        step: Seconds,
        /// The time between the forecasts of a key that has new values. A flow defaults to `1h`, and a run forecasts only
        /// at the end of its input.
        #[serde(default)]
        every: Option<Seconds>,
        /// A file with the dates of past and future holidays, which the node reads when it starts.
        #[serde(default)]
        #[schemars(transform = Role::ReadFile)]
        holidays: Option<String>,
    }
    max_keys = "super::default_max_keys"
}

fn one_day() -> Seconds {
    Seconds(24 * HOUR)
}

fn one_hour() -> Seconds {
    Seconds(HOUR)
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items.").streaming(),
    }
    outputs Out {
        FORECASTS: new(
            Kind::List,
            "The fields of the key, the `time` of its last value, and `forecast`: a list of `time`, `expected`, and \
             the 80 % interval from `low` to `high`.",
        ).streaming(),
        SKIPPED: new(
            Kind::List,
            "The fields of a key that has too few values for a forecast, and the `reason`.",
        ).streaming(),
    }
}

impl NodeType for Forecast {
    fn spec() -> Spec {
        Spec::new(
            "Forecast",
            "stream",
            "Forecasts the values of each key up to a week ahead, with an interval.",
        )
        .ports(In)
        .ports(Out)
        .state(keyed::state_spec([StateSetting::Fixed("value")]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("value", &self.value)?;
        self.every.map(|every| every.positive("every")).transpose()?;
        point_count(self.horizon.duration(), self.step.duration()).map_err(|error| {
            let parameter = if error == ForecastError::Horizon { "horizon" } else { "step" };
            Error::invalid("config.limit", error.to_string()).at(parameter)
        })?;
        if self.holidays.is_some() {
            setup.effect = Effect::Idempotent;
        }

        let settings = self.keyed_settings()?;
        let is_added = |name: &&Text| matches!(name.as_str(), "time" | "forecast" | "reason");
        if let Some(name) = settings.keys[0].names().find(is_added) {
            let hint = format!("give it another name, as in `key: {{series: {name}}}`");
            return Err(field_is_taken("the key", name).at("key").with_hint(hint));
        }
        settings.warn(setup);
        Ok(())
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let settings = on_wall_clock(self.keyed_settings()?);
        let logic = ForecastLogic {
            value: Arc::new(PartialExpr::value(&self.value)?),
            key: settings.keys[0].clone(),
            horizon: self.horizon,
            step: self.step,
            every: self.every,
            calendar: Calendar::new(settings.zone.clone()),
            holidays: self.holidays.clone(),
            files: FileAccess::of(cx),
        };
        Ok(settings.body(logic, Out::LEN))
    }
}

#[derive(Clone)]
struct ForecastLogic {
    value: Arc<PartialExpr>,
    key: KeyReader,
    horizon: Seconds,
    step: Seconds,
    every: Option<Seconds>,
    calendar: Calendar,
    holidays: Option<String>,
    files: FileAccess,
}

struct SeriesState {
    history: LoggedModel<SeriesHistory>,
    /// The earliest time of the values that no forecast has used.
    pending_since: Option<Micros>,
}

impl ForecastLogic {
    fn emit(&self, state: &mut SeriesState, key: &Key, out: &mut Emitted) {
        if state.pending_since.take().is_none() {
            return;
        }
        let history = &state.history.model;
        let item = self.key.fields(key).collect::<Map>().into();
        match history.forecast(&self.calendar, self.horizon.duration(), self.step.duration()) {
            Ok(points) => {
                let points = points.iter().map(|point| {
                    value!({"time": (out.time(point.at)), "low": (point.low), "expected": (point.expected), "high": (point.high)})
                });
                let time = history.newest_at().map(|at| out.time(at));
                out.push(
                    Out::FORECASTS,
                    with_fields(item, [("time", time.into()), ("forecast", points.collect())]),
                );
            }
            Err(error) => out.push(Out::SKIPPED, with_fields(item, [("reason", error.to_string().into())])),
        }
    }
}

impl KeyedLogic for ForecastLogic {
    type State = SeriesState;

    // A forecast takes milliseconds.
    const TIMER_BATCH: usize = 1;

    fn settings(&self) -> Value {
        "forecast".into()
    }

    fn needs_time(&self) -> bool {
        true
    }

    fn leftover_output(&self, port: usize) -> Option<&'static str> {
        (port == Out::SKIPPED).then_some("skipped")
    }

    fn start(&mut self, cx: &Context) -> Result<()> {
        self.every = self.every.or(cx.flow_start().map(|_| one_hour()));
        if let Some(file) = &self.holidays {
            self.calendar = self.calendar.clone().with_holidays(read_holidays(&self.files.readable(file)?)?);
        }
        Ok(())
    }

    /// A history counts with its final size, because it cannot be refused while it grows to that.
    fn state_bytes(&self, _: &SeriesState) -> u64 {
        100_000
    }

    fn on_item(&self, slot: &mut Option<SeriesState>, event: Event<'_>, _: &mut Emitted) -> Result<()> {
        let value = read_number(&self.value, event)?;
        let state = slot.get_or_insert_with(|| SeriesState {
            history: LoggedModel::new(SeriesHistory::default()),
            pending_since: None,
        });
        state.history.model.record(event.time, value);
        state.history.log(event.time, value);
        state.pending_since = Some(state.pending_since.map_or(event.time, |since| since.min(event.time)));
        Ok(())
    }

    fn due(&self, state: &SeriesState) -> Option<Micros> {
        let Seconds(every) = self.every?;
        Some((state.pending_since?.div_euclid(every) + 1) * every)
    }

    fn on_timer(&self, slot: &mut Option<SeriesState>, key: &Key, _: Micros, out: &mut Emitted) {
        slot.iter_mut().for_each(|state| self.emit(state, key, out));
    }

    fn on_end(&self, mut state: SeriesState, key: &Key, out: &mut Emitted) {
        self.emit(&mut state, key, out);
    }

    fn take_snapshot(&self, state: &mut SeriesState) -> Result<Option<Value>> {
        state.history.take_snapshot()
    }

    /// The history of a key has kilobytes of numbers that tell an operator nothing.
    fn describe(&self, _: &SeriesState, _: &Emitted) -> Value {
        "a history of its values".into()
    }

    fn encode(&self, state: &SeriesState) -> Result<Value> {
        Ok(Value::list(vec![state.history.encode_log()?, state.pending_since.into()]))
    }

    fn decode_with_snapshot(&self, stored: &Value, snapshot: &Value) -> Result<Option<SeriesState>> {
        let Some([log, pending_since]) = stored.as_list() else { return Ok(None) };
        let history = LoggedModel::restore(snapshot, log, SeriesHistory::record)?;
        Ok(Some(SeriesState { history, pending_since: pending_since.as_i64() }))
    }
}
