//! `HistoryQuery`: reads samples, or statistics by interval, from the history.

use kailash_core::{
    Error, ErrorKind, Kind, Map, Result, Retry, Value,
    node::{Body, BuildContext, Context, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
    reading::time_zone,
    to_value,
};
use kailash_edge::plant::{
    NamePattern,
    history::{Answer, History, MAX_POINTS},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::QueryRange;

/// Reads the samples of series, or their statistics by interval, from the history.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct HistoryQuery {
    /// The time zone of the days, shifts and months in `every`, and of times without an offset. Defaults to UTC.
    #[serde(default)]
    #[schemars(transform = Role::Data)]
    timezone: Option<String>,
}

ports! {
    inputs In {
        NAME as Selector: required(Kind::Text, "The name of a series, or one with a `*`, such as `*.temperature`."),
        FROM as Data: optional(Kind::Any, "The start: a time, or an age such as `7d`. Defaults to a day before `to`."),
        TO as Data: optional(Kind::Any, "The first time after the end, or an age. Defaults to now."),
        EVERY as Data: optional(Kind::Any, "The intervals: a length such as `1h` or `1d`, `week`, `month`, `year`, or the starts of shifts such as `06:00,18:00`. Without it, the samples are read."),
    }
    outputs Out {
        POINTS: new(
            Kind::List,
            "By series and time, at most 100,000. A sample has `name`, `time`, `value` and `quality`. An interval has \
             `name`, `time`, `count`, `bad`, `min`, `max`, `mean`, `weighted_mean` and `last`.",
        ).streaming(),
    }
}

impl NodeType for HistoryQuery {
    fn spec() -> Spec {
        Spec::new("HistoryQuery", "stream", "Reads samples, or statistics by interval, from the history.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .requires::<History>("history")
            .host_local()
    }

    fn configure(&mut self, _: &mut Setup<'_>) -> Result<()> {
        time_zone(self.timezone.as_deref()).map(drop)
    }

    fn always_emits(&self, _: &str) -> bool {
        true
    }

    fn only_reads(&self, _: &Inputs) -> bool {
        true
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let history = cx.services.require::<History>("history")?.clone();
        let zone = time_zone(self.timezone.as_deref())?;

        let body = Body::compute(move |mut inputs: Inputs, cx: &Context| {
            let pattern = NamePattern::parse(&inputs.text(In::NAME)?)?;
            let borders =
                [In::FROM, In::TO, In::EVERY].map(|index| inputs.get(index).filter(|value| !value.is_null()));
            let range = QueryRange::parse(borders, cx.logical_time().unix_micros(), &zone)?;

            Ok(Outputs::one(Value::list(query(&history, &pattern, &range, cx)?)).into())
        });
        Ok(body.blocking())
    }
}

fn query(history: &History, pattern: &NamePattern, range: &QueryRange, cx: &Context) -> Result<Vec<Value>> {
    let mut rows = Vec::new();
    for name in history.names(pattern)? {
        cx.check()?;
        match &range.every {
            Some(every) => add_rows(history.intervals(&name, range.times.clone(), every)?, &mut rows, cx)?,
            None => add_rows(history.samples(&name, range.times.clone(), MAX_POINTS)?, &mut rows, cx)?,
        }
    }
    Ok(rows)
}

fn add_rows<P: Serialize>(answer: Answer<P>, rows: &mut Vec<Value>, cx: &Context) -> Result<()> {
    if answer.next.is_some() || rows.len() + answer.points.len() > MAX_POINTS {
        let message = format!("the result has more than {MAX_POINTS} points");
        let error = Error::new(ErrorKind::Limit, "history.points", message).with_retry(Retry::Never);
        return Err(error.with_fixed_limit("set `every`, or query a shorter range"));
    }
    for caveat in answer.caveats() {
        cx.warn("history.incomplete", 1, || Error::invalid("history.incomplete", caveat));
    }

    for point in answer.points {
        let mut row = Map::from_iter([("name".into(), answer.name.clone().into())]);
        for (field, value) in to_value(&point)?.into_map().unwrap_or_default() {
            row.insert(field, value);
        }
        rows.push(row.into());
    }
    Ok(())
}
