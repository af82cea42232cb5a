//! Reads the entries of a panel's `show`.

use std::cmp::Ordering;

use kailash_core::{Error, Result, Text, Value, comparison::Comparison, node::Role};
use kailash_edge::plant::{
    NamePattern,
    panels::{LampColor, Widget, WidgetKind},
};
use kailash_nodes_kit::seconds::Seconds;
use schemars::JsonSchema;
use serde::Deserialize;

const DEFAULT_SPAN_S: f64 = 3600.0;
const MAX_DECIMALS: u8 = 15;

/// One name or several.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a name, or a list of names")]
#[schemars(transform = Role::Data)]
enum Names {
    One(String),
    Several(Vec<String>),
}

/// The flows of an alarm list.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected `true`, the name of a flow, or a list of them")]
enum AlarmFlows {
    Own(bool),
    Named(Names),
}

/// A widget. It has one of the fields from `value` to `number`, which names its series. A `*` in a name repeats the widget for
/// each key.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WidgetConfig {
    /// Shows the newest value.
    value: Option<Names>,
    /// Shows a number between `min` and `max`.
    gauge: Option<Names>,
    /// Shows a truth value.
    lamp: Option<Names>,
    /// Draws numbers over time.
    chart: Option<Names>,
    /// Draws states over time.
    timeline: Option<Names>,
    /// Shows a row for each key, and a column for each name.
    table: Option<Names>,
    /// Lists alarms: with `true` those of this flow, or else those of the named flows.
    alarms: Option<AlarmFlows>,
    /// Shows the pictures that this node of the flow emits.
    #[schemars(transform = Role::Data)]
    camera: Option<Text>,
    /// Sends the value `sends` under this name.
    #[schemars(transform = Role::Data)]
    button: Option<String>,
    /// Sends true or false under this name.
    #[schemars(transform = Role::Data)]
    switch: Option<String>,
    /// Sends a number from `min` to `max` under this name.
    #[schemars(transform = Role::Data)]
    number: Option<String>,
    /// The heading. Defaults to the name.
    #[schemars(transform = Role::Data)]
    label: Option<Text>,
    /// The unit of the numbers.
    #[schemars(transform = Role::Data)]
    unit: Option<Text>,
    /// The number of decimal places to show.
    decimals: Option<u8>,
    /// The lowest number of the scale, or that can be sent.
    #[schemars(with = "Option<f64>")]
    min: Option<Value>,
    /// The highest such number.
    #[schemars(with = "Option<f64>")]
    max: Option<Value>,
    /// The distance between the numbers that can be sent.
    step: Option<f64>,
    /// How far a chart or a timeline looks back at first. Defaults to `1h`.
    span: Option<Seconds>,
    /// How far a chart looks ahead, for a forecast.
    ahead: Option<Seconds>,
    /// Whether a chart also draws the series `NAME.low`, `NAME.high` and `NAME.expected`.
    expected: Option<bool>,
    /// The age at which a value is stale. Defaults to three of its usual distances, and at least 5 s.
    stale: Option<Seconds>,
    /// The colour of a lamp that is on.
    color: Option<LampColor>,
    /// The series in which the machine reports the state of a control. Defaults to the name of the control.
    #[schemars(transform = Role::Data)]
    reports: Option<String>,
    /// Whether a press must be confirmed.
    confirm: Option<bool>,
    /// What a button sends. Defaults to true.
    #[schemars(transform = Role::Data)]
    sends: Option<Value>,
}

impl Names {
    fn all(&self) -> &[String] {
        match self {
            Self::One(name) => std::slice::from_ref(name),
            Self::Several(names) => names,
        }
    }
}

impl WidgetConfig {
    pub(super) fn to_widget(&self) -> Result<Widget> {
        let (kind, keyword, names) = self.kind()?;
        self.check_settings(kind, keyword)?;
        self.check_numbers(kind, keyword)?;

        let names = names.iter().map(|name| NamePattern::parse(name)).collect::<Result<Vec<_>>>()?;
        if names.is_empty() && !matches!(kind, WidgetKind::Alarms | WidgetKind::Camera) {
            return Err(invalid(format!("`{keyword}` names no series")));
        }
        let reports = self.reports.as_deref().map(NamePattern::parse).transpose()?;
        if reports.as_ref().is_some_and(|reports| reports.has_wildcard() != names[0].has_wildcard()) {
            return Err(invalid(format!("`reports` must have a `*` if and only if `{keyword}` has one")));
        }

        let seconds = |duration: Seconds| duration.duration().as_secs_f64();
        Ok(Widget {
            kind,
            names,
            reports,
            has_expected_range: self.expected.unwrap_or(false),
            label: self.label.clone(),
            unit: self.unit.clone(),
            decimals: self.decimals,
            min: self.min.clone(),
            max: self.max.clone(),
            step: self.step,
            span_s: self.span.map_or(DEFAULT_SPAN_S, seconds),
            ahead_s: self.ahead.map_or(0.0, seconds),
            stale_s: self.stale.map(seconds),
            color: self.color.unwrap_or_default(),
            confirm: self.confirm.unwrap_or(false),
            sends: self.sends.clone().unwrap_or(true.into()),
            camera: self.camera.clone(),
        })
    }

    /// Returns the kind, the field that states it, and the names in that field.
    fn kind(&self) -> Result<(WidgetKind, &'static str, &[String])> {
        let alarm_flows = match &self.alarms {
            Some(AlarmFlows::Named(flows)) => Some(flows.all()),
            Some(AlarmFlows::Own(true)) => Some(&[][..]),
            Some(AlarmFlows::Own(false)) | None => None,
        };
        let fields = [
            (WidgetKind::Value, "value", self.value.as_ref().map(Names::all)),
            (WidgetKind::Gauge, "gauge", self.gauge.as_ref().map(Names::all)),
            (WidgetKind::Lamp, "lamp", self.lamp.as_ref().map(Names::all)),
            (WidgetKind::Chart, "chart", self.chart.as_ref().map(Names::all)),
            (WidgetKind::Timeline, "timeline", self.timeline.as_ref().map(Names::all)),
            (WidgetKind::Table, "table", self.table.as_ref().map(Names::all)),
            (WidgetKind::Alarms, "alarms", alarm_flows),
            (WidgetKind::Camera, "camera", self.camera.as_ref().map(|_| &[][..])),
            (WidgetKind::Button, "button", self.button.as_ref().map(std::slice::from_ref)),
            (WidgetKind::Switch, "switch", self.switch.as_ref().map(std::slice::from_ref)),
            (WidgetKind::Number, "number", self.number.as_ref().map(std::slice::from_ref)),
        ];

        let mut stated =
            fields.iter().filter_map(|(kind, keyword, names)| Some((*kind, *keyword, (*names)?)));
        match (stated.next(), stated.next()) {
            (Some(only), None) => Ok(only),
            _ => {
                let keywords = fields.map(|(_, keyword, _)| keyword).join("`, `");
                Err(invalid(format!("a widget has exactly one of `{keywords}`")))
            }
        }
    }

    /// Refuses a setting that would have no effect. A `confirm` that is ignored would be a false sense of safety.
    fn check_settings(&self, kind: WidgetKind, keyword: &str) -> Result<()> {
        use WidgetKind::{Button, Chart, Gauge, Lamp, Number, Switch, Timeline};

        let settings: [(&str, bool, &[WidgetKind]); 10] = [
            ("min", self.min.is_some(), &[Gauge, Chart, Number]),
            ("max", self.max.is_some(), &[Gauge, Chart, Number]),
            ("step", self.step.is_some(), &[Number]),
            ("span", self.span.is_some(), &[Chart, Timeline]),
            ("ahead", self.ahead.is_some(), &[Chart]),
            ("expected", self.expected.is_some(), &[Chart]),
            ("color", self.color.is_some(), &[Lamp]),
            ("reports", self.reports.is_some(), &[Button, Switch, Number]),
            ("confirm", self.confirm.is_some(), &[Button, Switch, Number]),
            ("sends", self.sends.is_some(), &[Button]),
        ];
        for (setting, is_set, kinds) in settings {
            if is_set && !kinds.contains(&kind) {
                return Err(invalid(format!("`{setting}` does not go with `{keyword}`")));
            }
        }
        Ok(())
    }

    fn check_numbers(&self, kind: WidgetKind, keyword: &str) -> Result<()> {
        // The limits are values, because a float would round a large whole number.
        if [&self.min, &self.max].into_iter().flatten().any(|limit| limit.as_f64().is_none()) {
            return Err(invalid("`min` and `max` must be numbers".to_owned()));
        }
        match (&self.min, &self.max) {
            (Some(min), Some(max)) if Comparison::Number.order(min, max) != Some(Ordering::Less) => {
                return Err(invalid("`min` must be less than `max`".to_owned()));
            }
            (None, _) | (_, None) if matches!(kind, WidgetKind::Gauge | WidgetKind::Number) => {
                return Err(invalid(format!("`{keyword}` needs `min` and `max`")));
            }
            _ => {}
        }

        if self.step.is_some_and(|step| step <= 0.0) {
            return Err(invalid("`step` must be greater than 0".to_owned()));
        }
        if self.decimals.is_some_and(|decimals| decimals > MAX_DECIMALS) {
            return Err(invalid(format!("`decimals` can be {MAX_DECIMALS} at most")));
        }
        for (setting, duration) in [("span", self.span), ("stale", self.stale)] {
            if duration == Some(Seconds(0)) {
                return Err(invalid(format!("`{setting}` must be greater than 0")));
            }
        }
        Ok(())
    }
}

fn invalid(message: String) -> Error {
    Error::invalid("panel.widget", message)
}
