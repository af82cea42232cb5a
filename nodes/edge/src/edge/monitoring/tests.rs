//! Tests of `EdgeMonitoring` nodes that share one monitor.

use kailash_core::{ErrorKind, Result, Services, Value, testing::NodeTest, value};
use kailash_edge::monitor::{MonitorSettings, Monitoring, series::StoreSettings};
use kailash_test_support::wait::Wait;

use super::EdgeMonitoring;

struct MonitoringFixture(Services);

impl MonitoringFixture {
    fn new(settings: MonitorSettings) -> Self {
        Self(Services::builder().with(Monitoring::temporary(settings, None)).unwrap().build())
    }

    /// Builds a separate node, as another workflow would.
    fn node(&self, config: Value) -> NodeTest {
        NodeTest::new::<EdgeMonitoring>(config, &self.0).unwrap()
    }

    async fn run(&self, inputs: Value) -> Result<Value> {
        self.node(value!({})).run(inputs).await.map(Value::from)
    }

    /// Runs an operation, asserts that it succeeds, and returns the outputs in `names`.
    async fn expect_outputs<const N: usize>(&self, inputs: Value, names: [&str; N]) -> [Value; N] {
        let outputs = self.run(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs:?}: {error}"));
        assert_eq!(outputs.get("status"), Some(&value!("success")), "{outputs:?}");
        names.map(|name| outputs.get(name).unwrap_or_else(|| panic!("no {name} in {outputs:?}")).clone())
    }
}

fn fixture() -> MonitoringFixture {
    MonitoringFixture::new(MonitorSettings::default())
}

fn record(metric: &str, value: f64) -> Value {
    value!({"operation": "record_metric", "edge_node": "west", "metric_type": (metric), "value": (value)})
}

fn is_timestamp(value: Option<&Value>) -> bool {
    value.and_then(Value::as_str).is_some_and(|time| time.starts_with("20") && time.ends_with('Z'))
}

#[tokio::test]
async fn sample_from_one_node_raises_an_alert_visible_to_another() {
    let fixture = fixture();
    let recorder = fixture.node(record("latency", 0.6));
    let reader = fixture.node(value!({"operation": "get_alerts"}));
    recorder.run(value!({})).await.unwrap();
    recorder.run(value!({"value": 2.5})).await.unwrap();
    let outputs = Value::from(reader.run(value!({})).await.unwrap());
    assert_eq!((outputs.get("count"), outputs.get("active_count")), (Some(&value!(2)), Some(&value!(2))));
    let latest = &outputs.get("alerts").and_then(Value::as_list).unwrap()[0];
    assert_eq!(latest.get("severity"), Some(&value!("critical")), "a warning does not mask a critical alert");
    assert!(is_timestamp(latest.get("timestamp")), "{latest:?}");
    recorder.run(value!({"value": 0.1})).await.unwrap();
    let outputs = Value::from(reader.run(value!({"severity": "warning"})).await.unwrap());
    assert_eq!((outputs.get("count"), outputs.get("active_count")), (Some(&value!(1)), Some(&value!(0))));
    let outputs = Value::from(reader.run(value!({"active_only": true})).await.unwrap());
    assert_eq!(outputs.get("count"), Some(&value!(0)));
}

#[tokio::test]
async fn metrics_are_filtered_by_name_edge_and_tags() {
    let fixture = fixture();
    let mut tagged = record("latency", 0.25).into_map().unwrap();
    tagged.insert("tags", value!({"region": "eu", "shard": 3}));
    let [recorded, metric] = fixture.expect_outputs(tagged.into(), ["metric_recorded", "metric"]).await;
    assert!(is_timestamp(metric.get("timestamp")), "{metric:?}");
    let mut metric = metric.into_map().unwrap();
    metric.remove("timestamp");
    let tags = value!({"region": "eu", "shard": "3"});
    let expected = value!({"edge_node": "west", "metric_type": "latency", "value": 0.25, "tags": (tags)});
    assert_eq!((recorded, Value::from(metric)), (value!(true), expected));
    fixture.run(record("latency", 0.3)).await.unwrap();
    fixture.run(record("queue_length", 7.0)).await.unwrap();
    fixture.run(value!({"operation": "record_metric", "metric_type": "latency", "value": 1})).await.unwrap();
    for (filter, count) in [
        (value!({}), 4_usize),
        (value!({"metric_type": "latency"}), 3),
        (value!({"edge_node": "west"}), 3),
        (value!({"edge_node": "local"}), 1),
        (value!({"tags": {"shard": 3}}), 1),
        (value!({"tags": {"shard": 4}}), 0),
    ] {
        let mut inputs = filter.clone().into_map().unwrap();
        inputs.insert("operation", "query_metrics");
        let [metrics, found, range] =
            fixture.expect_outputs(inputs.into(), ["metrics", "count", "time_range"]).await;
        assert_eq!(
            (metrics.as_list().map(<[Value]>::len), found),
            (Some(count), value!(count)),
            "{filter:?}"
        );
        assert!(is_timestamp(range.get("start")) && is_timestamp(range.get("end")), "{range:?}");
    }
}

#[tokio::test]
async fn health_analytics_and_summary_reflect_recorded_samples() {
    let fixture = fixture();
    fixture.run(record("error_rate", 0.15)).await.unwrap();
    let [health] =
        fixture.expect_outputs(value!({"operation": "get_health", "edge_node": "west"}), ["health"]).await;
    assert_eq!(health.get("status"), Some(&value!("degraded")));
    assert!(is_timestamp(health.get("since")) && is_timestamp(health.get("last_check")), "{health:?}");
    let [unknown_edge] = fixture.expect_outputs(value!({"operation": "get_health"}), ["health"]).await;
    assert_eq!(
        (unknown_edge.get("edge_node"), unknown_edge.get("status")),
        (Some(&value!("local")), Some(&value!("unknown")))
    );
    let analyze = value!({"operation": "get_analytics", "edge_node": "west"});
    let [analytics] = fixture.expect_outputs(analyze, ["analytics"]).await;
    let rate = analytics.get("metrics_summary").and_then(|metrics| metrics.get("error_rate"));
    assert_eq!(rate.and_then(|rate| rate.get("count")), Some(&value!(1)));
    let [summary] = fixture.expect_outputs(value!({"operation": "get_summary"}), ["summary"]).await;
    assert_eq!(
        (summary.get("total_nodes"), summary.get("total_metrics")),
        (Some(&value!(1)), Some(&value!(1)))
    );
}

#[tokio::test]
async fn threshold_applies_to_all_nodes() {
    let fixture = fixture();
    fixture.run(record("throughput", 5.0)).await.unwrap();
    let alerts = || value!({"operation": "get_alerts", "active_only": true});
    assert_eq!(fixture.expect_outputs(alerts(), ["count"]).await, [value!(0)]);
    let set = value!({
        "operation": "set_threshold", "metric_type": "throughput", "severity": "error", "threshold_value": 10
    });
    let outputs = fixture.expect_outputs(set, ["threshold_set", "metric_type", "severity", "value"]).await;
    assert_eq!(outputs, [value!(true), value!("throughput"), value!("error"), value!(10)]);
    assert_eq!(fixture.expect_outputs(alerts(), ["count"]).await, [value!(1)]);
}

#[tokio::test]
async fn started_monitor_samples_the_machine_until_stopped() {
    let fixture = fixture();
    let start = value!({
        "operation": "start_monitor", "edge_node": "here", "health_check_interval": 0.1, "retention_period": 172_800
    });
    assert_eq!(fixture.expect_outputs(start, ["monitor_active"]).await, [value!(true)]);
    let query = value!({"operation": "query_metrics", "edge_node": "here", "metric_type": "resource_usage"});
    let has_sample = async || fixture.expect_outputs(query.clone(), ["count"]).await != [value!(0)];
    Wait::new("a sample").until(has_sample).await;
    let summary = || value!({"operation": "get_summary"});
    let [started] = fixture.expect_outputs(summary(), ["summary"]).await;
    let actual = (started.get("monitoring_active"), started.get("retention_period"));
    assert_eq!(actual, (Some(&value!(true)), Some(&value!(172_800))));
    assert_eq!(
        fixture.expect_outputs(value!({"operation": "stop_monitor"}), ["monitor_active"]).await,
        [value!(false)]
    );
    let [stopped] = fixture.expect_outputs(summary(), ["summary"]).await;
    assert_eq!(stopped.get("monitoring_active"), Some(&value!(false)));
}

#[tokio::test]
async fn full_monitor_reports_an_error_status_without_failing() {
    let store = StoreSettings { budget: 0, ..StoreSettings::default() };
    let fixture = MonitoringFixture::new(MonitorSettings { store, ..MonitorSettings::default() });
    let outputs = fixture.run(record("latency", 0.1)).await.unwrap();
    assert_eq!((outputs.get("status"), outputs.get("metric_recorded")), (Some(&value!("error")), None));
    assert!(outputs.get("error").is_some(), "{outputs:?}");
}

#[tokio::test]
async fn invalid_input_is_rejected_with_a_hint() {
    let fixture = fixture();
    for (inputs, code) in [
        (value!({"operation": "steal"}), "monitoring.operation"),
        (value!({"operation": "record_metric"}), "monitoring.input"),
        (value!({"operation": "record_metric", "metric_type": "latency"}), "monitoring.input"),
        (record("latency", f64::NAN), "monitoring.value"),
        (value!({"operation": "get_alerts", "severity": "bad"}), "monitoring.severity"),
        (value!({"operation": "set_threshold", "metric_type": "latency"}), "monitoring.input"),
        (value!({"operation": "set_threshold", "metric_type": "a\nb"}), "monitoring.metric"),
        (
            value!({"operation": "set_threshold", "metric_type": "speed", "threshold_value": 1, "comparison": "<"}),
            "monitoring.comparison",
        ),
        (value!({"operation": "query_metrics", "tags": {"a": []}}), "monitoring.tag"),
        (value!({"operation": "query_metrics", "time_range_minutes": 0}), "config.seconds"),
        (value!({"operation": "start_monitor", "alert_cooldown": (-1)}), "config.seconds"),
    ] {
        let error = fixture.run(inputs.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{inputs:?}");
        assert!(error.hint().is_some(), "{inputs:?}");
    }
    let invalid_edge = value!({"operation": "start_monitor", "edge_node": "\n"});
    assert_eq!(fixture.run(invalid_edge).await.unwrap_err().code(), "monitor.key");
    let error = NodeTest::new::<EdgeMonitoring>(value!({"operation": "steal"}), &fixture.0).err().unwrap();
    assert!(error.message().contains("[monitoring.operation]"), "{error}");
}
