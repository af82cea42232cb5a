//! `History`: stores the values of items in the history of the host.

use std::sync::Arc;

use kailash_core::{
    Error, Kind, Result, Text,
    expr::{Expr, PartialExpr},
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Role, Setup, Spec, Stage, StateSpec},
    ports,
    reading::time_zone,
};
use kailash_edge::plant::history::{BATCH_PREFIX, History, Micros};
use kailash_nodes_kit::{
    field::Field,
    seconds::{SECOND, Seconds},
};
use schemars::JsonSchema;
use serde::Deserialize;

use super::{
    HISTORY_TYPE,
    history_stage::HistoryStage,
    samples::{SampleReader, TimeSetting, reading_at, series_of},
};

const DEFAULT_HOLD: Micros = 300 * SECOND;
/// A query reads as far back as a value can hold.
const MAX_HOLD: Micros = 31 * 86_400 * SECOND;

/// Stores readings, or the fields of other items, as series in the history.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HistorySink {
    /// An expression for the name of the series, such as `topic`. Defaults to the field `name`. With several values in an
    /// item, each series is called `NAME.FIELD`, or `FIELD` if there is no name.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    name: Option<String>,
    /// An expression for the value. Defaults to the field `value`. Of a map, such as `payload` or `item`, each entry is stored.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    value: Option<String>,
    /// Instead of `value`: the fields or dot paths to store, each under its last name.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    fields: Vec<String>,
    /// An expression for the time: text such as RFC 3339, or a number since 1970. Defaults to the field that has the time,
    /// such as `time` or `timestamp`. Without one, or with `none`, it is the time at which the source created the item.
    #[serde(default)]
    #[schemars(transform = Role::Expression)]
    time: Option<String>,
    /// The time zone of times without an offset. Defaults to UTC.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    timezone: Option<String>,
    /// How long a value holds if no other follows. A gap begins then. Defaults to `5m`, and can be up to `31d`.
    #[serde(default)]
    hold: Option<Seconds>,
}

ports! {
    inputs In {
        DATA as Data: required(Kind::List, "The items. A list counts as its elements.").streaming(),
    }
    outputs Out {
        SAMPLES_WRITTEN: new(Kind::Int, "The number of samples stored."),
    }
}

impl NodeType for HistorySink {
    fn spec() -> Spec {
        Spec::new(HISTORY_TYPE, "stream", "Stores readings in the history, exactly once through crashes.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .streams_lists()
            .state(StateSpec::new(&[BATCH_PREFIX]))
            .requires::<History>("history")
            .host_local()
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        for (name, source) in [("name", &self.name), ("value", &self.value), ("time", &self.time)] {
            if let Some(source) = source {
                setup.expression(name, source)?;
            }
        }
        self.hold()?;
        self.reader().map(drop)
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let history = cx.services.require::<History>("history")?.clone();
        let reader = self.reader()?;
        let hold = self.hold()?;

        Ok(Body::stage(move |_: Inputs, _: &Context| {
            Ok(Box::new(HistoryStage::new(history.clone(), reader.clone(), hold)) as Box<dyn Stage>)
        }))
    }
}

impl HistorySink {
    pub(super) fn reader(&self) -> Result<SampleReader> {
        if self.value.is_some() && !self.fields.is_empty() {
            return Err(Error::invalid("config.invalid", "set either `value` or `fields`").at("fields"));
        }

        let fields: Vec<Field> = self.fields.iter().map(|path| Field::new(path)).collect();
        for (index, field) in fields.iter().enumerate() {
            let series = series_of(field);
            if fields[..index].iter().any(|earlier| series_of(earlier) == series) {
                let error =
                    Error::invalid("config.invalid", format!("two of the `fields` are called `{series}`"));
                return Err(error
                    .at("fields")
                    .with_hint("name them in a map: `value: \"{'a': left.x, 'b': right.x}\"`"));
            }
        }

        let compile = |source: &Option<String>| source.as_deref().map(Expr::compile).transpose();
        let time = match self.time.as_deref() {
            None => TimeSetting::Detected,
            Some("none") => TimeSetting::None,
            Some(source) => TimeSetting::Expression(Arc::new(Expr::compile(source)?)),
        };

        let mut readings: Vec<Field> =
            self.fields.iter().filter_map(|path| reading_at(path.split('.'))).collect();
        if let Some(source) = &self.value {
            let value = PartialExpr::value(source)?;
            readings.extend(value.needs().filter_map(|lookup| reading_at(lookup.iter().map(Text::as_str))));
        }

        Ok(SampleReader {
            readings,
            name: compile(&self.name)?.map(Arc::new),
            value: compile(&self.value)?.map(Arc::new),
            time,
            fields,
            zone: time_zone(self.timezone.as_deref())?,
        })
    }

    fn hold(&self) -> Result<Micros> {
        let hold = self.hold.unwrap_or(Seconds(DEFAULT_HOLD)).positive("hold")?;
        if hold > MAX_HOLD {
            return Err(Error::invalid("config.limit", "`hold` can be 31 days at most").at("hold"));
        }
        Ok(hold)
    }
}
