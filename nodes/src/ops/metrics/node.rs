//! The `MetricsCollector` node: records counters, gauges and histograms.

use kailash_core::{
    Error, Kind, Map, Result, Value,
    import::SdkNode,
    node::{Body, BuildContext, Effect, Inputs, NodeType, Outputs, Role, Setup, Spec},
    ports,
    validate::Issue,
};
use kailash_nodes_kit::metrics::{MetricChange, MetricKind, MetricUpdate, NodeMetrics, Sample};
use schemars::JsonSchema;
use serde::Deserialize;

use super::names;

/// Records a host metric: increments a counter, sets a gauge or adds an observation to a histogram.
///
/// Metrics are held in memory, so nothing is counted twice after a crash.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MetricsCollector {
    /// The metric type. All nodes that use the same name share one metric.
    metric_type: MetricKind,
    /// The help text of the metric.
    #[schemars(transform = Role::Data)]
    help: String,
    /// Whether `value` is added to a gauge instead of replacing it.
    add: bool,
    /// The upper bounds of the histogram buckets, ascending. Values above the last bound are also counted.
    buckets: Option<Vec<f64>>,
}

/// The default buckets of Prometheus clients, in seconds: 5 ms to 10 s.
const DEFAULT_BUCKETS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// The maximum number of histogram buckets.
const MAX_BUCKETS: usize = 100;

ports! {
    inputs In {
        NAME as Data: required(Kind::Text, "The Prometheus metric name: letters, digits, `_` and `:`."),
        VALUE: with_default(Kind::Number, 1, "The value to add, set or observe."),
        LABELS as Data: optional(Kind::Map, "Labels by name: text, numbers or booleans."),
    }
    outputs Out {
        VALUE: new(
            Kind::Number,
            "The new counter total, the new gauge value, or the number of observations of the histogram.",
        ),
        SUM: new(Kind::Number, "For a histogram: the sum of all observations."),
        SUCCESS: new(Kind::Bool, "Always true."),
    }
}

impl NodeType for MetricsCollector {
    fn spec() -> Spec {
        Spec::new("MetricsCollector", "operations", "Records a counter, gauge or histogram on the host.")
            .ports(In)
            .ports(Out)
            .effect(Effect::Idempotent)
            .host_local()
    }

    fn sdk(_: &str) -> SdkNode {
        SdkNode::new().rewrite(crate::sdk::metrics_collector)
    }

    fn configure(&mut self, setup: &mut Setup<'_>) -> Result<()> {
        if let Some(buckets) = &self.buckets {
            let is_ascending = buckets.windows(2).all(|pair| pair[0] < pair[1]);
            let count_ok = !buckets.is_empty() && buckets.len() <= MAX_BUCKETS;
            let message = if self.metric_type != MetricKind::Histogram {
                Some("`buckets` are for histograms only".to_owned())
            } else if !count_ok || !is_ascending || !buckets.iter().all(|bound| bound.is_finite()) {
                Some(format!("`buckets` must be 1 to {MAX_BUCKETS} ascending numbers"))
            } else {
                None
            };
            if let Some(message) = message {
                setup.issues.push(Issue::error("metrics.buckets", message).at("config.buckets"));
            }
        }
        if self.add && self.metric_type != MetricKind::Gauge {
            setup.issues.push(Issue::error("metrics.add", "`add` is for gauges only").at("config.add"));
        }
        match setup.config.get("name").and_then(Value::as_str) {
            Some(name) => names::check_metric(name).map_err(|error| error.at("name")),
            None => Ok(()),
        }
    }

    fn build(&self, cx: &BuildContext<'_>) -> Result<Body> {
        let metrics = cx.services.get::<NodeMetrics>().cloned().unwrap_or_default();
        let this = self.clone();
        let bounds = match this.metric_type {
            MetricKind::Histogram => this.buckets.clone().unwrap_or_else(|| DEFAULT_BUCKETS.to_vec()),
            MetricKind::Counter | MetricKind::Gauge => Vec::new(),
        };
        Ok(Body::inline(move |mut inputs: Inputs, _| {
            let name = inputs.text(In::NAME)?;
            names::check_metric(&name)?;
            let labels = match inputs.get(In::LABELS).and_then(Value::as_map) {
                Some(labels) => names::labels(labels)?,
                None => names::labels(&Map::new())?,
            };
            if this.metric_type == MetricKind::Histogram && labels.iter().any(|(name, _)| name == "le") {
                return Err(Error::invalid(
                    "metrics.label",
                    "the label `le` is reserved for histogram buckets",
                ));
            }
            let change = this.change(inputs.number(In::VALUE)?.unwrap_or(1.0))?;
            let update = MetricUpdate {
                name: &name,
                kind: this.metric_type,
                help: &this.help,
                bounds: &bounds,
                labels,
                change,
            };
            let mut outputs = Outputs::none(Out::LEN);
            outputs.set(Out::SUCCESS, true);
            match metrics.record(update)? {
                Sample::Number(value) => outputs.set(Out::VALUE, value),
                Sample::Histogram { sum, count, .. } => {
                    outputs.set(Out::VALUE, count);
                    outputs.set(Out::SUM, sum);
                }
            }
            Ok(outputs.into())
        }))
    }
}

impl MetricsCollector {
    fn change(&self, value: f64) -> Result<MetricChange> {
        if !value.is_finite() {
            return Err(Error::invalid("metrics.value", "the value of a metric must be a finite number"));
        }
        match self.metric_type {
            MetricKind::Counter if value < 0.0 => {
                Err(Error::invalid("metrics.value", "a counter cannot decrease").with_hint("use a gauge"))
            }
            MetricKind::Counter => Ok(MetricChange::Add(value)),
            MetricKind::Gauge if self.add => Ok(MetricChange::Add(value)),
            MetricKind::Gauge => Ok(MetricChange::Set(value)),
            MetricKind::Histogram => Ok(MetricChange::Observe(value)),
        }
    }
}

#[cfg(test)]
mod tests {
    use kailash_core::{Services, testing::NodeTest, value};

    use super::*;

    async fn run(metrics: &NodeMetrics, config: Value, inputs: Value) -> Result<Value> {
        let services = Services::builder().with(metrics.clone()).unwrap().build();
        NodeTest::new::<MetricsCollector>(config, &services)?.run(inputs).await.map(Value::from)
    }

    #[tokio::test]
    async fn each_kind_outputs_its_new_value_and_is_exported() {
        let metrics = NodeMetrics::default();
        let counter = || value!({"metric_type": "counter", "help": "Jobs done."});
        for total in [1, 2] {
            let outputs = run(&metrics, counter(), value!({"name": "jobs_total", "labels": {"site": "a"}}));
            assert_eq!(outputs.await.unwrap(), value!({"value": (f64::from(total)), "success": true}));
        }
        let gauge = value!({"metric_type": "gauge"});
        run(&metrics, gauge, value!({"name": "temp", "value": 20})).await.unwrap();
        let moved = value!({"metric_type": "gauge", "add": true});
        let outputs = run(&metrics, moved, value!({"name": "temp", "value": (-2.5)})).await.unwrap();
        assert_eq!(outputs.get("value"), Some(&value!(17.5)));
        let histogram = value!({"metric_type": "histogram", "buckets": [1, 2]});
        let outputs = run(&metrics, histogram, value!({"name": "took", "value": 1.5})).await.unwrap();
        assert_eq!(outputs, value!({"value": 1, "sum": 1.5, "success": true}));
        let text = metrics.to_prometheus();
        for line in ["jobs_total{site=\"a\"} 2\n", "temp 17.5\n", "took_bucket{le=\"2\"} 1\n"] {
            assert!(text.contains(line), "{line} in {text}");
        }
    }

    #[tokio::test]
    async fn invalid_metrics_are_rejected() {
        let metrics = NodeMetrics::default();
        let kind = |kind: &str| value!({"metric_type": kind});
        for (config, inputs, code) in [
            (kind("counter"), value!({"name": "a b"}), "metrics.name"),
            (kind("counter"), value!({"name": "a", "value": (-1)}), "metrics.value"),
            (kind("gauge"), value!({"name": "a", "value": (f64::NAN)}), "metrics.value"),
            (kind("counter"), value!({"name": "a", "labels": {"b-c": 1}}), "metrics.label"),
            (kind("histogram"), value!({"name": "a", "labels": {"le": 1}}), "metrics.label"),
        ] {
            assert_eq!(run(&metrics, config, inputs).await.unwrap_err().code(), code);
        }
        assert!(metrics.snapshot().is_empty(), "nothing was counted");
        for (config, code) in [
            (value!({"buckets": [1]}), "metrics.buckets"),
            (value!({"metric_type": "histogram", "buckets": []}), "metrics.buckets"),
            (value!({"metric_type": "histogram", "buckets": [2, 1]}), "metrics.buckets"),
            (value!({"add": true}), "metrics.add"),
            (value!({"name": "a b"}), "metrics.name"),
        ] {
            let error = run(&metrics, config, value!({"name": "a"})).await.unwrap_err();
            assert!(error.message().contains(&format!("[{code}]")), "{error}");
        }
    }
}
