//! `SDKMetricsCollector`: figures of the machine, of processes and of a document, in one of several formats.

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    node::{Body, Context, Effect, Input, Inputs, Output, Outputs, Spec},
    value,
};

use super::{
    machine::{self, metric},
    metric_format::format,
    parameter::{text, truth},
};

/// The SDK's parameters.
pub(super) const KEYS: &[&str] = &[
    "metric_types",
    "custom_metrics",
    "format",
    "labels",
    "include_process",
    "process_ids",
    "aggregate",
    "interval",
];

pub(super) fn spec() -> Spec {
    let types = Value::list(vec!["system.cpu".into(), "system.memory".into()]);
    Spec::new("SDKMetricsCollector", "sdk", "Collects figures of the machine, of processes and of a document.")
        .inputs([
            Input::with_default("metric_types", Kind::List, types, "What is read of the machine: system.cpu, system.memory, system.disk and system.network."),
            Input::optional("custom_metrics", Kind::List, "Figures to add: maps of name, value, type (counter, gauge, histogram or summary), labels and timestamp."),
            Input::with_default("format", Kind::Text, "json", "What `metrics` becomes: json (a list), prometheus, opentelemetry or statsd (text)."),
            Input::optional("labels", Kind::Map, "Labels for all figures."),
            Input::with_default("include_process", Kind::Bool, true, "Whether this process is looked at."),
            Input::optional("process_ids", Kind::List, "Other processes to look at."),
            Input::with_default("aggregate", Kind::Bool, false, "Whether figures of one name and the same labels become one: the mean of gauges, the last of counters."),
            Input::optional("interval", Kind::Number, "Has no effect: a node aggregates what it collects in one run."),
        ])
        .outputs([
            Output::new("metrics", Kind::Any, "The figures, in `format`."),
            Output::new("metric_count", Kind::Int, "How many there are."),
            Output::new("collection_time", Kind::Number, "How long it took, in seconds."),
            Output::new("timestamp", Kind::Text, "When it was done (RFC 3339)."),
            Output::new("format", Kind::Text, "The format."),
        ])
        .effect(Effect::Idempotent)
        .host_local()
}

pub(super) fn body() -> Body {
    Body::future(|inputs, cx| async move { run(inputs, &cx).await.map(Into::into) })
}

async fn run(mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let began = cx.clock().monotonic();
    let time = cx.clock().now().unix_micros() as f64 / 1e6;
    let name = text(&inputs, 2).unwrap_or("json".into());
    let types: Vec<Text> = list(&mut inputs, 0).iter().filter_map(Value::as_str).map(Text::from).collect();
    let own = truth(&inputs, 4, true).then(std::process::id);
    let others = list(&mut inputs, 5);
    let others = others.iter().filter_map(|id| id.as_u64().and_then(|id| u32::try_from(id).ok()));
    let processes: Vec<u32> = own.into_iter().chain(others).collect();
    let before = Before::read(&types, &processes)?;
    if before.needs_time() {
        tokio::time::sleep(machine::SAMPLE).await;
    }
    let figures = cx.blocking(move || read_machine(&types, &before)).await?;
    let mut metrics: Vec<Value> = figures.into_iter().map(|figure| metric(figure, time)).collect();
    for (index, custom) in list(&mut inputs, 1).iter().enumerate() {
        metrics
            .push(custom_metric(custom, time).map_err(|error| error.at(format!("custom_metrics[{index}]")))?);
    }
    if let Some(common) = inputs.get(3).and_then(Value::as_map).filter(|common| !common.is_empty()) {
        metrics = metrics.into_iter().map(|metric| labelled(metric, common)).collect();
    }
    if truth(&inputs, 6, false) {
        metrics = aggregated(&metrics, time);
    }
    let (count, metrics) = (metrics.len(), format(&name, metrics)?);
    let took = cx.clock().monotonic().saturating_since(began).as_secs_f64();
    let outputs = [metrics, count.into(), took.into(), cx.clock().now().to_string().into(), name.into()];
    Ok(outputs.into_iter().map(Some).collect())
}

fn list(inputs: &mut Inputs, at: usize) -> Vec<Value> {
    inputs.take(at).and_then(|list| list.into_list().ok()).map(|list| list.to_vec()).unwrap_or_default()
}

/// How long processors and processes had run at first: their use is the difference.
struct Before {
    processors: Option<Vec<(u64, u64)>>,
    processes: Vec<(u32, u64)>,
}

impl Before {
    fn read(types: &[Text], processes: &[u32]) -> Result<Self> {
        let wants = types.iter().any(|name| ["system.cpu", "system.cpu.percent"].contains(&name.as_str()));
        let processors = wants.then(machine::processor_times).transpose()?;
        let processes = processes.iter().filter_map(|id| Some((*id, machine::process_time(*id)?))).collect();
        Ok(Self { processors, processes })
    }

    fn needs_time(&self) -> bool {
        self.processors.is_some() || !self.processes.is_empty()
    }
}

/// Blocks.
fn read_machine(types: &[Text], before: &Before) -> Result<Vec<machine::Figure>> {
    let wants = |wanted: &str| types.iter().any(|name| name.as_str() == wanted);
    let mut figures = Vec::new();
    if let Some(before) = &before.processors {
        figures.extend(machine::processors(before)?);
    }
    if wants("system.memory") {
        figures.extend(machine::memory()?);
    }
    if wants("system.disk") {
        figures.extend(machine::disks()?);
    }
    if wants("system.network") {
        figures.extend(machine::network()?);
    }
    let processes = before.processes.iter().filter_map(|(id, time)| machine::process(*id, *time));
    figures.extend(processes.flatten());
    Ok(figures)
}

/// A figure of the document.
fn custom_metric(given: &Value, time: f64) -> Result<Value> {
    let name = given.get("name").and_then(Value::as_str);
    let name = name.ok_or_else(|| Error::missing("metrics.name", "a metric needs a `name`"))?;
    let number = match given.get("value") {
        Some(Value::Str(text)) => text.trim().parse::<f64>().ok(),
        Some(Value::Bool(truth)) => Some(f64::from(u8::from(*truth))),
        other => other.and_then(Value::as_f64),
    };
    let number = number.ok_or_else(|| {
        Error::invalid("metrics.value", format!("metric `{name}` needs a `value` that is a number"))
    })?;
    let kind = given.get("type").and_then(Value::as_str).unwrap_or("gauge");
    let kind = if ["counter", "histogram", "summary"].contains(&kind) { kind } else { "gauge" };
    let time = given.get("timestamp").filter(|time| !time.is_null()).cloned().unwrap_or_else(|| time.into());
    let labels =
        given.get("labels").filter(|labels| !labels.is_null()).cloned().unwrap_or_else(|| Map::new().into());
    Ok(value!({"name": name, "type": kind, "value": number, "timestamp": time, "labels": labels}))
}

/// `metric` with `common` labels beside its own, which count where both have one.
fn labelled(metric: Value, common: &Map) -> Value {
    let mut metric = metric.into_map().unwrap_or_default();
    let mut labels = common.clone();
    for (name, value) in metric.get("labels").and_then(Value::as_map).into_iter().flatten() {
        labels.insert(name.clone(), value.clone());
    }
    metric.insert("labels", labels);
    metric.into()
}

/// Figures of one name with the same labels as one.
fn aggregated(metrics: &[Value], time: f64) -> Vec<Value> {
    let mut groups: Vec<(Value, Vec<Value>)> = Vec::new();
    for metric in metrics {
        let field = |name: &str| metric.get(name).cloned().unwrap_or_default();
        let labels = metric.get("labels").cloned().unwrap_or_else(|| Map::new().into());
        let id = value!({"name": (field("name")), "type": (field("type")), "labels": labels});
        match groups
            .iter_mut()
            .find(|(known, _)| known.get("name") == id.get("name") && known.get("labels") == id.get("labels"))
        {
            Some((_, values)) => values.push(field("value")),
            None => groups.push((id, vec![field("value")])),
        }
    }
    let one = |(id, values): (Value, Vec<Value>)| {
        let count = values.len();
        let value = match id.get("type").and_then(Value::as_str) {
            Some("counter") => values.last().cloned().unwrap_or_default(),
            Some("gauge") => {
                (values.iter().filter_map(Value::as_f64).sum::<f64>() / count.max(1) as f64).into()
            }
            _ => values.into(),
        };
        let mut metric = id.into_map().unwrap_or_default();
        metric.insert("value", value);
        metric.insert("timestamp", time);
        metric.insert("sample_count", count);
        Value::from(metric)
    };
    groups.into_iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_of_one_name_become_one() {
        let custom = |name: &str, kind: &str, value: i64| {
            custom_metric(&value!({"name": name, "type": kind, "value": value}), 1.0).unwrap()
        };
        let metrics = [
            custom("a", "gauge", 1),
            custom("a", "gauge", 2),
            custom("b", "counter", 3),
            custom("b", "counter", 4),
        ];
        let found = aggregated(&metrics, 1.0);
        let values: Vec<_> = found.iter().map(|metric| metric.get("value").cloned().unwrap()).collect();
        assert_eq!(values, [value!(1.5), value!(4.0)]);
    }

    #[test]
    fn a_metric_without_a_number_is_refused() {
        assert_eq!(custom_metric(&value!({"name": "a"}), 1.0).unwrap_err().code(), "metrics.value");
        assert_eq!(custom_metric(&value!({"value": 1}), 1.0).unwrap_err().code(), "metrics.name");
    }
}
