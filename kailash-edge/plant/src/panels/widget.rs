//! What a panel shows, and which series that means at present.

use kailash_core::{Text, Value};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NamePattern;

/// The most values that one widget shows.
const MAX_ITEMS: usize = 200;

/// What a widget is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WidgetKind {
    /// A value with its unit.
    Value,
    /// A number between two limits.
    Gauge,
    /// A truth value.
    Lamp,
    /// Numbers over time.
    Chart,
    /// States over time.
    Timeline,
    /// A row for each key.
    Table,
    /// The alarm list.
    Alarms,
    /// The pictures of a node.
    Camera,
    /// Sends a fixed value.
    Button,
    /// Sends true or false.
    Switch,
    /// Sends a number.
    Number,
}

/// The colour of a lamp that is on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LampColor {
    /// Green.
    #[default]
    Green,
    /// Amber.
    Amber,
    /// Red.
    Red,
    /// Blue.
    Blue,
}

/// A part of a panel.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct Widget {
    /// What it is.
    pub kind: WidgetKind,
    /// The series that it shows. For a control the names that it sends, and for an alarm list the flows.
    #[serde(skip)]
    pub names: Vec<NamePattern>,
    /// The series in which the machine reports the state of a control, if it has another name.
    #[serde(skip)]
    pub reports: Option<NamePattern>,
    /// Whether a chart shows the series that end in `.low`, `.high` and `.expected`, too.
    #[serde(skip)]
    pub has_expected_range: bool,
    /// The heading.
    pub label: Option<Text>,
    /// The unit of its numbers.
    pub unit: Option<Text>,
    /// The number of decimal places.
    pub decimals: Option<u8>,
    /// The lowest number of its scale, or that it can send.
    #[schemars(with = "Option<f64>")]
    pub min: Option<Value>,
    /// The highest such number.
    #[schemars(with = "Option<f64>")]
    pub max: Option<Value>,
    /// The distance between the numbers that it can send.
    pub step: Option<f64>,
    /// How far a chart or a timeline looks back, in seconds.
    pub span_s: f64,
    /// How far a chart looks ahead, in seconds.
    pub ahead_s: f64,
    /// The age at which its values are stale, in seconds. By default each value has its own.
    pub stale_s: Option<f64>,
    /// The colour of a lamp.
    pub color: LampColor,
    /// Whether a press must be confirmed.
    pub confirm: bool,
    /// What a button sends.
    pub sends: Value,
    /// The node whose pictures it shows.
    pub camera: Option<Text>,
}

/// A widget with the series that it has at present.
#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ResolvedWidget {
    /// The widget.
    #[serde(flatten)]
    pub widget: Widget,
    /// A heading for each of its names.
    pub columns: Vec<Text>,
    /// Its values, by column and then by key.
    pub items: Vec<WidgetItem>,
    /// The number of further series that match, and that are left out.
    pub more: usize,
}

/// One value of a widget.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct WidgetItem {
    /// The position of its name among the `columns`.
    pub column: usize,
    /// What the `*` of that name stands for.
    pub key: Option<Text>,
    /// The name, which a press sends.
    pub name: Text,
    /// The series to show.
    pub series: Text,
    /// The series with the low end of the expected range.
    pub low: Option<Text>,
    /// The series with its high end.
    pub high: Option<Text>,
    /// The series with the expected value.
    pub expected: Option<Text>,
}

impl WidgetItem {
    /// Yields all series that the item shows.
    pub fn all_series(&self) -> impl Iterator<Item = &Text> {
        [Some(&self.series), self.low.as_ref(), self.high.as_ref(), self.expected.as_ref()]
            .into_iter()
            .flatten()
    }
}

/// The ends of the names of an expected range.
const RANGE_ENDS: [&str; 3] = [".low", ".high", ".expected"];

impl Widget {
    /// Returns the widget with those of the `series` that it shows. They are sorted by name.
    pub(super) fn resolve(&self, series: &[Text]) -> ResolvedWidget {
        let mut items = Vec::new();
        let mut more = 0;

        for (column, pattern) in self.value_names().iter().enumerate() {
            let shown = self.reports.as_ref().unwrap_or(pattern);
            let mut keys = vec![None];
            if shown.has_wildcard() {
                let own = series.iter().filter(|name| self.range_owner(name).is_none());
                keys = own.filter_map(|name| shown.key_of(name)).map(Some).collect();
            }

            let room = MAX_ITEMS / self.names.len();
            more += keys.len().saturating_sub(room);
            for key in keys.into_iter().take(room) {
                let name = shown.with_key(key.unwrap_or_default());
                let [low, high, expected] = RANGE_ENDS.map(|end| {
                    let of_range = Text::from(format!("{name}{end}"));
                    (self.has_expected_range && series.contains(&of_range)).then_some(of_range)
                });
                let sent = pattern.with_key(key.unwrap_or_default());
                items.push(WidgetItem {
                    column,
                    key: key.map(Text::from),
                    name: sent,
                    series: name,
                    low,
                    high,
                    expected,
                });
            }
        }

        let columns = self.value_names().iter().map(NamePattern::heading).collect();
        ResolvedWidget { widget: self.clone(), columns, items, more }
    }

    /// Returns whether the widget shows the series `name`.
    pub(super) fn shows(&self, name: &str) -> bool {
        let name = self.range_owner(name).unwrap_or(name);
        self.value_names()
            .iter()
            .any(|pattern| self.reports.as_ref().unwrap_or(pattern).key_of(name).is_some())
    }

    /// Returns the series to whose expected range `name` belongs, if the widget shows such ranges.
    fn range_owner<'n>(&self, name: &'n str) -> Option<&'n str> {
        RANGE_ENDS.iter().find_map(|end| name.strip_suffix(end)).filter(|_| self.has_expected_range)
    }

    fn value_names(&self) -> &[NamePattern] {
        if self.kind == WidgetKind::Alarms { &[] } else { &self.names }
    }
}
