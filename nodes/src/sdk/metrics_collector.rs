//! `SDKMetricsCollector`: collects system, process and custom metrics in one of several formats.

use kailash_core::{
    Error, Kind, Map, Result, Text, Value,
    node::{Body, Context, Effect, Inputs, Outputs, Spec},
    ports, value,
};
use kailash_nodes_kit::parameter::{boolean, text};

use super::{
    metric_format::format,
    system_metrics::{self, metric},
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

ports! {
    inputs In {
        METRIC_TYPES as Data: with_default(
            Kind::List,
            Value::list(vec!["system.cpu".into(), "system.memory".into()]),
            "The system metrics to read: system.cpu, system.memory, system.disk and system.network.",
        ),
        CUSTOM_METRICS as Data: optional(
            Kind::List,
            "Additional metrics: maps of name, value, type (counter, gauge, histogram or summary), labels and timestamp.",
        ),
        FORMAT as Data: with_default(
            Kind::Text,
            "json",
            "The format of `metrics`: json (a list), or prometheus, opentelemetry or statsd (text).",
        ),
        LABELS as Data: optional(Kind::Map, "Labels to add to all metrics."),
        INCLUDE_PROCESS: with_default(Kind::Bool, true, "Whether to include the metrics of this process."),
        PROCESS_IDS as Data: optional(Kind::List, "The ids of other processes to include."),
        AGGREGATE: with_default(
            Kind::Bool,
            false,
            "Whether to merge metrics with the same name and labels: the mean of gauges, the last value of counters.",
        ),
        INTERVAL: optional(Kind::Number, "Has no effect: a node aggregates what it collects in one run."),
    }
    outputs Out {
        METRICS: new(Kind::Any, "The metrics, in `format`."),
        METRIC_COUNT: new(Kind::Int, "The number of metrics."),
        COLLECTION_TIME: new(Kind::Number, "The duration, in seconds."),
        TIMESTAMP: new(Kind::Text, "The completion time (RFC 3339)."),
        FORMAT: new(Kind::Text, "The format."),
    }
}

pub(super) fn spec() -> Spec {
    Spec::new("SDKMetricsCollector", "sdk", "Collects system, process and custom metrics.")
        .ports(In)
        .ports(Out)
        .effect(Effect::Idempotent)
        .host_local()
        .seconds(&["interval"])
}

pub(super) fn body() -> Body {
    Body::future(|inputs, cx| async move { run(inputs, &cx).await.map(Into::into) })
}

async fn run(mut inputs: Inputs, cx: &Context) -> Result<Outputs> {
    let started = cx.clock().monotonic();
    let time = cx.clock().now().unix_micros() as f64 / 1e6;
    let name = text(&inputs, In::FORMAT).unwrap_or("json".into());
    let types: Vec<Text> =
        list(&mut inputs, In::METRIC_TYPES).iter().filter_map(Value::as_str).map(Text::from).collect();
    let own_pid = boolean(&inputs, In::INCLUDE_PROCESS, true).then(std::process::id);
    let others = list(&mut inputs, In::PROCESS_IDS);
    let others = others.iter().filter_map(|id| id.as_u64().and_then(|id| u32::try_from(id).ok()));
    let processes: Vec<u32> = own_pid.into_iter().chain(others).collect();
    let baseline = CpuBaseline::read(&types, &processes)?;
    if baseline.needs_sampling() {
        tokio::time::sleep(system_metrics::CPU_SAMPLE_WINDOW).await;
    }
    let samples = cx.blocking(move || read_system_metrics(&types, &baseline)).await?;
    let mut metrics: Vec<Value> = samples.into_iter().map(|sample| metric(sample, time)).collect();
    for (index, custom) in list(&mut inputs, In::CUSTOM_METRICS).iter().enumerate() {
        metrics
            .push(custom_metric(custom, time).map_err(|error| error.at(format!("custom_metrics[{index}]")))?);
    }
    if let Some(common) = inputs.get(In::LABELS).and_then(Value::as_map).filter(|common| !common.is_empty()) {
        metrics = metrics.into_iter().map(|metric| with_labels(metric, common)).collect();
    }
    if boolean(&inputs, In::AGGREGATE, false) {
        metrics = aggregate(&metrics, time);
    }
    let count = metrics.len();
    let metrics = format(&name, metrics)?;
    let elapsed = cx.clock().monotonic().saturating_since(started).as_secs_f64();
    let outputs = [
        (Out::METRICS, metrics),
        (Out::METRIC_COUNT, count.into()),
        (Out::COLLECTION_TIME, elapsed.into()),
        (Out::TIMESTAMP, cx.clock().now().to_string().into()),
        (Out::FORMAT, name.into()),
    ];
    Ok(Outputs::of(outputs))
}

fn list(inputs: &mut Inputs, index: usize) -> Vec<Value> {
    inputs.take(index).and_then(|list| list.into_list().ok()).map(|list| list.to_vec()).unwrap_or_default()
}

/// The initial CPU times of cores and processes. Usage is the difference from these.
struct CpuBaseline {
    processors: Option<Vec<(u64, u64)>>,
    processes: Vec<(u32, u64)>,
}

impl CpuBaseline {
    fn read(types: &[Text], processes: &[u32]) -> Result<Self> {
        let wants_cpu =
            types.iter().any(|name| ["system.cpu", "system.cpu.percent"].contains(&name.as_str()));
        let processors = wants_cpu.then(system_metrics::cpu_times).transpose()?;
        let processes =
            processes.iter().filter_map(|id| Some((*id, system_metrics::process_time(*id)?))).collect();
        Ok(Self { processors, processes })
    }

    fn needs_sampling(&self) -> bool {
        self.processors.is_some() || !self.processes.is_empty()
    }
}

/// Reads the requested system and process metrics. Blocks.
fn read_system_metrics(types: &[Text], baseline: &CpuBaseline) -> Result<Vec<system_metrics::MetricSample>> {
    let is_requested = |requested: &str| types.iter().any(|name| name.as_str() == requested);
    let mut samples = Vec::new();
    if let Some(times) = &baseline.processors {
        samples.extend(system_metrics::cpu_usage(times)?);
    }
    if is_requested("system.memory") {
        samples.extend(system_metrics::memory()?);
    }
    if is_requested("system.disk") {
        samples.extend(system_metrics::disks()?);
    }
    if is_requested("system.network") {
        samples.extend(system_metrics::network()?);
    }
    let processes = baseline.processes.iter().filter_map(|(id, time)| system_metrics::process(*id, *time));
    samples.extend(processes.flatten());
    Ok(samples)
}

/// Parses an entry of `custom_metrics`.
fn custom_metric(definition: &Value, time: f64) -> Result<Value> {
    let name = definition.get("name").and_then(Value::as_str);
    let name = name.ok_or_else(|| Error::missing("metrics.name", "a metric needs a `name`"))?;
    let number = match definition.get("value") {
        Some(Value::Str(text)) => text.trim().parse::<f64>().ok(),
        Some(Value::Bool(flag)) => Some(f64::from(u8::from(*flag))),
        other => other.and_then(Value::as_f64),
    };
    let number = number
        .ok_or_else(|| Error::invalid("metrics.value", format!("metric `{name}` needs a numeric `value`")))?;
    let kind = definition.get("type").and_then(Value::as_str).unwrap_or("gauge");
    let kind = if ["counter", "histogram", "summary"].contains(&kind) { kind } else { "gauge" };
    let time =
        definition.get("timestamp").filter(|time| !time.is_null()).cloned().unwrap_or_else(|| time.into());
    let labels = definition
        .get("labels")
        .filter(|labels| !labels.is_null())
        .cloned()
        .unwrap_or_else(|| Map::new().into());
    Ok(value!({"name": name, "type": kind, "value": number, "timestamp": time, "labels": labels}))
}

/// Adds the `common` labels to `metric`. The metric's own labels take precedence.
fn with_labels(metric: Value, common: &Map) -> Value {
    let mut metric = metric.into_map().unwrap_or_default();
    let mut labels = common.clone();
    for (name, value) in metric.get("labels").and_then(Value::as_map).into_iter().flatten() {
        labels.insert(name.clone(), value.clone());
    }
    metric.insert("labels", labels);
    metric.into()
}

/// Merges metrics that have the same name and labels.
fn aggregate(metrics: &[Value], time: f64) -> Vec<Value> {
    let mut groups: Vec<(Value, Vec<Value>)> = Vec::new();
    for metric in metrics {
        let field = |name: &str| metric.get(name).cloned().unwrap_or_default();
        let labels = metric.get("labels").cloned().unwrap_or_else(|| Map::new().into());
        let id = value!({"name": (field("name")), "type": (field("type")), "labels": labels});
        match groups
            .iter_mut()
            .find(|(group, _)| group.get("name") == id.get("name") && group.get("labels") == id.get("labels"))
        {
            Some((_, values)) => values.push(field("value")),
            None => groups.push((id, vec![field("value")])),
        }
    }
    let merge = |(id, values): (Value, Vec<Value>)| {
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
    groups.into_iter().map(merge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_with_the_same_name_are_merged() {
        let custom = |name: &str, kind: &str, value: i64| {
            custom_metric(&value!({"name": name, "type": kind, "value": value}), 1.0).unwrap()
        };
        let metrics = [
            custom("a", "gauge", 1),
            custom("a", "gauge", 2),
            custom("b", "counter", 3),
            custom("b", "counter", 4),
        ];
        let merged = aggregate(&metrics, 1.0);
        let values: Vec<_> = merged.iter().map(|metric| metric.get("value").cloned().unwrap()).collect();
        assert_eq!(values, [value!(1.5), value!(4.0)]);
    }

    #[test]
    fn metric_without_a_name_or_value_is_rejected() {
        assert_eq!(custom_metric(&value!({"name": "a"}), 1.0).unwrap_err().code(), "metrics.value");
        assert_eq!(custom_metric(&value!({"value": 1}), 1.0).unwrap_err().code(), "metrics.name");
    }
}
