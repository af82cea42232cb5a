//! Tests of resource nodes that share one host's resource data.

use kailash_core::{ErrorKind, Result, Services, Value, node::NodeType, testing::NodeTest, value};
use kailash_edge::resources::{Allocation, ResourceKey};

use super::{ResourceAnalyzer, ResourceOptimizer, ResourceScaler};
use crate::edge::outputs::format_timestamp;

struct ResourceFixture(Services);

impl ResourceFixture {
    fn new() -> Self {
        Self(Services::builder().with(Allocation::temporary().unwrap()).unwrap().build())
    }

    /// Runs a separate node, as another workflow would.
    async fn run<T: NodeType>(&self, inputs: Value) -> Result<Value> {
        NodeTest::new::<T>(value!({}), &self.0).unwrap().run(inputs).await.map(Value::from)
    }

    /// Runs an operation, asserts that it succeeds, and returns the outputs in `names`.
    async fn expect_outputs<T: NodeType, const N: usize>(
        &self,
        inputs: Value,
        names: [&str; N],
    ) -> [Value; N] {
        let outputs =
            self.run::<T>(inputs.clone()).await.unwrap_or_else(|error| panic!("{inputs:?}: {error}"));
        assert_eq!(outputs.get("status"), Some(&value!("success")), "{outputs:?}");
        names.map(|name| outputs.get(name).unwrap_or_else(|| panic!("no {name} in {outputs:?}")).clone())
    }
}

fn metric(edge: &str, used: f64) -> Value {
    value!({
        "operation": "record_metric", "edge_node": (edge), "resource_type": "cpu", "used": (used), "total": 8
    })
}

fn cost() -> Value {
    value!({
        "operation": "record_cost", "edge_node": "west", "resource_type": "cpu", "provider": "edge_local",
        "cost_per_hour": 0.25, "usage_hours": 24, "cpu_used": 3, "memory_used": 6,
        "machine": {"region": "on-premises", "instance_type": "server-32"}
    })
}

fn item_field<'v>(value: &'v Value, index: usize, name: &str) -> &'v Value {
    let item = value.as_list().and_then(|items| items.get(index));
    item.and_then(|item| item.get(name)).unwrap_or_else(|| panic!("no {name} at {index} of {value:?}"))
}

fn number(value: &Value, name: &str) -> f64 {
    value.get(name).and_then(Value::as_f64).unwrap_or_else(|| panic!("no {name} in {value:?}"))
}

#[tokio::test]
async fn analyzer_sees_records_from_other_nodes() {
    let fixture = ResourceFixture::new();
    let [recorded] = fixture.expect_outputs::<ResourceAnalyzer, 1>(metric("west", 7.6), ["metric"]).await;
    assert!((number(&recorded, "utilization") - 95.0).abs() < 1e-9);
    assert!((number(&recorded, "available") - 0.4).abs() < 1e-9);
    fixture.run::<ResourceAnalyzer>(metric("east", 0.8)).await.unwrap();
    let names = ["bottlenecks", "imbalance", "patterns", "anomalies", "analysis_summary"];
    let [bottlenecks, imbalance, patterns, anomalies, summary] =
        fixture.expect_outputs::<ResourceAnalyzer, 5>(value!({"operation": "analyze"}), names).await;
    assert_eq!(item_field(&bottlenecks, 0, "edge_node"), &value!("west"));
    assert_eq!(item_field(&imbalance, 0, "idlest"), &value!("east"));
    assert_eq!(
        (patterns, anomalies),
        (value!([]), value!([])),
        "two records are too few for patterns or anomalies"
    );
    assert_eq!(summary.get("resources"), Some(&value!(2)));
    let east = value!({"operation": "analyze", "edge_node": "east", "include_patterns": false});
    let outputs = fixture.run::<ResourceAnalyzer>(east).await.unwrap();
    assert_eq!((outputs.get("bottlenecks"), outputs.get("patterns")), (Some(&value!([])), None));
    assert_eq!(
        outputs.get("analysis_summary").and_then(|summary| summary.get("resources")),
        Some(&value!(1))
    );
    let east = value!({"operation": "get_recommendations", "edge_node": "east"});
    let [count] = fixture.expect_outputs::<ResourceAnalyzer, 1>(east, ["recommendation_count"]).await;
    assert_eq!(count, value!(0), "bottlenecks on other edges are filtered out");
    let request = value!({"operation": "get_recommendations"});
    let [recommendations, count] = fixture
        .expect_outputs::<ResourceAnalyzer, 2>(request, ["recommendations", "recommendation_count"])
        .await;
    assert_eq!((item_field(&recommendations, 0, "target"), count), (&value!("cpu on west"), value!(2)));
    let [trends] = fixture
        .expect_outputs::<ResourceAnalyzer, 1>(value!({"operation": "get_trends"}), ["trend_count"])
        .await;
    assert_eq!(trends, value!(0));
}

#[tokio::test]
async fn background_analysis_runs_until_stopped() {
    let fixture = ResourceFixture::new();
    fixture.run::<ResourceAnalyzer>(metric("west", 7.6)).await.unwrap();
    let start = value!({"operation": "start_analyzer", "history_window": 7200});
    assert_eq!(
        fixture.expect_outputs::<ResourceAnalyzer, 1>(start, ["analyzer_active"]).await,
        [value!(true)]
    );
    let stop = || value!({"operation": "stop_analyzer"});
    let [active, latest] =
        fixture.expect_outputs::<ResourceAnalyzer, 2>(stop(), ["analyzer_active", "latest"]).await;
    assert_eq!(active, value!(false));
    assert_eq!(item_field(latest.get("bottlenecks").unwrap(), 0, "edge_node"), &value!("west"));
    assert_eq!(fixture.run::<ResourceAnalyzer>(stop()).await.unwrap().get("latest"), None);
}

#[tokio::test]
async fn scaler_forecasts_with_intervals_after_a_day_of_records() {
    let fixture = ResourceFixture::new();
    let key = ResourceKey::new("west", "cpu").unwrap();
    fixture.0.get::<Allocation>().unwrap().scaler(|scaler, now| {
        for step in (1..=288_i64).rev() {
            let demand = if step % 144 < 72 { 20.0 } else { 60.0 } + (step * 7919 % 11) as f64;
            scaler.record_usage(&key, now - step * 300_000_000, demand, 100.0).unwrap();
        }
    });
    let record = value!({
        "operation": "record_usage", "edge_node": "west", "resource_type": "cpu", "usage": 25, "capacity": 100
    });
    assert_eq!(fixture.expect_outputs::<ResourceScaler, 1>(record, ["utilization"]).await, [value!(25)]);
    let request = value!({"operation": "get_forecast", "edge_node": "west", "resource_type": "cpu"});
    let [forecast] = fixture.expect_outputs::<ResourceScaler, 1>(request, ["forecast"]).await;
    let points = forecast.get("points").and_then(Value::as_list).unwrap();
    assert_eq!(points.len(), 12);
    for point in points {
        let [low, median, high] = ["low", "median", "high"].map(|name| number(point, name));
        assert!(low <= median && median <= high && low < high, "{point:?}");
    }
    let request = value!({"operation": "predict_scaling", "horizons": ["immediate", "short_term"]});
    let names = ["decisions", "decision_count", "prediction_count", "actions_required"];
    let [decisions, count, predictions, actions] =
        fixture.expect_outputs::<ResourceScaler, 4>(request, names).await;
    assert_eq!((count, predictions), (value!(2), value!(2)));
    assert_eq!(
        (item_field(&decisions, 0, "action"), actions),
        (&value!("scale_down"), value!(2)),
        "{decisions:?}"
    );
    let evaluate = value!({
        "operation": "evaluate_decision", "decision_id": (item_field(&decisions, 0, "decision_id").clone()),
        "actual_usage": 1000
    });
    let [result] = fixture.expect_outputs::<ResourceScaler, 1>(evaluate.clone(), ["evaluation_result"]).await;
    assert_eq!(result.get("outcome"), Some(&value!("too_little")));
    let repeated = fixture.run::<ResourceScaler>(evaluate).await.unwrap();
    assert_eq!(repeated.get("status"), Some(&value!("error")), "a decision is evaluated once");
    assert_eq!(
        fixture
            .expect_outputs::<ResourceScaler, 1>(value!({"operation": "start_scaler"}), ["scaler_active"])
            .await,
        [value!(true)]
    );
    let [active, latest] = fixture
        .expect_outputs::<ResourceScaler, 2>(
            value!({"operation": "stop_scaler"}),
            ["scaler_active", "latest"],
        )
        .await;
    assert_eq!((active, latest.get("decision_count")), (value!(false), Some(&value!(1))));
}

#[tokio::test]
async fn forecast_starts_now_even_if_the_newest_record_is_older() {
    let fixture = ResourceFixture::new();
    let hour = 3_600_000_000;
    let now = fixture.0.get::<Allocation>().unwrap().scaler(|scaler, now| {
        for (edge, age) in [("west", hour / 2), ("east", 48 * hour)] {
            let key = ResourceKey::new(edge, "cpu").unwrap();
            scaler.record_usage(&key, now - age, 1.0, 2.0).unwrap();
        }
        now
    });
    let request =
        |edge: &str| value!({"operation": "get_forecast", "edge_node": (edge), "resource_type": "cpu"});
    let [forecast] = fixture.expect_outputs::<ResourceScaler, 1>(request("west"), ["forecast"]).await;
    let points = forecast.get("points").unwrap();
    assert_eq!(points.as_list().map(<[Value]>::len), Some(12));
    assert!(item_field(points, 0, "timestamp").as_str() > format_timestamp(now).as_str());
    let outputs = fixture.run::<ResourceScaler>(request("east")).await.unwrap();
    assert_eq!(outputs.get("status"), Some(&value!("error")), "{outputs:?}");
}

#[tokio::test]
async fn savings_are_derived_from_costs_and_the_price_table() {
    let fixture = ResourceFixture::new();
    assert_eq!(fixture.expect_outputs::<ResourceOptimizer, 1>(cost(), ["total_cost"]).await, [value!(6)]);
    let request = value!({"operation": "optimize_costs"});
    let [optimizations, count] = fixture
        .expect_outputs::<ResourceOptimizer, 2>(request, ["optimizations", "optimization_count"])
        .await;
    let machine = item_field(&optimizations, 0, "recommended_setup")
        .get("machine")
        .and_then(|machine| machine.get("instance_type"));
    assert_eq!((machine, count), (Some(&value!("single-board-4")), value!(1)));
    let id = item_field(&optimizations, 0, "optimization_id").clone();
    let request = value!({"operation": "calculate_roi", "optimization_id": (id), "implementation_cost": 100});
    let [roi] = fixture.expect_outputs::<ResourceOptimizer, 1>(request, ["roi_analysis"]).await;
    assert!(number(&roi, "payback_months") < 1.0, "{roi:?}");
    for operation in ["get_spot_recommendations", "get_reservation_recommendations"] {
        let request = value!({"operation": (operation)});
        let outputs = fixture.expect_outputs::<ResourceOptimizer, 1>(request, ["recommendation_count"]).await;
        assert_eq!(outputs, [value!(0)], "the example price table has no such prices");
    }
    let request = value!({"operation": "get_cost_forecast", "forecast_months": 3});
    let [forecast] = fixture.expect_outputs::<ResourceOptimizer, 1>(request, ["cost_forecast"]).await;
    assert_eq!(forecast.get("baseline_forecast").and_then(Value::as_list).map(<[Value]>::len), Some(3));
    assert!(number(&forecast, "total_projected_savings") > 0.0);
    let start = value!({"operation": "start_optimizer"});
    assert_eq!(
        fixture.expect_outputs::<ResourceOptimizer, 1>(start, ["optimizer_active"]).await,
        [value!(true)]
    );
    let stop = value!({"operation": "stop_optimizer"});
    let [active, latest] =
        fixture.expect_outputs::<ResourceOptimizer, 2>(stop, ["optimizer_active", "latest"]).await;
    assert_eq!((active, latest.get("optimization_count")), (value!(false), Some(&value!(1))));
}

#[tokio::test]
async fn missing_data_reports_an_error_status_without_failing() {
    let fixture = ResourceFixture::new();
    let request = value!({"operation": "get_forecast", "resource_type": "cpu"});
    let outputs = fixture.run::<ResourceScaler>(request).await.unwrap();
    assert_eq!(outputs.get("status"), Some(&value!("error")));
    assert!(outputs.get("error").and_then(Value::as_str).unwrap().contains("cpu on local"), "{outputs:?}");
}

#[tokio::test]
async fn empty_sums_are_positive_zero() {
    let fixture = ResourceFixture::new();
    let names = ["total_savings", "average_savings_percentage"];
    let request = value!({"operation": "optimize_costs"});
    let [savings, percentage] = fixture.expect_outputs::<ResourceOptimizer, 2>(request, names).await;
    let request = value!({"operation": "analyze"});
    let [summary] = fixture.expect_outputs::<ResourceAnalyzer, 1>(request, ["analysis_summary"]).await;
    let sums =
        [savings.as_f64().unwrap(), percentage.as_f64().unwrap(), number(&summary, "mean_utilization")];
    assert_eq!(sums.map(f64::to_bits), [0; 3], "{sums:?}");
}

async fn assert_rejected<T: NodeType>(
    fixture: &ResourceFixture,
    cases: impl IntoIterator<Item = (Value, &'static str)>,
) {
    for (inputs, code) in cases {
        let error = fixture.run::<T>(inputs.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{inputs:?}");
        assert!(error.hint().is_some(), "{inputs:?}");
    }
}

#[tokio::test]
async fn invalid_input_is_rejected_with_a_hint() {
    let fixture = ResourceFixture::new();
    let cases = [
        (value!({"operation": "steal"}), "resources.operation"),
        (value!({"operation": "record_metric", "used": 1, "total": 2}), "resources.input"),
        (value!({"operation": "record_metric", "resource_type": "cpu", "used": 1}), "resources.input"),
        (metric("", 1.0), "resources.key"),
        (metric("west", f64::NAN), "resources.number"),
        (metric("west", -1.0), "resources.amount"),
        (value!({"operation": "start_analyzer", "analysis_interval": 0}), "config.seconds"),
        (value!({"operation": "start_analyzer", "history_window": 10}), "resources.settings"),
    ];
    assert_rejected::<ResourceAnalyzer>(&fixture, cases).await;
    let cases = [
        (value!({"operation": "predict_scaling", "strategy": "magic"}), "resources.choice"),
        (value!({"operation": "predict_scaling", "horizons": ["never"]}), "resources.choice"),
        (value!({"operation": "predict_scaling", "horizons": [5]}), "resources.names"),
        (value!({"operation": "start_scaler", "scale_up_threshold": 0}), "resources.settings"),
        (value!({"operation": "evaluate_decision", "decision_id": (-1)}), "resources.number"),
    ];
    assert_rejected::<ResourceScaler>(&fixture, cases).await;
    fixture.run::<ResourceOptimizer>(cost()).await.unwrap();
    let cost_with = |name: &str, value: Value| {
        let mut inputs = cost().into_map().unwrap();
        inputs.insert(name, value);
        Value::from(inputs)
    };
    let cases = [
        (cost_with("provider", value!("moon")), "resources.choice"),
        (cost_with("machine", value!({})), "resources.machine"),
        (cost_with("currency", value!("EUR")), "resources.currency"),
    ];
    assert_rejected::<ResourceOptimizer>(&fixture, cases).await;
    let error = NodeTest::new::<ResourceScaler>(value!({"operation": "steal"}), &fixture.0).err().unwrap();
    assert!(error.message().contains("[resources.operation]"), "{error}");
}
