//! Nodes that share what a host knows of uses.

use kailash_core::{ErrorKind, Result, Services, Value, testing::NodeTest, value};
use kailash_edge::warming::Warming;

use super::EdgeWarming;

struct Bench(Services);

impl Bench {
    fn new() -> Self {
        Self(Services::builder().with(Warming::temporary().unwrap()).unwrap().build())
    }

    /// What a node of its own answers, as in another workflow.
    async fn ask(&self, given: Value) -> Result<Value> {
        NodeTest::new::<EdgeWarming>(value!({}), &self.0).unwrap().run(given).await.map(Value::from)
    }

    async fn told<const N: usize>(&self, given: Value, names: [&str; N]) -> [Value; N] {
        let told = self.ask(given.clone()).await.unwrap_or_else(|error| panic!("{given:?}: {error}"));
        assert_eq!(told.get("status"), Some(&value!("success")), "{told:?}");
        names.map(|name| told.get(name).unwrap_or_else(|| panic!("no {name} in {told:?}")).clone())
    }
}

fn usage() -> Value {
    value!({
        "operation": "record_usage", "edge_node": "report", "user_id": "ada", "location": [52.5, 13.4],
        "response_time": 0.5, "resource_usage": {"memory": 2}
    })
}

#[tokio::test]
async fn what_one_node_records_another_predicts_from() {
    let bench = Bench::new();
    let recorded = bench.told(usage(), ["pattern_recorded", "patterns_total"]).await;
    assert_eq!(recorded, [value!(true), value!(1)]);
    let ask = value!({"operation": "predict", "confidence_threshold": 0, "location": [52.4, 13.1]});
    let [found, count] = bench.told(ask, ["predictions", "prediction_count"]).await;
    assert_eq!(count, value!(1));
    let found = &found.as_list().unwrap()[0];
    for (name, expected) in [("edge_node", value!("report")), ("strategy", value!("hybrid"))] {
        assert_eq!(found.get(name), Some(&expected), "{found:?}");
    }
    assert!(found.get("confidence").and_then(Value::as_f64).unwrap() < 0.1, "one use is no habit");
    assert_eq!(found.get("resources_needed").and_then(|needed| needed.get("memory")), Some(&value!(2.0)));
    let general = value!({"operation": "predict", "confidence_threshold": 0});
    assert_eq!(bench.told(general, ["prediction_count"]).await, [value!(1)]);
    let evaluate = || value!({"operation": "evaluate", "edge_node": "report", "was_used": false});
    let [edge, used, counted] =
        bench.told(evaluate(), ["edge_node", "was_used", "evaluation_recorded"]).await;
    assert_eq!((edge, used, counted), (value!("report"), value!(false), value!(true)));
    assert_eq!(bench.told(evaluate(), ["evaluation_recorded"]).await, [value!(false)], "it counts once");
    let [metrics] = bench.told(value!({"operation": "get_metrics"}), ["metrics"]).await;
    assert_eq!(metrics.get("patterns_total"), Some(&value!(1)));
}

#[tokio::test]
async fn the_quick_start_starts_and_stops() {
    let bench = Bench::new();
    let start = value!({"operation": "start_auto", "confidence_threshold": 0.7, "max_prewarmed_nodes": 10});
    assert_eq!(bench.told(start, ["auto_warming_active"]).await, [value!(true)]);
    assert!(bench.0.get::<Warming>().unwrap().is_auto());
    assert_eq!(
        bench.told(value!({"operation": "stop_auto"}), ["auto_warming_active"]).await,
        [value!(false)]
    );
}

#[tokio::test]
async fn without_a_host_nothing_is_said_to_be_warm() {
    let bench = Bench::new();
    bench.ask(usage()).await.unwrap();
    let asks = [
        value!({"operation": "warm_nodes", "nodes_to_warm": ["report"]}),
        value!({"operation": "predict", "auto_execute": true, "confidence_threshold": 0}),
        value!({"operation": "warm_nodes", "auto_execute": true, "confidence_threshold": 0}),
    ];
    for ask in asks {
        let told = bench.ask(ask).await.unwrap();
        assert_eq!(
            (told.get("status"), told.get("warmed_count")),
            (Some(&value!("error")), Some(&value!(0)))
        );
        assert!(told.get("error").and_then(Value::as_str).unwrap().contains("not a host"), "{told:?}");
    }
}

#[tokio::test]
async fn bad_input_is_refused_with_a_hint() {
    let bench = Bench::new();
    let used = |name: &str, wrong: Value| {
        let mut given = usage().into_map().unwrap();
        given.insert(name, wrong);
        Value::from(given)
    };
    let cases = [
        (value!({"operation": "steal"}), "warming.operation"),
        (value!({"operation": "record_usage"}), "warming.input"),
        (value!({"operation": "warm_nodes"}), "warming.input"),
        (value!({"operation": "warm_nodes", "nodes_to_warm": [1]}), "warming.names"),
        (value!({"operation": "evaluate", "edge_node": "report"}), "warming.input"),
        (value!({"operation": "predict", "strategy": "magic"}), "warming.strategy"),
        (value!({"operation": "predict", "max_nodes": (-1)}), "warming.count"),
        (value!({"operation": "start_auto", "confidence_threshold": 1.5}), "warming.confidence"),
        (value!({"operation": "start_auto", "prediction_horizon": 0}), "config.seconds"),
        (used("edge_node", value!("")), "warming.name"),
        (used("location", value!([1])), "warming.location"),
        (used("location", value!([91, 0])), "warming.location"),
        (used("response_time", value!(f64::NAN)), "warming.response_time"),
        (used("resource_usage", value!({"cpu": "much"})), "warming.amount"),
    ];
    for (given, code) in cases {
        let error = bench.ask(given.clone()).await.unwrap_err();
        assert_eq!((error.kind(), error.code()), (ErrorKind::Invalid, code), "{given:?}");
        assert!(error.hint().is_some(), "{given:?}");
    }
}
