//! Nodes that share what a host knows of resources.

use kailash_core::{ErrorKind, Result, Services, Value, node::NodeType, testing::NodeTest, value};
use kailash_edge::resources::{Allocation, ResourceKey};

use super::{ResourceAnalyzer, ResourceOptimizer, ResourceScaler};
use crate::edge::told::time;

struct Bench(Services);

impl Bench {
    fn new() -> Self {
        Self(Services::builder().with(Allocation::temporary().unwrap()).unwrap().build())
    }

    /// What a node of its own answers, as in another workflow.
    async fn ask<T: NodeType>(&self, given: Value) -> Result<Value> {
        NodeTest::new::<T>(value!({}), &self.0).unwrap().run(given).await.map(Value::from)
    }

    /// What is told under these names.
    async fn told<T: NodeType, const N: usize>(&self, given: Value, names: [&str; N]) -> [Value; N] {
        let told = self.ask::<T>(given.clone()).await.unwrap_or_else(|error| panic!("{given:?}: {error}"));
        assert_eq!(told.get("status"), Some(&value!("success")), "{told:?}");
        names.map(|name| told.get(name).unwrap_or_else(|| panic!("no {name} in {told:?}")).clone())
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

fn at<'v>(value: &'v Value, index: usize, name: &str) -> &'v Value {
    let item = value.as_list().and_then(|items| items.get(index));
    item.and_then(|item| item.get(name)).unwrap_or_else(|| panic!("no {name} at {index} of {value:?}"))
}

fn number(value: &Value, name: &str) -> f64 {
    value.get(name).and_then(Value::as_f64).unwrap_or_else(|| panic!("no {name} in {value:?}"))
}

#[tokio::test]
async fn what_one_node_records_another_analyses() {
    let bench = Bench::new();
    let [recorded] = bench.told::<ResourceAnalyzer, 1>(metric("west", 7.6), ["metric"]).await;
    assert!((number(&recorded, "utilization") - 95.0).abs() < 1e-9);
    assert!((number(&recorded, "available") - 0.4).abs() < 1e-9);
    bench.ask::<ResourceAnalyzer>(metric("east", 0.8)).await.unwrap();
    let names = ["bottlenecks", "imbalance", "patterns", "anomalies", "analysis_summary"];
    let [short, uneven, patterns, anomalies, summary] =
        bench.told::<ResourceAnalyzer, 5>(value!({"operation": "analyze"}), names).await;
    assert_eq!(at(&short, 0, "edge_node"), &value!("west"));
    assert_eq!(at(&uneven, 0, "idlest"), &value!("east"));
    assert_eq!((patterns, anomalies), (value!([]), value!([])), "two records show none");
    assert_eq!(summary.get("resources"), Some(&value!(2)));
    let east = value!({"operation": "analyze", "edge_node": "east", "include_patterns": false});
    let told = bench.ask::<ResourceAnalyzer>(east).await.unwrap();
    assert_eq!((told.get("bottlenecks"), told.get("patterns")), (Some(&value!([])), None));
    assert_eq!(told.get("analysis_summary").and_then(|summary| summary.get("resources")), Some(&value!(1)));
    let east = value!({"operation": "get_recommendations", "edge_node": "east"});
    let [count] = bench.told::<ResourceAnalyzer, 1>(east, ["recommendation_count"]).await;
    assert_eq!(count, value!(0), "what is short elsewhere was not asked for");
    let ask = value!({"operation": "get_recommendations"});
    let [advice, count] =
        bench.told::<ResourceAnalyzer, 2>(ask, ["recommendations", "recommendation_count"]).await;
    assert_eq!((at(&advice, 0, "target"), count), (&value!("cpu on west"), value!(2)));
    let [trends] =
        bench.told::<ResourceAnalyzer, 1>(value!({"operation": "get_trends"}), ["trend_count"]).await;
    assert_eq!(trends, value!(0));
}

#[tokio::test]
async fn a_host_analyses_by_itself_until_it_is_stopped() {
    let bench = Bench::new();
    bench.ask::<ResourceAnalyzer>(metric("west", 7.6)).await.unwrap();
    let start = value!({"operation": "start_analyzer", "history_window": 7200});
    assert_eq!(bench.told::<ResourceAnalyzer, 1>(start, ["analyzer_active"]).await, [value!(true)]);
    let stop = || value!({"operation": "stop_analyzer"});
    let [active, latest] = bench.told::<ResourceAnalyzer, 2>(stop(), ["analyzer_active", "latest"]).await;
    assert_eq!(active, value!(false));
    assert_eq!(at(latest.get("bottlenecks").unwrap(), 0, "edge_node"), &value!("west"));
    assert_eq!(bench.ask::<ResourceAnalyzer>(stop()).await.unwrap().get("latest"), None);
}

#[tokio::test]
async fn a_scaler_that_saw_a_day_tells_a_forecast_with_intervals() {
    let bench = Bench::new();
    let key = ResourceKey::new("west", "cpu").unwrap();
    bench.0.get::<Allocation>().unwrap().scaler(|scaler, now| {
        for step in (1..=288_i64).rev() {
            let demand = if step % 144 < 72 { 20.0 } else { 60.0 } + (step * 7919 % 11) as f64;
            scaler.record_usage(&key, now - step * 300_000_000, demand, 100.0).unwrap();
        }
    });
    let record = value!({
        "operation": "record_usage", "edge_node": "west", "resource_type": "cpu", "usage": 25, "capacity": 100
    });
    assert_eq!(bench.told::<ResourceScaler, 1>(record, ["utilization"]).await, [value!(25)]);
    let ask = value!({"operation": "get_forecast", "edge_node": "west", "resource_type": "cpu"});
    let [forecast] = bench.told::<ResourceScaler, 1>(ask, ["forecast"]).await;
    let points = forecast.get("points").and_then(Value::as_list).unwrap();
    assert_eq!(points.len(), 12);
    for point in points {
        let [low, median, high] = ["low", "median", "high"].map(|name| number(point, name));
        assert!(low <= median && median <= high && low < high, "{point:?}");
    }
    let ask = value!({"operation": "predict_scaling", "horizons": ["immediate", "short_term"]});
    let names = ["decisions", "decision_count", "prediction_count", "actions_required"];
    let [decisions, count, predictions, actions] = bench.told::<ResourceScaler, 4>(ask, names).await;
    assert_eq!((count, predictions), (value!(2), value!(2)));
    assert_eq!((at(&decisions, 0, "action"), actions), (&value!("scale_down"), value!(2)), "{decisions:?}");
    let evaluate = value!({
        "operation": "evaluate_decision", "decision_id": (at(&decisions, 0, "decision_id").clone()),
        "actual_usage": 1000
    });
    let [result] = bench.told::<ResourceScaler, 1>(evaluate.clone(), ["evaluation_result"]).await;
    assert_eq!(result.get("outcome"), Some(&value!("too_little")));
    let again = bench.ask::<ResourceScaler>(evaluate).await.unwrap();
    assert_eq!(again.get("status"), Some(&value!("error")), "a decision is evaluated once");
    assert_eq!(
        bench.told::<ResourceScaler, 1>(value!({"operation": "start_scaler"}), ["scaler_active"]).await,
        [value!(true)]
    );
    let [active, latest] = bench
        .told::<ResourceScaler, 2>(value!({"operation": "stop_scaler"}), ["scaler_active", "latest"])
        .await;
    assert_eq!((active, latest.get("decision_count")), (value!(false), Some(&value!(1))));
}

#[tokio::test]
async fn a_forecast_begins_now_also_where_the_newest_record_is_older() {
    let bench = Bench::new();
    let hour = 3_600_000_000;
    let now = bench.0.get::<Allocation>().unwrap().scaler(|scaler, now| {
        for (edge, age) in [("west", hour / 2), ("east", 48 * hour)] {
            let key = ResourceKey::new(edge, "cpu").unwrap();
            scaler.record_usage(&key, now - age, 1.0, 2.0).unwrap();
        }
        now
    });
    let ask = |edge: &str| value!({"operation": "get_forecast", "edge_node": (edge), "resource_type": "cpu"});
    let [forecast] = bench.told::<ResourceScaler, 1>(ask("west"), ["forecast"]).await;
    let points = forecast.get("points").unwrap();
    assert_eq!(points.as_list().map(<[Value]>::len), Some(12));
    assert!(at(points, 0, "timestamp").as_str() > time(now).as_str());
    let told = bench.ask::<ResourceScaler>(ask("east")).await.unwrap();
    assert_eq!(told.get("status"), Some(&value!("error")), "{told:?}");
}

#[tokio::test]
async fn savings_follow_from_costs_and_the_price_table() {
    let bench = Bench::new();
    assert_eq!(bench.told::<ResourceOptimizer, 1>(cost(), ["total_cost"]).await, [value!(6)]);
    let ask = value!({"operation": "optimize_costs"});
    let [found, count] =
        bench.told::<ResourceOptimizer, 2>(ask, ["optimizations", "optimization_count"]).await;
    let machine =
        at(&found, 0, "recommended_setup").get("machine").and_then(|machine| machine.get("instance_type"));
    assert_eq!((machine, count), (Some(&value!("single-board-4")), value!(1)));
    let id = at(&found, 0, "optimization_id").clone();
    let ask = value!({"operation": "calculate_roi", "optimization_id": (id), "implementation_cost": 100});
    let [roi] = bench.told::<ResourceOptimizer, 1>(ask, ["roi_analysis"]).await;
    assert!(number(&roi, "payback_months") < 1.0, "{roi:?}");
    for operation in ["get_spot_recommendations", "get_reservation_recommendations"] {
        let ask = value!({"operation": (operation)});
        let told = bench.told::<ResourceOptimizer, 1>(ask, ["recommendation_count"]).await;
        assert_eq!(told, [value!(0)], "the example has no such prices");
    }
    let ask = value!({"operation": "get_cost_forecast", "forecast_months": 3});
    let [forecast] = bench.told::<ResourceOptimizer, 1>(ask, ["cost_forecast"]).await;
    assert_eq!(forecast.get("baseline_forecast").and_then(Value::as_list).map(<[Value]>::len), Some(3));
    assert!(number(&forecast, "total_projected_savings") > 0.0);
    let start = value!({"operation": "start_optimizer"});
    assert_eq!(bench.told::<ResourceOptimizer, 1>(start, ["optimizer_active"]).await, [value!(true)]);
    let stop = value!({"operation": "stop_optimizer"});
    let [active, latest] = bench.told::<ResourceOptimizer, 2>(stop, ["optimizer_active", "latest"]).await;
    assert_eq!((active, latest.get("optimization_count")), (value!(false), Some(&value!(1))));
}

#[tokio::test]
async fn what_nobody_recorded_is_told_and_ends_no_run() {
    let bench = Bench::new();
    let ask = value!({"operation": "get_forecast", "resource_type": "cpu"});
    let told = bench.ask::<ResourceScaler>(ask).await.unwrap();
    assert_eq!(told.get("status"), Some(&value!("error")));
    assert!(told.get("error").and_then(Value::as_str).unwrap().contains("cpu on local"), "{told:?}");
}

#[tokio::test]
async fn sums_of_nothing_are_zero_and_not_minus_zero() {
    let bench = Bench::new();
    let names = ["total_savings", "average_savings_percentage"];
    let ask = value!({"operation": "optimize_costs"});
    let [savings, share] = bench.told::<ResourceOptimizer, 2>(ask, names).await;
    let ask = value!({"operation": "analyze"});
    let [summary] = bench.told::<ResourceAnalyzer, 1>(ask, ["analysis_summary"]).await;
    let sums = [savings.as_f64().unwrap(), share.as_f64().unwrap(), number(&summary, "mean_utilization")];
    assert_eq!(sums.map(f64::to_bits), [0; 3], "{sums:?}");
}

async fn refused<T: NodeType>(bench: &Bench, cases: impl IntoIterator<Item = (Value, &'static str)>) {
    for (given, code) in cases {
        let error = bench.ask::<T>(given.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{given:?}");
        assert!(error.hint().is_some(), "{given:?}");
    }
}

#[tokio::test]
async fn bad_input_is_refused_with_a_hint() {
    let bench = Bench::new();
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
    refused::<ResourceAnalyzer>(&bench, cases).await;
    let cases = [
        (value!({"operation": "predict_scaling", "strategy": "magic"}), "resources.choice"),
        (value!({"operation": "predict_scaling", "horizons": ["never"]}), "resources.choice"),
        (value!({"operation": "predict_scaling", "horizons": [5]}), "resources.names"),
        (value!({"operation": "start_scaler", "scale_up_threshold": 0}), "resources.settings"),
        (value!({"operation": "evaluate_decision", "decision_id": (-1)}), "resources.number"),
    ];
    refused::<ResourceScaler>(&bench, cases).await;
    bench.ask::<ResourceOptimizer>(cost()).await.unwrap();
    let cost_with = |name: &str, value: Value| {
        let mut given = cost().into_map().unwrap();
        given.insert(name, value);
        Value::from(given)
    };
    let cases = [
        (cost_with("provider", value!("moon")), "resources.choice"),
        (cost_with("machine", value!({})), "resources.machine"),
        (cost_with("currency", value!("EUR")), "resources.currency"),
    ];
    refused::<ResourceOptimizer>(&bench, cases).await;
    let error = NodeTest::new::<ResourceScaler>(value!({"operation": "steal"}), &bench.0).err().unwrap();
    assert!(error.message().contains("[resources.operation]"), "{error}");
}
