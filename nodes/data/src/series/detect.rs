//! `Detect`: learns the usual values of each key, and raises an alarm for unusual ones.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text, Value,
    expr::PartialExpr,
    node::{Body, BuildContext, NodeType, Role, Setup, Spec, StateSetting},
    ports,
    reading::{is_gap, read_time},
};
use kailash_insights::anomaly::{Detector, DetectorQuality, DetectorSettings};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{logged_model::LoggedModel, on_wall_clock, read_number};
use crate::keyed::{self, AddedFields, Emitted, Event, KeyedLogic, keyed_config};

/// The field that marks an item as feedback, and the one that names its alarm.
const NO_PROBLEM: &str = "no_problem";
const ALARM_AT: &str = "alarm_at";
/// What the node adds to a reading.
const ADDED_FIELDS: [&str; 7] = ["score", "rarity", "low", "high", "explanation", "since", ALARM_AT];

keyed_config! {
    /// Scores each value against the earlier ones of its key, as `kailash detect` does.
    pub(super) struct Detect {
        /// An expression for the number, such as `payload.celsius`. Null counts as a missing reading.
        #[schemars(transform = Role::Expression)]
        value: String,
        /// The size of the model of each key. A key keeps the grade with which it started.
        #[serde(default)]
        grade: Grade,
        /// The accepted number of false alarms a week for each key; more make the node more sensitive. If omitted, an
        /// ordinary series has less than one in 10,000 values.
        #[serde(default)]
        false_alarms_per_week: Option<f64>,
        /// A text before the name of each field that the node adds, such as `usual_`. Without it, an item fails if it has a
        /// field of such a name.
        #[serde(default)]
        #[schemars(transform = Role::Data)]
        prefix: Option<Text>,
    }
    max_keys = "super::default_max_keys"
}

#[derive(Clone, Copy, Debug, Default, Deserialize, serde::Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum Grade {
    /// 16 KB. Also knows each day of the week, and cycles of up to 1,000 values.
    #[default]
    Deep,
    /// 4 KB.
    Fast,
}

ports! {
    inputs In {
        DATA as Data: required(
            Kind::List,
            "The items. One with `no_problem: true` is no reading, but dismisses an alarm of its key: that at its \
             `alarm_at`, or else at its `time`; without the parameter `time`, the last one.",
        ).streaming(),
    }
    outputs Out {
        ALARMS: new(
            Kind::List,
            "The first item of each incident, as in `scored`, and with `explanation`, `since` and `alarm_at`.",
        ).streaming(),
        SCORED: new(
            Kind::List,
            "Each item with `score` (an alarm from 0.9), `rarity` (one value in that many is so unusual), and the \
             expected range from `low` to `high`, which is null during the warm-up.",
        ).streaming(),
    }
}

impl NodeType for Detect {
    fn spec() -> Spec {
        Spec::new("Detect", "stream", "Learns the usual values of each key, and explains unusual ones.")
            .ports(In)
            .ports(Out)
            .state(keyed::state_spec([
                StateSetting::Fixed("value"),
                StateSetting::Converted("false_alarms_per_week"),
            ]))
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        setup.expression("value", &self.value)?;
        if self.false_alarms_per_week.is_some_and(|alarms| !alarms.is_finite() || alarms <= 0.0) {
            let error = Error::invalid("config.limit", "`false_alarms_per_week` must be greater than 0");
            return Err(error.at("false_alarms_per_week"));
        }
        self.keyed_settings().map(|settings| settings.warn(setup))
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn build(&self, _: &BuildContext<'_>) -> Result<Body> {
        let settings = on_wall_clock(self.keyed_settings()?);
        let logic = DetectLogic {
            value: Arc::new(PartialExpr::value(&self.value)?),
            quality: match self.grade {
                Grade::Deep => DetectorQuality::Deep,
                Grade::Fast => DetectorQuality::Fast,
            },
            settings: DetectorSettings::new(settings.zone.clone(), self.false_alarms_per_week),
            has_event_time: self.time.is_some(),
            added: AddedFields::new(self.prefix.as_ref(), &ADDED_FIELDS),
        };
        Ok(settings.body(logic, Out::LEN))
    }
}

#[derive(Clone)]
struct DetectLogic {
    value: Arc<PartialExpr>,
    quality: DetectorQuality,
    settings: DetectorSettings,
    has_event_time: bool,
    added: AddedFields,
}

impl DetectLogic {
    fn dismiss(
        &self,
        state: Option<&mut LoggedModel<Detector>>,
        event: Event<'_>,
        out: &Emitted,
    ) -> Result<()> {
        let known: Vec<_> = state.iter().flat_map(|state| state.model.alarms()).collect();
        let item = &event.item.value;
        let alarm_at = item.get(&self.added.name(ALARM_AT)).or(item.get(ALARM_AT));
        let at = match alarm_at.filter(|time| time.is_truthy()) {
            Some(time) => read_time(time, &self.settings.zone)?,
            None if self.has_event_time => event.time,
            None => known.first().copied().unwrap_or(event.time),
        };
        if let Some(state) = state
            && state.model.dismiss(at)
        {
            state.request_snapshot();
            return Ok(());
        }
        let text = |at| out.time(at).as_str().unwrap_or_default().to_owned();
        let last = known.first().map_or_else(
            || "it has had none yet".to_owned(),
            |last| format!("its last was at {}", text(*last)),
        );
        let key = event.key.to_value().to_json()?;
        Err(Error::missing(
            "detect.unknown_alarm",
            format!("the key {key} has no recent alarm at {}: {last}", text(at)),
        )
        .with_hint("send the key and the time of an alarm, after the node has raised it"))
    }
}

impl KeyedLogic for DetectLogic {
    type State = LoggedModel<Detector>;

    fn settings(&self) -> Value {
        "detect".into()
    }

    fn needs_time(&self) -> bool {
        true
    }

    fn state_bytes(&self, _: &LoggedModel<Detector>) -> u64 {
        match self.quality {
            DetectorQuality::Deep => 16_000,
            _ => 4_000,
        }
    }

    fn on_item(&self, slot: &mut Option<Self::State>, event: Event<'_>, out: &mut Emitted) -> Result<()> {
        let is_set = |flag: &Value| flag.is_truthy() && !is_gap(flag);
        if event.item.value.get(NO_PROBLEM).is_some_and(is_set) {
            return self.dismiss(slot.as_mut(), event, out);
        }

        self.added.check(&event.item.value, event.key)?;
        let value = read_number(&self.value, event)?;
        let state = slot.get_or_insert_with(|| LoggedModel::new(Detector::new(self.quality)));
        let assessment = state.model.assess(event.time, value, &self.settings);
        state.log(event.time, value);
        let fields = [
            ("score", assessment.score.into()),
            ("rarity", Value::Int(assessment.rarity as i64)),
            ("low", assessment.expected.map(|range| range.low).into()),
            ("high", assessment.expected.map(|range| range.high).into()),
        ];
        let scored = self.added.add(event.item.value.clone(), fields);
        if let Some(alarm) = assessment.alarm {
            let fields = [
                ("explanation", alarm.explanation.into()),
                ("since", out.time(alarm.since_micros)),
                (ALARM_AT, out.time(event.time)),
            ];
            out.push(Out::ALARMS, event.item.with_value(self.added.add(scored.clone(), fields)));
        }
        out.push(Out::SCORED, event.item.with_value(scored));
        Ok(())
    }

    fn take_snapshot(&self, state: &mut Self::State) -> Result<Option<Value>> {
        state.take_snapshot()
    }

    /// The model of a key has kilobytes of numbers that tell an operator nothing.
    fn describe(&self, _: &Self::State, _: &Emitted) -> Value {
        "a model of its values".into()
    }

    fn encode(&self, state: &Self::State) -> Result<Value> {
        state.encode_log()
    }

    fn decode_with_snapshot(&self, stored: &Value, snapshot: &Value) -> Result<Option<Self::State>> {
        let replay = |detector: &mut Detector, at, value| drop(detector.assess(at, value, &self.settings));
        LoggedModel::restore(snapshot, stored, replay).map(Some)
    }
}
